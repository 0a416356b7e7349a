//! Tests of when downloads are written, and of the limit on buffered bytes.

use pouchdb_fast_sync::error::ErrorClass;
use pouchdb_fast_sync::request::Outcome;

use crate::support::{Harness, Kind, Setup, setup, sizes_of, stubs, with_stubs};

const PHOTO_BYTES: u64 = 2_000_000;

fn with_buffer(max_buffer_bytes: u64) -> Setup {
    setup(Kind::Read, |setup| {
        setup.settings.limits.max_buffer_bytes = max_buffer_bytes;
        setup.settings.limits.connections = 100;
    })
}

#[test]
fn delivers_the_first_revisions_while_later_ones_are_in_flight() {
    let mut harness = Harness::reading(600);
    let requests = harness.poll_requests();
    harness.respond(&requests[1]);
    assert_eq!(harness.poll_write(), None);
    harness.respond(&requests[0]);
    assert_eq!(harness.poll_write(), Some(requests[2].items[0] as usize));
}

#[test]
fn waits_for_the_whole_batch_if_each_write_is_a_round_trip() {
    let mut harness = Harness::new(
        setup(Kind::Read, |setup| setup.settings.is_target_local = false),
        300,
    );
    let requests = harness.poll_requests();
    let (last, others) = requests.split_last().unwrap();
    for request in others {
        harness.respond(request);
    }
    assert_eq!(harness.poll_write(), None);
    harness.respond(last);
    assert_eq!(harness.poll_write(), Some(300));
}

#[test]
fn delivers_a_photo_without_waiting_for_the_next() {
    let mut harness = with_stubs(Kind::Read, 3, &stubs(1, PHOTO_BYTES));
    let requests = harness.poll_requests();
    harness.respond(&requests[0]);
    assert_eq!(harness.poll_write(), Some(1));
}

#[test]
fn uses_the_whole_buffer_for_photos() {
    let config = with_buffer(PHOTO_BYTES * 25 / 2);
    let mut harness = with_stubs(config, 30, &stubs(1, PHOTO_BYTES));
    assert_eq!(sizes_of(&harness.poll_requests()), [1; 12]);
}

#[test]
fn counts_a_delivery_toward_the_buffer_until_it_is_written() {
    let config = with_buffer(PHOTO_BYTES * 25 / 2);
    let mut harness = with_stubs(config, 30, &stubs(1, PHOTO_BYTES));
    harness.serve_with(Harness::respond);
    let count = harness.poll_write().unwrap();
    assert_eq!(harness.poll_requests(), []);
    harness.poll_write();
    assert_eq!(harness.poll_requests().len(), count);
}

#[test]
fn fetches_an_item_larger_than_the_buffer_when_it_is_first_in_the_queue() {
    let mut harness = with_stubs(with_buffer(PHOTO_BYTES / 2), 3, &stubs(1, PHOTO_BYTES));
    for _ in 0..3 {
        let request = harness.expect_one_request();
        harness.respond(&request);
        assert_eq!(harness.poll_write(), Some(1));
    }
}

#[test]
fn continues_with_smaller_requests_after_a_response_was_cut_off() {
    let mut harness = Harness::reading(40);
    let request = harness.expect_one_request();
    let max_bytes = request.max_response_bytes.unwrap();
    harness.doc_bytes = max_bytes / 4;
    harness.receive(&request, max_bytes, 1);
    harness.respond_partially(&request, 4, |_| Outcome::Done);
    harness.fail(&request, ErrorClass::Network);

    let requests = harness.poll_requests();
    assert_eq!(requests[0].items[0], 4);
    assert!(requests.iter().all(|request| request.items.len() <= 4));
}

#[test]
fn retries_the_first_revisions_as_a_batch_when_later_ones_fill_the_buffer() {
    let mut harness = Harness::new(with_buffer(600_000), 1_000);
    harness.doc_bytes = 2_000;
    let first = harness.poll_requests();
    for request in &first[1..] {
        harness.respond(request);
    }
    harness.serve_with(Harness::respond);
    harness.fail(&first[0], ErrorClass::Network);
    let retry = harness.expect_one_request();
    assert!(retry.items[0] == 0 && retry.items.len() > 10, "{retry:?}");
}

#[test]
fn a_failed_download_does_not_wait_for_the_rest_of_its_batch() {
    for refusal in [None, Some(ErrorClass::Rejected)] {
        let mut harness = Harness::new(
            setup(Kind::Read, |setup| setup.settings.is_target_local = false),
            2,
        );
        // The second document never arrives.
        harness.serve_with(|harness, request| match refusal {
            _ if !request.items.contains(&0) => {}
            Some(class) => harness.fail(request, class),
            None => harness.respond_with(request, |_| Outcome::Error),
        });
        harness.expect_blamed(0);
    }
}
