//! Detects servers that do not stream attachments.

use crate::error::{FetchError, FetchErrorKind};

/// A server that does not stream attachments is asked
/// again whether it does (ms): it may be updated, or the answer may have been a
/// proxy's.
const PROBE_AGAIN_MS: u64 = 600_000;
/// This many streams in a row that cannot be read, and bring no document, are no
/// accident.
const MOST_UNREADABLE: u8 = 3;

/// What is known of one database.
#[derive(Debug)]
pub(super) struct MultipartSupport {
    /// None before.
    pub(super) until: u64,
    unreadable: u8,
}

impl MultipartSupport {
    pub(super) fn new(until: u64) -> Self {
        Self {
            until,
            unreadable: 0,
        }
    }

    pub(super) fn are_refused(&self, now: u64) -> bool {
        now < self.until
    }

    /// A stream brought a document.
    pub(super) fn worked(&mut self) {
        self.unreadable = 0;
    }

    pub(super) fn failed(&mut self, error: &FetchError, now: u64) {
        use FetchErrorKind::{Attachment, BadJson, BadShape};
        // A 400 may be about one document.
        let refused = matches!(error.status, 400 | 404 | 405 | 406 | 415 | 501);
        self.unreadable += u8::from(matches!(error.kind, Attachment | BadJson | BadShape));
        if refused || self.unreadable >= MOST_UNREADABLE {
            self.unreadable = 0;
            self.until = now + PROBE_AGAIN_MS;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed(multipart: &mut MultipartSupport, kind: FetchErrorKind, status: u16) {
        let error = FetchError {
            status,
            ..FetchError::new(kind, "")
        };
        multipart.failed(&error, 1_000);
    }

    #[test]
    fn a_server_that_refuses_streams_is_probed_again_later() {
        let mut multipart = MultipartSupport::new(0);
        multipart.worked();
        failed(&mut multipart, FetchErrorKind::BadJson, 406);
        assert!(multipart.are_refused(1_000 + PROBE_AGAIN_MS - 1));
        assert!(!multipart.are_refused(1_000 + PROBE_AGAIN_MS));
    }

    #[test]
    fn streams_that_cannot_be_read_are_the_servers_fault_when_none_can() {
        let mut multipart = MultipartSupport::new(0);
        failed(&mut multipart, FetchErrorKind::BadJson, 200);
        failed(&mut multipart, FetchErrorKind::Attachment, 200);
        multipart.worked();
        for _ in 0..MOST_UNREADABLE {
            assert!(!multipart.are_refused(1_000));
            failed(&mut multipart, FetchErrorKind::Attachment, 200);
        }
        assert!(multipart.are_refused(1_000));
    }

    #[test]
    fn what_may_pass_and_what_a_login_says_is_no_word_about_streams() {
        let mut multipart = MultipartSupport::new(0);
        failed(&mut multipart, FetchErrorKind::Network, 0);
        failed(&mut multipart, FetchErrorKind::Status, 503);
        failed(&mut multipart, FetchErrorKind::Status, 401);
        assert!(!multipart.are_refused(1_000));
    }
}
