//! Selects the next request whose items travel in its body: a diff or an upload.
//!
//! There is one upload at a time, in the order of the items. A server may only accept a document
//! after another one, and parallel uploads time each other out on a slow uplink. Only a file
//! with low priority that is already in flight shares the uplink with other documents.

use super::{Batch, DEFAULT_CONCURRENCY, Job, Load};
use crate::config::Kind;
use crate::link::{Link, UploadSizer};
use crate::planner::attachments::LARGE_ATTACHMENT_BYTES;
use crate::request::{ItemSize, Method};
use crate::time::Timestamp;

/// The documents in one `_bulk_docs`. By default, a batch of the host has no more.
const MAX_WRITE_ITEMS: usize = 1_000;

/// The documents in one `_revs_diff`. Each is only an ID and its revisions.
const MAX_DIFF_ITEMS: usize = 2_000;

/// Larger attachments are never sent as JSON by choice. It takes several times their size in memory.
const MAX_BASE64_BYTES: u64 = 4_000_000;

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
        let allows_multipart = self.config.allows_multipart
            && !self.recovery.has_fallen_back()
            && link.features.is_available(Method::MultipartWrite, now);

        let first = self.queue.waiting().next()?;
        let mut batch = Batch {
            method: first.method,
            keys: vec![first.key],
            bytes: first.size.bytes,
        };
        let Some(sizer) = link.upload_size(kind) else {
            return Some(batch);
        };
        sizer.refresh(self.config.round_trip, now);
        if !(allows_multipart && is_worth_multipart(first.size, 1, sizer)) {
            for entry in self.queue.batch_candidates(first).take(max_items).skip(1) {
                let fits = batch.bytes + entry.size.bytes <= sizer.max_bytes(batch.keys.len() + 1);
                if !fits || (allows_multipart && is_worth_multipart(entry.size, 2, sizer)) {
                    break;
                }
                batch.keys.push(entry.key);
                batch.bytes += entry.size.bytes;
            }
        }
        if batch.keys.len() == 1 && allows_multipart && is_worth_multipart(first.size, 0, sizer) {
            batch.method = Method::MultipartWrite;
            batch.bytes -= base64_overhead(first.size);
        }
        Some(batch)
    }
}

/// Multipart saves the overhead of base64, but holds only one document. That takes one more request
/// at the start of a batch, and two in the middle.
fn is_worth_multipart(size: ItemSize, extra_requests: u32, sizer: &UploadSizer) -> bool {
    if size.binary_bytes <= LARGE_ATTACHMENT_BYTES {
        return false;
    }
    let extra_ms = f64::from(extra_requests) * sizer.latency_ms();
    let saved_ms = sizer.transfer_ms(base64_overhead(size));
    size.binary_bytes > MAX_BASE64_BYTES || saved_ms.is_none_or(|saved_ms| saved_ms >= extra_ms)
}

fn base64_overhead(size: ItemSize) -> u64 {
    size.binary_bytes / 3
}
