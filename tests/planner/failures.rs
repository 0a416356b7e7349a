//! Tests of how an attempt retries, falls back, and isolates the item that causes a failure.

use pouchdb_fast_sync::error::ErrorClass::{
    ExpiredToken, GatewayError, Network, Permanent, Rejected, ServerError, Timeout, TooLarge,
    Unsupported,
};
use pouchdb_fast_sync::error::{Failure, Health};
use pouchdb_fast_sync::messages::Cause;
use pouchdb_fast_sync::request::Method::{
    Attachment, InlineAttachments, MultipartAttachments, ReadLatest, ReadOneReplica, ReadSingle,
};
use pouchdb_fast_sync::request::Outcome;
use pouchdb_fast_sync::time::Duration;

use crate::support::{
    Harness, Kind, lasting, methods_of, rate_limit, setup, sized, sizes_of, stubs, with_stubs,
};

#[test]
fn fails_the_attempt_soon_and_blames_no_item_while_the_probe_fails() {
    for kind in [Kind::Diff, Kind::Read, Kind::Write] {
        for (failure, health) in [
            (Network.into(), Health::Down),
            (Timeout.into(), Health::Down),
            (GatewayError.into(), Health::Down),
            (Rejected.into(), Health::Refusing),
            (Permanent.into(), Health::Refusing),
            (rate_limit(None), Health::Refusing),
        ] {
            let mut harness = Harness::new(kind, 500);
            harness.health = health;
            let count = harness.serve(failure, |_| true).len();
            assert!(count < 20, "{kind:?}, {failure:?}: {count} requests");
            assert!(harness.has_failed());
        }
    }
}

#[test]
fn bounds_the_requests_if_only_the_probe_succeeds() {
    for kind in [Kind::Diff, Kind::Read, Kind::Write] {
        for class in [Network, Timeout, ServerError, Rejected, TooLarge, Permanent] {
            let mut harness = Harness::new(kind, 2_000);
            let count = harness.serve(class, |_| true).len();
            assert!(count < 100, "{kind:?}, {class:?}: {count} requests");
            assert!(
                matches!(harness.result(), (0, Some(_))),
                "{kind:?}, {class:?}"
            );
        }
    }
}

#[test]
fn sends_one_request_into_a_lasting_outage() {
    let mut harness = Harness::new(Kind::Write, 50);
    harness.health = Health::Down;
    assert_eq!(harness.serve(lasting(Network), |_| true).len(), 1);
    assert!(harness.has_failed());
}

#[test]
fn leaves_a_large_upload_to_the_next_attempt_once_it_was_throttled_twice() {
    let mut harness = Harness::new(sized(Kind::Write, 400_000), 1);
    let failure = Failure {
        has_next_attempt: true,
        ..rate_limit(None)
    };
    assert_eq!(harness.serve(failure, |_| true).len(), 2);
    assert!(harness.has_failed());
}

#[test]
fn repeats_a_broken_large_upload_only_if_the_server_responds() {
    for (health, expected_count) in [(Health::Down, 1), (Health::Responding, 2)] {
        let mut harness = Harness::new(sized(Kind::Write, 400_000), 1);
        harness.health = health;
        let failure = Failure {
            has_next_attempt: true,
            ..Network.into()
        };
        let request = harness.expect_one_request();
        harness.fail(&request, failure);
        let retries = harness.serve(failure, |_| false);
        assert_eq!(1 + retries.len(), expected_count, "{health:?}");
        assert_eq!(harness.has_failed(), health == Health::Down);
    }
}

#[test]
fn sends_a_refused_document_twice() {
    let mut harness = Harness::new(Kind::Write, 1);
    assert_eq!(harness.serve(ServerError, |_| true).len(), 2);
    harness.expect_blamed(0);
}

#[test]
fn needs_no_probe_to_blame_a_small_document_that_is_still_refused() {
    let mut harness = Harness::new(Kind::Write, 1);
    harness.health = Health::Down;
    assert_eq!(harness.serve(lasting(ServerError), |_| true).len(), 1);
    harness.expect_blamed(0);
}

