//! Tests of the size of uploads and diffs.

use pouchdb_fast_sync::error::ErrorClass;
use pouchdb_fast_sync::request::{Outcome, Request};
use pouchdb_fast_sync::time::Duration;

use crate::support::{Harness, Kind, Setup, sized, sizes_of};

const NOTE_BYTES: u64 = 2_000;
const PHOTO_BYTES: u64 = 800_000;

struct Uplink {
    round_trip_ms: u64,
    /// What the server adds to each upload. The planner is not told about it.
    server_ms: u64,
    bytes_per_ms: u64,
}

const SLOW: Uplink = Uplink {
    round_trip_ms: 50,
    server_ms: 0,
    bytes_per_ms: 30,
};
const FAST_AND_DISTANT: Uplink = Uplink {
    round_trip_ms: 300,
    server_ms: 0,
    bytes_per_ms: 20_000,
};

impl Uplink {
    /// Uploads `count` documents, and returns the requests.
    fn push(&self, count: usize, item_bytes: u64) -> Vec<Request> {
        let config = Setup {
            round_trip: Duration::from_millis(self.round_trip_ms),
            ..sized(Kind::Write, item_bytes as u32)
        };
        let mut harness = Harness::new(config, count);
        let requests = harness.serve_with(|harness, request| {
            let bytes = request.items.len() as u64 * item_bytes;
            let duration = Duration::from_millis(
                self.round_trip_ms + self.server_ms + bytes / self.bytes_per_ms,
            );
            assert!(
                duration < request.timeout,
                "{bytes} bytes take {duration:?}, but the timeout is {:?}",
                request.timeout
            );
            harness.now += duration;
            harness.respond(request);
        });
        harness.expect_done(count);
        requests
    }
}

fn sending(kind: Kind, count: usize, item_bytes: u64) -> Harness {
    Harness::new(sized(kind, item_bytes as u32), count)
}

fn median_size(requests: &[Request]) -> u64 {
    let mut sizes = sizes_of(requests);
    sizes.sort_unstable();
    sizes[sizes.len() / 2] as u64
}

#[test]
fn keeps_uploads_short_but_the_uplink_busy_if_the_rate_is_low() {
    let requests = SLOW.push(2_000, NOTE_BYTES);
    let transfer_ms = median_size(&requests) * NOTE_BYTES / SLOW.bytes_per_ms;
    assert!(
        (10 * SLOW.round_trip_ms..10_000).contains(&transfer_ms),
        "{transfer_ms} ms"
    );
}

#[test]
fn keeps_uploads_large_if_they_are_slow_because_of_latency() {
    // PouchDB sends 50 requests.
    for round_trip_ms in [20, 300] {
        for server_ms in [1_500, 4_000, 10_000] {
            let uplink = Uplink {
                round_trip_ms,
                server_ms,
                ..FAST_AND_DISTANT
            };
            let sizes = sizes_of(&uplink.push(5_000, NOTE_BYTES));
            assert!(sizes.len() <= 25, "{server_ms} ms: {sizes:?}");
        }
    }
}

#[test]
fn exceeds_one_megabyte_only_with_no_more_documents_than_pouchdb() {
    for bytes in [500, 5_000, 40_000, 200_000] {
        let sizes = sizes_of(&FAST_AND_DISTANT.push(3_000, bytes));
        let max_count = *sizes.iter().max().unwrap() as u64;
        let is_large = max_count * bytes > 1 << 20;
        let message = format!("the largest request has {max_count} documents of {bytes} bytes");
        assert_eq!(is_large, 100 * bytes > 1 << 20, "{message}");
        assert_eq!(is_large, max_count <= 100, "{message}");
    }
}

#[test]
fn limits_an_upload_to_1000_documents_and_12_megabytes_on_any_link() {
    for (bytes, expected_count) in [(100, 1_000), (1_000_000, 12)] {
        let sizes = sizes_of(&FAST_AND_DISTANT.push(3_000, bytes));
        let max_count = *sizes.iter().max().unwrap();
        assert_eq!(
            max_count, expected_count,
            "documents of {bytes} bytes in the largest request"
        );
    }
}

