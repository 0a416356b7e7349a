//! Processes failed requests.
//!
//! The planner retries a revision a few times, and then delivers it as failed. It does not try to
//! find out which document caused a failure. The host's fallback does that, using the same
//! requests as PouchDB's built-in replicator.

use std::time::Duration;

use super::Planner;
use super::in_flight::InFlightRequest;
use super::queue::AttemptFailure;
use crate::error::{FetchError, FetchErrorKind};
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
    /// Reports that the source has rejected the credentials. The planner sends no further
    /// requests, and [`Self::poll_batch`] returns `error`.
    pub fn handle_auth_failure(&mut self, error: FetchError) {
        self.auth_error = Some(error);
    }

    /// Reports that a request has failed. Does nothing if the request is no longer in flight.
    ///
    /// Results that were reported before the failure remain valid. The other revisions are retried
    /// or delivered as [failed](super::CompletedBatch::failed).
    pub fn handle_failure(&mut self, id: RequestId, error: FetchError, now: Timestamp) {
        let Some(request) = self.finish_request(id, now) else {
            return;
        };
        if request.has_reached_size_limit() {
            self.process_cutoff(&request, now);
        } else {
            self.process_failure(&request, error, now);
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
        mut error: FetchError,
        now: Timestamp,
    ) {
        self.stats.failures += 1;
        self.jitter.advance();
        let pending = request.pending_revisions();
        if pending.is_empty() {
            return;
        }
        if request.is_in_grace_period() {
            // The request was aborted because it timed out, so the timeout is the real cause.
            error.kind = FetchErrorKind::Stalled;
        }

        let has_received_docs = request.docs_received() > 0;
        let doc_count = request.docs_received() + pending.len();
        if should_split_batch(&error) {
            self.batch_sizer.shrink_after_oversized_request(doc_count);
        } else if has_received_docs {
            self.batch_sizer.shrink_after_truncated_response(doc_count);
        }

        for &index in pending {
            self.queue.requeue(index);
        }
        self.stats.retries += 1;

        if request.params().is_multipart() {
            if has_received_docs {
                self.multipart.on_success();
            }
            self.multipart.on_failure(&error, now);
            if !self.multipart.is_available(now) {
                // The next request does not use multipart, so it needs no backoff.
                return;
            }
        }
        self.schedule_retry(request, &error, now);
    }

    /// Counts a failed attempt for the revisions of `request`, and starts their backoff.
    fn schedule_retry(&mut self, request: &InFlightRequest, error: &FetchError, now: Timestamp) {
        // If the response ended midway, the revisions after that point were never attempted.
        let ended_midway = request.docs_received() > 0 || error.kind == FetchErrorKind::Attachment;
        let pending = request.pending_revisions();
        let attempted = if ended_midway { &pending[..1] } else { pending };
        let first_index = attempted[0];

        let (retry_at, mut failure) = match throttle_cause(error) {
            Some(cause) => {
                let retry_at = self.congestion.on_throttled(cause, error.retry_after, now);
                (retry_at, AttemptFailure::Throttled)
            }
            None => {
                self.congestion.on_failure(now);
                (
                    now + self.retry_delay(first_index),
                    AttemptFailure::Transient,
                )
            }
        };
        if !is_retryable(error) {
            failure = AttemptFailure::Permanent;
        }
        for &index in attempted {
            self.queue.requeue_after_failure(index, failure, retry_at);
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

    /// Marks the revisions that will not be requested again as failed. The host's fallback
    /// requests them immediately, so this waits for their backoff and for `Retry-After`.
    pub(super) fn fail_exhausted_revisions(&mut self, now: Timestamp) {
        if self.congestion.blocked_until(now).is_some() {
            return;
        }
        let is_circuit_open = self.circuit_breaker.is_open(now);
        self.queue.fail_due_revisions(now, |revision| {
            is_circuit_open || revision.has_exhausted_retries()
        });
    }
}
