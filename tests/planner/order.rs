//! Tests that the planner requests nothing behind an item that has failed.

use pouchdb_fast_sync::config::{JobConfig, Kind, Priority};
use pouchdb_fast_sync::error::ErrorClass::{Rejected, ServerError, TooLarge};
use pouchdb_fast_sync::request::{ItemIndex, Request};

use crate::support::{Harness, read_config};

const BAD_ITEM: ItemIndex = 37;

fn has_bad_item(request: &Request) -> bool {
    request.items.contains(&BAD_ITEM)
}

fn upload_job() -> Harness {
    Harness::new(JobConfig::new(Kind::Write(Priority::Normal)), 100)
}

fn accepted_items(requests: Vec<Request>) -> Vec<ItemIndex> {
    let accepted = requests.into_iter().filter(|each| !has_bad_item(each));
    accepted.flat_map(|request| request.items).collect()
}

#[test]
fn uploads_everything_before_a_bad_document_in_order_and_nothing_behind_it() {
    for class in [ServerError, Rejected, TooLarge] {
        let mut harness = upload_job();
        let requests = harness.serve(class, has_bad_item);
        assert_eq!(accepted_items(requests), Vec::from_iter(0..BAD_ITEM));
        harness.expect_delivery(BAD_ITEM + 1, &[BAD_ITEM]);
        assert_eq!(harness.wait_for_requests(), [], "{class:?}");
    }
}

#[test]
fn requests_no_item_that_is_enqueued_behind_a_failed_one() {
    for config in [read_config(), JobConfig::new(Kind::Diff)] {
        let mut harness = Harness::new(config, 100);
        harness.serve(Rejected, has_bad_item);
        assert_eq!(harness.failed_items, [BAD_ITEM]);
        harness.enqueue(100, 0);
        assert_eq!(harness.wait_for_requests(), []);
    }
}

#[test]
fn continues_behind_a_failed_item_only_if_the_host_asks_for_more() {
    let mut harness = upload_job();
    harness.serve(Rejected, has_bad_item);
    assert_eq!(harness.poll_delivery(BAD_ITEM, true), Some(BAD_ITEM));
    assert_eq!(harness.poll_delivery(100, true), Some(1));
    assert_eq!(harness.wait_for_requests(), []);

    assert_eq!(harness.poll_delivery(100, true), None);
    let requests = harness.serve_with(Harness::respond);
    assert_eq!(accepted_items(requests), Vec::from_iter(BAD_ITEM + 1..100));
}
