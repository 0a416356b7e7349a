//! Decides when the next request is sent, and when a request has timed out.

use std::time::Duration;

use super::Planner;
use super::in_flight::InFlightRequest;
use super::queue::{FetchMode, QueuedRevision};
use crate::config::ServerType;
use crate::error::{FetchError, FetchErrorKind};
use crate::request::{AttachmentMode, BulkGetParams, Request, RequestId};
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
    /// Returns `None` before [`Self::handle_server_type`], after [`Self::handle_auth_failure`],
    /// during backoff, if no revision is due, or if the concurrency, bandwidth or buffer limit is
    /// reached.
    pub fn poll_request(&mut self, now: Timestamp) -> Option<Request> {
        self.last_polled_at = Some(now);
        let server_type = self.server_type?;
        if self.auth_error.is_some() {
            return None;
        }
        self.fail_exhausted_revisions(now);
        let available_slots = self.congestion.available_slots(self.in_flight.len(), now);
        if available_slots == 0 || self.is_link_saturated() {
            return None;
        }

        let batch = self.next_batch(available_slots, now)?;
        let params = self.params_for(&self.queue[batch.revisions[0]], server_type, now);
        for &index in &batch.revisions {
            self.queue.mark_in_flight(index);
        }
        self.congestion.on_sent(now);
        let timeout = self.config.stall_timeout;
        let max_response_bytes = self.max_response_bytes(&batch);
        Some(
            self.in_flight
                .insert(batch, params, max_response_bytes, timeout, now),
        )
    }

    /// Returns the time at which to call [`Self::handle_timeout`], or `None` if no timer is
    /// needed. Any event can change the result.
    pub fn poll_timeout(&self) -> Option<Timestamp> {
        // A backoff that had already ended at the last poll needs no timer. If its revision is
        // still waiting, it waits for a free slot or for buffer space.
        let last_polled_at = self.last_polled_at?;
        let deadlines = [
            self.queue.next_retry_after(last_polled_at),
            self.congestion.blocked_until(last_polled_at),
            self.in_flight.next_deadline(),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Processes the requests that have timed out, and returns their IDs. The caller must abort
    /// these requests.
    ///
    /// Each one fails with [`FetchErrorKind::Stalled`], unless it is granted the
    /// [grace period](crate::config::Config::abort_grace_period).
    pub fn handle_timeout(&mut self, now: Timestamp) -> Vec<RequestId> {
        let timed_out_ids = self.in_flight.timed_out_ids(now);
        for &id in &timed_out_ids {
            let has_grace_period =
                match (self.in_flight.get_mut(id), self.config.abort_grace_period) {
                    (Some(request), Some(grace_period)) => {
                        request.try_start_grace_period(grace_period)
                    }
                    _ => false,
                };
            if !has_grace_period {
                let error = FetchError::new(FetchErrorKind::Stalled, "the request timed out");
                self.handle_failure(id, error, now);
            }
        }
        timed_out_ids
    }

    /// Reports that a request has entered or left the host's own request queue. The stall timeout
    /// is suspended while the request is queued, and restarts afterwards.
    pub fn handle_queued(&mut self, id: RequestId, is_queued: bool, now: Timestamp) {
        if let Some(request) = self.in_flight.get_mut(id) {
            request.set_queued(is_queued, now);
        }
    }

    /// Stops tracking a request and returns it, or returns `None` if it is not in flight.
    pub(super) fn finish_request(
        &mut self,
        id: RequestId,
        now: Timestamp,
    ) -> Option<InFlightRequest> {
        let request = self.in_flight.remove(id)?;
        if !self.in_flight.is_any_receiving() {
            self.bandwidth.on_idle();
        }
        self.stats.request_time += now.saturating_duration_since(request.sent_at());
        Some(request)
    }

    fn is_link_saturated(&self) -> bool {
        self.bandwidth
            .bytes_within(MAX_DOWNLOAD_BACKLOG)
            .is_some_and(|max_bytes| self.in_flight.expected_bytes() as f64 >= max_bytes)
    }

    fn params_for(
        &self,
        revision: &QueuedRevision,
        server_type: ServerType,
        now: Timestamp,
    ) -> BulkGetParams {
        let latest = revision.mode() == FetchMode::Latest || revision.is_superseded();
        let attachments = match revision.mode() {
            FetchMode::Exact | FetchMode::Latest => AttachmentMode::Stubs,
            FetchMode::WithAttachments if self.multipart.is_available(now) => {
                AttachmentMode::Multipart
            }
            FetchMode::WithAttachments => AttachmentMode::Separate,
        };
        BulkGetParams {
            latest,
            single_replica: server_type == ServerType::CouchDb && !latest,
            attachments,
        }
    }
}
