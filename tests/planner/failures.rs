//! Tests of which failures the planner retries, and which it leaves to the host's fallback.

use std::time::Duration;

use pouchdb_fast_sync::config::Config;
use pouchdb_fast_sync::error::{ErrorClass, Failure};
use pouchdb_fast_sync::request::RevisionResult;

use crate::support::{Harness, network_error, rate_limit_error};

#[test]
fn fails_all_revisions_after_a_few_requests_if_errors_persist() {
    for error in [
        ErrorClass::Rejected.into(),
        ErrorClass::Unsupported.into(),
        rate_limit_error(),
        ErrorClass::ServerError.into(),
        ErrorClass::GatewayError.into(),
        network_error(),
    ] {
        let mut harness = Harness::new(Config::default(), 500);
        let request_count = harness.serve(|_| Some(error));
        assert!(request_count < 20, "{error:?}: {request_count} requests");
        assert_eq!(harness.poll_batch(500, true).unwrap().failed.len(), 500);
    }
}

#[test]
fn keeps_documents_that_arrived_before_the_failures() {
    let mut harness = Harness::new(Config::default(), 500);
    let first_request = harness.wait_for_request().unwrap();
    harness.respond(&first_request, 100);
    harness.serve(|_| Some(ErrorClass::ServerError.into()));
    let failed = harness.poll_batch(500, true).unwrap().failed;
    assert!(
        failed
            .into_iter()
            .eq(first_request.revisions.len() as u32..500)
    );
}

#[test]
fn resumes_requests_after_the_circuit_breaker_closes() {
    let mut harness = Harness::new(Config::default(), 10);
    harness.serve(|_| Some(network_error()));
    harness.planner.enqueue(1);
    assert_eq!(harness.wait_for_request(), None);
    harness.now += Duration::from_secs(60);
    harness.planner.enqueue(1);
    assert_eq!(harness.expect_one_request().revisions, [11]);
}

#[test]
fn keeps_the_circuit_breaker_closed_if_a_single_revision_fails() {
    let mut harness = Harness::new(Config::default(), 1);
    harness.serve(|_| Some(ErrorClass::Rejected.into()));
    harness.planner.enqueue(1);
    assert_eq!(harness.expect_one_request().revisions, [1]);
}

#[test]
fn retries_only_the_remaining_revisions_of_a_truncated_response() {
    let mut harness = Harness::new(Config::default(), 10);
    let first_request = harness.expect_one_request();
    harness.respond_partially(&first_request, 100, 4, |_| RevisionResult::Found);
    harness.fail(&first_request, network_error());
    assert_eq!(
        harness.wait_for_request().unwrap().revisions,
        [4, 5, 6, 7, 8, 9]
    );
}

#[test]
fn halves_a_request_that_is_too_large() {
    let mut harness = Harness::new(Config::default(), 100);
    harness.serve(|request| (request.revisions.len() > 30).then(|| ErrorClass::TooLarge.into()));
    assert_eq!(harness.poll_batch(100, true).unwrap().failed, []);
}

#[test]
fn leaves_a_request_that_has_timed_out_to_the_fallback() {
    let mut harness = Harness::new(Config::default(), 1);
    assert_eq!(harness.serve(|_| Some(ErrorClass::Timeout.into())), 1);
    assert_eq!(harness.poll_batch(1, true).unwrap().failed, [0]);
}

#[test]
fn sends_no_request_until_retry_after_has_elapsed() {
    let mut harness = Harness::new(Config::default(), 10);
    let first_request = harness.expect_one_request();
    let error = Failure {
        retry_after: Some(Duration::from_secs(7)),
        ..rate_limit_error()
    };
    harness.fail(&first_request, error);
    let failed_at = harness.now;
    assert_eq!(harness.wait_for_request().unwrap().revisions.len(), 10);
    assert_eq!(harness.now, failed_at + Duration::from_secs(7));
}

#[test]
fn retries_only_the_revisions_that_returned_an_error() {
    let mut harness = Harness::new(Config::default(), 10);
    for expected_count in [10, 1, 1] {
        let request = harness.wait_for_request().unwrap();
        assert_eq!(request.revisions.len(), expected_count);
        harness.respond_with(&request, 100, |revision| match revision {
            5 => RevisionResult::Error,
            _ => RevisionResult::Found,
        });
    }
    assert_eq!(harness.wait_for_request(), None);
    assert_eq!(harness.poll_batch(10, true).unwrap().failed, [5]);
}
