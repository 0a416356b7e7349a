//! Error classification, backoff and `Retry-After` parsing. All decisions that depend on an error's
//! HTTP status are made here.
//!
//! The JavaScript side has its own [`classify`], [`backoff_delay`] and [`parse_retry_after`]. Both
//! implementations are tested against `tests/fixtures/retry-policy.json`.

use std::time::{Duration, SystemTime};

use crate::error::{FetchError, FetchErrorKind};

/// The statuses that need a different treatment than the rest of their [`ErrorClass`].
mod status {
    pub(super) const BAD_REQUEST: u16 = 400;
    pub(super) const UNAUTHORIZED: u16 = 401;
    pub(super) const FORBIDDEN: u16 = 403;
    pub(super) const REQUEST_TIMEOUT: u16 = 408;
    pub(super) const CONTENT_TOO_LARGE: u16 = 413;
    pub(super) const TOO_MANY_REQUESTS: u16 = 429;
    pub(super) const SERVICE_UNAVAILABLE: u16 = 503;
}

/// CouchDB's reason for a failed login (see `couch_httpd_auth.erl`).
const WRONG_PASSWORD_REASON: &str = "Name or password is incorrect.";

/// A group of errors that call for the same reaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorClass {
    /// The connection failed.
    Network,
    /// No data arrived in time.
    Timeout,
    /// The response is truncated, malformed or does not match the request.
    InvalidResponse,
    /// The server asks the client to try again later (408, 425, 429, 503).
    Throttled,
    /// The request's body, URL or headers are too large (413, 414, 431).
    TooLarge,
    /// A proxy got no valid response from the server (502, 504).
    GatewayError,
    /// Any 5xx status that has no other class.
    ServerError,
    /// The server or a proxy objects to the contents of this request (400, 403).
    Rejected,
    /// The server lacks the resource, method or media type (404, 405, 406, 415, 501).
    Unsupported,
    /// Any 4xx status that has no other class. A retry would fail in the same way.
    Permanent,
    /// The status is not an error status, or is missing.
    Unknown,
}

/// Returns the class of `error`. Its status matters only if its kind is [`FetchErrorKind::Status`].
pub fn classify(error: &FetchError) -> ErrorClass {
    match error.kind {
        FetchErrorKind::Network => ErrorClass::Network,
        FetchErrorKind::Stalled => ErrorClass::Timeout,
        FetchErrorKind::BadJson | FetchErrorKind::BadShape | FetchErrorKind::Attachment => {
            ErrorClass::InvalidResponse
        }
        FetchErrorKind::Status => error.status.map_or(ErrorClass::Unknown, classify_status),
    }
}

fn classify_status(status: u16) -> ErrorClass {
    match status {
        408 | 425 | 429 | 503 => ErrorClass::Throttled,
        413 | 414 | 431 => ErrorClass::TooLarge,
        502 | 504 => ErrorClass::GatewayError,
        400 | 403 => ErrorClass::Rejected,
        404 | 405 | 406 | 415 | 501 => ErrorClass::Unsupported,
        400..500 => ErrorClass::Permanent,
        500.. => ErrorClass::ServerError,
        _ => ErrorClass::Unknown,
    }
}

/// Returns the exponential backoff after `failures` consecutive failures, in whole milliseconds.
///
/// The delay is `initial` after the first failure and doubles with each further one. `jitter`, a
/// number from 0 to 1, lengthens it by up to half. The result is at most `max`, and is zero if
/// `failures` is 0.
pub fn backoff_delay(initial: Duration, max: Duration, failures: u32, jitter: f64) -> Duration {
    let Some(doublings) = failures.checked_sub(1) else {
        return Duration::ZERO;
    };
    let factor = f64::from(2_u32.saturating_pow(doublings)) * (1.0 + jitter / 2.0);
    let delay_ms = initial.as_millis() as f64 * factor;
    Duration::from_millis(delay_ms as u64).min(max)
}

/// Parses a `Retry-After` header, which holds a number of seconds or an HTTP date (RFC 9110,
/// section 10.2.3). The number may have a decimal fraction, although the RFC does not allow one.
///
/// Returns the delay from `now`, or `None` unless `value` names a time in the future.
///
/// `parse_date` converts an HTTP date. The WebAssembly build passes JavaScript's `Date.parse`,
/// because a date parser in Rust would add about 4 kB to the gzipped module.
pub fn parse_retry_after(
    value: &str,
    now: SystemTime,
    parse_date: impl FnOnce(&str) -> Option<SystemTime>,
) -> Option<Duration> {
    let delay = parse_seconds(value.trim_ascii())
        .or_else(|| parse_date(value)?.duration_since(now).ok())?;
    (!delay.is_zero()).then_some(delay)
}

