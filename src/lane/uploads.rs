//! Selects the next request whose items travel in its body: a diff or a write.
//!
//! There is one write at a time, in the order of the items. A server may only accept a document
//! after another one, and parallel uploads time each other out on a slow uplink. Only a file of the
//! second pass that is already in flight shares the uplink with other documents.

use super::Load;
use super::state::{LaneState, Selection};
use crate::link::Link;
use crate::request::{Method, Traffic};
use crate::settings::DEFAULT_CONCURRENCY;
use crate::time::Timestamp;

/// The documents in one `_bulk_docs`. By default, a batch has no more.
const MAX_WRITE_ITEMS: usize = 1_000;

/// The documents in one `_revs_diff`. Each is only an ID and its revisions.
const MAX_DIFF_ITEMS: usize = 2_000;

pub(super) fn select(
    lane: &LaneState,
    link: &mut Link,
    load: Load,
    now: Timestamp,
) -> Option<Selection> {
    let first = lane.queue.waiting().next()?;
    if !has_free_slot(lane, link, first.method, load) {
        return None;
    }
    let is_write = lane.traffic == Traffic::Writes;
    if !lane.uses_network(first.method) {
        let max_docs = link.local_write_size.max_docs(&lane.settings.limits);
        let fits = |count, _| !is_write || count <= max_docs;
        return Some(Selection::new(first, &lane.queue, &fits));
    }
    let max_items = link.congestion(lane.traffic).limit_items(if is_write {
        MAX_WRITE_ITEMS
    } else {
        MAX_DIFF_ITEMS
    });
    let round_trip = link.round_trip;
    let sizer = link.upload_size(lane.traffic)?;
    sizer.refresh(round_trip, now);
    let fits = |count, bytes| count <= max_items && bytes <= sizer.max_bytes(count);
    Some(Selection::new(first, &lane.queue, &fits))
}

fn has_free_slot(lane: &LaneState, link: &Link, method: Method, load: Load) -> bool {
    match method {
        Method::Write if lane.is_background && load.has_uploads && !lane.is_local() => false,
        Method::Write => lane.in_flight.is_empty(),
        _ if !lane.uses_network(method) => true,
        _ => {
            let own_count = if lane.is_background {
                lane.in_flight.len()
            } else {
                0
            };
            let congestion = link.congestion(Traffic::Diffs);
            load.diff_count + own_count < congestion.limit_requests(DEFAULT_CONCURRENCY as usize)
        }
    }
}
