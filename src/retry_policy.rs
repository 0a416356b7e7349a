//! Decides what follows from a failed request.
//!
//! An error rarely reveals its cause: a browser reports a 413 without CORS headers like an outage.
//! So requests that keep failing go through the same steps, whatever the error:
//!
//! 1. A request that PouchDB never sends falls back to one that it does.
//! 2. The items are split, down to the single one that fails.
//! 3. A revision that `_bulk_get` does not deliver gets a GET.
//!
//! No item is blamed if a probe fails in the same way. Only a small document that the server keeps
//! refusing is blamed without one. A request that cannot be split is only
//! [repeated](repeat_delay).
//!
//! Once the failure is lasting ([`Failure::backoff`]), each step is tried once, a split or a retry
//! waits for that delay, and an outage or throttling ends the lane.

use crate::error::{ErrorClass, Failure, Health};
use crate::request::Method;
use crate::settings::BUILTIN_BATCH_SIZE;
use crate::time::Duration;

const UNAUTHORIZED: u16 = 401;
const TOO_MANY_REQUESTS: u16 = 429;
const BAD_GATEWAY: u16 = 502;
const SERVICE_UNAVAILABLE: u16 = 503;

/// Tries of a single item before it is reported as failed, which ends the attempt.
const MAX_ITEM_TRIES: u32 = 3;

/// The same for an upload that the server has responded to. PouchDB sends it only once.
const MAX_REFUSED_UPLOAD_TRIES: u32 = 2;

/// The same for a single request that times out. The app's `fetch` may have waited for a login.
const MAX_TIMED_OUT_TRIES: u32 = 2;

/// Tries while the server is down or throttles. Their delays add up to about 16 s.
const MAX_TRIES: u32 = 7;

/// The app's `fetch` may throw on purpose, which PouchDB reports at once.
const MAX_TRIES_WITH_APP_ERROR: u32 = 4;

/// The delay after the first failure. Short, because most failures affect a single request.
const INITIAL_RETRY_DELAY: Duration = Duration::from_millis(200);

/// If the server asks for a longer delay, the lane fails, so that the app is informed.
pub(crate) const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);

/// Failures stop limiting requests once there has been none for this long.
pub(crate) const FAILURE_MEMORY: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// Decide again with the result of a probe.
    Probe,
    Retry,
    Split,
    /// Use [`Method::fallback`].
    FallBack,
    FailItem,
    FailLane,
}

/// A failed request, and what has preceded it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FailedTry {
    pub(crate) failure: Failure,
    /// The result of a probe that was sent after the failure.
    pub(crate) health: Option<Health>,
    pub(crate) method: Method,
    pub(crate) item_count: usize,
    /// Each try of this request is expensive.
    pub(crate) is_large_upload: bool,
    /// How often these items have failed, including this time.
    pub(crate) failures: u32,
    /// The request is a `_bulk_get`, and the server has not served any form of that yet.
    pub(crate) is_unproven: bool,
    /// Requests have only timed out for a long time, and nothing points to a single item.
    pub(crate) is_silent: bool,
    /// The request has timed out although it had the longest timeout.
    pub(crate) had_extended_timeout: bool,
}

impl FailedTry {
    pub(crate) fn decide(&self) -> Decision {
        if self.failure.retry_after > Some(MAX_RETRY_DELAY) {
            return Decision::FailLane;
        }
        match self.failure.class {
            // PouchDB's next request would have the new token, but this one was sent in parallel.
            ErrorClass::ExpiredToken if self.failures == 1 => Decision::Retry,
            ErrorClass::Fatal => Decision::FailLane,
            // GETs are as fast as PouchDB, so this method is not worth a retry.
            class if class.is_transient() && self.method == Method::InlineAttachments => {
                Decision::FallBack
            }
            ErrorClass::InvalidPart => Decision::FallBack,
            ErrorClass::Throttled => self.after_throttling(),
            ErrorClass::ExpiredToken | ErrorClass::Permanent | ErrorClass::Unsupported => {
                self.after_permanent_error()
            }
            ErrorClass::Rejected | ErrorClass::TooLarge => self.after_rejection(),
            ErrorClass::Network
            | ErrorClass::Timeout
            | ErrorClass::InvalidResponse
            | ErrorClass::GatewayError
            | ErrorClass::ServerError => self.after_transient_error(),
        }
    }

    /// Returns `true` if the lane should wait for [`retry_delay`] before its next request.
    pub(crate) fn needs_backoff(&self, decision: Decision) -> bool {
        // A network error may be a 429 without CORS headers, which no split would help.
        let may_be_throttled = matches!(
            self.failure.class,
            ErrorClass::Network | ErrorClass::Throttled
        );
        decision == Decision::Retry || may_be_throttled
    }

