//! Tests of when the planner delivers items, and of the limit on buffered bytes.

use pouchdb_fast_sync::config::{DownloadLimits, JobConfig, Kind, ReadSettings};
use pouchdb_fast_sync::error::ErrorClass;
use pouchdb_fast_sync::request::{Method, Outcome};

use crate::support::{Harness, read_config, read_settings, sizes_of, stubs, with_stubs};

const PHOTO_BYTES: u64 = 2_000_000;

fn with_buffer(max_buffer_bytes: u64) -> JobConfig {
    let limits = DownloadLimits {
        max_buffer_bytes,
        connections: 100,
        ..DownloadLimits::default()
    };
    JobConfig::new(Kind::Read(ReadSettings {
        limits,
        ..read_settings()
    }))
}

#[test]
fn delivers_the_first_revisions_while_later_ones_are_in_flight() {
    let mut harness = Harness::reading(600);
    let requests = harness.poll_requests();
    harness.respond(&requests[1]);
    assert_eq!(harness.poll_delivery(600, false), None);
    harness.respond(&requests[0]);
    assert_eq!(harness.poll_delivery(600, true), None);
    assert_eq!(
        harness.poll_delivery(600, false),
        Some(requests[2].items[0])
    );
}

#[test]
fn delivers_full_batches_when_waiting_for_all_revisions() {
    let mut harness = Harness::reading(600);
    harness.serve_with(Harness::respond);
    assert_eq!(harness.poll_delivery(500, true), Some(500));
    assert_eq!(harness.poll_delivery(500, true), Some(100));
}

#[test]
fn delivers_a_photo_without_waiting_for_the_next() {
    let mut harness = with_stubs(read_config(), 3, &stubs(1, PHOTO_BYTES));
    let requests = harness.poll_requests();
    harness.respond(&requests[0]);
    assert_eq!(harness.poll_delivery(3, false), Some(1));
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
    let count = harness.poll_delivery(30, true).unwrap();
    assert_eq!(harness.poll_requests(), []);
    harness.poll_delivery(1, true);
    assert_eq!(harness.poll_requests().len(), count as usize);
}

#[test]
fn fetches_an_item_larger_than_the_buffer_when_it_is_first_in_the_queue() {
    let mut harness = with_stubs(with_buffer(PHOTO_BYTES / 2), 3, &stubs(1, PHOTO_BYTES));
    for _ in 0..3 {
        assert_eq!(harness.serve_with(Harness::respond).len(), 1);
        harness.expect_delivery(1, &[]);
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
fn requests_no_more_documents_at_once_than_the_app_allows() {
    let config = JobConfig::new(Kind::Read(ReadSettings {
        max_docs: Some(7),
        ..read_settings()
    }));
    for outcome in [Outcome::Done, Outcome::Stubs(stubs(1, 2_000))] {
        let mut harness = Harness::new(config, 600);
        let requests = harness.serve_with(|harness, request| match request.method {
            Method::ReadOneReplica => harness.respond_with(request, |_| outcome.clone()),
            _ => harness.respond(request),
        });
        assert_eq!(sizes_of(&requests).into_iter().max(), Some(7));
        harness.expect_delivery(600, &[]);
    }
}
