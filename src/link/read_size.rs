//! Chooses the number of documents per `_bulk_get`, from moving averages of their size and response
//! time. The number shrinks after a request that may have been too large.

use std::time::Duration;

use crate::config::BUILTIN_BATCH_SIZE;
use crate::time::scale;

/// CouchDB builds the entire response before sending it.
const MAX_DOCS: usize = 500;

/// Until a response has been timed, each parallel request may hold this many documents more than
/// the previous one. Requests of equal size would end together, and leave the link idle.
const UNTIMED_DOCS_STEP: usize = 110;

/// The duration of a request for fewer documents is mostly latency.
const MIN_TIMED_DOCS: usize = 100;

/// Weight of the latest response in the moving averages, so that one outlier does not dominate.
const SMOOTHING_WEIGHT: f64 = 0.3;

/// Each success raises a lowered limit by the limit divided by this number, plus one. Growth is
/// slow because the limit is likely to be hit again.
const LIMIT_GROWTH_DIVISOR: usize = 16;

#[derive(Debug)]
pub(crate) struct ReadSizer {
    bytes_per_doc: Option<f64>,
    time_per_doc: Option<Duration>,
    /// Failures lower this number of documents, and successes raise it again.
    limit: usize,
}

impl Default for ReadSizer {
    fn default() -> Self {
        Self {
            bytes_per_doc: None,
            time_per_doc: None,
            limit: MAX_DOCS,
        }
    }
}

impl ReadSizer {
    /// Returns the size of a document without attachments, once that has been measured.
    pub(crate) fn bytes_per_doc(&self) -> Option<u64> {
        self.bytes_per_doc.map(|bytes| (bytes as u64).max(1))
    }

    /// Returns how long a request for `doc_count` documents takes, once that has been measured.
    pub(crate) fn expected_duration(&self, doc_count: usize) -> Option<Duration> {
        Some(scale(self.time_per_doc?, doc_count as f64))
    }

    /// Returns the most documents for a request that should take `target_duration`, including its
    /// upload and the server's work.
    pub(crate) fn max_docs(&self, target_duration: Duration, reads_in_flight: usize) -> usize {
        let untimed = UNTIMED_DOCS_STEP * (reads_in_flight + 1);
        let within_duration = self.time_per_doc.map_or(untimed, |time_per_doc| {
            target_duration.div_duration_f64(time_per_doc) as usize
        });
        within_duration.max(BUILTIN_BATCH_SIZE).min(self.limit)
    }

    /// Much larger documents replace the estimate at once, because it protects the buffer.
    pub(crate) fn on_docs(&mut self, bytes_per_doc: u64) {
        let sample = bytes_per_doc as f64;
        let estimate = self
            .bytes_per_doc
            .filter(|&estimate| sample < 2.0 * estimate);
        self.bytes_per_doc = Some(smooth(estimate, sample));
    }

    pub(crate) fn on_success(&mut self, doc_count: usize, duration: Duration) {
        self.limit = (self.limit + self.limit / LIMIT_GROWTH_DIVISOR + 1).min(MAX_DOCS);
        if doc_count >= MIN_TIMED_DOCS {
            let sample = duration / doc_count as u32;
            self.time_per_doc = Some(smooth_duration(self.time_per_doc, sample));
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

fn smooth(estimate: Option<f64>, sample: f64) -> f64 {
    estimate.map_or(sample, |estimate| {
        estimate + SMOOTHING_WEIGHT * (sample - estimate)
    })
}

fn smooth_duration(estimate: Option<Duration>, sample: Duration) -> Duration {
    estimate.map_or(sample, |estimate| {
        scale(estimate, 1.0 - SMOOTHING_WEIGHT) + scale(sample, SMOOTHING_WEIGHT)
    })
}
