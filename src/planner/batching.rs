//! Selects the revisions for the next request: the first one that is due, and as many later ones
//! with the same request parameters as the size limits and the buffer allow.

use super::Planner;
use super::batch_size::MAX_DOWNLOAD_DURATION;
use super::queue::FetchMode;
use crate::request::RevisionIndex;
use crate::time::Timestamp;

/// Maximum expected size of a request with attachments, in bytes, unless a single document is
/// larger. The host receives none of its documents before the response ends.
const MAX_ATTACHMENT_BATCH_BYTES: u64 = 4_000_000;

/// Maximum number of documents in a request with attachments. It bounds requests for documents
/// whose attachments are too small to reach [`MAX_ATTACHMENT_BATCH_BYTES`].
const MAX_ATTACHMENT_BATCH_DOCS: usize = 200;

/// A response may be this many times larger than expected. Cutting it off costs a connection.
const RESPONSE_SIZE_TOLERANCE: u64 = 2;

/// However little was expected, a response may take up the buffer size divided by this number.
const RESPONSE_BUFFER_DIVISOR: u64 = 8;

/// The revisions for one request.
#[derive(Default)]
pub(super) struct RequestBatch {
    pub(super) revisions: Vec<RevisionIndex>,
    /// Expected size of the response.
    pub(super) expected_bytes: u64,
}

impl Planner {
    /// Returns a non-empty batch, or `None` if no revision is due or the buffer is full.
    pub(super) fn next_batch(
        &self,
        available_slots: usize,
        now: Timestamp,
    ) -> Option<RequestBatch> {
        let due = self
            .queue
            .iter()
            .filter(|(_, revision)| revision.is_due(now));
        let (first_index, first) = due.clone().next()?;
        let candidates = due.filter(|(_, revision)| revision.mode() == first.mode());
        let has_attachments = first.mode() == FetchMode::WithAttachments;
        let link_bytes = self.bandwidth.bytes_within(MAX_DOWNLOAD_DURATION);

        let target_docs = if has_attachments {
            MAX_ATTACHMENT_BATCH_DOCS
        } else {
            self.batch_sizer.target_docs(
                candidates.clone().count(),
                available_slots,
                self.latency.target_request_duration(),
            )
        };
        let max_docs = target_docs.min(self.batch_sizer.max_docs(self.in_flight.len(), link_bytes));

        let blocks_delivery = first_index == self.queue.front_index();
        let buffer_bytes = self.available_buffer_bytes(blocks_delivery);
        let mut max_bytes = buffer_bytes;
        if has_attachments {
            max_bytes = max_bytes.min(MAX_ATTACHMENT_BATCH_BYTES);
            if let Some(link_bytes) = link_bytes {
                max_bytes = max_bytes.min(link_bytes as u64);
            }
        }

        let average_doc_bytes = self.batch_sizer.bytes_per_doc() as u64;
        let mut batch = RequestBatch::default();
        for (index, revision) in candidates.take(max_docs) {
            let total_bytes =
                batch.expected_bytes + revision.expected_bytes().unwrap_or(average_doc_bytes);
            let fits = if batch.revisions.is_empty() {
                // A document that is larger than the buffer must still be fetched eventually.
                total_bytes <= buffer_bytes || (blocks_delivery && buffer_bytes > 0)
            } else {
                total_bytes <= max_bytes
            };
            if !fits {
                break;
            }
            batch.revisions.push(index);
            batch.expected_bytes = total_bytes;
        }
        (!batch.revisions.is_empty()).then_some(batch)
    }

    /// Returns the value of [`crate::request::Request::max_response_bytes`] for `batch`.
    pub(super) fn max_response_bytes(&self, batch: &RequestBatch) -> u64 {
        batch
            .expected_bytes
            .saturating_mul(RESPONSE_SIZE_TOLERANCE)
            .max(self.config.max_buffer_bytes / RESPONSE_BUFFER_DIVISOR)
    }

    /// Returns how many bytes the next request may add to the buffer. `blocks_delivery` says
    /// whether that request includes the next revision to deliver.
    fn available_buffer_bytes(&self, blocks_delivery: bool) -> u64 {
        let capacity = self.config.max_buffer_bytes;
        let free_bytes = capacity.saturating_sub(self.buffered_bytes() + self.delivered_bytes);
        if free_bytes >= capacity / 4 {
            free_bytes
        } else if blocks_delivery && self.in_flight.is_empty() {
            // Later revisions have filled the buffer, and cannot be delivered before this one.
            // Exceed the limit by enough for a real batch, not for one revision at a time.
            capacity / 2
        } else {
            // Wait for more space instead of sending a tiny request.
            0
        }
    }
}
