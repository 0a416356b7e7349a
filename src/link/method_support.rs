//! Remembers which methods a server does not support, so that not every request has to find out.
//! A failure may have another cause, but avoiding a method only costs time.
//!
//! This only covers each [`Method`] that has a fallback.

use crate::request::Method;
use crate::time::{Duration, Timestamp};

/// How long a rejected method is avoided. The server may be upgraded, or a proxy reconfigured.
const REJECTED_DURATION: Duration = Duration::from_secs(10 * 60);

/// How long a method is avoided after failures that may be temporary.
const FAILING_DURATION: Duration = Duration::from_secs(60);

/// One or two failures of a method may be caused by single documents.
const MAX_CONSECUTIVE_FAILURES: u32 = 3;

#[derive(Debug)]
struct FailedMethod {
    method: Method,
    consecutive_failures: u32,
    disabled_until: Option<Timestamp>,
}

#[derive(Debug, Default)]
pub(crate) struct MethodSupport {
    failed: Vec<FailedMethod>,
    has_served_bulk_get: bool,
}

impl MethodSupport {
    pub(crate) fn is_available(&self, method: Method, now: Timestamp) -> bool {
        let entry = self.failed.iter().find(|entry| entry.method == method);
        entry
            .and_then(|entry| entry.disabled_until)
            .is_none_or(|until| now >= until)
    }

    pub(crate) fn has_served_bulk_get(&self) -> bool {
        self.has_served_bulk_get
    }

    /// Records a response that has documents.
    pub(crate) fn on_served(&mut self, method: Method) {
        self.has_served_bulk_get |= matches!(method, Method::ReadOneReplica | Method::ReadLatest);
    }

    /// Forgets the failures of a method.
    pub(crate) fn enable(&mut self, method: Method) {
        self.failed.retain(|entry| entry.method != method);
    }

    /// Records that a request had to use the fallback of `method`.
    pub(crate) fn on_fallback(&mut self, method: Method, is_rejected: bool, now: Timestamp) {
        let previous = self.failed.iter().find(|entry| entry.method == method);
        let consecutive_failures = previous.map_or(0, |entry| entry.consecutive_failures) + 1;
        // Without `_bulk_get`, every document would need a request of its own.
        let gets_more_tries = method == Method::ReadLatest && self.has_served_bulk_get;
        let disabled_until = if is_rejected {
            Some(now + REJECTED_DURATION)
        } else if gets_more_tries && consecutive_failures < MAX_CONSECUTIVE_FAILURES {
            None
        } else {
            Some(now + FAILING_DURATION)
        };
        self.enable(method);
        self.failed.push(FailedMethod {
            method,
            consecutive_failures,
            disabled_until,
        });
    }
}
