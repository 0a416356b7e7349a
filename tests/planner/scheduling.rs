//! Tests of which revisions the planner requests together, and with which parameters.

use std::time::Duration;

use pouchdb_fast_sync::config::{Config, ServerType};
use pouchdb_fast_sync::error::ErrorClass;
use pouchdb_fast_sync::planner::Planner;
use pouchdb_fast_sync::request::{RevisionResult, StubSizes};
use pouchdb_fast_sync::time::Timestamp;

use crate::support::Harness;

const FOUND_WITH_STUBS: RevisionResult = RevisionResult::FoundWithStubs(StubSizes {
    doc_bytes: 100,
    attachment_count: 1,
    attachment_bytes: 5_000,
});

#[test]
fn sends_no_request_before_the_server_type_is_known() {
    let now = Timestamp::from_millis(0);
    let mut planner = Planner::new(Config::default());
    planner.enqueue(1);
    assert_eq!(planner.poll_request(now), None);
    planner.handle_server_type(ServerType::Other);
    let params = planner.poll_request(now).unwrap().params;
    assert!(!params.single_replica && !params.latest);
}

#[test]
fn requests_missing_revisions_again_with_latest_and_a_quorum() {
    let mut harness = Harness::new(Config::default(), 10);
    let first_request = harness.expect_one_request();
    harness.respond_with(&first_request, 100, |revision| match revision {
        3 | 4 => RevisionResult::Missing,
        _ => RevisionResult::Found,
    });
    let second_request = harness.expect_one_request();
    assert_eq!(second_request.revisions, [3, 4]);
    assert!(second_request.params.latest && !second_request.params.single_replica);
    harness.respond_with(&second_request, 100, |revision| match revision {
        3 => RevisionResult::Missing,
        _ => RevisionResult::Found,
    });
    let batch = harness.poll_batch(10, true).unwrap();
    assert_eq!(
        (batch.count, batch.missing, batch.failed),
        (10, vec![3], vec![])
    );
}

#[test]
fn requests_documents_with_attachments_again_as_multipart() {
    let mut harness = Harness::new(Config::default(), 10);
    let first_request = harness.expect_one_request();
    harness.respond_with(&first_request, 100, |revision| {
        if revision < 3 {
            FOUND_WITH_STUBS
        } else {
            RevisionResult::Found
        }
    });
    let multipart_request = harness.expect_one_request();
    assert_eq!(multipart_request.revisions, [0, 1, 2]);
    assert!(multipart_request.params.multipart);
    harness.respond(&multipart_request, 5_100);
    assert_eq!(harness.poll_batch_size(10, true), Some(10));
}

#[test]
fn delivers_the_leaves_of_a_superseded_revision_with_stubs() {
    let mut harness = Harness::new(Config::default(), 2);
    let first_request = harness.expect_one_request();
    harness.respond_with(&first_request, 0, |_| RevisionResult::Missing);
    let latest_request = harness.expect_one_request();
    harness.respond_with(&latest_request, 100, |_| FOUND_WITH_STUBS);
    assert_delivers_without_request(&mut harness, 2);
}

#[test]
fn delivers_stubs_without_a_second_request_if_multipart_is_not_allowed() {
    let config = Config {
        allow_multipart: false,
        ..Config::default()
    };
    let mut harness = Harness::new(config, 3);
    let request = harness.expect_one_request();
    harness.respond_with(&request, 100, |_| FOUND_WITH_STUBS);
    assert_eq!(harness.planner.buffered_bytes(), 300);
    assert_delivers_without_request(&mut harness, 3);
}

