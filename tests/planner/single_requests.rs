//! Tests of the repeats of a request that cannot be split, such as that for a checkpoint.

use std::time::Duration;

use pouchdb_fast_sync::config::{JobConfig, Kind};
use pouchdb_fast_sync::error::ErrorClass::{
    ExpiredToken, GatewayError, InvalidResponse, Network, Permanent, Rejected, ServerError,
    Timeout, TooLarge, Unsupported,
};
use pouchdb_fast_sync::error::{Failure, Health};
use pouchdb_fast_sync::request::Method;

use crate::support::{Harness, rate_limit, read_config, sizes_of};

fn single_request() -> Harness {
    Harness::new(JobConfig::new(Kind::Single), 1)
}

#[test]
fn repeats_a_dropped_request_after_a_short_delay() {
    let mut harness = single_request();
    let first = harness.expect_one_request();
    harness.fail(&first, Network);
    let failed_at = harness.now;
    assert_eq!(harness.poll_requests(), []);

    let second = harness.expect_one_request();
    assert_eq!(second.method, Method::Single);
    assert!(harness.now < failed_at + Duration::from_millis(500));
    harness.respond(&second);
    harness.expect_delivery(1, &[]);
}

#[test]
fn bounds_the_tries_by_the_error_whatever_a_probe_would_say() {
    for (failure, expected_count) in [
        (rate_limit(None), 7),
        (Network.into(), 3),
        (InvalidResponse.into(), 3),
        (ServerError.into(), 3),
        (GatewayError.into(), 3),
        (Timeout.into(), 2),
        (ExpiredToken.into(), 2),
        (Rejected.into(), 1),
        (TooLarge.into(), 1),
        (Unsupported.into(), 1),
        (Permanent.into(), 1),
        (rate_limit(Some(Duration::from_secs(1_800))), 1),
    ] {
        for health in [Health::Responding, Health::Down] {
            let mut harness = single_request();
            harness.health = health;
            let count = harness.serve(failure, |_| true).len();
            assert_eq!(count, expected_count, "{failure:?}");
            assert!(harness.has_failed());
        }
    }
}

#[test]
fn waits_as_long_as_the_server_asks() {
    let delay = Duration::from_secs(20);
    let mut harness = single_request();
    let request = harness.expect_one_request();
    harness.fail(&request, rate_limit(Some(delay)));
    let failed_at = harness.now;
    harness.expect_one_request();
    assert!(harness.now >= failed_at + delay);
}

#[test]
fn leaves_a_lasting_failure_to_the_next_attempt() {
    let lasting = Failure {
        has_next_attempt: true,
        backoff: Some(Duration::from_secs(3)),
        ..Network.into()
    };
    let mut harness = single_request();
    assert_eq!(harness.serve(lasting, |_| true).len(), 1);
    assert!(harness.has_failed());
}

#[test]
fn does_not_slow_down_the_requests_for_documents() {
    for config in [read_config(), JobConfig::new(Kind::Diff)] {
        let expected = sizes_of(&Harness::new(config, 1_000).poll_requests());
        let mut harness = single_request();
        harness.serve(rate_limit(None), |_| true);
        harness.replace_job(config, 1_000);
        assert_eq!(sizes_of(&harness.poll_requests()), expected);
    }
}