#[test]
fn isolates_an_item_with_one_request_for_each_backoff_once_the_failure_lasts() {
    let mut harness = Harness::new(Kind::Write, 16);
    let started_at = harness.now;
    let mut requests = harness.serve(lasting(ServerError), |request| request.items.contains(&0));
    requests.retain(|request| request.items.contains(&0));
    assert_eq!(sizes_of(&requests), [16, 4, 1]);
    assert!(harness.now >= started_at + Duration::from_secs(6));
    harness.expect_blamed(0);
}

#[test]
fn stops_at_the_hosts_limit_on_failures() {
    let config = setup(Kind::Read, |setup| {
        setup.settings.limits.max_failures = Some(2)
    });
    let mut harness = Harness::new(config, 1);
    assert_eq!(harness.serve(Network, |_| true).len(), 2);
    assert!(harness.has_failed());
}

#[test]
fn delivers_documents_that_were_in_flight_when_the_attempt_failed() {
    let mut harness = Harness::reading(500);
    harness.health = Health::Refusing;
    let requests = harness.poll_requests();
    harness.fail(&requests[1], Permanent);
    assert!(!harness.has_failed());
    harness.respond(&requests[0]);
    assert_eq!(harness.poll_write(), Some(requests[0].items.len()));
    assert!(harness.has_failed());
}

#[test]
fn retries_only_the_remaining_revisions_of_a_truncated_response() {
    let mut harness = Harness::reading(10);
    let request = harness.expect_one_request();
    harness.respond_partially(&request, 4, |_| Outcome::Done);
    harness.fail(&request, Network);
    assert_eq!(harness.expect_one_request().items, [4, 5, 6, 7, 8, 9]);
}

#[test]
fn splits_a_download_that_is_too_large_and_keeps_its_method() {
    let mut harness = Harness::reading(100);
    let requests = harness.serve(TooLarge, |request| request.items.len() > 30);
    assert_eq!(methods_of(&requests), [ReadOneReplica]);
    harness.expect_done(100);
}

#[test]
fn falls_back_then_splits_and_then_sends_a_get_for_a_bad_revision() {
    for class in [Network, ServerError, Rejected] {
        // The first revision shows that the server has `_bulk_get`.
        let mut harness = Harness::reading(1);
        harness.serve(class, |_| false);
        harness.restart(Kind::Read, 100);
        let mut requests = harness.serve(class, |request| request.items.contains(&37));
        assert!(requests.len() < 40, "{class:?}: {requests:?}");
        requests.retain(|request| request.items.contains(&37));
        assert_eq!(
            methods_of(&requests),
            [ReadOneReplica, ReadLatest, ReadSingle]
        );
        assert!(sizes_of(&requests).is_sorted_by(|a, b| a >= b));
        harness.expect_blamed(37);
    }
}

#[test]
fn sends_gets_without_splitting_if_the_first_bulk_get_fails() {
    let mut harness = Harness::reading(40);
    let requests = harness.serve(ServerError, |request| request.method != ReadSingle);
    assert!(
        sizes_of(&requests)
            .iter()
            .all(|&size| size == 40 || size == 1)
    );
    assert_eq!(requests.len(), 3 + 40);
    harness.expect_done(40);
}

#[test]
fn avoids_an_unsupported_method_for_a_while() {
    let mut harness = Harness::reading(10);
    harness.serve(Unsupported, |request| request.method != ReadSingle);
    assert_eq!(harness.avoided, [ReadOneReplica, ReadLatest]);
    harness.expect_done(10);
    for (seconds, expected) in [(1, ReadSingle), (86_400, ReadOneReplica)] {
        harness.now += Duration::from_secs(seconds);
        harness.restart(Kind::Read, 1);
        assert_eq!(harness.expect_one_request().method, expected);
    }
}

