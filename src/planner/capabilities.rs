//! Detects servers that cannot return documents and attachments in one multipart response.

use std::time::Duration;

use crate::error::FetchError;
use crate::retry_policy::{ErrorClass, classify, is_multipart_unsupported};
use crate::time::Timestamp;

/// How long multipart responses stay disabled. They are tried again eventually because the server
/// may be upgraded, or the error may have come from a proxy.
const DISABLE_DURATION: Duration = Duration::from_secs(10 * 60);

/// Number of unreadable responses, without a document in between, that disables multipart
/// responses. One or two may be caused by a single document or a network fault.
const MAX_UNREADABLE_RESPONSES: u8 = 3;

/// Tracks whether multipart responses can be requested from the source.
#[derive(Debug)]
pub(super) struct MultipartSupport {
    is_allowed: bool,
    disabled_until: Option<Timestamp>,
    unreadable_responses: u8,
}

impl MultipartSupport {
    pub(super) fn new(is_allowed: bool, disabled_until: Option<Timestamp>) -> Self {
        Self {
            is_allowed,
            disabled_until,
            unreadable_responses: 0,
        }
    }

    pub(super) fn is_available(&self, now: Timestamp) -> bool {
        self.is_allowed && self.disabled_until.is_none_or(|until| now >= until)
    }

    pub(super) fn disabled_until(&self) -> Option<Timestamp> {
        self.disabled_until
    }

    /// Turns multipart responses off permanently.
    pub(super) fn disallow(&mut self) {
        self.is_allowed = false;
    }

    /// Records that a multipart request has returned a document.
    pub(super) fn on_success(&mut self) {
        self.unreadable_responses = 0;
    }

    /// Records a failed multipart request. Disables multipart responses if the server has rejected
    /// the format, or if too many responses were unreadable.
    pub(super) fn on_failure(&mut self, error: &FetchError, now: Timestamp) {
        if classify(error) == ErrorClass::InvalidResponse {
            self.unreadable_responses += 1;
        }
        if is_multipart_unsupported(error) || self.unreadable_responses >= MAX_UNREADABLE_RESPONSES
        {
            self.unreadable_responses = 0;
            self.disabled_until = Some(now + DISABLE_DURATION);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::FetchErrorKind;

    const NOW: Timestamp = Timestamp::from_millis(1_000);

    fn report_failure(multipart: &mut MultipartSupport, kind: FetchErrorKind, status: u16) {
        multipart.on_failure(&FetchError::new(kind, "").with_status(status), NOW);
    }

    #[test]
    fn disables_multipart_temporarily_if_the_server_rejects_it() {
        let mut multipart = MultipartSupport::new(true, None);
        multipart.on_success();
        report_failure(&mut multipart, FetchErrorKind::BadJson, 406);
        assert!(!multipart.is_available(NOW + (DISABLE_DURATION - Duration::from_millis(1))));
        assert!(multipart.is_available(NOW + DISABLE_DURATION));
    }

    #[test]
    fn disables_multipart_after_consecutive_unreadable_responses() {
        let mut multipart = MultipartSupport::new(true, None);
        report_failure(&mut multipart, FetchErrorKind::BadJson, 200);
        report_failure(&mut multipart, FetchErrorKind::Attachment, 200);
        multipart.on_success();
        for _ in 0..MAX_UNREADABLE_RESPONSES {
            assert!(multipart.is_available(NOW));
            report_failure(&mut multipart, FetchErrorKind::Attachment, 200);
        }
        assert!(!multipart.is_available(NOW));
    }

    #[test]
    fn keeps_multipart_enabled_after_transient_and_authentication_errors() {
        let mut multipart = MultipartSupport::new(true, None);
        multipart.on_failure(&FetchError::new(FetchErrorKind::Network, ""), NOW);
        report_failure(&mut multipart, FetchErrorKind::Status, 503);
        report_failure(&mut multipart, FetchErrorKind::Status, 401);
        assert!(multipart.is_available(NOW));
    }
}
