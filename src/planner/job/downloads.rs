//! Selects the next download: the first entry that waits, and as many later ones with the same
//! method as the link and the buffer allow.
//!
//! Parallel responses share the bandwidth, so a later request delays the one that the host waits
//! for. It is therefore only sent if the link has spare capacity, or if PouchDB would have it in
//! flight too: one `_bulk_get`, and all attachments of the next 100 documents.

use super::{Batch, DEFAULT_CONCURRENCY, Job, Load};
use crate::config::BUILTIN_BATCH_SIZE;
use crate::link::Link;
use crate::planner::Command;
use crate::planner::queue::{Entry, Key};
use crate::request::Method;
use crate::time::Timestamp;

/// The size of a response with documents. It hides a round trip, and little is lost if it fails.
const MAX_READ_BYTES: u64 = 1_000_000;

/// The size of a response with attachments, whose documents are only delivered at its end.
const MAX_MULTIPART_BYTES: u64 = 4_000_000;

/// The same for JSON, which the host decodes in one task.
const MAX_INLINE_BYTES: u64 = 250_000;

/// Attachments are only divided among parallel requests in shares of at least this size.
const MIN_SHARE_BYTES: u64 = 64_000;

/// Bounds a request for attachments that are too small to reach its size.
const MAX_BULK_ATTACHMENT_DOCS: usize = 200;

/// The first request of a backlog is small, so that the app can show its documents early.
const FIRST_REQUEST_DOCS: usize = 50;

/// The bytes in flight until the bandwidth is known.
const INITIAL_WINDOW_BYTES: u64 = 1_000_000;

/// The size of a document while nothing is known. The first request then fills the window.
const UNKNOWN_DOC_BYTES: u64 = INITIAL_WINDOW_BYTES / FIRST_REQUEST_DOCS as u64;

/// A larger size that the server reports is probably that of attachments.
const TYPICAL_DOC_BYTES: u64 = 2_000;

/// Bounds the responses that the server builds in vain if it is not.
const MAX_UNDERESTIMATE: u64 = 8;

/// What a response adds to the size that the server reports: the ID, revision and history.
const ROW_OVERHEAD_BYTES: u64 = 200;

/// Parallel GETs for documents. Browsers have this many connections to a server.
const MAX_SINGLE_READS: u32 = 6;

/// A response may be this many times larger than expected. Cutting it off costs a connection.
const RESPONSE_SIZE_TOLERANCE: u64 = 2;

/// One response takes up at most the buffer size divided by this number, unless it has one item.
const RESPONSE_BUFFER_DIVISOR: u64 = 8;

/// A request follows the previous one no sooner than after the expected duration of that, divided
/// by this number. The delay is too short to limit the concurrency.
const STAGGER_DIVISOR: u32 = 8;

/// Downloads with low priority use the platform's connections divided by this number. The others
/// stay free for the feed, an upload of a file, and edits.
const LOW_PRIORITY_DIVISOR: u32 = 2;

impl Job {
    pub(super) fn next_download(
        &mut self,
        link: &mut Link,
        load: Load,
        now: Timestamp,
    ) -> Option<Batch> {
        self.avoid_disabled_methods(link, now);
        let first = self.queue.waiting().next()?;
        let free_slots = self.free_slots(first.method, link);
        if free_slots == 0 || !self.has_bandwidth_for(first, link, load) {
            return None;
        }
        if first.method.is_read() && self.staggered_until(link).is_some_and(|until| now < until) {
            return None;
        }
        let batch = if first.method.is_get() {
            Batch {
                method: first.method,
                keys: vec![first.key],
                bytes: first.bytes,
            }
        } else if first.method.is_read() {
            self.select_docs(first, free_slots, link)
        } else {
            self.select_attachments(first, free_slots, link)
        };
        self.has_buffer_for(&batch, link).then_some(batch)
    }

    /// Returns the expected size of a document with stubs.
    pub(super) fn bytes_per_doc(&self, link: &Link) -> u64 {
        let reported = self
            .config
            .reported_doc_bytes
            .map(|bytes| self.without_attachments(bytes) + ROW_OVERHEAD_BYTES);
        link.read_size
            .bytes_per_doc()
            .or(reported)
            .unwrap_or(UNKNOWN_DOC_BYTES)
    }