#[test]
fn falls_back_from_multipart_to_inline_attachments_and_then_to_gets() {
    for class in [Unsupported, Rejected, ServerError, Timeout, Network] {
        let mut harness = with_stubs(Kind::Read, 3, &stubs(1, 2_000));
        let requests = harness.serve(class, |request| request.method != Attachment);
        assert_eq!(
            methods_of(&requests),
            [MultipartAttachments, InlineAttachments, Attachment],
            "{class:?}"
        );
        harness.expect_done(3);
    }
}

#[test]
fn accepts_an_error_or_an_omission_only_for_a_revision_that_was_requested_alone() {
    // No document is written after one with an error, so none is requested.
    let blamed = Some(Cause::Document { item: 5 });
    for (outcome, expected_count, result) in [
        (Outcome::Error, 5, (5, blamed)),
        (Outcome::Omitted, 39, (40, None)),
    ] {
        let mut harness = Harness::reading(40);
        let requests = harness.serve_with(|harness, request| {
            if request.items.contains(&5) {
                harness.respond_with(request, |_| outcome.clone());
            } else {
                harness.respond(request);
            }
        });
        let (spoiled, intact): (Vec<_>, Vec<_>) = requests
            .into_iter()
            .partition(|request| request.items.contains(&5));
        assert_eq!(spoiled.last().unwrap().items, [5]);
        let intact_count: usize = sizes_of(&intact).iter().sum();
        assert_eq!(intact_count, expected_count);
        assert_eq!(harness.result(), result);
    }
}

#[test]
fn does_not_request_each_revision_alone_if_every_row_is_an_error() {
    let mut harness = Harness::reading(2_000);
    let requests =
        harness.serve_with(|harness, request| harness.respond_with(request, |_| Outcome::Error));
    assert!(requests.len() < 200, "{} requests", requests.len());
    harness.expect_blamed(0);
}

#[test]
fn does_not_deliver_the_item_whose_error_has_ended_the_attempt() {
    let mut harness = with_stubs(Kind::Read, 1, &stubs(2, 2_000_000));
    let requests = harness.poll_requests();
    harness.fail(&requests[0], rate_limit(Some(Duration::from_secs(86_400))));
    harness.respond_with(&requests[1], |_| Outcome::Missing);
    assert_eq!(harness.result(), (0, Some(Cause::Request { item: 0 })));
}

#[test]
fn leaves_a_diff_whose_connection_keeps_breaking_to_the_next_attempt() {
    let mut harness = Harness::new(Kind::Diff, 100);
    assert_eq!(sizes_of(&harness.serve(lasting(Network), |_| true)), [100]);
    assert!(harness.has_failed());
}

#[test]
fn falls_back_to_gets_if_only_bulk_get_has_ever_been_throttled() {
    let mut harness = Harness::reading(10);
    harness.serve(rate_limit(None), |request| request.method != ReadSingle);
    harness.expect_done(10);
}

#[test]
fn slows_down_soon_if_the_server_fails_every_diff() {
    let mut harness = Harness::new(Kind::Diff, 100);
    let fault_end = harness.now + Duration::from_secs(3);
    let mut failure_count = 0;
    while harness.now < fault_end {
        for request in harness.wait_for_requests() {
            harness.fail(&request, ServerError);
            failure_count += 1;
        }
    }
    assert!(failure_count <= 6, "{failure_count} requests");
}

#[test]
fn repeats_a_download_unchanged_if_its_token_has_expired() {
    let mut harness = Harness::reading(10);
    let first = harness.expect_one_request();
    harness.fail(&first, ExpiredToken);
    let second = harness.expect_one_request();
    assert_eq!((second.method, &second.items), (first.method, &first.items));
    harness.respond(&second);
    harness.expect_done(10);
}

#[test]
fn fails_the_attempt_if_the_next_token_is_refused_too() {
    let mut harness = Harness::reading(10);
    harness.health = Health::Refusing;
    assert_eq!(harness.serve(ExpiredToken, |_| true).len(), 2);
    assert!(harness.has_failed());
}
