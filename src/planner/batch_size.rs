//! Chooses the number of documents per request, from moving averages of their size and response
//! time. The number shrinks after a request that may have been too large.

use std::time::Duration;

/// Target size of a response, in bytes. It is large enough to hide a round trip, and small enough
/// that little is lost if the request fails.
const TARGET_RESPONSE_BYTES: f64 = 1_000_000.0;

/// Target size of a response, in bytes, before one has been measured. It is larger because the
/// document size that the server reports includes attachments, which these responses omit.
const UNMEASURED_TARGET_RESPONSE_BYTES: f64 = 4_000_000.0;

/// Maximum time that one response should occupy the downlink. Little is lost if it is interrupted.
pub(super) const MAX_DOWNLOAD_DURATION: Duration = Duration::from_secs(1);

/// Maximum number of documents per request. CouchDB builds the entire response before sending it.
const MAX_DOCS_PER_REQUEST: usize = 500;

/// Maximum number of documents in the first request. It is small so that the host can write them
/// while the other requests are still in flight.
const MAX_DOCS_IN_FIRST_REQUEST: usize = 200;

/// Maximum number of documents per request while their size is unknown, since they may be large.
/// This is the default `batch_size` of PouchDB's built-in replicator.
const MAX_DOCS_OF_UNKNOWN_SIZE: usize = 100;

/// Maximum number of documents per request after one has outlasted its connection. This is the
/// default `batch_size` of PouchDB's built-in replicator.
const MAX_DOCS_AFTER_SLOW_REQUEST: usize = 100;

/// Smallest share, in documents, when the queue is divided among parallel requests. Fewer
/// documents are not worth the overhead of another request.
const MIN_DOCS_PER_PARALLEL_REQUEST: usize = 100;

/// Assumed size of a document, in bytes, until the server reports one or a response is measured.
const DEFAULT_DOC_BYTES: f64 = 2_000.0;

/// Lower bound for the reported document size, in bytes. A response also holds each document's ID,
/// revision and history, even if its body is empty.
const MIN_REPORTED_DOC_BYTES: f64 = 100.0;

/// Weight of the latest response in the moving averages, so that one outlier does not dominate.
const SMOOTHING_WEIGHT: f64 = 0.3;

/// Each success raises a lowered size limit by the limit divided by this number, plus one. Growth
/// is slow because the limit is likely to be hit again.
const LIMIT_GROWTH_DIVISOR: usize = 16;

/// The best available information about the cost of one document.
#[derive(Clone, Copy, Debug)]
enum DocEstimate {
    Unknown,
    /// The average size according to the source's database information.
    Reported {
        bytes: f64,
    },
    /// Moving averages over the responses so far.
    Measured {
        bytes: f64,
        duration_ms: f64,
    },
}

/// Decides how many documents a request should hold.
#[derive(Debug)]
pub(super) struct BatchSizer {
    estimate: DocEstimate,
    /// Maximum number of documents per request. Failures lower it, and successes raise it again.
    size_limit: usize,
    /// Maximum number of documents per request that the host has asked for.
    host_limit: usize,
}

impl BatchSizer {
    pub(super) fn new() -> Self {
        Self {
            estimate: DocEstimate::Unknown,
            size_limit: MAX_DOCS_PER_REQUEST,
            host_limit: MAX_DOCS_PER_REQUEST,
        }
    }

    pub(super) fn set_host_limit(&mut self, doc_count: usize) {
        self.host_limit = doc_count;
    }

    /// Uses the average document size that the server reports, unless one has been measured.
    pub(super) fn set_reported_doc_size(&mut self, bytes: f64) {
        let is_measured = matches!(self.estimate, DocEstimate::Measured { .. });
        if !is_measured && bytes.is_finite() && bytes > 0.0 {
            let bytes = bytes.max(MIN_REPORTED_DOC_BYTES);
            self.estimate = DocEstimate::Reported { bytes };
        }
    }

    /// Updates the moving averages with a complete response.
    pub(super) fn record_response(
        &mut self,
        doc_count: usize,
        response_bytes: u64,
        duration: Duration,
    ) {
        if doc_count == 0 {
            return;
        }
        let sample_bytes = response_bytes as f64 / doc_count as f64;
        let sample_ms = duration.as_millis() as f64 / doc_count as f64;
        self.estimate = match self.estimate {
            DocEstimate::Measured { bytes, duration_ms } => DocEstimate::Measured {
                bytes: bytes + SMOOTHING_WEIGHT * (sample_bytes - bytes),
                duration_ms: duration_ms + SMOOTHING_WEIGHT * (sample_ms - duration_ms),
            },
            DocEstimate::Unknown | DocEstimate::Reported { .. } => DocEstimate::Measured {
                bytes: sample_bytes,
                duration_ms: sample_ms,
            },
        };
    }

    /// Discards the estimate, because the documents have turned out to be much larger.
    pub(super) fn discard_estimate(&mut self) {
        self.estimate = DocEstimate::Unknown;
    }

    /// Raises the size limit after a successful request.
    pub(super) fn grow(&mut self) {
        let increase = self.size_limit / LIMIT_GROWTH_DIVISOR + 1;
        self.size_limit = (self.size_limit + increase).min(MAX_DOCS_PER_REQUEST);
    }

    /// Lowers the size limit to half of a request that was too large for the server or a proxy.
    pub(super) fn shrink_after_oversized_request(&mut self, doc_count: usize) {
        self.size_limit = self.size_limit.min(doc_count / 2).max(1);
    }

