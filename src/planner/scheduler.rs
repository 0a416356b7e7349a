//! Decides when the next request is sent, and with which parameters.

use std::time::Duration;

use super::Planner;
use super::in_flight::InFlightRequest;
use super::queue::FetchMode;
use crate::config::ServerType;
use crate::request::{BulkGetParams, Request, RequestId};
use crate::time::Timestamp;

/// Another request is sent only if the responses in flight take less than this long to download.
/// Otherwise it would only compete for bandwidth, and documents would arrive out of order.
const MAX_DOWNLOAD_BACKLOG: Duration = Duration::from_millis(400);

impl Planner {
    /// Returns the next request to send, and marks its revisions as in flight.
    ///
    /// After every event, call this until it returns `None`. Report the outcome of each request
    /// with [`Self::handle_results`] and [`Self::handle_response_end`], or with
    /// [`Self::handle_failure`].
    ///
    /// Returns `None` before [`Self::handle_server_type`], during backoff, if no revision is due,
    /// or if the concurrency, bandwidth or buffer limit is reached.
    pub fn poll_request(&mut self, now: Timestamp) -> Option<Request> {
        self.last_polled_at = Some(now);
        let server_type = self.server_type?;
        self.give_up_revisions(now);
        let available_slots = self.congestion.available_slots(self.in_flight.len(), now);
        if available_slots == 0 || self.is_link_saturated() {
            return None;
        }

        let batch = self.next_batch(available_slots, now)?;
        let params = params_for(self.queue[batch.revisions[0]].mode(), server_type);
        for &index in &batch.revisions {
            self.queue.mark_in_flight(index);
        }
        self.congestion.on_sent(now);
        let max_response_bytes = self.max_response_bytes(&batch);
        Some(
            self.in_flight
                .insert(batch, params, max_response_bytes, now),
        )
    }

    /// Returns the time at which to call [`Self::poll_request`] again, or `None` if no timer is
    /// needed. Any event can change the result.
    pub fn poll_timeout(&self) -> Option<Timestamp> {
        // A backoff that had already ended at the last poll needs no timer. If its revision is
        // still waiting, it waits for a free slot or for buffer space.
        let last_polled_at = self.last_polled_at?;
        let deadlines = [
            self.queue.next_retry_after(last_polled_at),
            self.congestion.blocked_until(last_polled_at),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Stops tracking a request and returns it, or returns `None` if it is not in flight.
    pub(super) fn finish_request(&mut self, id: RequestId) -> Option<InFlightRequest> {
        let request = self.in_flight.remove(id)?;
        if !self.in_flight.is_any_receiving() {
            self.bandwidth.on_idle();
        }
        Some(request)
    }

    fn is_link_saturated(&self) -> bool {
        self.bandwidth
            .bytes_within(MAX_DOWNLOAD_BACKLOG)
            .is_some_and(|max_bytes| self.in_flight.expected_bytes() as f64 >= max_bytes)
    }
}

fn params_for(mode: FetchMode, server_type: ServerType) -> BulkGetParams {
    let latest = mode == FetchMode::Latest;
    BulkGetParams {
        latest,
        single_replica: server_type == ServerType::CouchDb && !latest,
        multipart: mode == FetchMode::WithAttachments,
    }
}
