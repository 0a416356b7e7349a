//! Decides when the next request is sent, and with which parameters.

use super::Planner;
use super::in_flight::InFlightRequest;
use super::queue::FetchMode;
use crate::config::ServerType;
use crate::request::{BulkGetParams, Request, RequestId};
use crate::time::Timestamp;

/// A request follows the previous one no sooner than after the expected duration of that, divided
/// by this number. The delay is too short to limit the concurrency.
const STAGGER_DIVISOR: u32 = 8;

impl Planner {
    /// Returns the next request to send, and marks its revisions as in flight.
    ///
    /// After every event, call this until it returns `None`. Report the outcome of each request
    /// with [`Self::handle_results`] and [`Self::handle_response_end`], or with
    /// [`Self::handle_failure`].
    ///
    /// Returns `None` before [`Self::handle_server_type`], during backoff, if no revision is due,
    /// just after another request, or if the concurrency, bandwidth or buffer limit is reached.
    pub fn poll_request(&mut self, now: Timestamp) -> Option<Request> {
        self.last_polled_at = Some(now);
        let server_type = self.server_type?;
        self.give_up_revisions(now);
        let available_slots = self.congestion.available_slots(self.in_flight.len(), now);
        if available_slots == 0 || self.is_link_saturated() || self.staggered_until(now).is_some() {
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
            self.staggered_until(last_polled_at),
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

    /// Returns the time until which the latest request has the uplink to itself, if that is after
    /// `now`. Requests that start together upload together and download together, which leaves each
    /// direction idle in turn.
    fn staggered_until(&self, now: Timestamp) -> Option<Timestamp> {
        let request = self.in_flight.latest()?;
        if request.is_receiving() || request.params().multipart {
            return None;
        }
        let doc_count = request.pending_revisions().len();
        let duration = self.batch_sizer.expected_duration(doc_count)?;
        let delay = duration.min(self.latency.target_request_duration()) / STAGGER_DIVISOR;
        Some(request.sent_at() + delay).filter(|&until| now < until)
    }

    /// Another request would only compete for bandwidth, and documents would arrive out of order.
    fn is_link_saturated(&self) -> bool {
        self.bandwidth
            .bytes_within(self.latency.target_backlog())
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
