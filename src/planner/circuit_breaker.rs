//! Stops the planner from sending requests while they all fail. The host's fallback then fetches
//! the revisions, with requests that the server or a proxy may still accept.

use std::time::Duration;

use crate::time::Timestamp;

/// Number of consecutive failed requests that opens the circuit. It bounds the requests that are
/// wasted if each one fails for different revisions.
const MAX_CONSECUTIVE_FAILURES: u8 = 8;

/// How long the circuit stays open. It bounds the time spent on the slower fallback after a
/// temporary problem.
const OPEN_DURATION: Duration = Duration::from_secs(30);

/// A circuit breaker for `_bulk_get` requests. No requests are sent while it is open.
#[derive(Debug)]
pub(super) struct CircuitBreaker {
    open_until: Option<Timestamp>,
    last_success_at: Option<Timestamp>,
    consecutive_failures: u8,
}

impl CircuitBreaker {
    /// Creates a circuit breaker that is open until `open_until`, or closed if that is `None`.
    pub(super) fn new(open_until: Option<Timestamp>) -> Self {
        Self {
            open_until,
            last_success_at: None,
            consecutive_failures: 0,
        }
    }

    pub(super) fn is_open(&self, now: Timestamp) -> bool {
        self.open_until.is_some_and(|open_until| now < open_until)
    }

    /// Records that a document has arrived.
    pub(super) fn on_success(&mut self, now: Timestamp) {
        self.last_success_at = Some(now);
        self.consecutive_failures = 0;
    }

    /// Records a failed request.
    pub(super) fn on_failure(&mut self, now: Timestamp) {
        self.consecutive_failures += 1;
        if self.consecutive_failures >= MAX_CONSECUTIVE_FAILURES {
            self.open(now);
        }
    }

    /// Records that a request for several revisions, sent at `sent_at`, was their last attempt and
    /// failed. Opens the circuit unless another request has returned documents since then.
    pub(super) fn on_batch_exhausted(&mut self, sent_at: Timestamp, now: Timestamp) {
        if self
            .last_success_at
            .is_none_or(|success_at| success_at <= sent_at)
        {
            self.open(now);
        }
    }

    fn open(&mut self, now: Timestamp) {
        self.consecutive_failures = 0;
        self.open_until = Some(now + OPEN_DURATION);
    }
}
