//! Processes failed requests.
//!
//! The planner retries a revision a few times, and then delivers it as failed. It does not try to
//! find out which document caused a failure. The host's fallback does that, using the same
//! requests as PouchDB's built-in replicator.

use std::time::Duration;

use super::Planner;
use super::in_flight::InFlightRequest;
use super::latency::MIN_TARGET_DURATION;
use super::queue::{AttemptFailure, FetchMode};
use crate::error::{ErrorClass, Failure};
use crate::request::{RequestId, RevisionIndex};
use crate::retry_policy::{backoff_delay, is_retryable, should_split_batch, throttle_cause};
use crate::time::Timestamp;

/// Delay before a revision's second retry, which doubles after that. The first retry is immediate,
/// because a single failure is often just a closed connection.
const INITIAL_RETRY_BACKOFF: Duration = Duration::from_millis(200);

/// Upper bound for the delay before a retry. The waiting revision blocks the delivery of all later
/// ones.
const MAX_RETRY_BACKOFF: Duration = Duration::from_secs(10);

impl Planner {
    /// Reports that a request has failed. Does nothing if the request is no longer in flight.
    ///
    /// Results that were reported before the failure remain valid. The other revisions are retried
    /// or delivered as [failed](super::CompletedBatch::failed).
    pub fn handle_failure(&mut self, id: RequestId, failure: Failure, now: Timestamp) {
        let Some(request) = self.finish_request(id) else {
            return;
        };
        if request.has_reached_size_limit() {
            self.process_cutoff(&request, now);
        } else {
            self.process_failure(&request, failure, now);
        }
    }

    /// Requeues the rest of a response that was too large, and sizes later requests by its
    /// documents.
    fn process_cutoff(&mut self, request: &InFlightRequest, now: Timestamp) {
        for &index in request.pending_revisions() {
            self.queue.requeue(index);
        }
        self.batch_sizer.discard_estimate();
        self.batch_sizer.record_response(
            request.docs_received(),
            request.bytes_received(),
            now.saturating_duration_since(request.sent_at()),
        );
    }

    /// Updates all components after `request`, which is no longer in flight, has failed.
    pub(super) fn process_failure(
        &mut self,
        request: &InFlightRequest,
        failure: Failure,
        now: Timestamp,
    ) {
        self.jitter.advance();
        let pending = request.pending_revisions();
        if pending.is_empty() {
            return;
        }

        let has_received_docs = request.docs_received() > 0;
        let doc_count = request.docs_received() + pending.len();
        // The connection may never last until a response to that many revisions begins.
        let was_too_slow = failure.class == ErrorClass::Network
            && now.saturating_duration_since(request.sent_at()) > MIN_TARGET_DURATION;
        if should_split_batch(failure.class) {
            self.batch_sizer.shrink_after_oversized_request(doc_count);
        } else if has_received_docs {
            self.batch_sizer.shrink_after_truncated_response(doc_count);
        } else if was_too_slow {
            self.batch_sizer.shrink_after_slow_request(doc_count);
        }

        for &index in pending {
            self.queue.requeue(index);
        }

        if request.params().multipart {
            if has_received_docs {
                self.multipart.on_success();
            }
            self.multipart.on_failure(failure.class, now);
            if !self.multipart.is_available(now) {
                // The documents are delivered with their stubs, which needs no backoff.
                return;
            }
        }
        self.schedule_retry(request, failure, now);
    }

    /// Counts a failed attempt for the revisions of `request`, and starts their backoff.
    fn schedule_retry(&mut self, request: &InFlightRequest, failure: Failure, now: Timestamp) {
        // If the response ended midway, the revisions after that point were never attempted.
        let ended_midway = request.docs_received() > 0 || failure.class == ErrorClass::InvalidPart;
        let pending = request.pending_revisions();
        let attempted = if ended_midway { &pending[..1] } else { pending };
        let first_index = attempted[0];

        let (retry_at, mut attempt) = match throttle_cause(failure) {
            Some(cause) => {
                let retry_at = self
                    .congestion
                    .on_throttled(cause, failure.retry_after, now);
                (retry_at, AttemptFailure::Throttled)
            }
            None => {
                self.congestion.on_failure(now);
                // On a link that keeps breaking, later revisions would otherwise take the start of
                // each new connection, and the retry would be interrupted again.
                let is_network_error = failure.class == ErrorClass::Network;
                let backoff_start = if is_network_error {
                    request.sent_at()
                } else {
                    now
                };
                let retry_at = now.max(backoff_start + self.retry_delay(first_index));
                (retry_at, AttemptFailure::Transient)
            }
        };
        if !is_retryable(failure.class) {
            attempt = AttemptFailure::Permanent;
        }
        for &index in attempted {
            self.queue.requeue_after_failure(index, attempt, retry_at);
        }

        self.circuit_breaker.on_failure(now);
        // A single revision that keeps failing does not suggest that other requests will fail.
        if attempted.len() > 1 && self.queue[first_index].has_exhausted_retries() {
            self.circuit_breaker
                .on_batch_exhausted(request.sent_at(), now);
        }
    }

    /// Returns the backoff for a revision whose latest failure has not been counted yet.
    pub(super) fn retry_delay(&self, index: RevisionIndex) -> Duration {
        let earlier_failures = self.queue[index].failed_attempts().into();
        backoff_delay(
            INITIAL_RETRY_BACKOFF,
            MAX_RETRY_BACKOFF,
            earlier_failures,
            self.jitter.value(),
        )
    }

    /// Leaves the revisions that will not be requested again to the host. It requests what they
    /// lack immediately, so this waits for their backoff and for `Retry-After`.
    pub(super) fn give_up_revisions(&mut self, now: Timestamp) {
        if self.congestion.blocked_until(now).is_some() {
            return;
        }
        let is_circuit_open = self.circuit_breaker.is_open(now);
        let has_multipart = self.multipart.is_available(now);
        self.queue.give_up_due_revisions(now, |revision| {
            let lacks_multipart = revision.mode() == FetchMode::WithAttachments && !has_multipart;
            is_circuit_open || lacks_multipart || revision.has_exhausted_retries()
        });
    }
}
