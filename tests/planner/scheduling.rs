//! Tests of which revisions the planner requests together, and with which parameters.

use std::time::Duration;

use pouchdb_fast_sync::config::{Config, ServerType};
use pouchdb_fast_sync::planner::Planner;
use pouchdb_fast_sync::request::{AttachmentMode, RevisionResult};
use pouchdb_fast_sync::time::Timestamp;

use crate::support::{Harness, status_error};

const FOUND_WITH_STUBS: RevisionResult = RevisionResult::FoundWithAttachments {
    omitted_bytes: 5_000,
};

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
    assert!(multipart_request.params.is_multipart());
    harness.respond(&multipart_request, 5_100);
    assert_eq!(harness.poll_batch_size(10, true), Some(10));
}

#[test]
fn sends_one_multipart_request_per_superseded_revision() {
    let mut harness = Harness::new(Config::default(), 2);
    let first_request = harness.expect_one_request();
    harness.respond_with(&first_request, 0, |_| RevisionResult::Missing);
    let latest_request = harness.expect_one_request();
    harness.respond_with(&latest_request, 100, |_| FOUND_WITH_STUBS);
    let multipart_requests = harness.poll_requests();
    assert!(
        multipart_requests
            .iter()
            .all(|request| request.revisions.len() == 1 && request.params.latest)
    );
    assert_eq!(multipart_requests.len(), 2);
}

#[test]
fn downloads_attachments_separately_if_the_server_rejects_multipart() {
    let mut harness = Harness::new(Config::default(), 3);
    let first_request = harness.expect_one_request();
    harness.respond_with(&first_request, 100, |_| FOUND_WITH_STUBS);
    let multipart_request = harness.expect_one_request();
    harness.fail(&multipart_request, status_error(406));
    let params = harness.expect_one_request().params;
    assert_eq!(params.attachments, AttachmentMode::Separate);
    assert!(harness.planner.multipart_disabled_until().is_some());
}

#[test]
fn reports_a_revision_with_a_corrupt_attachment_as_failed() {
    let mut harness = Harness::new(Config::default(), 1);
    let first_request = harness.expect_one_request();
    harness.respond_with(&first_request, 100, |_| FOUND_WITH_STUBS);
    let multipart_request = harness.wait_for_request().unwrap();
    assert!(multipart_request.params.is_multipart());
    harness.respond_with(&multipart_request, 100, |_| RevisionResult::AttachmentError);
    assert_eq!(harness.poll_batch(1, true).unwrap().failed.len(), 1);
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
