//! Tests of when the planner delivers a batch, and of the limit on buffered bytes.

use pouchdb_fast_sync::config::Config;
use pouchdb_fast_sync::request::RevisionResult;

use crate::support::{Harness, network_error};

/// Returns a configuration whose buffer holds `doc_count` documents of the default size estimate.
fn config_with_buffer_for(doc_count: u64) -> Config {
    Config {
        max_buffer_bytes: doc_count * 2_000,
        ..Config::default()
    }
}

#[test]
fn delivers_the_first_revisions_while_later_ones_are_in_flight() {
    let mut harness = Harness::new(Config::default(), 600);
    let requests = harness.poll_requests();
    assert_eq!(harness.poll_batch_size(600, false), None);
    harness.respond(&requests[1], 100);
    assert_eq!(
        harness.poll_batch_size(600, false),
        None,
        "the first revisions have not arrived"
    );
    harness.respond(&requests[0], 100);
    assert_eq!(
        harness.poll_batch_size(600, true),
        None,
        "some revisions have not arrived"
    );
    assert_eq!(harness.poll_batch_size(600, false), Some(200));
}

#[test]
fn delivers_full_batches_when_waiting_for_all_revisions() {
    let mut harness = Harness::new(Config::default(), 600);
    harness.serve(|_| None);
    assert_eq!(harness.poll_batch_size(500, true), Some(500));
    assert_eq!(harness.poll_batch_size(500, true), Some(100));
    assert_eq!(harness.planner.buffered_bytes(), 0);
}

#[test]
fn limits_requests_to_the_available_buffer_space() {
    let mut harness = Harness::new(config_with_buffer_for(20), 100);
    let requested_count: usize = harness
        .poll_requests()
        .iter()
        .map(|request| request.revisions.len())
        .sum();
    assert!((15..=20).contains(&requested_count), "{requested_count}");
}

#[test]
fn counts_a_batch_toward_the_buffer_until_it_is_written() {
    let mut harness = Harness::new(config_with_buffer_for(20), 100);
    let request = harness.expect_one_request();
    harness.respond(&request, 2_000);
    assert_eq!(harness.poll_batch_size(100, true), Some(10));
    assert_eq!(harness.poll_requests(), []);
    harness.planner.handle_batch_written();
    assert_eq!(harness.expect_one_request().revisions.len(), 10);
}

#[test]
fn continues_with_smaller_requests_after_a_response_was_cut_off() {
    let mut harness = Harness::new(Config::default(), 100);
    let request = harness.expect_one_request();
    let doc_bytes = request.max_response_bytes / 4;
    harness.respond_partially(&request, doc_bytes, 4, |_| RevisionResult::Found);
    harness.fail(&request, network_error());

    let revisions: Vec<_> = harness
        .poll_requests()
        .into_iter()
        .map(|request| request.revisions)
        .collect();
    assert_eq!(revisions, [[4], [5], [6]]);
}

#[test]
fn fetches_a_document_larger_than_the_buffer_when_it_is_first_in_the_queue() {
    let mut harness = Harness::new(config_with_buffer_for(1), 3);
    for _ in 0..3 {
        let request = harness.expect_one_request();
        assert_eq!(request.revisions.len(), 1);
        harness.respond(&request, 90_000);
        assert_eq!(harness.poll_requests(), []);
        assert_eq!(harness.poll_batch_size(10, true), Some(1));
    }
}

#[test]
fn retries_the_first_revisions_as_a_batch_when_later_ones_fill_the_buffer() {
    let mut harness = Harness::new(config_with_buffer_for(300), 1_000);
    let requests = harness.poll_requests();
    harness.fail(&requests[0], network_error());
    for request in &requests[1..] {
        harness.respond(request, 2_000);
    }
    while let Some(request) = harness.wait_for_request() {
        if request.revisions.contains(&0) {
            assert!(request.revisions.len() > 50, "{:?}", request.revisions);
            return;
        }
        harness.respond(&request, 2_000);
    }
    panic!("the first revision was never retried");
}
