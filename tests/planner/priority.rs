//! Tests of how the second pass shares the link with the first.

use pouchdb_fast_sync::request::{Outcome, Request, Stubs};
use pouchdb_fast_sync::settings::Task;

use crate::support::{Harness, Kind, Setup, setup, stubs};

const FILE_COUNT: usize = 6;

fn files_last(kind: Kind) -> Setup {
    setup(kind, |setup| {
        setup.settings.task = Task::Replicate;
        setup.settings.is_live = true;
        setup.settings.files_last = true;
        setup.item_bytes = 2_000_000;
    })
}

fn respond_to_all(harness: &mut Harness, requests: &[Request]) {
    for request in requests {
        harness.respond(request);
    }
}

#[test]
fn downloads_of_files_make_room_for_an_edit_but_never_stop() {
    let file = Stubs {
        is_large: true,
        ..stubs(1, 1_000_000)
    };
    let mut harness = Harness::new(files_last(Kind::Read), FILE_COUNT);
    for _pass in 0..2 {
        let read = harness.expect_one_request();
        harness.respond_with(&read, |_| Outcome::Stubs(file.clone()));
    }
    let first_files = harness.poll_requests();
    assert_eq!(first_files.len(), 3);

    harness.list(1);
    let edit = harness.expect_one_request();

    respond_to_all(&mut harness, &first_files);
    assert_eq!(harness.poll_requests().len(), 1);
    harness.respond(&edit);
    assert_eq!(harness.poll_requests().len(), 2);
}

#[test]
fn an_edit_passes_the_upload_of_a_file_and_precedes_the_next_one() {
    let mut harness = Harness::new(files_last(Kind::Write), FILE_COUNT);
    harness.large_rows = 0..FILE_COUNT as u32;
    let first_file = harness.expect_one_request();

    harness.list(1);
    let edit = harness.expect_one_request();

    harness.respond(&first_file);
    assert_eq!(harness.poll_requests(), []);
    harness.respond(&edit);
    assert_eq!(harness.poll_requests().len(), 1);
}
