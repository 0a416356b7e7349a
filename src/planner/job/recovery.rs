//! Processes failed requests and error rows. `retry_policy` decides what follows from a failure.

use std::time::Duration;

use super::Job;
use crate::error::{ErrorClass, Failure, Health};
use crate::link::{Link, MAX_FAILED_ITEMS};
use crate::planner::Command;
use crate::planner::attachments::choose_method;
use crate::planner::in_flight::InFlight;
use crate::planner::jitter::Jitter;
use crate::planner::queue::{Key, SPLIT_PARTS, State};
use crate::request::{ItemIndex, Method, Outcome};
use crate::retry_policy::{Decision, FailedTry, retry_delay, throttle_cause};
use crate::time::Timestamp;

/// Isolating one item takes up to this many failed uploads in a row. Further ones are delayed.
const MAX_UNDELAYED_FAILURES: u32 = 10;

/// That delay. It bounds the requests to a server that refuses every item.
const FAILING_REQUEST_INTERVAL: Duration = Duration::from_secs(1);

/// If no response arrives for this many timeouts, smaller requests will not get one either.
const MAX_SILENT_TIMEOUTS: u32 = 3;

/// A download that breaks later than this may be too long for its connection.
const MIN_INTERRUPTED_DURATION: Duration = Duration::from_secs(1);

/// An unspecific failure of a smaller request does not lower the size of later ones.
const MIN_OVERSIZED_BYTES: u64 = 64_000;

/// The same for the documents of a download.
const MIN_OVERSIZED_DOCS: usize = 50;

/// A download that gets this much further than ever before does not count as a failed try. That
/// bounds the requests by the attachment's size, even if the server ignores `Range`.
const MIN_ADVANCE_BYTES: u64 = 16 * 1024;

/// The failures of a job.
#[derive(Debug)]
pub(super) struct Recovery {
    jitter: Jitter,
    /// The end of the backoff.
    retry_at: Option<Timestamp>,
    /// The failed requests that wait for the result of a probe.
    undecided: Vec<(InFlight, Failure)>,
    /// This job's items that have failed on their own or got an error row since its last success.
    failed_items: Vec<ItemIndex>,
    failed_request_count: u32,
    /// Since when requests have only timed out.
    silent_since: Option<Timestamp>,
    fatal_item: Option<ItemIndex>,
}

impl Recovery {
    pub(super) fn new(jitter: Jitter) -> Self {
        Self {
            jitter,
            retry_at: None,
            undecided: Vec::new(),
            failed_items: Vec::new(),
            failed_request_count: 0,
            silent_since: None,
            fatal_item: None,
        }
    }

    /// Returns `true` if the job must not send a request.
    pub(super) fn is_paused(&self, now: Timestamp) -> bool {
        let is_backing_off = self.retry_at.is_some_and(|retry_at| now < retry_at);
        is_backing_off || !self.undecided.is_empty() || self.fatal_item.is_some()
    }

    pub(super) fn retry_at(&self) -> Option<Timestamp> {
        self.retry_at
    }

    /// Returns the item whose error has ended the job, if any has.
    pub(super) fn fatal_item(&self) -> Option<ItemIndex> {
        self.fatal_item
    }

    /// Call this if the next failure will not be in a row with the earlier ones.
    pub(super) fn reset_counts(&mut self) {
        self.failed_items.clear();
        self.failed_request_count = 0;
        self.silent_since = None;
    }

    fn delay_until(&mut self, time: Timestamp) {
        self.retry_at = self.retry_at.max(Some(time));
    }

    fn back_off(&mut self, failures: u32, start: Timestamp) {
        let delay = retry_delay(failures, self.jitter.draw());
        self.delay_until(start + delay);
    }
}

impl Job {
    /// `request` is no longer in flight, and has items without an outcome.
    pub(super) fn handle_failure(
        &mut self,
        request: InFlight,
        failure: Failure,
        link: &mut Link,
        now: Timestamp,
    ) {
        self.record_failure(&request, failure, link, now);
        let key = request.pending()[0];
        if failure.kept_bytes >= self.queue[key].kept_bytes + MIN_ADVANCE_BYTES {
            self.queue.resume(key, failure.kept_bytes);
            self.recovery.reset_counts();
            self.recovery.back_off(1, request.sent_at());
        } else {
            self.decide(request, failure, None, link, now);
        }
    }

    pub(super) fn handle_probe(&mut self, health: Health, link: &mut Link, now: Timestamp) {
        if health == Health::Down {
            link.on_outage();
        }
        for (request, failure) in std::mem::take(&mut self.recovery.undecided) {
            self.decide(request, failure, Some(health), link, now);
        }
    }

