//! What the planner knows about a failed request.

use crate::time::Duration;

/// A failed request, as the host has classified it. The host keeps the error itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Failure {
    /// Decides how the planner reacts.
    pub class: ErrorClass,
    /// The HTTP status, if there was a valid response.
    pub status: Option<u16>,
    /// The delay that the response's `Retry-After` header asks for.
    pub retry_after: Option<Duration>,
    /// The host will start another attempt if this one fails.
    pub has_next_attempt: bool,
    /// The delay before any further try. It is set if there would be a next attempt,
    /// and the app has been told of the failure.
    pub backoff: Option<Duration>,
    /// The app's `fetch` has thrown the error, possibly on purpose.
    pub is_from_app: bool,
    /// The size of the start of an attachment that the host has kept, so that the next request only
    /// has to ask for the rest. It is 0 if this request has added nothing.
    pub kept_bytes: u64,
}

impl Failure {
    /// Returns `true` if the server may be down: there was no valid response, or a 5xx status.
    pub fn may_be_outage(&self) -> bool {
        self.status.is_none_or(|status| status >= 500)
    }
}

/// The result of a small request without items.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    /// The database works.
    Responding,
    /// It responds with a 4xx status, as after a token has expired.
    Refusing,
    /// There is no response, or one with a 5xx status.
    Down,
}

/// A group of errors that call for the same reaction. `classifyError` in `js/http/error-classes.ts`
/// assigns them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorClass {
    /// The connection failed.
    Network,
    /// No data arrived in time.
    Timeout,
    /// The response is truncated, is not JSON, or does not match the request.
    InvalidResponse,
    /// A part of a multipart response cannot be read.
    InvalidPart,
    /// The server asks the client to try again later.
    Throttled,
    /// The request is too large.
    TooLarge,
    /// A proxy got no valid response from the server.
    GatewayError,
    /// The server has failed.
    ServerError,
    /// The database or a proxy objects to the contents of this request.
    Rejected,
    /// The server lacks the resource, method or media type.
    Unsupported,
    /// A read has got a 401 through the app's `fetch`, which may have renewed its token since.
    ExpiredToken,
    /// A retry would fail in the same way.
    Permanent,
    /// No other request may be tried in its place either, as after a wrong password.
    Fatal,
}

impl ErrorClass {
    /// Returns `true` if the same request may succeed if it is sent again.
    pub(crate) fn is_transient(self) -> bool {
        !matches!(
            self,
            Self::TooLarge
                | Self::Rejected
                | Self::Unsupported
                | Self::ExpiredToken
                | Self::Permanent
                | Self::Fatal
        )
    }
}

impl From<ErrorClass> for Failure {
    fn from(class: ErrorClass) -> Self {
        Self {
            class,
            status: None,
            retry_after: None,
            has_next_attempt: false,
            backoff: None,
            is_from_app: false,
            kept_bytes: 0,
        }
    }
}
