//! The error type for failed requests.

use std::time::Duration;

/// The reason why a request failed. It holds no URL; the host adds that when it reports the error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct FetchError {
    /// The category of the error.
    pub kind: FetchErrorKind,
    /// The HTTP status, if it is known.
    pub status: Option<u16>,
    /// The delay that the response's `Retry-After` header asks for.
    pub retry_after: Option<Duration>,
    /// A human-readable description. For a CouchDB error response, this is `"{error}: {reason}"`.
    pub reason: String,
}

/// The category of a [`FetchError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchErrorKind {
    /// The connection was refused, reset or aborted.
    Network,
    /// No data arrived within the [stall timeout](crate::config::Config::stall_timeout).
    Stalled,
    /// The response has an error status.
    Status,
    /// The response body is truncated or is not JSON.
    BadJson,
    /// The response body is JSON, but its results do not match the request.
    BadShape,
    /// A multipart response is malformed.
    Attachment,
}

impl FetchErrorKind {
    /// Returns the `code` of the error that the app receives. These codes are public API.
    pub fn code(self) -> &'static str {
        match self {
            Self::Network => "fast_sync_network",
            Self::Stalled => "fast_sync_stalled",
            Self::Status => "fast_sync_status",
            Self::BadJson => "fast_sync_bad_json",
            Self::BadShape => "fast_sync_bad_shape",
            Self::Attachment => "fast_sync_attachment",
        }
    }
}

impl FetchError {
    /// Creates an error without a status or a `Retry-After` delay.
    pub fn new(kind: FetchErrorKind, reason: impl Into<String>) -> Self {
        Self {
            kind,
            status: None,
            retry_after: None,
            reason: reason.into(),
        }
    }

    /// Returns this error with its HTTP status set to `status`.
    #[must_use]
    pub fn with_status(self, status: u16) -> Self {
        Self {
            status: Some(status),
            ..self
        }
    }
}
