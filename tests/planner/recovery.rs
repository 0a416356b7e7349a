//! Tests that a failure does not slow down or block the requests that follow it.

use pouchdb_fast_sync::error::{ErrorClass, Health};
use pouchdb_fast_sync::time::Duration;

use crate::support::{Harness, Kind, rate_limit, sized, sizes_of};

const NOTE_BYTES: u32 = 1_000;

fn writing(count: usize, item_bytes: u32) -> Harness {
    Harness::new(sized(Kind::Write, item_bytes), count)
}

#[test]
fn keeps_uploads_large_after_a_small_one_has_failed() {
    let mut harness = writing(3, NOTE_BYTES);
    harness.serve(ErrorClass::GatewayError, |request| request.items.len() == 3);

    harness.restart(sized(Kind::Write, NOTE_BYTES), 100);

    assert_eq!(sizes_of(&harness.wait_for_requests()), [100]);
}

#[test]
fn sends_parallel_downloads_again_a_minute_after_a_failure() {
    let mut harness = Harness::reading(80);
    harness.serve(ErrorClass::GatewayError, |request| {
        request.items.len() == 80
    });

    harness.now += Duration::from_secs(60);
    harness.restart(Kind::Read, 1_000);

    assert_eq!(harness.poll_requests().len(), 4);
}

#[test]
fn sends_parallel_downloads_again_right_after_an_outage() {
    let mut harness = Harness::reading(80);
    harness.health = Health::Down;
    for _ in 0..5 {
        let request = harness.expect_one_request();
        harness.fail(&request, ErrorClass::Throttled);
    }
    let request = harness.expect_one_request();
    harness.respond(&request);

    harness.restart(Kind::Read, 1_000);

    assert_eq!(harness.poll_requests().len(), 4);
}

#[test]
fn does_not_space_requests_further_because_a_retry_was_throttled_too() {
    let mut harness = writing(1, NOTE_BYTES);
    for _ in 0..5 {
        let request = harness.expect_one_request();
        harness.fail(&request, rate_limit(None));
    }
    let request = harness.expect_one_request();
    harness.respond(&request);

    harness.now += Duration::from_millis(200);
    harness.restart(sized(Kind::Write, NOTE_BYTES), 1);

    assert_eq!(harness.poll_requests().len(), 1);
}

#[test]
fn lets_an_upload_finish_at_ten_kilobytes_per_second() {
    let mut harness = writing(30, 10_000);

    let request = harness.expect_one_request();

    assert_eq!(request.items.len(), 30);
    assert!(request.timeout > Duration::from_secs(30));
}
