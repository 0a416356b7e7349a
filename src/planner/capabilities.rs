//! Detects servers that cannot return documents and attachments in one multipart response.

use std::time::Duration;

use crate::error::ErrorClass;
use crate::time::Timestamp;

/// How long multipart responses stay disabled. They are tried again eventually because the server
/// may be upgraded, or the error may have come from a proxy.
const DISABLE_DURATION: Duration = Duration::from_secs(10 * 60);

/// Number of unusable responses, without a document in between, that disables multipart
/// responses. One or two may be caused by a single document or a network fault.
const MAX_UNUSABLE_RESPONSES: u8 = 3;

/// Tracks whether multipart responses can be requested from the source.
#[derive(Debug)]
pub(super) struct MultipartSupport {
    is_allowed: bool,
    disabled_until: Option<Timestamp>,
    unusable_responses: u8,
}

impl MultipartSupport {
    pub(super) fn new(is_allowed: bool, disabled_until: Option<Timestamp>) -> Self {
        Self {
            is_allowed,
            disabled_until,
            unusable_responses: 0,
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
        self.unusable_responses = 0;
    }

    /// Records a failed multipart request. Disables multipart responses if the server has rejected
    /// the request, or if too many responses were unusable. A rejection may be about a single
    /// document, but disabling multipart costs only time.
    pub(super) fn on_failure(&mut self, class: ErrorClass, now: Timestamp) {
        if matches!(
            class,
            ErrorClass::InvalidResponse | ErrorClass::InvalidPart | ErrorClass::ServerError
        ) {
            self.unusable_responses += 1;
        }
        let is_rejected = matches!(class, ErrorClass::Unsupported | ErrorClass::Rejected);
        if is_rejected || self.unusable_responses >= MAX_UNUSABLE_RESPONSES {
            self.unusable_responses = 0;
            self.disabled_until = Some(now + DISABLE_DURATION);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp::from_millis(1_000);

    #[test]
    fn disables_multipart_temporarily_if_the_server_rejects_it() {
        let mut multipart = MultipartSupport::new(true, None);
        multipart.on_success();
        multipart.on_failure(ErrorClass::Unsupported, NOW);
        assert!(!multipart.is_available(NOW + (DISABLE_DURATION - Duration::from_millis(1))));
        assert!(multipart.is_available(NOW + DISABLE_DURATION));
    }

    #[test]
    fn disables_multipart_after_consecutive_unusable_responses() {
        let mut multipart = MultipartSupport::new(true, None);
        multipart.on_failure(ErrorClass::InvalidResponse, NOW);
        multipart.on_failure(ErrorClass::InvalidPart, NOW);
        multipart.on_success();
        for _ in 0..MAX_UNUSABLE_RESPONSES {
            assert!(multipart.is_available(NOW));
            multipart.on_failure(ErrorClass::InvalidPart, NOW);
        }
        assert!(!multipart.is_available(NOW));
    }

    #[test]
    fn keeps_multipart_enabled_after_transient_and_authentication_errors() {
        let mut multipart = MultipartSupport::new(true, None);
        multipart.on_failure(ErrorClass::Network, NOW);
        multipart.on_failure(ErrorClass::Throttled, NOW);
        multipart.on_failure(ErrorClass::Permanent, NOW);
        assert!(multipart.is_available(NOW));
    }
}
