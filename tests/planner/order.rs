//! Tests that an attempt requests nothing behind an item that has failed.

use pouchdb_fast_sync::error::ErrorClass::{Rejected, ServerError, TooLarge};
use pouchdb_fast_sync::request::{Item, Request};

use crate::support::{Harness, Kind};

const BAD_ITEM: Item = 37;

fn has_bad_item(request: &Request) -> bool {
    request.items.contains(&BAD_ITEM)
}

fn accepted_items(requests: Vec<Request>) -> Vec<Item> {
    let accepted = requests.into_iter().filter(|each| !has_bad_item(each));
    accepted.flat_map(|request| request.items).collect()
}

#[test]
fn uploads_everything_before_a_bad_document_in_order_and_nothing_behind_it() {
    for class in [ServerError, Rejected, TooLarge] {
        let mut harness = Harness::new(Kind::Write, 100);
        let requests = harness.serve(class, has_bad_item);
        assert_eq!(accepted_items(requests), Vec::from_iter(0..BAD_ITEM));
        harness.expect_blamed(BAD_ITEM);
        assert_eq!(harness.wait_for_requests(), [], "{class:?}");
    }
}

#[test]
fn reads_and_compares_everything_before_a_bad_document() {
    for kind in [Kind::Read, Kind::Diff] {
        let mut harness = Harness::new(kind, 100);
        harness.serve(Rejected, has_bad_item);
        harness.expect_blamed(BAD_ITEM);
        assert_eq!(harness.wait_for_requests(), []);
    }
}