    /// Lowers the size limit after a truncated response to a request for `doc_count` documents.
    ///
    /// The documents that did arrive are kept, so a small request is no reason to drop below half
    /// of the current limit. Large requests that are truncated together halve the limit only once.
    pub(super) fn shrink_after_truncated_response(&mut self, doc_count: usize) {
        self.shrink_after_oversized_request(doc_count.max(self.size_limit));
    }

    /// Lowers the size limit after the connection of a request for `doc_count` documents has broken
    /// before the first one arrived. Halving alone could use up the retries of its revisions.
    pub(super) fn shrink_after_slow_request(&mut self, doc_count: usize) {
        self.shrink_after_truncated_response(doc_count);
        self.size_limit = self.size_limit.min(MAX_DOCS_AFTER_SLOW_REQUEST);
    }

    /// Returns the expected size of one document without attachments.
    pub(super) fn bytes_per_doc(&self) -> f64 {
        match self.estimate {
            DocEstimate::Unknown => DEFAULT_DOC_BYTES,
            DocEstimate::Reported { bytes } | DocEstimate::Measured { bytes, .. } => bytes,
        }
    }

    /// Returns how long a request for `doc_count` documents takes, once that has been measured.
    pub(super) fn expected_duration(&self, doc_count: usize) -> Option<Duration> {
        let DocEstimate::Measured { duration_ms, .. } = self.estimate else {
            return None;
        };
        Some(Duration::from_millis(
            (duration_ms * doc_count as f64) as u64,
        ))
    }

    /// Returns how many documents are expected to fit into `bytes`.
    pub(super) fn docs_within(&self, bytes: f64) -> usize {
        (bytes / self.bytes_per_doc().max(1.0)) as usize
    }

    /// Returns the upper bound for the number of documents in any request, which is at least 1.
    ///
    /// `link_bytes` is how much the link transfers in [`MAX_DOWNLOAD_DURATION`], if known.
    pub(super) fn max_docs(&self, in_flight_count: usize, link_bytes: Option<f64>) -> usize {
        let mut max_docs = match self.estimate {
            DocEstimate::Unknown => MAX_DOCS_OF_UNKNOWN_SIZE,
            DocEstimate::Reported { .. } if in_flight_count == 0 => MAX_DOCS_IN_FIRST_REQUEST,
            DocEstimate::Reported { .. } | DocEstimate::Measured { .. } => MAX_DOCS_PER_REQUEST,
        };
        if let Some(link_bytes) = link_bytes {
            max_docs = max_docs.min(self.docs_within(link_bytes));
        }
        max_docs.min(self.size_limit).min(self.host_limit).max(1)
    }

    /// Returns the preferred number of documents for a request without attachments. The
    /// `due_count` revisions are divided among the available slots, so that all slots are used.
    ///
    /// `target_duration` covers the upload, the server's work and the download, so the slowest of
    /// them limits the size.
    pub(super) fn target_docs(
        &self,
        due_count: usize,
        available_slots: usize,
        target_duration: Duration,
    ) -> usize {
        let request_count = available_slots.min(due_count / MIN_DOCS_PER_PARALLEL_REQUEST);
        let share = due_count.div_ceil(request_count.max(1));
        let within_targets = match self.estimate {
            DocEstimate::Measured { duration_ms, .. } => {
                // If `duration_ms` is zero, the cast saturates and only the size target applies.
                let within_duration = (target_duration.as_millis() as f64 / duration_ms) as usize;
                self.docs_within(TARGET_RESPONSE_BYTES).min(within_duration)
            }
            DocEstimate::Unknown | DocEstimate::Reported { .. } => {
                self.docs_within(UNMEASURED_TARGET_RESPONSE_BYTES)
            }
        };
        share
            .min(within_targets)
            .clamp(1, MAX_DOCS_PER_REQUEST)
            .min(due_count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE_SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn divides_the_queue_among_the_available_slots() {
        let mut sizer = BatchSizer::new();
        sizer.record_response(10, 10_000, Duration::from_millis(10));
        assert_eq!(sizer.target_docs(1000, 4, ONE_SECOND), 250);
        assert_eq!(sizer.target_docs(300, 4, ONE_SECOND), 100);
        assert_eq!(sizer.target_docs(101, 4, ONE_SECOND), 101);
        assert_eq!(sizer.target_docs(10, 4, ONE_SECOND), 10);
    }

    #[test]
    fn keeps_requests_small_until_the_document_size_is_known() {
        let mut sizer = BatchSizer::new();
        assert_eq!(sizer.max_docs(0, None), MAX_DOCS_OF_UNKNOWN_SIZE);
        assert_eq!(sizer.max_docs(1, None), MAX_DOCS_OF_UNKNOWN_SIZE);
        sizer.set_reported_doc_size(1_000.0);
        assert_eq!(sizer.max_docs(0, None), MAX_DOCS_IN_FIRST_REQUEST);
        assert_eq!(sizer.max_docs(1, None), MAX_DOCS_PER_REQUEST);
        sizer.record_response(10, 10_000, Duration::from_millis(10));
        assert_eq!(sizer.max_docs(0, None), MAX_DOCS_PER_REQUEST);
    }

    #[test]
    fn requests_fewer_documents_if_they_are_large() {
        let mut sizer = BatchSizer::new();
        sizer.set_reported_doc_size(400_000.0);
        assert_eq!(sizer.target_docs(1000, 1, ONE_SECOND), 10);
        sizer.record_response(1, 40_000_000, Duration::from_millis(100));
        assert_eq!(sizer.target_docs(1000, 1, ONE_SECOND), 1);
    }

    #[test]
    fn requests_fewer_documents_from_a_slow_server() {
        let mut sizer = BatchSizer::new();
        sizer.record_response(100, 10_000, Duration::from_secs(2));
        assert_eq!(sizer.target_docs(1000, 1, ONE_SECOND), 50);
    }
}