#[test]
fn remembers_a_limit_on_the_size_of_a_body() {
    // Without CORS headers, a browser reports a 413 as a network error.
    for class in [ErrorClass::TooLarge, ErrorClass::Network] {
        for kind in [Kind::Write, Kind::Diff] {
            let mut harness = sending(kind, 3_000, NOTE_BYTES);
            let requests = harness.serve(class, |request| request.items.len() > 50);
            let sizes = sizes_of(&requests);
            let rejected_count = sizes.iter().filter(|&&size| size > 50).count();
            assert!(
                rejected_count * 4 < sizes.len(),
                "{kind:?}, {class:?}: {sizes:?}"
            );
            assert!(
                median_size(&requests) >= 20,
                "{kind:?}, {class:?}: {sizes:?}"
            );
            harness.expect_done(3_000);
        }
    }
}

#[test]
fn uploads_photos_together_only_if_the_uplink_is_fast() {
    assert_eq!(sizes_of(&SLOW.push(30, PHOTO_BYTES)), [1; 30]);
    assert!(FAST_AND_DISTANT.push(30, PHOTO_BYTES).len() <= 6);
}

#[test]
fn spends_less_than_a_twentieth_of_a_push_of_photos_on_round_trips() {
    let uplink = Uplink {
        round_trip_ms: 20,
        server_ms: 0,
        bytes_per_ms: 2_000,
    };
    // Two such photos just exceed one megabyte.
    let (count, bytes) = (40, 534_000);
    let idle_ms = uplink.push(count, bytes).len() as u64 * uplink.round_trip_ms;
    let transfer_ms = count as u64 * bytes / uplink.bytes_per_ms;
    assert!(idle_ms * 20 < transfer_ms, "{idle_ms} of {transfer_ms} ms");
}

#[test]
fn uploads_a_document_that_exceeds_every_limit_on_its_own() {
    for uplink in [SLOW, FAST_AND_DISTANT] {
        assert_eq!(sizes_of(&uplink.push(3, 140_000_000)), [1; 3]);
    }
}

#[test]
fn isolates_a_rejected_document_in_few_requests() {
    for kind in [Kind::Write, Kind::Diff] {
        let mut harness = sending(kind, 1_000, 100);
        let requests = harness.serve(ErrorClass::Rejected, |request| request.items.contains(&617));
        assert!(requests.len() < 40, "{:?}", sizes_of(&requests));
        harness.expect_blamed(617);
    }
}

#[test]
fn compares_only_the_document_with_an_error_row_again() {
    let mut harness = sending(Kind::Diff, 10, 80);
    let request = harness.expect_one_request();
    harness.respond_with(&request, |item| match item {
        5 => Outcome::Error,
        _ => Outcome::Done,
    });
    assert_eq!(harness.expect_one_request().items, [5]);
}

#[test]
fn compares_a_page_of_the_feed_in_one_request() {
    let mut harness = sending(Kind::Diff, 1_000, 80);
    assert_eq!(sizes_of(&harness.poll_requests()), [1_000]);
}

#[test]
fn limits_the_parallel_diffs() {
    let mut harness = sending(Kind::Diff, 50_000, 80);
    // CouchDB locks an account after five failed logins.
    assert!((2..5).contains(&harness.poll_requests().len()));
}

#[test]
fn a_design_document_ends_its_request_with_its_group_and_a_validator_starts_one() {
    let sizes_with = |design_docs: &[_]| {
        let mut harness = sending(Kind::Write, 350, 10);
        harness.design_docs = design_docs.to_vec();
        sizes_of(&harness.serve_with(Harness::respond))
    };
    assert_eq!(sizes_with(&[]), [350]);
    assert_eq!(sizes_with(&[(130, false)]), [200, 150]);
    assert_eq!(sizes_with(&[(130, true), (140, true)]), [130, 70, 150]);
    assert_eq!(sizes_with(&[(99, false), (100, true)]), [100, 100, 150]);
}
