//! Processes responses: records their progress and applies each revision's result to the queue.

use super::Planner;
use super::queue::{AttemptFailure, FetchMode};
use crate::error::ErrorClass;
use crate::request::{RequestId, RevisionIndex, RevisionResult, StubSizes};
use crate::time::Timestamp;

/// Above this average size in bytes, the attachments of a document are left to the host. A GET adds
/// little to their transfer, and parallel GETs are faster if each connection has a speed limit.
const MAX_MULTIPART_ATTACHMENT_BYTES: u64 = 256 * 1024;

/// What a GET is worth in bytes: its headers, and its share of a round trip on a slow link.
const GET_COST_BYTES: u64 = 2_000;

/// A document is cheap to repeat if its attachments are this many times larger.
const MIN_ATTACHMENT_TO_DOC_RATIO: u64 = 8;

impl Planner {
    /// Reports that `bytes` more bytes of a response body have arrived. Does nothing if the
    /// request is no longer in flight.
    pub fn handle_progress(&mut self, id: RequestId, bytes: u64, now: Timestamp) {
        let Some(request) = self.in_flight.get_mut(id) else {
            return;
        };
        if bytes == 0 {
            return;
        }
        if !request.is_receiving() {
            self.latency
                .record_wait(now.saturating_duration_since(request.sent_at()));
        }
        request.record_progress(bytes);
        self.bandwidth.on_chunk(bytes, now);
    }

    /// Reports the results for the next revisions of a request, in request order. Does nothing if
    /// the request is no longer in flight.
    ///
    /// Call this any number of times as the response arrives, and then
    /// [`Self::handle_response_end`] or [`Self::handle_failure`].
    pub fn handle_results(&mut self, id: RequestId, results: &[RevisionResult], now: Timestamp) {
        let Some(request) = self.in_flight.get_mut(id) else {
            return;
        };
        let recorded = request.record_results(results);
        if recorded.revisions.is_empty() {
            return;
        }
        if recorded.doc_count > 0 {
            self.circuit_breaker.on_success(now);
        }
        self.jitter.advance();
        for (&index, &result) in recorded.revisions.iter().zip(results) {
            self.apply_result(index, result, recorded.bytes_per_doc, now);
        }
    }

    /// Reports that a response has ended without an error. If any revision of the request still
    /// lacks a result, the request fails with [`ErrorClass::InvalidResponse`].
    pub fn handle_response_end(&mut self, id: RequestId, now: Timestamp) {
        let Some(request) = self.finish_request(id) else {
            return;
        };
        if !request.pending_revisions().is_empty() {
            self.process_failure(&request, ErrorClass::InvalidResponse.into(), now);
            return;
        }
        self.congestion.on_success();
        self.batch_sizer.grow();
        if request.params().multipart && request.docs_received() > 0 {
            self.multipart.on_success();
        }
        // Attachments would distort the averages, and their stubs already state their size.
        if !request.params().multipart {
            let duration = now.saturating_duration_since(request.sent_at());
            self.batch_sizer.record_response(
                request.docs_received(),
                request.bytes_received(),
                duration,
            );
        }
    }

    fn apply_result(
        &mut self,
        index: RevisionIndex,
        result: RevisionResult,
        doc_bytes: u64,
        now: Timestamp,
    ) {
        let mode = self.queue[index].mode();
        match result {
            // The host downloads the attachments that the response lacks.
            _ if mode == FetchMode::WithAttachments => self.queue.mark_ready(index, doc_bytes),
            RevisionResult::FoundWithStubs(sizes)
                if mode == FetchMode::Exact && is_worth_multipart(sizes) =>
            {
                self.queue
                    .requeue_with_attachments(index, doc_bytes, sizes.attachment_bytes);
            }
            // A revision that was found with `latest` keeps its stubs. A multipart request for it
            // would miss it again.
            RevisionResult::Found | RevisionResult::FoundWithStubs(_) => {
                self.queue.mark_ready(index, doc_bytes);
            }
            RevisionResult::Missing if mode == FetchMode::Latest => self.queue.mark_missing(index),
            RevisionResult::Missing => self.queue.requeue_as_latest(index),
            RevisionResult::Error => {
                let retry_at = now + self.retry_delay(index);
                self.queue
                    .requeue_after_failure(index, AttemptFailure::Transient, retry_at);
            }
        }
    }
}

/// A multipart response saves GETs, but repeats the document, and proxies do not compress it.
fn is_worth_multipart(sizes: StubSizes) -> bool {
    let get_count = u64::from(sizes.attachment_count);
    if sizes.attachment_bytes > get_count * MAX_MULTIPART_ATTACHMENT_BYTES {
        return false;
    }
    sizes.doc_bytes <= get_count * GET_COST_BYTES
        || sizes.doc_bytes <= sizes.attachment_bytes / MIN_ATTACHMENT_TO_DOC_RATIO
}
