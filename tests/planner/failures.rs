//! Tests of which failures the planner retries, and which it leaves to the host's fallback.

use std::task::Poll;
use std::time::Duration;

use pouchdb_fast_sync::config::Config;
use pouchdb_fast_sync::error::FetchError;
use pouchdb_fast_sync::request::RevisionResult;

use crate::support::{Harness, network_error, status_error};

#[test]
fn fails_all_revisions_after_a_few_requests_if_errors_persist() {
    for error in [
        status_error(403),
        status_error(404),
        status_error(429),
        status_error(500),
        status_error(502),
        network_error(),
    ] {
        let mut harness = Harness::new(Config::default(), 500);
        let request_count = harness.serve(|_| Some(error.clone()));
        assert!(request_count < 20, "{error:?}: {request_count} requests");
        assert_eq!(harness.poll_batch(500, true).unwrap().failed.len(), 500);
    }
}

#[test]
fn keeps_documents_that_arrived_before_the_failures() {
    let mut harness = Harness::new(Config::default(), 500);
    let first_request = harness.wait_for_request().unwrap();
    harness.respond(&first_request, 100);
    harness.serve(|_| Some(status_error(500)));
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
    harness.serve(|_| Some(status_error(403)));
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
    harness.serve(|request| (request.revisions.len() > 30).then(|| status_error(413)));
    assert_eq!(harness.poll_batch(100, true).unwrap().failed, []);
}

#[test]
fn gives_a_timed_out_request_one_grace_period() {
    let config = Config {
        abort_grace_period: Some(Duration::from_secs(5)),
        ..Config::default()
    };
    for responds_late in [true, false] {
        let mut harness = Harness::new(config.clone(), 1);
        let request = harness.expect_one_request();
        harness.now = harness.planner.poll_timeout().unwrap();
        assert_eq!(harness.planner.handle_timeout(harness.now), [request.id]);
        if responds_late {
            harness.respond(&request, 100);
        }
        assert_eq!(harness.wait_for_request(), None);
        assert_eq!(
            harness.poll_batch(1, true).unwrap().failed.is_empty(),
            responds_late
        );
    }
}

#[test]
fn sends_no_request_until_retry_after_has_elapsed() {
    let mut harness = Harness::new(Config::default(), 10);
    let first_request = harness.expect_one_request();
    let error = FetchError {
        retry_after: Some(Duration::from_secs(7)),
        ..status_error(429)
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

#[test]
fn sends_no_request_after_an_authentication_failure() {
    let mut harness = Harness::new(Config::default(), 500);
    harness.poll_requests();
    harness.planner.handle_auth_failure(status_error(401));
    assert_eq!(harness.wait_for_request(), None);
    assert_eq!(
        harness.planner.poll_batch(500, false),
        Poll::Ready(Err(status_error(401)))
    );
}
