//! How recent failures of one kind of request limit the next ones. The number of requests in flight
//! follows additive increase and multiplicative decrease (AIMD).

use crate::settings::BUILTIN_BATCH_SIZE;
use crate::time::{Duration, Timestamp};

/// The window after the first failure.
const REDUCED_WINDOW: f64 = 2.0;

/// Failures that are less than this far apart shrink the window only once, because whatever breaks
/// one connection usually breaks the others too.
const FAILURE_GROUPING_INTERVAL: Duration = Duration::from_millis(100);

/// After this many successes in a row, the window no longer applies.
const SUCCESSES_TO_OPEN_WINDOW: u32 = 50;

/// After this many successes, large and parallel requests are tried again.
const SUCCESSES_TO_RECOVER: u32 = 20;

#[derive(Debug, Default)]
pub(crate) struct Congestion {
    /// The requests that may be in flight. It is fractional so that it can grow gradually.
    window: Option<f64>,
    last_failure_at: Option<Timestamp>,
    consecutive_successes: u32,
    consecutive_failures: u32,
    /// While this is positive, requests are sequential and no larger than PouchDB's.
    successes_until_recovery: u32,
    has_item_timed_out: bool,
}

impl Congestion {
    /// Returns how many of `wanted` requests may be in flight.
    pub(crate) fn limit_requests(&self, wanted: usize) -> usize {
        if self.successes_until_recovery > 0 {
            return 1;
        }
        self.window
            .map_or(wanted, |window| wanted.min(window as usize))
    }

    /// Returns how many of `wanted` items a request may hold.
    pub(crate) fn limit_items(&self, wanted: usize) -> usize {
        if self.successes_until_recovery > 0 {
            wanted.min(BUILTIN_BATCH_SIZE)
        } else {
            wanted
        }
    }

    pub(crate) fn consecutive_failures(&self) -> u32 {
        self.consecutive_failures
    }

    /// Returns `true` if a single item has used up its timeouts, and no request was quick since.
    pub(crate) fn has_item_timed_out(&self) -> bool {
        self.has_item_timed_out
    }

    /// `was_quick` says whether the request has ended within the ordinary timeout.
    pub(crate) fn on_success(&mut self, was_quick: bool) {
        self.has_item_timed_out &= !was_quick;
        self.consecutive_failures = 0;
        self.consecutive_successes = self.consecutive_successes.saturating_add(1);
        self.successes_until_recovery = self.successes_until_recovery.saturating_sub(1);
        self.window = self
            .window
            .filter(|_| self.consecutive_successes < SUCCESSES_TO_OPEN_WINDOW)
            .map(|window| window + 1.0 / window);
    }

    pub(crate) fn on_failure(&mut self, now: Timestamp) {
        let follows_recent_failure = self
            .last_failure_at
            .is_some_and(|failure_at| now < failure_at + FAILURE_GROUPING_INTERVAL);
        self.window = Some(match self.window {
            None => REDUCED_WINDOW,
            Some(window) if follows_recent_failure => window,
            Some(window) => (window / 2.0).max(1.0),
        });
        self.last_failure_at = Some(now);
        self.consecutive_successes = 0;
        self.consecutive_failures += 1;
    }

    pub(crate) fn on_item_timeout(&mut self) {
        self.has_item_timed_out = true;
    }

    pub(crate) fn lift_limits(&mut self) {
        self.window = None;
        self.successes_until_recovery = 0;
    }

    /// Limits requests to what PouchDB sends, until enough of them have succeeded.
    pub(crate) fn degrade(&mut self) {
        self.successes_until_recovery = SUCCESSES_TO_RECOVER;
    }
}