    /// An error or an omission only counts once the revision was requested alone. One corrupt
    /// document makes CouchDB report an error in every row, and a gateway may limit the results.
    pub(super) fn confirm_rows(
        &mut self,
        rows: &[(Key, Outcome)],
        was_alone: bool,
        now: Timestamp,
    ) {
        // If every row fails alone too, only a random part is checked, so that the same corrupt
        // documents cannot use up the checks of every retry.
        let checks_errors = self.recovery.failed_items.len() < MAX_FAILED_ITEMS
            || self.recovery.jitter.draw() < 1.0 / (2 * SPLIT_PARTS) as f64;
        let mut unconfirmed = Vec::new();
        for (key, outcome) in rows {
            let is_error = *outcome == Outcome::Error;
            let is_first_error =
                self.queue[*key].failures == 0 && self.recovery.failed_items.is_empty();
            if !was_alone && (checks_errors || !is_error) {
                unconfirmed.push(*key);
            } else if is_error && is_first_error {
                self.retry_row(*key, now);
            } else {
                self.queue.set_state(*key, State::Finished);
                if is_error {
                    self.queue.abandon(key.item);
                    self.recovery.failed_items.push(key.item);
                }
            }
        }
        self.queue.split(&unconfirmed);
    }

    pub(super) fn retry_row(&mut self, key: Key, now: Timestamp) {
        self.queue.requeue(key, self.queue[key].failures + 1);
        self.recovery.back_off(1, now);
    }

    pub(super) fn requeue_with_fallback(&mut self, keys: &[Key], link: &Link, now: Timestamp) {
        for &key in keys {
            let entry = &self.queue[key];
            let fallback = entry.method.fallback().unwrap_or(entry.method);
            match entry.stubs.clone() {
                Some(stubs) => {
                    let method = choose_method(fallback, &stubs, &self.config, link, now);
                    self.queue.request_attachments(key, method, *stubs);
                }
                None => self.queue.requeue_as(key, fallback),
            }
        }
    }

    pub(super) fn avoid_method(
        &mut self,
        method: Method,
        is_rejected: bool,
        link: &mut Link,
        now: Timestamp,
    ) {
        if !link.features.is_available(method, now) {
            return;
        }
        link.features.on_fallback(method, is_rejected, now);
        if !link.features.is_available(method, now) {
            self.commands.push_back(Command::Disable(method));
        }
    }

    fn record_failure(
        &mut self,
        request: &InFlight,
        failure: Failure,
        link: &mut Link,
        now: Timestamp,
    ) {
        link.on_failure(now);
        let recovery = &mut self.recovery;
        recovery.failed_request_count += 1;
        recovery.silent_since = match failure.class {
            ErrorClass::Timeout => recovery.silent_since.or(Some(request.sent_at())),
            _ => None,
        };
        let congestion = link.congestion(self.config.kind);
        // A server that lacks an optimization is not congested.
        if failure.class.is_transient() || !request.method().is_optimization() {
            congestion.on_failure(now);
        }
        let is_upload = !request.method().is_download();
        if is_upload && congestion.consecutive_failures() > MAX_UNDELAYED_FAILURES {
            recovery.delay_until(request.sent_at() + FAILING_REQUEST_INTERVAL);
        }
        if let Some(cause) = throttle_cause(failure) {
            link.throttle.on_throttled(cause, failure.retry_after, now);
        }
        if let Some(sizer) = link.upload_size(self.config.kind) {
            sizer.on_failure(request.upload_sample(now), now);
        }
        let was_interrupted =
            request.has_outcomes() || request.elapsed(now) > MIN_INTERRUPTED_DURATION;
        if request.method().is_read() && was_interrupted {
            link.read_size.on_interrupted();
        }
    }

