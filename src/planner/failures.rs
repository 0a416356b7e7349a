//! Failed requests. The planner retries a few times and then gives the entries up. It
//! does not look for the cause: the host fetches them with the requests that PouchDB
//! itself sends, and isolates bad documents (`js/documents/methods.js`).

use super::Planner;
use super::polls::Flight;
use super::wants::State;
use crate::error::{Failure, FailureKind};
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
    pub fn handle_refusal(&mut self, failure: Failure) {
        self.refusal = Some(failure);
    }

    /// A request failed, perhaps after some of its documents.
    pub fn handle_failure(&mut self, id: RequestId, mut failure: Failure, now: u64) {
        let Some(flight) = self.land(id, now) else {
            return;
        };
        self.stats.failures += 1;
        self.reseed();
        if flight.entries.is_empty() {
            return;
        }
        if flight.timed_out {
            failure.kind = FailureKind::Stalled;
        }
        let made_progress = flight.came.0 > 0;
        if made_progress || failure.wants_smaller() {
            let requested = flight.came.0 + flight.entries.len();
            self.sizes.too_much(requested, !failure.wants_smaller());
        }
        for &entry in &flight.entries {
            self.wants[entry].state = State::Waiting;
        }
        self.stats.retries += 1;
        if flight.params.is_stream() {
            if made_progress {
                self.streams.worked();
            }
            self.streams.failed(&failure, now);
            if self.streams.are_refused(now) {
                self.stats.piecewise_until = self.streams.until;
                return;
            }
        }
        self.schedule_retry(&flight, &failure, now);
    }

    fn schedule_retry(&mut self, flight: &Flight, failure: &Failure, now: u64) {
        // A response that broke off says nothing about the entries after the break.
        let broke_off = flight.came.0 > 0 || failure.kind == FailureKind::Attachment;
        let tried = if broke_off { 1 } else { flight.entries.len() };
        let entries = &flight.entries[..tried];
        let not_before = if failure.is_overload() {
            self.pace
                .overloaded(failure.status, failure.retry_after, now)
        } else {
            self.pace.stumbled(now);
            now + self.wait(self.wants[entries[0]].tries + 1)
        };
        for &entry in entries {
            let want = &mut self.wants[entry];
            if failure.is_overload() {
                want.throttled += 1;
            } else {
                want.tries += 1;
            }
            if !failure.is_retryable() || want.throttled >= MAX_THROTTLED_TRIES {
                want.tries = MAX_TRIES;
            }
            want.not_before = not_before;
        }
        let is_exhausted = self.wants[entries[0]].tries >= MAX_TRIES;
        let others_succeed = self.answered_at > flight.sent_at;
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
        if self.pace.hold_until(now).is_some() {
            return;
        }
        let is_suspended = now < self.suspended_until;
        for want in self.wants.iter_mut() {
            if want.is_due(now) && (is_suspended || want.tries >= MAX_TRIES) {
                want.state = State::Failed;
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
