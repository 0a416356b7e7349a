//! Tests of which requests a throttled one delays.

use pouchdb_fast_sync::time::Duration;

use crate::support::{Harness, Kind, rate_limit, sized};

const PAUSE: Duration = Duration::from_secs(7);

/// Returns `true` if a request of the kind `next` waits for a pause that `throttled` was asked for.
fn waits_for_pause(throttled: Kind, next: Kind) -> bool {
    let mut harness = Harness::new(throttled, 1);
    let request = harness.expect_one_request();
    harness.fail(&request, rate_limit(Some(PAUSE)));
    let failed_at = harness.now;
    harness.restart(next, 1);
    harness.expect_one_request();
    assert!(harness.now == failed_at || harness.now == failed_at + PAUSE);
    harness.now > failed_at
}

#[test]
fn pauses_the_other_requests_of_the_same_direction() {
    for (throttled, next) in [
        (Kind::Read, Kind::Read),
        (Kind::Write, Kind::Diff),
        (Kind::Diff, Kind::Write),
    ] {
        assert!(waits_for_pause(throttled, next), "{throttled:?}, {next:?}");
    }
}

#[test]
fn does_not_pause_the_other_direction() {
    for (throttled, next) in [
        (Kind::Write, Kind::Read),
        (Kind::Read, Kind::Write),
        (Kind::Read, Kind::Diff),
    ] {
        assert!(!waits_for_pause(throttled, next), "{throttled:?}, {next:?}");
    }
}

#[test]
fn spaces_the_requests_after_a_pause() {
    let mut harness = Harness::new(sized(Kind::Write, 15_000_000), 20);
    let request = harness.expect_one_request();
    harness.fail(&request, rate_limit(Some(PAUSE)));
    let mut earliest = harness.now + PAUSE;
    for _ in 0..20 {
        let request = harness.expect_one_request();
        assert!(harness.now >= earliest);
        earliest = harness.now + Duration::from_millis(10);
        harness.respond(&request);
    }
}
