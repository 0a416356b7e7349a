//! Tests of a server that responds to probes, but refuses some documents.

use pouchdb_fast_sync::config::{JobConfig, Kind, ReadSettings};
use pouchdb_fast_sync::error::{ErrorClass, Health};
use pouchdb_fast_sync::planner::{Command, Event, Planner};
use pouchdb_fast_sync::request::Outcome;
use pouchdb_fast_sync::time::Timestamp;

/// Returns the first delivery of a batch whose first item fails, and whose last one never arrives.
/// Without a `refusal`, the failure is an error row.
fn deliver_despite_failure(refusal: Option<ErrorClass>) -> Option<u32> {
    let mut planner = Planner::new(1);
    let mut now = Timestamp::from_millis(0);
    let job = planner.open(JobConfig::new(Kind::Read(ReadSettings::default())));
    let awaited = Event::Awaited {
        max_items: 2,
        waits_for_all: true,
    };
    planner.handle(job, Event::Enqueued(vec![0, 0]), now);
    planner.handle(job, awaited, now);
    loop {
        match planner.poll(now).map(|(_, command)| command) {
            Some(Command::Send(sent)) if sent.items.contains(&0) => {
                let request = sent.id;
                if refusal.is_none() {
                    let outcomes = sent.items.iter().map(|&item| (item, Outcome::Error));
                    let results = Event::Results {
                        request,
                        outcomes: outcomes.collect(),
                        bytes: 0,
                    };
                    planner.handle(job, results, now);
                }
                let failure = refusal.map(Into::into);
                planner.handle(job, Event::Ended { request, failure }, now);
            }
            Some(Command::Probe) => planner.handle(job, Event::Probed(Health::Responding), now),
            Some(Command::Deliver { count }) => return Some(count),
            Some(_) => {}
            None => now = planner.poll_timeout(now)?,
        }
    }
}

#[test]
fn a_failed_download_does_not_wait_for_the_rest_of_its_batch() {
    for refusal in [None, Some(ErrorClass::Rejected)] {
        assert_eq!(deliver_despite_failure(refusal), Some(1), "{refusal:?}");
    }
}
