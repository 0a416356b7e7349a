//! Failed requests. The planner retries a few times and then gives the entries up. It
//! does not look for the cause: the host fetches them with the requests that PouchDB
//! itself sends, and isolates bad documents (`js/documents/methods.js`).

use super::Planner;
use super::queue::RevisionState;
use super::scheduler::InFlightRequest;
use crate::error::{FetchError, FetchErrorKind};
use crate::request::RequestId;

/// Failed tries after which an entry is given up.
const MAX_TRIES: u8 = 3;
/// Throttled tries after which an entry is given up.
const MAX_THROTTLED_TRIES: u8 = 5;
/// Failed requests in a row after which none is expected to succeed.
const MAX_CONSECUTIVE_FAILURES: u8 = 8;
/// How long (ms) all entries are left to the host once no request succeeds any more.
const SUSPENSION_MS: u64 = 30_000;
/// Wait (ms) before the second repeat; doubles. The first repeat is at once.
const RETRY_MS: u64 = 200;

impl Planner {
    /// The source refuses whoever asks: nothing is asked for any more.
    pub fn handle_auth_failure(&mut self, error: FetchError) {
        self.auth_error = Some(error);
    }

    /// A request failed, perhaps after some of its documents.
    pub fn handle_failure(&mut self, id: RequestId, mut error: FetchError, now: u64) {
        let Some(request) = self.land(id, now) else {
            return;
        };
        self.stats.failures += 1;
        self.reseed();
        if request.revisions.is_empty() {
            return;
        }
        if request.timed_out {
            error.kind = FetchErrorKind::Stalled;
        }
        let made_progress = request.came.0 > 0;
        if made_progress || error.should_split_batch() {
            let requested = request.came.0 + request.revisions.len();
            self.batch_sizer
                .shrink(requested, !error.should_split_batch());
        }
        for &entry in &request.revisions {
            self.queue[entry].state = RevisionState::Waiting;
        }
        self.stats.retries += 1;
        if request.params.is_multipart() {
            if made_progress {
                self.multipart.worked();
            }
            self.multipart.failed(&error, now);
            if self.multipart.are_refused(now) {
                self.stats.multipart_disabled_until = self.multipart.until;
                return;
            }
        }
        self.schedule_retry(&request, &error, now);
    }

    fn schedule_retry(&mut self, request: &InFlightRequest, error: &FetchError, now: u64) {
        // A response that broke off says nothing about the entries after the break.
        let broke_off = request.came.0 > 0 || error.kind == FetchErrorKind::Attachment;
        let tried = if broke_off {
            1
        } else {
            request.revisions.len()
        };
        let revisions = &request.revisions[..tried];
        let not_before = if error.is_overload() {
            self.congestion
                .on_throttled(error.status, error.retry_after, now)
        } else {
            self.congestion.on_failure(now);
            now + self.wait(self.queue[revisions[0]].tries + 1)
        };
        for &entry in revisions {
            let revision = &mut self.queue[entry];
            if error.is_overload() {
                revision.throttled += 1;
            } else {
                revision.tries += 1;
            }
            if !error.is_retryable() || revision.throttled >= MAX_THROTTLED_TRIES {
                revision.tries = MAX_TRIES;
            }
            revision.not_before = not_before;
        }
        let is_exhausted = self.queue[revisions[0]].tries >= MAX_TRIES;
        let others_succeed = self.answered_at > request.sent_at;
        let batches_fail = is_exhausted && tried > 1 && !others_succeed;
        self.consecutive_failures += 1;
        if batches_fail || self.consecutive_failures >= MAX_CONSECUTIVE_FAILURES {
            self.consecutive_failures = 0;
            self.suspended_until = now + SUSPENSION_MS;
        }
    }

    /// Gives up the entries that will not be requested again. This waits for their backoff
    /// and for `Retry-After`, because the host requests them immediately.
    pub(super) fn give_up_exhausted(&mut self, now: u64) {
        if self.congestion.hold_until(now).is_some() {
            return;
        }
        let is_suspended = now < self.suspended_until;
        for revision in self.queue.iter_mut() {
            if revision.is_due(now) && (is_suspended || revision.tries >= MAX_TRIES) {
                revision.state = RevisionState::Failed;
            }
        }
    }

    /// 0, then 200 ms doubling, each with up to half of itself as jitter, so that
    /// many clients of one server do not come back together.
    pub(super) fn wait(&self, tries: u8) -> u64 {
        if tries <= 1 {
            return 0;
        }
        let base = RETRY_MS << (tries - 2).min(6);
        base + self.seed % (base / 2)
    }

    pub(super) fn reseed(&mut self) {
        self.seed ^= self.seed << 13;
        self.seed ^= self.seed >> 7;
        self.seed ^= self.seed << 17;
    }
}