#[test]
fn requests_multipart_only_if_that_is_cheaper_than_gets() {
    for (doc_bytes, attachment_count, attachment_bytes, is_requested) in [
        (1_000, 1, 2_000, true),
        (20_000, 1, 2_000, false),
        (20_000, 1, 200_000, true),
        (20_000, 100, 2_000, true),
        (1_000, 1, 2_000_000, false),
        (1_000, 10, 2_000_000, true),
    ] {
        let mut harness = Harness::new(Config::default(), 1);
        let request = harness.expect_one_request();
        let result = RevisionResult::FoundWithStubs(StubSizes {
            doc_bytes,
            attachment_count,
            attachment_bytes,
        });
        harness.respond_with(&request, doc_bytes, |_| result);
        let next_request = harness.wait_for_request();
        assert_eq!(
            next_request.is_some(),
            is_requested,
            "{doc_bytes} bytes, {result:?}"
        );
    }
}

#[test]
fn delivers_stubs_if_multipart_requests_fail() {
    for (class, expected_requests, disables_multipart) in [
        (ErrorClass::Unsupported, 1, true),
        (ErrorClass::Rejected, 1, true),
        (ErrorClass::ServerError, 3, true),
        (ErrorClass::Timeout, 1, false),
        (ErrorClass::Network, 3, false),
    ] {
        let mut harness = Harness::new(Config::default(), 3);
        let first_request = harness.expect_one_request();
        harness.respond_with(&first_request, 100, |_| FOUND_WITH_STUBS);
        assert_eq!(harness.serve(|_| Some(class.into())), expected_requests);
        assert_delivers_without_request(&mut harness, 3);
        let is_disabled = harness.planner.multipart_disabled_until().is_some();
        assert_eq!(is_disabled, disables_multipart, "{class:?}");
    }
}

#[test]
fn delivers_stubs_for_a_revision_that_a_multipart_response_lacks() {
    let mut harness = Harness::new(Config::default(), 1);
    let first_request = harness.expect_one_request();
    harness.respond_with(&first_request, 100, |_| FOUND_WITH_STUBS);
    let multipart_request = harness.expect_one_request();
    harness.respond_with(&multipart_request, 100, |_| RevisionResult::Error);
    assert_delivers_without_request(&mut harness, 1);
}

fn assert_delivers_without_request(harness: &mut Harness, count: u32) {
    assert_eq!(harness.wait_for_request(), None);
    let batch = harness.poll_batch(count as usize, true).unwrap();
    assert_eq!(
        (batch.count, batch.missing, batch.failed),
        (count, vec![], vec![])
    );
}

#[test]
fn sends_few_small_requests_on_a_slow_link() {
    let mut harness = Harness::new(Config::default(), 2_000);
    let first_request = harness.poll_requests().remove(0);
    for _ in 0..40 {
        harness.now += Duration::from_millis(50);
        harness
            .planner
            .handle_progress(first_request.id, 1_000, harness.now);
    }
    harness.planner.handle_results(
        first_request.id,
        &vec![RevisionResult::Found; first_request.revisions.len()],
        harness.now,
    );
    harness
        .planner
        .handle_response_end(first_request.id, harness.now);
    assert_eq!(
        harness.poll_requests(),
        [],
        "the requests in flight already saturate the link"
    );
    assert!(harness.poll_batch_size(1_000, false).unwrap() <= 100);
}

#[test]
fn counts_an_adopted_request_and_only_requests_what_it_lacks() {
    let config = Config {
        max_concurrency: 1,
        ..Config::default()
    };
    let mut harness = Harness::new(config, 0);
    let id = harness.planner.adopt_request(3, harness.now);
    harness.planner.enqueue(1);
    assert_eq!(harness.poll_requests(), []);

    let results = [
        RevisionResult::Found,
        FOUND_WITH_STUBS,
        RevisionResult::Error,
    ];
    harness
        .planner
        .handle_adopted_response(id, &results, 200, harness.now);
    let multipart_request = harness.expect_one_request();
    assert_eq!(multipart_request.revisions, [1]);
    harness.respond(&multipart_request, 5_100);
    assert_eq!(harness.expect_one_request().revisions, [2, 3]);
}
