//! Chooses the size of every download: the documents in a read, and the attachments that share a
//! request. Unlike that of an attachment, the size of a document is only an estimate until it has
//! arrived.

use super::Link;
use crate::request::Method;
use crate::settings::{BUILTIN_BATCH_SIZE, Settings, SourceTraits};
use crate::time::Duration;

/// CouchDB builds the entire response before sending it.
const MAX_DOCS: usize = 500;

/// The size of a response with documents. It hides a round trip, and little is lost if it fails.
const MAX_READ_BYTES: u64 = 1_000_000;

/// The first request of a backlog is small, so that the app can show its documents early.
const FIRST_REQUEST_DOCS: usize = 50;

/// Until a response has been timed, each parallel request may hold this many documents more than
/// the previous one. Requests of equal size would end together, and leave the link idle.
const UNTIMED_DOCS_STEP: usize = 110;

/// The duration of a request for fewer documents is mostly latency.
const MIN_TIMED_DOCS: usize = 100;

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

/// A response may be this many times larger than expected. Cutting it off costs a connection.
const RESPONSE_SIZE_TOLERANCE: u64 = 2;

/// One response takes up at most the buffer size divided by this number, unless it has one item.
const RESPONSE_BUFFER_DIVISOR: u64 = 8;

/// The size of a response with attachments, whose documents are only delivered at its end.
const MAX_MULTIPART_BYTES: u64 = 4_000_000;

/// The same for JSON, which the host decodes in one task.
const MAX_INLINE_BYTES: u64 = 250_000;

/// Attachments are only divided among parallel requests in shares of at least this size.
const MIN_SHARE_BYTES: u64 = 64_000;

/// Bounds a request for attachments that are too small to reach its size.
const MAX_BULK_ATTACHMENT_DOCS: usize = 200;

/// The documents in the first read of a local database. They are few, because they may be large.
const FIRST_LOCAL_DOCS: usize = 10;

/// A local read cannot be cut off, so it stays near PouchDB's size even if documents seem small.
const MAX_LOCAL_DOCS: usize = 80;

/// Weight of the latest response in the moving averages, so that one outlier does not dominate.
const SMOOTHING_WEIGHT: f64 = 0.3;

/// Each success raises a lowered limit by the limit divided by this number, plus one. Growth is
/// slow because the limit is likely to be hit again.
const LIMIT_GROWTH_DIVISOR: usize = 16;

/// The state of a lane that is about to send a read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Demand {
    pub(crate) waiting_docs: usize,
    pub(crate) free_slots: usize,
    pub(crate) reads_in_flight: usize,
    pub(crate) is_first_request: bool,
}

/// All that the size of a download depends on.
#[derive(Clone, Copy)]
pub(crate) struct DownloadSizer<'a> {
    pub(crate) link: &'a Link,
    pub(crate) settings: &'a Settings,
    pub(crate) traits: &'a SourceTraits,
}

