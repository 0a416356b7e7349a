//! How the planner reacts to each class of error.

use std::time::Duration;

use crate::error::{ErrorClass, Failure};

const TOO_MANY_REQUESTS: u16 = 429;
const SERVICE_UNAVAILABLE: u16 = 503;

/// Returns the exponential backoff after `failures` consecutive failures, in whole milliseconds.
///
/// The delay is `initial` after the first failure and doubles with each further one. `jitter`, a
/// number from 0 to 1, lengthens it by up to half. The result is at most `max`, and is zero if
/// `failures` is 0.
pub(crate) fn backoff_delay(
    initial: Duration,
    max: Duration,
    failures: u32,
    jitter: f64,
) -> Duration {
    let Some(doublings) = failures.checked_sub(1) else {
        return Duration::ZERO;
    };
    let factor = f64::from(2_u32.saturating_pow(doublings)) * (1.0 + jitter / 2.0);
    let delay_ms = initial.as_millis() as f64 * factor;
    Duration::from_millis(delay_ms as u64).min(max)
}

/// Returns `true` if the planner should request the revisions again, rather than leave them to the
/// host's fallback.
pub(crate) fn is_retryable(class: ErrorClass) -> bool {
    match class {
        ErrorClass::Network
        | ErrorClass::InvalidResponse
        | ErrorClass::Throttled
        | ErrorClass::TooLarge
        | ErrorClass::GatewayError
        | ErrorClass::ServerError => true,
        // The host does not use multipart responses, so it is more likely to succeed.
        ErrorClass::InvalidPart => false,
        // Each further attempt would take as long as the first.
        ErrorClass::Timeout => false,
        ErrorClass::Rejected | ErrorClass::Unsupported | ErrorClass::Permanent => false,
    }
}

/// Returns `true` if the size of the batch may have caused the error, so that a smaller one may
/// succeed.
pub(crate) fn should_split_batch(class: ErrorClass) -> bool {
    matches!(
        class,
        ErrorClass::Timeout | ErrorClass::GatewayError | ErrorClass::TooLarge
    )
}

/// The reason why a server asks for fewer requests.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ThrottleCause {
    /// The client has exceeded a rate limit.
    RateLimit,
    /// The server is temporarily unavailable.
    Outage,
}

/// Returns the reason to pause all requests, or `None` if the error concerns only one request.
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
        let (initial, max) = (Duration::from_millis(200), Duration::from_secs(60));
        let delay_ms = |failures, jitter| backoff_delay(initial, max, failures, jitter).as_millis();
        assert_eq!(delay_ms(0, 0.0), 0);
        assert_eq!(delay_ms(1, 0.0), 200);
        assert_eq!(delay_ms(1, 0.5), 250);
        assert_eq!(delay_ms(3, 1.0), 1_200);
        assert_eq!(delay_ms(200, 0.0), 60_000);
    }
}
