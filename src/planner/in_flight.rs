//! Tracks the progress of the requests in flight.

use super::batching::RequestBatch;
use crate::request::{BulkGetParams, Request, RequestId, RevisionIndex, RevisionResult};
use crate::time::Timestamp;

/// A request that has not finished or failed yet.
#[derive(Debug)]
pub(super) struct InFlightRequest {
    id: RequestId,
    params: BulkGetParams,
    /// The requested revisions that have no result yet.
    pending_revisions: Vec<RevisionIndex>,
    /// Expected size of the documents of `pending_revisions`.
    expected_bytes: u64,
    /// See [`Request::max_response_bytes`].
    max_response_bytes: u64,
    /// Number of results so far that held a document.
    docs_received: usize,
    /// Size of the part of the response for which results have been reported.
    bytes_received: u64,
    /// Size of the part of the response that has arrived since results were last reported.
    bytes_since_last_results: u64,
    sent_at: Timestamp,
    /// Whether any part of the response body has arrived.
    is_receiving: bool,
}

/// Summary of the results that [`InFlightRequest::record_results`] has processed.
pub(super) struct RecordedResults {
    /// The revisions that the results belong to, in the same order.
    pub(super) revisions: Vec<RevisionIndex>,
    /// Number of results that held a document.
    pub(super) doc_count: usize,
    /// Average size of these documents.
    pub(super) bytes_per_doc: u64,
}

impl InFlightRequest {
    pub(super) fn params(&self) -> BulkGetParams {
        self.params
    }

    pub(super) fn pending_revisions(&self) -> &[RevisionIndex] {
        &self.pending_revisions
    }

    pub(super) fn docs_received(&self) -> usize {
        self.docs_received
    }

    pub(super) fn bytes_received(&self) -> u64 {
        self.bytes_received
    }

    pub(super) fn sent_at(&self) -> Timestamp {
        self.sent_at
    }

    pub(super) fn is_receiving(&self) -> bool {
        self.is_receiving
    }

    /// Returns `true` if the documents so far have reached [`Request::max_response_bytes`].
    pub(super) fn has_reached_size_limit(&self) -> bool {
        !self.params.multipart
            && self.docs_received > 0
            && self.bytes_received >= self.max_response_bytes
    }

    /// Records that `bytes` more bytes of the response have arrived.
    pub(super) fn record_progress(&mut self, bytes: u64) {
        self.bytes_since_last_results += bytes;
        self.is_receiving |= bytes > 0;
    }

    /// Assigns `results` to the first pending revisions, which are then no longer pending.
    pub(super) fn record_results(&mut self, results: &[RevisionResult]) -> RecordedResults {
        let pending_count = self.pending_revisions.len();
        let result_count = results.len().min(pending_count);
        let still_pending = self.pending_revisions.split_off(result_count);
        let revisions = std::mem::replace(&mut self.pending_revisions, still_pending);
        let remaining_count = self.pending_revisions.len() as u64;
        self.expected_bytes = self.expected_bytes * remaining_count / pending_count.max(1) as u64;

        let doc_count = results.iter().filter(|result| result.is_found()).count();
        let bytes = std::mem::take(&mut self.bytes_since_last_results);
        self.docs_received += doc_count;
        self.bytes_received += bytes;
        RecordedResults {
            revisions,
            doc_count,
            bytes_per_doc: bytes / doc_count.max(1) as u64,
        }
    }
}

/// All requests in flight. There are only a few, so lookups are linear.
#[derive(Debug, Default)]
pub(super) struct InFlightRequests {
    requests: Vec<InFlightRequest>,
    next_id: u32,
}

impl InFlightRequests {
    /// Starts tracking a request that is sent at `now`, and returns it with a new ID.
    pub(super) fn insert(
        &mut self,
        batch: RequestBatch,
        params: BulkGetParams,
        max_response_bytes: u64,
        now: Timestamp,
    ) -> Request {
        let id = RequestId(self.next_id);
        self.next_id += 1;
        self.requests.push(InFlightRequest {
            id,
            params,
            pending_revisions: batch.revisions.clone(),
            expected_bytes: batch.expected_bytes,
            max_response_bytes,
            docs_received: 0,
            bytes_received: 0,
            bytes_since_last_results: 0,
            sent_at: now,
            is_receiving: false,
        });
        Request {
            id,
            revisions: batch.revisions,
            params,
            max_response_bytes,
        }
    }

    pub(super) fn get_mut(&mut self, id: RequestId) -> Option<&mut InFlightRequest> {
        self.requests.iter_mut().find(|request| request.id == id)
    }

    pub(super) fn remove(&mut self, id: RequestId) -> Option<InFlightRequest> {
        let position = self.requests.iter().position(|request| request.id == id)?;
        Some(self.requests.remove(position))
    }

    pub(super) fn len(&self) -> usize {
        self.requests.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    /// Returns `true` if the response body of any request has begun to arrive.
    pub(super) fn is_any_receiving(&self) -> bool {
        self.requests.iter().any(|request| request.is_receiving)
    }

    /// Returns the request that was sent last.
    pub(super) fn latest(&self) -> Option<&InFlightRequest> {
        self.requests.last()
    }

    /// Returns the expected size of all requested documents that have no result yet.
    pub(super) fn expected_bytes(&self) -> u64 {
        self.requests
            .iter()
            .map(|request| request.expected_bytes)
            .sum()
    }
}
