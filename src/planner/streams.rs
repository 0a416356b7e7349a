//! Detects servers that do not stream attachments.

use crate::error::{Failure, FailureKind};

/// A server that does not stream attachments is asked
/// again whether it does (ms): it may be updated, or the answer may have been a
/// proxy's.
const PROBE_AGAIN_MS: u64 = 600_000;
/// This many streams in a row that cannot be read, and bring no document, are no
/// accident.
const MOST_UNREADABLE: u8 = 3;

/// What is known of one database.
#[derive(Debug)]
pub(super) struct Streams {
    /// None before.
    pub(super) until: u64,
    unreadable: u8,
}

impl Streams {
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

    pub(super) fn failed(&mut self, failure: &Failure, now: u64) {
        use FailureKind::{Attachment, BadJson, BadShape};
        // A 400 may be about one document.
        let refused = matches!(failure.status, 400 | 404 | 405 | 406 | 415 | 501);
        self.unreadable += u8::from(matches!(failure.kind, Attachment | BadJson | BadShape));
        if refused || self.unreadable >= MOST_UNREADABLE {
            self.unreadable = 0;
            self.until = now + PROBE_AGAIN_MS;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed(streams: &mut Streams, kind: FailureKind, status: u16) {
        let failure = Failure {
            status,
            ..Failure::new(kind, "")
        };
        streams.failed(&failure, 1_000);
    }

    #[test]
    fn a_server_that_refuses_streams_is_probed_again_later() {
        let mut streams = Streams::new(0);
        streams.worked();
        failed(&mut streams, FailureKind::BadJson, 406);
        assert!(streams.are_refused(1_000 + PROBE_AGAIN_MS - 1));
        assert!(!streams.are_refused(1_000 + PROBE_AGAIN_MS));
    }

    #[test]
    fn streams_that_cannot_be_read_are_the_servers_fault_when_none_can() {
        let mut streams = Streams::new(0);
        failed(&mut streams, FailureKind::BadJson, 200);
        failed(&mut streams, FailureKind::Attachment, 200);
        streams.worked();
        for _ in 0..MOST_UNREADABLE {
            assert!(!streams.are_refused(1_000));
            failed(&mut streams, FailureKind::Attachment, 200);
        }
        assert!(streams.are_refused(1_000));
    }

    #[test]
    fn what_may_pass_and_what_a_login_says_is_no_word_about_streams() {
        let mut streams = Streams::new(0);
        failed(&mut streams, FailureKind::Network, 0);
        failed(&mut streams, FailureKind::Status, 503);
        failed(&mut streams, FailureKind::Status, 401);
        assert!(!streams.are_refused(1_000));
    }
}