    /// Guesses how much of the reported size is the document, if a wrong guess is harmless: it can be
    /// cut off early, and fits into the buffer.
    fn without_attachments(&self, reported_bytes: u64) -> u64 {
        let has_room = self.config.max_buffer_bytes >= MAX_UNDERESTIMATE * INITIAL_WINDOW_BYTES;
        if !self.config.streams_results || !has_room {
            return reported_bytes;
        }
        reported_bytes
            .min(TYPICAL_DOC_BYTES)
            .max(reported_bytes / MAX_UNDERESTIMATE)
    }

    pub(super) fn max_response_bytes(&self, batch: &Batch, link: &Link) -> Option<u64> {
        let share_bytes = self.buffer_share_bytes();
        let expected_bytes = self
            .expected_bytes(batch, link)
            .min(MAX_READ_BYTES)
            .min(share_bytes);
        let can_cut_off = batch.method.is_read() && batch.keys.len() > 1;
        can_cut_off.then(|| (expected_bytes * RESPONSE_SIZE_TOLERANCE).max(share_bytes))
    }

    /// Returns the time until which the latest request has the uplink to itself. Requests that start
    /// together upload together and download together, which leaves each direction idle in turn.
    pub(super) fn staggered_until(&self, link: &Link) -> Option<Timestamp> {
        let request = self.in_flight.last()?;
        if request.is_receiving() || !request.method().is_read() {
            return None;
        }
        let duration = link.read_size.expected_duration(request.item_count())?;
        Some(
            request.sent_at()
                + duration.min(link.latency.target_request_duration()) / STAGGER_DIVISOR,
        )
    }

    /// If the documents are much larger than expected, leaves the link to the earliest of them.
    pub(super) fn cut_off_oversized_reads(&mut self, link: &Link) {
        let bytes_per_doc = self.bytes_per_doc(link);
        let reads = self
            .in_flight
            .iter()
            .filter(|request| request.method().is_read());
        let earliest = reads
            .filter_map(|request| request.pending().first().copied())
            .min();
        for request in &mut self.in_flight {
            let is_later = request.pending().first().copied() > earliest;
            if is_later && self.config.streams_responses && request.is_oversized(bytes_per_doc) {
                request.mark_cut_off();
                self.commands.push_back(Command::CutOff(request.id()));
            }
        }
    }

    fn avoid_disabled_methods(&mut self, link: &Link, now: Timestamp) {
        let is_disabled = |entry: &Entry| !link.features.is_available(entry.method, now);
        while self.queue.waiting().next().is_some_and(is_disabled) {
            let disabled = self.queue.waiting().filter(|entry| is_disabled(entry));
            let keys: Vec<Key> = disabled.map(|entry| entry.key).collect();
            self.requeue_with_fallback(&keys, link, now);
        }
    }

    fn free_slots(&self, method: Method, link: &mut Link) -> usize {
        let method_limit = self.config.concurrency.unwrap_or(match method {
            Method::Attachment => BUILTIN_BATCH_SIZE as u32,
            Method::ReadSingle => MAX_SINGLE_READS,
            _ => DEFAULT_CONCURRENCY,
        });
        let similar_count = self.count_in_flight(|other| other.is_get() == method.is_get());
        let app_limit = self.config.concurrency.unwrap_or(u32::MAX);
        let total_limit = link
            .congestion(self.config.kind)
            .limit_requests(app_limit as usize);
        let total_slots = total_limit.saturating_sub(self.in_flight.len());
        (method_limit as usize)
            .saturating_sub(similar_count)
            .min(total_slots)
    }

    fn count_in_flight(&self, matches: impl Fn(Method) -> bool) -> usize {
        self.in_flight
            .iter()
            .filter(|request| matches(request.method()))
            .count()
    }

    fn has_bandwidth_for(&self, first: &Entry, link: &Link, load: Load) -> bool {
        if self.config.is_low_priority {
            // One request always runs, so that steady edits cannot starve the files.
            let spare_connections = (self.config.connections / LOW_PRIORITY_DIVISOR) as usize;
            let is_link_spare =
                load.download_count == 0 && self.in_flight.len() < spare_connections;
            return is_link_spare || self.in_flight.is_empty();
        }
        let window_bytes = link.bandwidth.bytes_within(link.latency.target_backlog());
        if load.download_bytes < window_bytes.unwrap_or(INITIAL_WINDOW_BYTES).max(1) {
            return true;
        }
        if self.position_of(first) >= BUILTIN_BATCH_SIZE {
            return false;
        }
        if first.method.is_read() {
            self.count_in_flight(Method::is_read) == 0
        } else {
            self.in_flight.len() < self.config.connections as usize
        }
    }

