//! Selects the next download: the first entry that waits, and as many later ones with the same
//! method as the link and the buffer allow.
//!
//! Parallel responses share the bandwidth, so a later request delays the one that the host waits
//! for. It is therefore only sent if the link has spare capacity, or if PouchDB would have it in
//! flight too: one `_bulk_get`, and all attachments of the next 100 documents.

use super::reads::{self, INITIAL_WINDOW_BYTES};
use super::state::{Batch, JobState};
use crate::config::{BUILTIN_BATCH_SIZE, DEFAULT_CONCURRENCY, DownloadLimits, Kind, Priority};
use crate::link::Link;
use crate::planner::load::Load;
use crate::planner::queue::Entry;
use crate::request::Method;
use crate::time::Timestamp;

/// The size of a response with attachments, whose documents are only delivered at its end.
const MAX_MULTIPART_BYTES: u64 = 4_000_000;

/// The same for JSON, which the host decodes in one task.
const MAX_INLINE_BYTES: u64 = 250_000;

/// Attachments are only divided among parallel requests in shares of at least this size.
const MIN_SHARE_BYTES: u64 = 64_000;

/// Bounds a request for attachments that are too small to reach its size.
const MAX_BULK_ATTACHMENT_DOCS: usize = 200;

/// Without `_bulk_get`, PouchDB sends six parallel GETs for every 50 documents of its batch.
const DOCS_PER_SINGLE_READ: u32 = 8;

/// Downloads with low priority use the platform's connections divided by this number. The others
/// stay free for the feed, an upload of a file, and edits.
const LOW_PRIORITY_DIVISOR: u32 = 2;

/// What the choice of a job's next download depends on.
pub(super) struct DownloadSelector<'a> {
    pub(super) job: &'a JobState,
    pub(super) limits: &'a DownloadLimits,
    pub(super) link: &'a Link,
    /// The part of the buffer that the host is writing.
    pub(super) delivered_bytes: u64,
}

impl DownloadSelector<'_> {
    pub(super) fn select(&self, load: Load, now: Timestamp) -> Option<Batch> {
        let first = self.job.queue.waiting().next()?;
        let free_slots = self.free_slots(first.method);
        if free_slots == 0 || !self.has_bandwidth_for(first, load) {
            return None;
        }
        let staggered_until = reads::staggered_until(self.job, self.link);
        if first.method.is_read() && staggered_until.is_some_and(|until| now < until) {
            return None;
        }
        let batch = match &self.job.config.kind {
            _ if first.method.is_get() => Batch::new(first),
            Kind::Read(settings) if first.method.is_read() => {
                reads::select(self.job, settings, first, free_slots, self.link)
            }
            _ => self.select_attachments(first, free_slots),
        };
        self.has_buffer_for(&batch).then_some(batch)
    }

    fn free_slots(&self, method: Method) -> usize {
        let method_limit = self.limits.concurrency.unwrap_or(match method {
            Method::Attachment => BUILTIN_BATCH_SIZE as u32,
            Method::ReadSingle => self.max_single_reads(),
            _ => DEFAULT_CONCURRENCY,
        });
        let similar_count = self
            .job
            .count_in_flight(|other| other.is_get() == method.is_get());
        let app_limit = self.limits.concurrency.unwrap_or(u32::MAX);
        let total_limit = self
            .link
            .congestion(&self.job.config.kind)
            .limit_requests(app_limit as usize);
        let total_slots = total_limit.saturating_sub(self.job.in_flight.len());
        (method_limit as usize)
            .saturating_sub(similar_count)
            .min(total_slots)
    }

    fn max_single_reads(&self) -> u32 {
        let settings = self.job.config.kind.read_settings();
        let batch_size = settings.and_then(|settings| settings.max_docs);
        let doc_count = batch_size.unwrap_or(0).max(BUILTIN_BATCH_SIZE as u32);
        (doc_count / DOCS_PER_SINGLE_READ).min(self.limits.connections)
    }

    fn has_bandwidth_for(&self, first: &Entry, load: Load) -> bool {
        if self.limits.priority == Priority::Low {
            // One request always runs, so that steady edits cannot starve the files.
            let spare_connections = (self.limits.connections / LOW_PRIORITY_DIVISOR) as usize;
            let is_link_spare =
                load.download_count == 0 && self.job.in_flight.len() < spare_connections;
            return is_link_spare || self.job.in_flight.is_empty();
        }
        let window_bytes = self
            .link
            .bandwidth
            .bytes_within(self.link.latency.target_backlog());
        if load.download_bytes < window_bytes.unwrap_or(INITIAL_WINDOW_BYTES).max(1) {
            return true;
        }
        if self.position_of(first) >= BUILTIN_BATCH_SIZE {
            return false;
        }
        if first.method.is_read() {
            self.job.count_in_flight(Method::is_read) == 0
        } else {
            self.job.in_flight.len() < self.limits.connections as usize
        }
    }

    /// Returns the number of items that have to be delivered before this entry.
    fn position_of(&self, entry: &Entry) -> usize {
        (entry.key.item - self.job.queue.front_item()) as usize
    }

    fn has_buffer_for(&self, batch: &Batch) -> bool {
        let bytes_per_doc = reads::bytes_per_doc(&self.job.config.kind, self.link);
        let in_flight = self
            .job
            .in_flight
            .iter()
            .map(|request| request.expected_bytes(bytes_per_doc));
        let used_bytes =
            self.delivered_bytes + self.job.queue.held_bytes() + in_flight.sum::<u64>();
        // Later items may have filled the buffer, and cannot be delivered before the first one.
        batch.keys[0].item == self.job.queue.front_item()
            || used_bytes + self.expected_bytes(batch) <= self.limits.max_buffer_bytes
    }

    fn expected_bytes(&self, batch: &Batch) -> u64 {
        if batch.method.is_read() {
            batch.keys.len() as u64 * reads::bytes_per_doc(&self.job.config.kind, self.link)
        } else {
            batch.bytes
        }
    }

    /// Divides the waiting attachments among the free slots.
    fn select_attachments(&self, first: &Entry, free_slots: usize) -> Batch {
        let candidates = self.job.queue.batch_candidates(first);
        let waiting_bytes: u64 = candidates.clone().map(|entry| entry.bytes).sum();
        let share_bytes = (waiting_bytes / free_slots as u64).max(MIN_SHARE_BYTES);
        let method_bytes = match first.method {
            Method::MultipartAttachments => MAX_MULTIPART_BYTES,
            _ => MAX_INLINE_BYTES,
        };
        let max_bytes = share_bytes
            .min(method_bytes)
            .min(reads::target_response_bytes(self.limits, self.link));
        let kind = &self.job.config.kind;
        let congestion = self.link.congestion(kind);
        let max_docs = kind.limit_docs(congestion.limit_items(MAX_BULK_ATTACHMENT_DOCS));

        let mut batch = Batch::new(first);
        for entry in candidates.take(max_docs).skip(1) {
            if batch.bytes + entry.bytes > max_bytes {
                break;
            }
            batch.push(entry);
        }
        batch
    }
}
