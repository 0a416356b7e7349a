//! Tests of how a job with low priority shares the link with another one.

use pouchdb_fast_sync::config::{DownloadLimits, JobConfig, Kind, Priority, ReadSettings};
use pouchdb_fast_sync::planner::{Command, Event, JobId, Planner};
use pouchdb_fast_sync::request::{Outcome, Request};
use pouchdb_fast_sync::time::Timestamp;

const FILE_COUNT: usize = 6;

fn now() -> Timestamp {
    Timestamp::from_millis(0)
}

fn open(planner: &mut Planner, config: JobConfig, count: usize, bytes: u64) -> JobId {
    let job = planner.open(config);
    planner.handle(job, Event::Enqueued(vec![bytes; count]), now());
    job
}

fn open_files(planner: &mut Planner, kind: Kind) -> JobId {
    open(planner, JobConfig::new(kind), FILE_COUNT, 2_000_000)
}

/// Returns the requests that can be sent now, which must all belong to `expected_job`.
fn poll(planner: &mut Planner, expected_job: JobId) -> Vec<Request> {
    let mut requests = Vec::new();
    while let Some((job, Command::Send(request))) = planner.poll(now()) {
        assert_eq!(job, expected_job);
        requests.push(request);
    }
    requests
}

fn respond(planner: &mut Planner, job: JobId, requests: Vec<Request>) {
    for Request { id, items, .. } in requests {
        let outcomes = items.iter().map(|&item| (item, Outcome::Done)).collect();
        planner.handle(
            job,
            Event::Results {
                request: id,
                outcomes,
                bytes: 0,
            },
            now(),
        );
        planner.handle(
            job,
            Event::Ended {
                request: id,
                failure: None,
            },
            now(),
        );
    }
}

#[test]
fn downloads_of_files_make_room_for_an_edit_but_never_stop() {
    let mut planner = Planner::new(1);
    let limits = DownloadLimits {
        priority: Priority::Low,
        ..DownloadLimits::default()
    };
    let files = open_files(&mut planner, Kind::Attachment(limits));
    let first_files = poll(&mut planner, files);
    assert_eq!(first_files.len(), 3);

    let notes = open(
        &mut planner,
        JobConfig::new(Kind::Read(ReadSettings::default())),
        1,
        0,
    );
    let edit = poll(&mut planner, notes);
    assert_eq!(edit.len(), 1);

    respond(&mut planner, files, first_files);
    assert_eq!(poll(&mut planner, files).len(), 1);
    respond(&mut planner, notes, edit);
    assert_eq!(poll(&mut planner, files).len(), 2);
}

#[test]
fn an_edit_passes_the_upload_of_a_file_and_precedes_the_next_one() {
    let mut planner = Planner::new(1);
    let files = open_files(&mut planner, Kind::Write(Priority::Low));
    let first_file = poll(&mut planner, files);

    let notes = open(
        &mut planner,
        JobConfig::new(Kind::Write(Priority::Normal)),
        1,
        100,
    );
    let edit = poll(&mut planner, notes);
    assert_eq!(edit.len(), 1);

    respond(&mut planner, files, first_file);
    assert_eq!(poll(&mut planner, files), []);
    respond(&mut planner, notes, edit);
    assert_eq!(poll(&mut planner, files).len(), 1);
}