    /// Returns the number of items that have to be delivered before this entry.
    fn position_of(&self, entry: &Entry) -> usize {
        (entry.key.item - self.queue.front_item()) as usize
    }

    fn has_buffer_for(&self, batch: &Batch, link: &Link) -> bool {
        let bytes_per_doc = self.bytes_per_doc(link);
        let in_flight = self
            .in_flight
            .iter()
            .map(|request| request.expected_bytes(bytes_per_doc));
        let used_bytes = self.delivered_bytes + self.queue.held_bytes() + in_flight.sum::<u64>();
        // Later items may have filled the buffer, and cannot be delivered before the first one.
        batch.keys[0].item == self.queue.front_item()
            || used_bytes + self.expected_bytes(batch, link) <= self.config.max_buffer_bytes
    }

    fn expected_bytes(&self, batch: &Batch, link: &Link) -> u64 {
        if batch.method.is_read() {
            batch.keys.len() as u64 * self.bytes_per_doc(link)
        } else {
            batch.bytes
        }
    }

    fn buffer_share_bytes(&self) -> u64 {
        self.config.max_buffer_bytes / RESPONSE_BUFFER_DIVISOR
    }

    /// Returns the size of one response that suits the link and the buffer.
    fn target_response_bytes(&self, link: &Link) -> u64 {
        let link_bytes = link
            .bandwidth
            .bytes_within(link.latency.target_request_duration());
        link_bytes
            .unwrap_or(u64::MAX)
            .min(self.buffer_share_bytes())
    }

    /// Divides the waiting revisions among the free slots.
    fn select_docs(&self, first: &Entry, free_slots: usize, link: &mut Link) -> Batch {
        let candidates = self.queue.batch_candidates(first);
        let waiting_count = candidates.clone().count();
        let request_count = free_slots.min(waiting_count / BUILTIN_BATCH_SIZE).max(1);
        let mut doc_count = waiting_count.div_ceil(request_count);

        doc_count = doc_count.min(link.read_size.max_docs(
            link.latency.target_request_duration(),
            self.count_in_flight(Method::is_read),
        ));
        doc_count = link.congestion(self.config.kind).limit_items(doc_count);
        if !self.config.streams_responses {
            doc_count = doc_count.min(BUILTIN_BATCH_SIZE);
        }
        if self.request_count == 0 && waiting_count > BUILTIN_BATCH_SIZE {
            doc_count = doc_count.min(FIRST_REQUEST_DOCS);
        }
        // The reported size includes attachments, so it must not limit the request that measures.
        if link.read_size.bytes_per_doc().is_some() || !self.in_flight.is_empty() {
            let max_bytes = self.target_response_bytes(link).min(MAX_READ_BYTES);
            doc_count = doc_count.min((max_bytes / self.bytes_per_doc(link)) as usize);
        }
        let keys = candidates.take(doc_count.max(1)).map(|entry| entry.key);
        Batch {
            method: first.method,
            keys: keys.collect(),
            bytes: 0,
        }
    }

    /// Divides the waiting attachments among the free slots.
    fn select_attachments(&self, first: &Entry, free_slots: usize, link: &mut Link) -> Batch {
        let candidates = self.queue.batch_candidates(first);
        let waiting_bytes: u64 = candidates.clone().map(|entry| entry.bytes).sum();
        let share_bytes = (waiting_bytes / free_slots as u64).max(MIN_SHARE_BYTES);
        let method_bytes = match first.method {
            Method::MultipartAttachments => MAX_MULTIPART_BYTES,
            _ => MAX_INLINE_BYTES,
        };
        let max_bytes = share_bytes
            .min(method_bytes)
            .min(self.target_response_bytes(link));
        let max_docs = link
            .congestion(self.config.kind)
            .limit_items(MAX_BULK_ATTACHMENT_DOCS);

        let mut batch = Batch {
            method: first.method,
            keys: Vec::new(),
            bytes: 0,
        };
        for entry in candidates.take(max_docs) {
            if !batch.keys.is_empty() && batch.bytes + entry.bytes > max_bytes {
                break;
            }
            batch.keys.push(entry.key);
            batch.bytes += entry.bytes;
        }
        batch
    }
}
