//! Tests of which requests a throttled one delays.

use std::time::Duration;

use pouchdb_fast_sync::config::{JobConfig, Kind, Priority};

use crate::support::{Harness, rate_limit, read_settings};

const PAUSE: Duration = Duration::from_secs(7);

const WRITE: Kind = Kind::Write(Priority::Normal);

/// Returns `true` if a job of the kind `next` waits for a pause that `throttled` was asked for.
fn waits_for_pause(throttled: Kind, next: Kind) -> bool {
    let mut harness = Harness::new(JobConfig::new(throttled), 1);
    let request = harness.expect_one_request();
    harness.fail(&request, rate_limit(Some(PAUSE)));
    let failed_at = harness.now;
    harness.replace_job(JobConfig::new(next), 1);
    harness.expect_one_request();
    assert!(harness.now == failed_at || harness.now == failed_at + PAUSE);
    harness.now > failed_at
}

#[test]
fn pauses_the_other_jobs_of_the_same_direction() {
    let read = Kind::Read(read_settings());
    for (throttled, next) in [(read, read), (WRITE, Kind::Diff), (Kind::Diff, WRITE)] {
        assert!(waits_for_pause(throttled, next), "{throttled:?}, {next:?}");
    }
}

#[test]
fn pauses_neither_the_other_direction_nor_a_single_request() {
    let read = Kind::Read(read_settings());
    for (throttled, next) in [
        (WRITE, read),
        (read, WRITE),
        (read, Kind::Diff),
        (WRITE, Kind::Single),
        (read, Kind::Single),
    ] {
        assert!(!waits_for_pause(throttled, next), "{throttled:?}, {next:?}");
    }
}

#[test]
fn spaces_the_requests_after_a_pause() {
    let mut harness = Harness::new(JobConfig::new(WRITE), 0);
    harness.enqueue(20, 5_000_000);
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
