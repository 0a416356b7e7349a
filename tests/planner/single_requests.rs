//! Tests of the repeats of a request that cannot be split, such as that for a checkpoint.

use pouchdb_fast_sync::error::ErrorClass::{
    ExpiredToken, GatewayError, InvalidResponse, Network, Permanent, Rejected, ServerError,
    Timeout, TooLarge, Unsupported,
};
use pouchdb_fast_sync::error::Failure;
use pouchdb_fast_sync::retry_policy::repeat_delay;
use pouchdb_fast_sync::time::Duration;

use crate::support::{lasting, rate_limit};

fn delay_after(failure: Failure, failures: u32) -> Option<Duration> {
    repeat_delay(failure, failures, Duration::ZERO, 0.5)
}

#[test]
fn repeats_a_dropped_request_after_a_short_delay() {
    let delay = delay_after(Network.into(), 1).unwrap();
    assert!((1..500).contains(&delay.as_millis()), "{delay:?}");
}

#[test]
fn bounds_the_tries_by_the_error() {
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
        let count = (1..100).find(|&failures| delay_after(failure, failures).is_none());
        assert_eq!(count, Some(expected_count), "{failure:?}");
    }
}

#[test]
fn waits_as_long_as_the_server_asks() {
    let delay = Duration::from_secs(20);
    assert_eq!(delay_after(rate_limit(Some(delay)), 1), Some(delay));
}

#[test]
fn leaves_a_lasting_failure_to_the_next_attempt() {
    assert_eq!(delay_after(lasting(Network), 1), None);
}