    fn after_throttling(&self) -> Decision {
        // Gateways also send 408 and 503 if a request takes too long.
        let is_rate_limit =
            self.failure.status == Some(TOO_MANY_REQUESTS) || self.failure.retry_after.is_some();
        let has_been_retried = self.failures >= MAX_ITEM_TRIES || self.leaves_it_to_next_attempt();
        let may_be_too_slow = !is_rate_limit && has_been_retried;
        // PouchDB sends GETs if its first `_bulk_get` fails, whatever the status.
        let may_lack_method =
            self.is_unproven && has_been_retried && self.failure.retry_after.is_none();
        let is_exhausted = self.failures >= MAX_TRIES;
        let is_last = is_exhausted || self.leaves_it_to_next_attempt();
        let can_fall_back = self.method.is_optimization()
            || may_lack_method
            || (is_last && self.method.fallback().is_some());
        let can_split = self.item_count > 1 && !is_exhausted;
        match self.health {
            None if may_be_too_slow && (can_fall_back || can_split) => Decision::Probe,
            None if may_lack_method => Decision::Probe,
            Some(Health::Responding) if can_fall_back => Decision::FallBack,
            Some(Health::Responding) if can_split => Decision::Split,
            _ if is_last => Decision::FailLane,
            _ => Decision::Retry,
        }
    }

    /// A gateway may reject an unknown or a large request with any status, even with 401.
    fn after_permanent_error(&self) -> Decision {
        let next_step = if !self.has_builtin_size() && !self.method.is_optimization() {
            Decision::Split
        } else if self.method.fallback().is_some() {
            Decision::FallBack
        } else if self.method.is_get() && self.failure.status != Some(UNAUTHORIZED) {
            Decision::FailItem
        } else {
            return Decision::FailLane;
        };
        self.unless_refusing(next_step)
    }

    /// A proxy may limit parallel requests with a rejection, and would refuse a probe too. So
    /// requests become sequential first.
    fn after_rejection(&self) -> Decision {
        let is_too_large = self.failure.class == ErrorClass::TooLarge;
        if self.item_count > 1 && (is_too_large || !self.method.is_optimization()) {
            Decision::Split
        } else if self.method == Method::ReadOneReplica {
            Decision::FallBack
        } else if self.method == Method::Attachment && self.has_item_tries_left() {
            Decision::Retry
        } else {
            self.unless_refusing(self.last_step())
        }
    }

    fn after_transient_error(&self) -> Decision {
        let is_timeout = self.failure.class == ErrorClass::Timeout;
        if self.is_silent {
            return Decision::FailLane;
        }
        // The first network error usually means a closed connection. A download is cheap to repeat.
        let is_worth_repeating = self.failure.class == ErrorClass::Network
            || (self.method.is_optimization() && !is_timeout);
        let repeats = is_worth_repeating && self.failures == 1 && !self.is_lasting();
        // A probe would cost as much as the next try of this document.
        let needs_no_probe = self.is_refused_upload()
            && self.item_count == 1
            && !self.is_large_upload
            && (self.has_item_tries_left() || self.is_lasting());
        let is_last = is_timeout || self.is_lasting() || self.is_expensive();
        let max_tries = if self.failure.is_from_app {
            MAX_TRIES_WITH_APP_ERROR
        } else {
            MAX_TRIES
        };
        match self.health {
            None if repeats && !self.is_expensive() => Decision::Retry,
            None if needs_no_probe => self.isolate_transient_error(),
            None => Decision::Probe,
            Some(Health::Responding) if repeats => Decision::Retry,
            Some(Health::Responding) => self.isolate_transient_error(),
            Some(_) if is_last || self.failures >= max_tries => Decision::FailLane,
            Some(_) => Decision::Retry,
        }
    }

    /// The server responds to other requests, so the method, the size or an item is the cause.
    fn isolate_transient_error(&self) -> Decision {
        // PouchDB sends GETs if its first `_bulk_get` fails (`supportsBulkGetMap`).
        let would_builtin_fall_back = self.is_unproven
            && self.has_builtin_size()
            && self.failure.class != ErrorClass::Timeout;
        if self.method.is_optimization() || would_builtin_fall_back {
            Decision::FallBack
        } else if self.is_lasting() && self.is_broken_diff() {
            Decision::FailLane
        } else if self.item_count > 1 {
            Decision::Split
        } else if self.has_item_tries_left() {
            Decision::Retry
        } else if self.failure.class == ErrorClass::Timeout && self.method.is_read() {
            // The document would take just as long with a GET.
            Decision::FailItem
        } else {
            self.last_step()
        }
    }

