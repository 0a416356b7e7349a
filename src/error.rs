//! Failures in the planner's own words: what went wrong with a request, and
//! whether asking again can help. URLs and bodies stay with the host.

/// Why a request brought nothing usable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchError {
    /// What kind of failure it was.
    pub kind: FetchErrorKind,
    /// HTTP status, 0 where there was no answer.
    pub status: u16,
    /// `Retry-After`, in ms, where the server sent one.
    pub retry_after: Option<u64>,
    /// The server's or the platform's words.
    pub reason: String,
}

/// The kinds of failure that are treated differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchErrorKind {
    /// No answer: refused, reset, aborted by the network.
    Network,
    /// No byte in time.
    Stalled,
    /// An HTTP status that is not a success.
    Status,
    /// A success whose body was not JSON, or was cut short.
    BadJson,
    /// JSON of another shape than asked for.
    BadShape,
    /// A part of an attachment stream was wrong or did not match its digest.
    Attachment,
}

impl FetchError {
    /// A failure without status or advice.
    pub fn new(kind: FetchErrorKind, reason: impl Into<String>) -> Self {
        Self {
            kind,
            status: 0,
            retry_after: None,
            reason: reason.into(),
        }
    }

    /// The stable code under which the host reports it: `fast_sync_` and the kind.
    pub fn code(&self) -> &'static str {
        match self.kind {
            FetchErrorKind::Network => "fast_sync_network",
            FetchErrorKind::Stalled => "fast_sync_stalled",
            FetchErrorKind::Status => "fast_sync_status",
            FetchErrorKind::BadJson => "fast_sync_bad_json",
            FetchErrorKind::BadShape => "fast_sync_bad_shape",
            FetchErrorKind::Attachment => "fast_sync_attachment",
        }
    }

    /// The server asks for fewer requests.
    pub fn is_overload(&self) -> bool {
        self.kind == FetchErrorKind::Status && matches!(self.status, 429 | 503)
            || self.retry_after.is_some()
    }

    /// The request was too much at once, or its answer for a proxy: a smaller one may
    /// pass.
    pub fn should_split_batch(&self) -> bool {
        self.kind == FetchErrorKind::Stalled || matches!(self.status, 413 | 502 | 504)
    }

    /// Whether the same request is worth sending again. After a timeout it is not: each
    /// try would take as long.
    pub fn is_retryable(&self) -> bool {
        match self.kind {
            FetchErrorKind::Stalled | FetchErrorKind::Attachment => false,
            FetchErrorKind::Status => matches!(self.status, 408 | 413 | 425 | 429 | 500 | 502..),
            FetchErrorKind::Network | FetchErrorKind::BadJson | FetchErrorKind::BadShape => true,
        }
    }
}
