//! Selects the next request whose items travel in its body: a diff or an upload. A request that
//! the host has composed is selected in the same way.
//!
//! There is one upload at a time, in the order of the items. A server may only accept a document
//! after another one, and parallel uploads time each other out on a slow uplink. Only a file
//! with low priority that is already in flight shares the uplink with other documents.

use super::state::{Batch, JobState};
use crate::config::{DEFAULT_CONCURRENCY, Kind, Priority};
use crate::link::Link;
use crate::planner::load::Load;
use crate::planner::queue::Entry;

/// The documents in one `_bulk_docs`. By default, a batch of the host has no more.
const MAX_WRITE_ITEMS: usize = 1_000;

/// The documents in one `_revs_diff`. Each is only an ID and its revisions.
const MAX_DIFF_ITEMS: usize = 2_000;

pub(super) fn has_free_slot(job: &JobState, link: &Link, load: Load) -> bool {
    let kind = &job.config.kind;
    match kind {
        Kind::Diff => {
            load.diff_count
                < link
                    .congestion(kind)
                    .limit_requests(DEFAULT_CONCURRENCY as usize)
        }
        Kind::Write(Priority::Low) if load.has_uploads => false,
        _ => job.in_flight.is_empty(),
    }
}

/// Returns `first`, which must be the first waiting entry, and those that fit into its request.
pub(super) fn select(job: &JobState, first: &Entry, link: &Link) -> Batch {
    let kind = &job.config.kind;
    let mut batch = Batch::new(first);
    let Some(sizer) = link.upload_size(kind) else {
        return batch;
    };
    let max_items = link.congestion(kind).limit_items(match kind {
        Kind::Diff => MAX_DIFF_ITEMS,
        _ => MAX_WRITE_ITEMS,
    });
    for entry in job.queue.batch_candidates(first).take(max_items).skip(1) {
        if batch.bytes + entry.bytes > sizer.max_bytes(batch.keys.len() + 1) {
            break;
        }
        batch.push(entry);
    }
    batch
}