    fn has_item_tries_left(&self) -> bool {
        let max_tries = if self.is_refused_upload() {
            MAX_REFUSED_UPLOAD_TRIES
        } else {
            MAX_ITEM_TRIES
        };
        self.failures < max_tries && !self.had_extended_timeout && !self.is_lasting()
    }

    /// A small diff only holds IDs, which hardly break a connection. The next attempt sends them in
    /// one request, whereas the parts of a split would take a round trip each after the failure.
    fn is_broken_diff(&self) -> bool {
        let has_broken =
            self.failure.class == ErrorClass::Network || self.failure.status == Some(BAD_GATEWAY);
        self.method == Method::Diff && self.has_builtin_size() && has_broken
    }

    fn has_builtin_size(&self) -> bool {
        self.item_count <= BUILTIN_BATCH_SIZE
    }

    fn is_refused_upload(&self) -> bool {
        self.method == Method::Write && self.failure.class == ErrorClass::ServerError
    }

    /// The next attempt finds out with small requests whether the server is back.
    fn leaves_it_to_next_attempt(&self) -> bool {
        self.is_lasting() || (self.is_expensive() && self.failures > 1)
    }

    /// A retry would send more than a new attempt does before it finds the server down.
    fn is_expensive(&self) -> bool {
        self.is_large_upload && self.failure.has_next_attempt
    }

    fn is_lasting(&self) -> bool {
        self.failure.backoff.is_some()
    }

    fn last_step(&self) -> Decision {
        match self.method.fallback() {
            Some(_) => Decision::FallBack,
            None => Decision::FailItem,
        }
    }

    fn unless_refusing(&self, decision: Decision) -> Decision {
        match self.health {
            None => Decision::Probe,
            Some(Health::Refusing) => Decision::FailLane,
            Some(_) => decision,
        }
    }
}

/// Returns the delay before a request that cannot be split is repeated, or `None` to give up.
///
/// `failures` includes this one, `elapsed` is how long the try has taken, and `jitter` is a random
/// number from 0 to 1.
pub fn repeat_delay(
    failure: Failure,
    failures: u32,
    elapsed: Duration,
    jitter: f64,
) -> Option<Duration> {
    let max_tries = match failure.class {
        ErrorClass::ExpiredToken => 2,
        _ if failure.backoff.is_some() => 1,
        ErrorClass::Throttled => MAX_TRIES,
        ErrorClass::Timeout => MAX_TIMED_OUT_TRIES,
        class if class.is_transient() => MAX_ITEM_TRIES,
        _ => 1,
    };
    if failures >= max_tries || failure.retry_after > Some(MAX_RETRY_DELAY) {
        return None;
    }
    let mut delay = retry_delay(failures, jitter);
    // A connection that has lasted for the whole delay is worth another try at once.
    if failure.class == ErrorClass::Network {
        delay = delay.saturating_sub(elapsed);
    }
    Some(
        failure
            .backoff
            .unwrap_or(delay)
            .max(failure.retry_after.unwrap_or_default()),
    )
}

/// Returns the exponential backoff after `failures` consecutive failures.
///
/// It doubles with each failure. `jitter`, a number from 0 to 1, lengthens it by up to half.
pub(crate) fn retry_delay(failures: u32, jitter: f64) -> Duration {
    let doublings = failures.saturating_sub(1);
    let factor = f64::from(2_u32.saturating_pow(doublings)) * (1.0 + jitter / 2.0);
    INITIAL_RETRY_DELAY.mul_f64(factor).min(MAX_RETRY_DELAY)
}

/// The reason why a server asks for fewer requests.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ThrottleCause {
    /// The client has exceeded a rate limit.
    RateLimit,
    /// The server is temporarily unavailable.
    Outage,
}

/// Returns the reason to pause a direction, or `None` if the error concerns only one request.
///
/// Of the [`ErrorClass::Throttled`] statuses, 408 and 425 say nothing about the server's load, so
/// they pause other requests only if they come with `Retry-After`, as any error does.
pub(crate) fn throttle_cause(failure: Failure) -> Option<ThrottleCause> {
    match (failure.status, failure.retry_after) {
        (Some(TOO_MANY_REQUESTS), _) => Some(ThrottleCause::RateLimit),
        (Some(SERVICE_UNAVAILABLE), _) | (_, Some(_)) => Some(ThrottleCause::Outage),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doubles_the_backoff_up_to_its_maximum() {
        let delay_ms = |failures, jitter| retry_delay(failures, jitter).as_millis();
        assert_eq!(delay_ms(1, 0.0), 200);
        assert_eq!(delay_ms(1, 0.5), 250);
        assert_eq!(delay_ms(3, 1.0), 1_200);
        assert_eq!(delay_ms(200, 0.0), 60_000);
    }
}