/// Parses a decimal number of seconds to millisecond precision. This avoids `str::parse::<f64>`,
/// whose lookup tables would add more than 10 kB to the WebAssembly module.
fn parse_seconds(text: &str) -> Option<Duration> {
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    let mut millis = 0;
    for (digit, place_value_ms) in fraction.chars().zip([100, 10, 1]) {
        millis += digit.to_digit(10)? * place_value_ms;
    }
    Some(Duration::from_secs(seconds.parse().ok()?) + Duration::from_millis(millis.into()))
}

/// Returns the error kind for an error status whose body is not in CouchDB's JSON format.
///
/// Such a response comes from a proxy. Its status is used only if it concerns authorization,
/// load, size or a server failure. Any other, such as a 404 while the proxy cannot reach CouchDB,
/// may not recur, and is treated as an invalid response.
pub fn error_kind_for_proxy_status(status: u16) -> FetchErrorKind {
    match status {
        status::UNAUTHORIZED
        | status::FORBIDDEN
        | status::REQUEST_TIMEOUT
        | status::CONTENT_TOO_LARGE
        | status::TOO_MANY_REQUESTS
        | 500.. => FetchErrorKind::Status,
        _ => FetchErrorKind::BadJson,
    }
}

/// Returns `true` if CouchDB has rejected the password. It must not be sent again, because CouchDB
/// locks the account after repeated failures.
///
/// Any other 401 may come from a gateway that accepts the requests of the host's fallback.
pub fn is_wrong_password(error: &FetchError) -> bool {
    error.status == Some(status::UNAUTHORIZED) && error.reason.ends_with(WRONG_PASSWORD_REASON)
}

/// Returns `true` if the planner should request the revisions again, rather than leave them to the
/// host's fallback.
pub(crate) fn is_retryable(error: &FetchError) -> bool {
    match classify(error) {
        ErrorClass::Network
        | ErrorClass::Throttled
        | ErrorClass::GatewayError
        | ErrorClass::ServerError => true,
        // The fallback does not use multipart responses, so it is more likely to succeed.
        ErrorClass::InvalidResponse => error.kind != FetchErrorKind::Attachment,
        ErrorClass::TooLarge => should_split_batch(error),
        // Each further attempt would take as long as the first.
        ErrorClass::Timeout => false,
        ErrorClass::Rejected
        | ErrorClass::Unsupported
        | ErrorClass::Permanent
        | ErrorClass::Unknown => false,
    }
}

/// Returns `true` if the size of the batch may have caused the error, so that a smaller one may
/// succeed.
pub(crate) fn should_split_batch(error: &FetchError) -> bool {
    match classify(error) {
        ErrorClass::Timeout | ErrorClass::GatewayError => true,
        // The size of a batch affects the request's body, but not its URL or headers.
        ErrorClass::TooLarge => error.status == Some(status::CONTENT_TOO_LARGE),
        _ => false,
    }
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
pub(crate) fn throttle_cause(error: &FetchError) -> Option<ThrottleCause> {
    let is_overloaded = classify(error) == ErrorClass::Throttled
        && matches!(
            error.status,
            Some(status::TOO_MANY_REQUESTS | status::SERVICE_UNAVAILABLE)
        );
    if !is_overloaded && error.retry_after.is_none() {
        None
    } else if error.status == Some(status::TOO_MANY_REQUESTS) {
        Some(ThrottleCause::RateLimit)
    } else {
        Some(ThrottleCause::Outage)
    }
}

/// Returns `true` if the failure of a multipart request shows that the server does not support
/// that format.
///
/// The status counts whatever the error's kind is, because a proxy that blocks the format does not
/// respond with JSON. A 400 may be about a single document, but disabling multipart costs only
/// time.
pub(crate) fn is_multipart_unsupported(error: &FetchError) -> bool {
    error.status.is_some_and(|status| {
        classify_status(status) == ErrorClass::Unsupported || status == status::BAD_REQUEST
    })
}
