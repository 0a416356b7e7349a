//! Tests of the methods that an attempt chooses for downloads, and of their timing.

use pouchdb_fast_sync::error::ErrorClass;
use pouchdb_fast_sync::request::Method::{
    Attachment, InlineAttachments, MultipartAttachments, ReadLatest,
};
use pouchdb_fast_sync::request::{Outcome, Stubs};
use pouchdb_fast_sync::time::Duration;

use crate::support::{Harness, Kind, methods_of, setup, stubs, with_stubs};

#[test]
fn requests_missing_revisions_again_with_latest_and_a_quorum() {
    let mut harness = Harness::reading(10);
    let first = harness.expect_one_request();
    assert!(first.single_replica);
    harness.respond_with(&first, |item| match item {
        3 | 4 => Outcome::Missing,
        _ => Outcome::Done,
    });
    let second = harness.expect_one_request();
    assert_eq!(second.items, [3, 4]);
    assert!(second.method == ReadLatest && !second.single_replica);
    harness.respond_with(&second, |_| Outcome::Missing);
    harness.expect_blamed(3);
}

#[test]
fn chooses_the_cheapest_method_for_attachments() {
    let in_large_doc = |stubs| Stubs {
        doc_bytes: 20_000,
        ..stubs
    };
    let partly_known = Stubs {
        allows_bulk: false,
        ..stubs(1, 2_000)
    };
    for (stubs, with_multipart, without_multipart) in [
        (stubs(1, 2_000), MultipartAttachments, InlineAttachments),
        (stubs(10, 200_000), MultipartAttachments, Attachment),
        (stubs(1, 2_000_000), Attachment, Attachment),
        (in_large_doc(stubs(1, 2_000)), Attachment, Attachment),
        (
            in_large_doc(stubs(100, 20)),
            MultipartAttachments,
            InlineAttachments,
        ),
        (partly_known, Attachment, Attachment),
    ] {
        for (allows_multipart, expected) in [(true, with_multipart), (false, without_multipart)] {
            let config = setup(Kind::Read, |setup| {
                setup.traits.allows_multipart = allows_multipart
            });
            let requests = with_stubs(config, 3, &stubs).poll_requests();
            assert_eq!(methods_of(&requests), [expected], "{stubs:?}");
        }
    }
}

#[test]
fn avoids_base64_on_a_slow_link() {
    for (duration_ms, expected) in [(2, InlineAttachments), (2_000, Attachment)] {
        let config = setup(Kind::Read, |setup| {
            setup.traits.allows_multipart = false;
            setup.round_trip = Duration::from_millis(50);
        });
        let mut harness = Harness::new(config, 40);
        let request = harness.expect_one_request();
        harness.receive(&request, 40_000, duration_ms);
        harness.respond_with(&request, |_| Outcome::Stubs(stubs(1, 20_000)));
        assert_eq!(methods_of(&harness.poll_requests()), [expected]);
    }
}

#[test]
fn sends_a_get_for_an_attachment_that_a_multipart_response_lacks() {
    let mut harness = with_stubs(Kind::Read, 3, &stubs(2, 2_000));
    let multipart = harness.expect_one_request();
    harness.respond_with(&multipart, |item| match item {
        1 => Outcome::Stubs(stubs(1, 2_000)),
        _ => Outcome::Done,
    });
    let get = harness.expect_one_request();
    assert_eq!(
        (get.method, get.items, get.attachment),
        (Attachment, vec![1], Some(0))
    );
}

#[test]
fn sends_no_further_request_while_a_slow_link_is_saturated() {
    let mut harness = Harness::reading(2_000);
    harness.doc_bytes = 1_000;
    let first = harness.poll_requests().remove(0);
    harness.receive(&first, 40_000, 2_000);
    harness.respond(&first);
    assert_eq!(harness.wait_for_requests(), []);
}

#[test]
fn cuts_off_later_reads_if_the_documents_are_much_larger_than_reported() {
    let mut harness = Harness::reading(1_000);
    let requests = harness.poll_requests();
    harness.doc_bytes = 40_000;

    harness.respond_partially(&requests[0], 1, |_| Outcome::Done);
    harness.poll_requests();

    let later_ids: Vec<_> = requests[1..].iter().map(|request| request.id).collect();
    assert!(!later_ids.is_empty());
    assert_eq!(harness.cut_off, later_ids);
    for request in &requests[1..] {
        harness.fail(request, ErrorClass::Network);
    }
    assert_eq!(harness.poll_requests(), []);
}
