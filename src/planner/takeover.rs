//! Continues a download that the host has started before the planner was available.

use super::Planner;
use super::batching::RequestBatch;
use crate::request::{BulkGetParams, RequestId, RevisionResult};
use crate::time::Timestamp;

impl Planner {
    /// Appends `count` revisions that the host has already requested, without attachments. Their
    /// request counts toward all limits until [`Self::handle_adopted_response`] is called.
    pub fn adopt_request(&mut self, count: u32, now: Timestamp) -> RequestId {
        let first_index = self.queue.front_index() + self.queue.len() as u32;
        self.queue.enqueue(count);
        let batch = RequestBatch {
            revisions: (first_index..first_index + count).collect(),
            expected_bytes: u64::from(count) * self.batch_sizer.bytes_per_doc() as u64,
        };
        for &index in &batch.revisions {
            self.queue.mark_in_flight(index);
        }
        let params = BulkGetParams::default();
        self.in_flight.insert(batch, params, u64::MAX, now).id
    }

    /// Ends an adopted request. `results` has one result for each of its revisions, and `bytes` is
    /// the size of their documents. The request's timing is unknown, so it does not affect the
    /// estimates of the link.
    pub fn handle_adopted_response(
        &mut self,
        id: RequestId,
        results: &[RevisionResult],
        bytes: u64,
        now: Timestamp,
    ) {
        if let Some(request) = self.in_flight.get_mut(id) {
            request.record_progress(bytes);
        }
        self.handle_results(id, results, now);
        let Some(request) = self.finish_request(id) else {
            return;
        };
        self.congestion.on_success();
        self.handle_average_doc_size(bytes as f64 / request.docs_received() as f64);
    }

    /// Counts `bytes` of documents that the host is writing toward the buffer limit, until
    /// [`Self::handle_batch_written`] is called.
    pub fn set_delivered_bytes(&mut self, bytes: u64) {
        self.delivered_bytes = bytes;
    }
}
