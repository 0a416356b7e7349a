//! Selects the next request whose items travel in its body: a diff or an upload.
//!
//! There is one upload at a time, in the order of the items. A server may only accept a document
//! after another one, and parallel uploads time each other out on a slow uplink. Only a file
//! with low priority that is already in flight shares the uplink with other documents.

use super::{Batch, DEFAULT_CONCURRENCY, Job, Load};
use crate::config::Kind;
use crate::link::Link;
use crate::time::Timestamp;

/// The documents in one `_bulk_docs`. By default, a batch of the host has no more.
const MAX_WRITE_ITEMS: usize = 1_000;

/// The documents in one `_revs_diff`. Each is only an ID and its revisions.
const MAX_DIFF_ITEMS: usize = 2_000;

impl Job {
    pub(super) fn next_upload(&self, link: &mut Link, load: Load, now: Timestamp) -> Option<Batch> {
        let kind = self.config.kind;
        let congestion = link.congestion(kind);
        let (has_slot, max_items) = match kind {
            Kind::Diff => (
                load.diff_count < congestion.limit_requests(DEFAULT_CONCURRENCY as usize),
                MAX_DIFF_ITEMS,
            ),
            _ => (self.in_flight.is_empty(), MAX_WRITE_ITEMS),
        };
        if !has_slot || (self.config.is_low_priority && load.has_uploads) {
            return None;
        }
        let max_items = congestion.limit_items(max_items);

        let first = self.queue.waiting().next()?;
        let mut batch = Batch {
            method: first.method,
            keys: vec![first.key],
            bytes: first.bytes,
        };
        let Some(sizer) = link.upload_size(kind) else {
            return Some(batch);
        };
        sizer.refresh(self.config.round_trip, now);
        for entry in self.queue.batch_candidates(first).take(max_items).skip(1) {
            if batch.bytes + entry.bytes > sizer.max_bytes(batch.keys.len() + 1) {
                break;
            }
            batch.keys.push(entry.key);
            batch.bytes += entry.bytes;
        }
        Some(batch)
    }
}
