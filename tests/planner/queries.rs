//! The parameters of `_bulk_get`.

use pouchdb_fast_sync::error::ErrorClass;
use pouchdb_fast_sync::request::{Lookup, Outcome, Request};

use crate::support::{Harness, Kind, Setup, setup, stubs, with_stubs};

fn other_server() -> Setup {
    setup(Kind::Read, |setup| setup.traits.is_couchdb = false)
}

/// Returns the paths that are tried, in order, if the server supports no `_bulk_get`.
fn fallback_paths(mut harness: Harness) -> Vec<String> {
    let is_bulk_get = |request: &Request| request.bulk_get_path().is_some();
    let requests = harness.serve(ErrorClass::Unsupported, is_bulk_get);
    harness.expect_done(1);
    requests.iter().filter_map(Request::bulk_get_path).collect()
}

fn path_of(lookup: Lookup) -> Option<String> {
    Some(format!("_bulk_get?{}", lookup.query()))
}

#[test]
fn reads_histories_from_one_replica_and_then_as_pouchdb_does() {
    assert_eq!(
        fallback_paths(Harness::reading(1)),
        ["_bulk_get?revs=true&r=1", "_bulk_get?revs=true&latest=true"]
    );
}

#[test]
fn reads_attachments_from_one_replica() {
    assert_eq!(
        fallback_paths(with_stubs(Kind::Read, 1, &stubs(1, 2_000))),
        [
            "_bulk_get?revs=true&attachments=true&r=1",
            "_bulk_get?attachments=true&att_encoding_info=true&r=1"
        ]
    );
}

#[test]
fn sends_no_quorum_to_another_server() {
    assert_eq!(
        fallback_paths(Harness::new(other_server(), 1)),
        ["_bulk_get?revs=true&latest=true"]
    );
    assert_eq!(
        fallback_paths(with_stubs(other_server(), 1, &stubs(1, 2_000))),
        [
            "_bulk_get?revs=true&attachments=true",
            "_bulk_get?attachments=true&att_encoding_info=true"
        ]
    );
}

#[test]
fn has_no_path_for_other_endpoints() {
    for kind in [Kind::Diff, Kind::Write] {
        let request = Harness::new(kind, 1).expect_one_request();
        assert_eq!(request.bulk_get_path(), None);
    }
}

#[test]
fn primes_the_preflight_of_the_first_read() {
    let first = Harness::reading(1).expect_one_request();
    assert_eq!(first.bulk_get_path(), path_of(Lookup::Preflight));
}

#[test]
fn confirms_missing_revisions_with_the_read_that_waits_for_all_replicas() {
    let mut harness = Harness::reading(1);
    let first = harness.expect_one_request();
    harness.respond_with(&first, |_| Outcome::Missing);
    let second = harness.expect_one_request();
    assert_eq!(
        second.bulk_get_path().as_deref(),
        Some("_bulk_get?revs=true&latest=true")
    );
}

#[test]
fn asks_for_encodings_whenever_digests_are_compared() {
    for (lookup, query) in [
        (Lookup::UploadBases, "revs=true&att_encoding_info=true"),
        (Lookup::AttachmentEncodings, "att_encoding_info=true"),
        (
            Lookup::AttachmentData,
            "attachments=true&att_encoding_info=true",
        ),
    ] {
        assert_eq!(lookup.query(), query);
    }
}