    fn decide(
        &mut self,
        request: InFlight,
        failure: Failure,
        health: Option<Health>,
        link: &mut Link,
        now: Timestamp,
    ) {
        let failed_try = self.describe(&request, failure, health, link, now);
        let has_failures_left = self
            .config
            .max_failures
            .is_none_or(|max| self.recovery.failed_request_count < max);
        let decision = if has_failures_left && self.recovery.fatal_item.is_none() {
            failed_try.decide()
        } else {
            Decision::FailJob
        };
        if decision == Decision::Probe {
            if self.recovery.undecided.is_empty() {
                self.commands.push_back(Command::Probe);
            }
            self.recovery.undecided.push((request, failure));
            return;
        }

        let first = request.pending()[0];
        for &key in request.pending() {
            self.queue.requeue(key, failed_try.failures);
        }
        if failed_try.needs_backoff(decision) {
            // A connection that has lasted for the whole delay is worth another try at once.
            let start = if failure.class == ErrorClass::Network {
                request.sent_at()
            } else {
                now
            };
            self.recovery.back_off(failed_try.failures, start);
        }
        match decision {
            Decision::Probe | Decision::Retry => {}
            Decision::Split => self.split(&request, failure, link, now),
            Decision::FallBack => self.fall_back(&request, failure, link, now),
            Decision::FailItem => self.fail_item(first, failure, link, now),
            Decision::FailJob => {
                self.recovery.fatal_item = self.recovery.fatal_item.or(Some(first.item))
            }
        }
        // The count continues, so that the job ends if the server is really overloaded.
        if failure.class == ErrorClass::Throttled && self.queue[first].state == State::Waiting {
            self.queue.requeue(first, failed_try.failures);
        }
        // If GETs fail too, `_bulk_get` was not the cause.
        if request.method() == Method::ReadSingle && self.recovery.fatal_item.is_some() {
            link.features.enable(Method::ReadLatest);
        }
    }

    fn describe(
        &self,
        request: &InFlight,
        failure: Failure,
        health: Option<Health>,
        link: &mut Link,
        now: Timestamp,
    ) -> FailedTry {
        // A response that has delivered some items is progress, however often that happens.
        let earlier_failures = if request.has_outcomes() {
            0
        } else {
            self.queue[request.pending()[0]].failures
        };
        let max_silence = self.config.stall_timeout * MAX_SILENT_TIMEOUTS;
        let congestion = link.congestion(self.config.kind);
        let had_extended_timeout =
            failure.class == ErrorClass::Timeout && congestion.has_item_timed_out();
        let has_only_timed_out = self.recovery.failed_request_count >= MAX_SILENT_TIMEOUTS
            && self
                .recovery
                .silent_since
                .is_some_and(|since| now >= since + max_silence);
        let is_isolating_item =
            request.item_count() <= SPLIT_PARTS || !self.recovery.failed_items.is_empty();
        FailedTry {
            failure,
            health,
            method: request.method(),
            item_count: request.item_count(),
            failures: earlier_failures + 1,
            is_silent: has_only_timed_out && !is_isolating_item,
            follows_failed_item: had_extended_timeout
                || congestion.failed_items().are_retries_futile(),
        }
    }

    fn split(&mut self, request: &InFlight, failure: Failure, link: &mut Link, now: Timestamp) {
        self.queue.split(request.pending());
        link.congestion(self.config.kind).degrade();
        let is_small = if request.method().is_read() {
            request.item_count() < MIN_OVERSIZED_DOCS
        } else {
            request.known_bytes() < MIN_OVERSIZED_BYTES
        };
        let may_be_oversized = match failure.class {
            ErrorClass::TooLarge | ErrorClass::Timeout => true,
            ErrorClass::Rejected | ErrorClass::Permanent => false,
            _ => !is_small,
        };
        if !may_be_oversized {
            return;
        }
        match link.upload_size(self.config.kind) {
            Some(sizer) => sizer.on_oversized(request.known_bytes(), now),
            None => link.read_size.on_oversized(request.item_count()),
        }
    }

    fn fall_back(&mut self, request: &InFlight, failure: Failure, link: &mut Link, now: Timestamp) {
        let method = request.method();
        let is_rejected = match failure.class {
            ErrorClass::Permanent | ErrorClass::Unsupported => true,
            ErrorClass::Rejected => method.is_optimization(),
            _ => false,
        };
        self.avoid_method(method, is_rejected, link, now);
        self.requeue_with_fallback(request.pending(), link, now);
    }

    fn fail_item(&mut self, key: Key, failure: Failure, link: &mut Link, now: Timestamp) {
        let congestion = link.congestion(self.config.kind);
        if failure.class == ErrorClass::Timeout {
            congestion.on_item_timeout();
        }
        // Several attachments of one revision may be in flight.
        if !self.recovery.failed_items.contains(&key.item) {
            let failed_items = congestion.failed_items();
            if failed_items.is_at_limit() {
                failed_items.end_run();
                self.recovery.fatal_item = Some(key.item);
                return;
            }
            failed_items.on_failure(now);
            self.recovery.failed_items.push(key.item);
        }
        self.queue.abandon(key.item);
        self.commands.push_back(Command::FailItem(key.item));
    }
}
