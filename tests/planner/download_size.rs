//! Tests of `src/link/download_size.rs`.

use pouchdb_fast_sync::request::{Method, Outcome};

use crate::support::{Harness, Kind, setup, sizes_of, stubs, with_stubs};

#[test]
fn reads_a_batch_of_pouchdb_in_one_request() {
    assert_eq!(sizes_of(&Harness::reading(100).poll_requests()), [100]);
}

#[test]
fn starts_a_backlog_with_a_small_request_and_lets_the_parallel_ones_grow() {
    let sizes = sizes_of(&Harness::reading(5_000).poll_requests());
    assert_eq!(sizes, [50, 220, 330, 440]);
}

#[test]
fn reads_at_most_500_documents_and_about_one_megabyte_at_once() {
    for (doc_bytes, expected_count) in [(100, 500), (4_000, 250)] {
        let mut harness = Harness::reading(4_000);
        harness.doc_bytes = doc_bytes;
        let requests = harness.serve_with(Harness::respond);
        // The first ones were sent before any document had arrived.
        assert_eq!(
            sizes_of(&requests[4..]).into_iter().max(),
            Some(expected_count)
        );
    }
}

#[test]
fn keeps_to_the_size_of_pouchdb_if_a_response_cannot_be_cut_off() {
    let buffering = setup(Kind::Read, |setup| setup.traits.streams_responses = false);
    let requests = Harness::new(buffering, 2_000).serve_with(Harness::respond);
    assert_eq!(sizes_of(&requests).into_iter().max(), Some(100));
}

#[test]
fn divides_small_attachments_among_the_parallel_requests() {
    let mut harness = with_stubs(Kind::Read, 80, &stubs(1, 9_900));
    assert_eq!(sizes_of(&harness.poll_requests()), [20; 4]);
}

#[test]
fn requests_no_more_documents_at_once_than_the_app_allows() {
    let limited = setup(Kind::Read, |setup| {
        setup.settings.limits.batch_size = Some(7)
    });
    for outcome in [Outcome::Done, Outcome::Stubs(stubs(1, 2_000))] {
        let mut harness = Harness::new(limited, 600);
        let requests = harness.serve_with(|harness, request| match request.method {
            Method::ReadOneReplica => harness.respond_with(request, |_| outcome.clone()),
            _ => harness.respond(request),
        });
        assert_eq!(sizes_of(&requests).into_iter().max(), Some(7));
        harness.expect_done(600);
    }
}