impl DownloadSizer<'_> {
    /// Divides the waiting documents among the free slots, and returns the share of the first.
    pub(crate) fn docs_per_read(&self, demand: Demand) -> usize {
        let history = &self.link.reads;
        let request_count = (demand.waiting_docs / BUILTIN_BATCH_SIZE).clamp(1, demand.free_slots);
        let within_duration = match history.time_per_doc {
            Some(time_per_doc) => self.target_duration().div_duration_f64(time_per_doc) as usize,
            None => UNTIMED_DOCS_STEP * (demand.reads_in_flight + 1),
        };
        let mut doc_count = self
            .limit_docs(demand.waiting_docs.div_ceil(request_count))
            .min(within_duration.max(BUILTIN_BATCH_SIZE))
            .min(history.limit);
        if !self.traits.streams_responses {
            doc_count = doc_count.min(BUILTIN_BATCH_SIZE);
        }
        if demand.is_first_request && demand.waiting_docs > BUILTIN_BATCH_SIZE {
            doc_count = doc_count.min(FIRST_REQUEST_DOCS);
        }
        // The reported size includes attachments, so it must not limit the request that measures.
        if history.bytes_per_doc.is_some() || demand.reads_in_flight > 0 {
            let max_bytes = self.target_response_bytes().min(MAX_READ_BYTES);
            doc_count = doc_count.min((max_bytes / self.bytes_per_doc()) as usize);
        }
        doc_count.max(1)
    }

    /// The same for a local source. Its documents may have become larger since an earlier attempt.
    pub(crate) fn docs_per_local_read(&self, is_first_request: bool) -> usize {
        if is_first_request {
            return FIRST_LOCAL_DOCS;
        }
        ((self.buffer_share_bytes() / self.bytes_per_doc()) as usize).clamp(1, MAX_LOCAL_DOCS)
    }

    /// Returns the most documents and bytes in a request for attachments.
    pub(crate) fn attachment_limits(
        &self,
        method: Method,
        waiting_bytes: u64,
        free_slots: usize,
    ) -> (usize, u64) {
        let method_bytes = match method {
            Method::LocalAttachments => return (BUILTIN_BATCH_SIZE, self.buffer_share_bytes()),
            Method::MultipartAttachments => MAX_MULTIPART_BYTES,
            _ => MAX_INLINE_BYTES,
        };
        let share_bytes = (waiting_bytes / free_slots as u64).max(MIN_SHARE_BYTES);
        let max_bytes = share_bytes
            .min(method_bytes)
            .min(self.target_response_bytes());
        (self.limit_docs(MAX_BULK_ATTACHMENT_DOCS), max_bytes)
    }

    /// Returns the size at which the response to a read should be cut off.
    pub(crate) fn max_response_bytes(&self, doc_count: usize) -> u64 {
        let share_bytes = self.buffer_share_bytes();
        let expected_bytes = (doc_count as u64 * self.bytes_per_doc())
            .min(MAX_READ_BYTES)
            .min(share_bytes);
        (expected_bytes * RESPONSE_SIZE_TOLERANCE).max(share_bytes)
    }

    /// Returns how many bytes the responses in flight need to keep the downlink busy.
    pub(crate) fn window_bytes(&self) -> u64 {
        let backlog = self.link.latency.target_backlog();
        let measured = self.link.bandwidth.bytes_within(backlog);
        measured.unwrap_or(INITIAL_WINDOW_BYTES).max(1)
    }

    /// Returns the expected size of a document with stubs.
    pub(crate) fn bytes_per_doc(&self) -> u64 {
        let measured = self.link.reads.bytes_per_doc;
        measured
            .map(|bytes| (bytes as u64).max(1))
            .or(self.reported_bytes_per_doc())
            .unwrap_or(UNKNOWN_DOC_BYTES)
    }

    /// Guesses how much of the reported size is the document, if a wrong guess is harmless: it can
    /// be cut off early, and fits into the buffer.
    fn reported_bytes_per_doc(&self) -> Option<u64> {
        let reported_bytes = self.traits.reported_doc_bytes?;
        let has_room =
            self.settings.download_buffer_bytes() >= MAX_UNDERESTIMATE * INITIAL_WINDOW_BYTES;
        let doc_bytes = if self.traits.streams_results && has_room {
            reported_bytes
                .min(TYPICAL_DOC_BYTES)
                .max(reported_bytes / MAX_UNDERESTIMATE)
        } else {
            reported_bytes
        };
        Some(doc_bytes + ROW_OVERHEAD_BYTES)
    }

    /// Returns how many of `wanted` documents the app and recent failures allow in one request.
    fn limit_docs(&self, wanted: usize) -> usize {
        let batch_size = self.settings.limits.batch_size.unwrap_or(usize::MAX);
        self.link.downloads.limit_items(wanted).min(batch_size)
    }

    fn target_duration(&self) -> Duration {
        self.link.latency.target_request_duration()
    }

    /// Returns the size of one response that suits the link and the buffer.
    fn target_response_bytes(&self) -> u64 {
        let link_bytes = self.link.bandwidth.bytes_within(self.target_duration());
        link_bytes
            .unwrap_or(u64::MAX)
            .min(self.buffer_share_bytes())
    }

    fn buffer_share_bytes(&self) -> u64 {
        self.settings.download_buffer_bytes() / RESPONSE_BUFFER_DIVISOR
    }
}

/// What earlier reads have shown: moving averages of their size and duration, and their failures.
#[derive(Debug)]
pub(crate) struct ReadHistory {
    bytes_per_doc: Option<f64>,
    time_per_doc: Option<Duration>,
    /// Failures lower this number of documents, and successes raise it again.
    limit: usize,
}

impl Default for ReadHistory {
    fn default() -> Self {
        Self {
            bytes_per_doc: None,
            time_per_doc: None,
            limit: MAX_DOCS,
        }
    }
}

impl ReadHistory {
    /// Returns how long a request for `doc_count` documents takes, once that has been measured.
    pub(crate) fn expected_duration(&self, doc_count: usize) -> Option<Duration> {
        Some(self.time_per_doc?.mul_f64(doc_count as f64))
    }

    /// Much larger documents replace the estimate at once, because it protects the buffer.
    pub(crate) fn on_docs(&mut self, bytes_per_doc: u64) {
        let sample = bytes_per_doc as f64;
        self.bytes_per_doc = Some(match self.bytes_per_doc {
            Some(estimate) if sample < 2.0 * estimate => {
                estimate + SMOOTHING_WEIGHT * (sample - estimate)
            }
            _ => sample,
        });
    }

    pub(crate) fn on_success(&mut self, doc_count: usize, duration: Duration) {
        self.limit = (self.limit + self.limit / LIMIT_GROWTH_DIVISOR + 1).min(MAX_DOCS);
        if doc_count >= MIN_TIMED_DOCS {
            let sample = duration / doc_count as u32;
            self.time_per_doc = Some(self.time_per_doc.map_or(sample, |estimate| {
                estimate.mul_f64(1.0 - SMOOTHING_WEIGHT) + sample.mul_f64(SMOOTHING_WEIGHT)
            }));
        }
    }

    pub(crate) fn lift_limit(&mut self) {
        self.limit = MAX_DOCS;
    }

    /// Lowers the limit to half of a request that may have been too large.
    pub(crate) fn on_oversized(&mut self, doc_count: usize) {
        self.limit = self.limit.min(doc_count / 2).max(1);
    }

    /// Lowers the limit after a request has outlasted its connection. The documents that did arrive
    /// are kept, so there is no reason to go below PouchDB's size.
    pub(crate) fn on_interrupted(&mut self) {
        self.limit = self.limit.min(BUILTIN_BATCH_SIZE);
    }
}
