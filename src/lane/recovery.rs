//! Processes failed requests and error rows. `retry_policy` decides what follows from a failure.

use super::fallback::{avoid_method, requeue_with_fallback};
use super::in_flight::InFlight;
use super::queue::{Key, SPLIT_PARTS, State, Verdict};
use super::state::LaneState;
use crate::context::Context;
use crate::error::{ErrorClass, Failure, Health};
use crate::link::Link;
use crate::messages::Instruction;
use crate::request::{Item, Method, Outcome, Traffic};
use crate::retry_policy::{Decision, FailedTry, retry_delay, throttle_cause};
use crate::time::{Duration, Timestamp};

/// Isolating one item takes up to this many failed uploads in a row. Further ones are delayed.
const MAX_UNDELAYED_FAILURES: u32 = 10;

/// The same for diffs. They only hold IDs, so a single item is rarely the cause.
const MAX_UNDELAYED_DIFF_FAILURES: u32 = 2;

/// That delay. It outlives the lane, and so bounds the requests to a server that refuses every item.
const FAILING_REQUEST_INTERVAL: Duration = Duration::from_secs(3);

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

/// The failures of a lane.
#[derive(Debug, Default)]
pub(super) struct Recovery {
    /// The end of the backoff.
    retry_at: Option<Timestamp>,
    /// The failed requests that wait for the result of a probe.
    undecided: Vec<(InFlight, Failure)>,
    failed_request_count: u32,
    /// Since when requests have only timed out.
    silent_since: Option<Timestamp>,
    fatal_item: Option<Item>,
}

impl Recovery {
    /// Returns `true` if the lane must not send a request.
    pub(super) fn is_paused(&self, now: Timestamp) -> bool {
        let is_backing_off = self.retry_at.is_some_and(|retry_at| now < retry_at);
        is_backing_off || !self.undecided.is_empty() || self.fatal_item.is_some()
    }

    pub(super) fn retry_at(&self) -> Option<Timestamp> {
        self.retry_at
    }

    /// Returns the item whose error has ended the lane, if any has.
    pub(super) fn fatal_item(&self) -> Option<Item> {
        self.fatal_item
    }

    /// Call this if the next failure will not be in a row with the earlier ones.
    pub(super) fn reset_counts(&mut self) {
        self.failed_request_count = 0;
        self.silent_since = None;
    }

    fn delay_until(&mut self, time: Timestamp) {
        self.retry_at = self.retry_at.max(Some(time));
    }

    fn back_off(&mut self, failures: u32, start: Timestamp, context: &mut Context) {
        let delay = retry_delay(failures, context.jitter.draw());
        self.delay_until(start + delay);
    }

    /// `request` is no longer in flight, and has items without an outcome.
    pub(super) fn handle_failure(
        &mut self,
        lane: &mut LaneState,
        request: InFlight,
        failure: Failure,
        link: &mut Link,
        context: &mut Context,
    ) {
        let key = request.pending()[0];
        if failure.class == ErrorClass::Fatal || !lane.uses_network(request.method()) {
            return self.handle_final_failure(lane, &request, failure);
        }
        self.record_failure(lane, &request, failure, link, context.now);
        if failure.kept_bytes >= lane.queue[key].kept_bytes + MIN_ADVANCE_BYTES {
            lane.queue.resume(key, failure.kept_bytes);
            self.reset_counts();
            self.back_off(1, request.sent_at(), context);
        } else {
            self.decide(lane, request, failure, None, link, context);
        }
    }

    /// No repeat would help. A local call that objects to one of its documents is split to find it.
    fn handle_final_failure(&mut self, lane: &mut LaneState, request: &InFlight, failure: Failure) {
        match (failure.class, request.pending()) {
            (ErrorClass::Rejected, &[key]) => lane.queue.abandon(key),
            (ErrorClass::Rejected, keys) => lane.queue.split(keys),
            (_, keys) => {
                for &key in keys {
                    lane.queue.requeue(key, 0);
                }
                self.fatal_item.get_or_insert(lane.queue[keys[0]].item);
            }
        }
    }

    pub(super) fn handle_probe(
        &mut self,
        lane: &mut LaneState,
        health: Health,
        link: &mut Link,
        context: &mut Context,
    ) {
        if self.undecided.is_empty() {
            return;
        }
        if health == Health::Down {
            link.on_outage();
        }
        for (request, failure) in std::mem::take(&mut self.undecided) {
            self.decide(lane, request, failure, Some(health), link, context);
        }
        // Otherwise, each lane would find out by itself that the server is still down.
        let is_waiting_for_server = health == Health::Down && self.fatal_item.is_none();
        if let Some(retry_at) = self.retry_at.filter(|_| is_waiting_for_server) {
            link.throttle(lane.traffic).pause_until(retry_at);
        }
    }

    /// An error or an omission only counts once the revision was requested alone. One corrupt
    /// document makes CouchDB report an error in every row, and a gateway may limit the results.
    pub(super) fn confirm_rows(
        &mut self,
        lane: &mut LaneState,
        rows: &[(Key, Outcome)],
        was_alone: bool,
        context: &mut Context,
    ) {
        let mut unconfirmed = Vec::new();
        for (key, outcome) in rows {
            let is_error = *outcome == Outcome::Error;
            if !was_alone {
                unconfirmed.push(*key);
            } else if is_error && lane.queue[*key].failures == 0 {
                self.retry_row(lane, *key, context);
            } else if is_error {
                lane.queue.abandon(*key);
            } else {
                lane.queue.finish(*key, Verdict::Done);
            }
        }
        lane.queue.split(&unconfirmed);
    }

    pub(super) fn retry_row(&mut self, lane: &mut LaneState, key: Key, context: &mut Context) {
        lane.queue.requeue(key, lane.queue[key].failures + 1);
        self.back_off(1, context.now, context);
    }

    fn record_failure(
        &mut self,
        lane: &LaneState,
        request: &InFlight,
        failure: Failure,
        link: &mut Link,
        now: Timestamp,
    ) {
        link.on_failure(now);
        self.failed_request_count += 1;
        self.silent_since = match failure.class {
            ErrorClass::Timeout => self.silent_since.or(Some(request.sent_at())),
            _ => None,
        };
        let congestion = link.congestion_mut(lane.traffic);
        // A server that lacks an optimization is not congested.
        if failure.class.is_transient() || !request.method().is_optimization() {
            congestion.on_failure(now);
        }
        let is_upload = lane.traffic != Traffic::Downloads;
        let max_undelayed = match (request.method(), failure.class) {
            (Method::Diff, ErrorClass::ServerError | ErrorClass::GatewayError) => {
                MAX_UNDELAYED_DIFF_FAILURES
            }
            _ => MAX_UNDELAYED_FAILURES,
        };
        let keeps_failing = is_upload && congestion.consecutive_failures() > max_undelayed;
        let throttle = link.throttle(lane.traffic);
        if keeps_failing {
            throttle.pause_until(request.sent_at() + FAILING_REQUEST_INTERVAL);
        }
        if let Some(cause) = throttle_cause(failure) {
            let is_retry = lane.queue[request.pending()[0]].failures > 0;
            throttle.on_throttled(cause, failure.retry_after, is_retry, now);
        }
        // Spacing has not helped for seconds, and would slow down the recovery.
        if failure.backoff.is_some() {
            throttle.stop_pacing();
        }
        if let Some(sizer) = link.upload_size(lane.traffic) {
            sizer.on_failure(request.upload_sample(now), now);
        }
        let was_interrupted =
            request.has_outcomes() || request.elapsed(now) > MIN_INTERRUPTED_DURATION;
        if request.method().is_read() && was_interrupted {
            link.reads.on_interrupted();
        }
    }

    fn decide(
        &mut self,
        lane: &mut LaneState,
        request: InFlight,
        failure: Failure,
        health: Option<Health>,
        link: &mut Link,
        context: &mut Context,
    ) {
        let now = context.now;
        let failed_try = self.describe(lane, &request, failure, health, link, now);
        let has_failures_left = lane
            .settings
            .limits
            .max_failures
            .is_none_or(|max| self.failed_request_count < max);
        let decision = if has_failures_left && self.fatal_item.is_none() {
            failed_try.decide()
        } else {
            Decision::FailLane
        };
        if decision == Decision::Probe {
            if self.undecided.is_empty() {
                context.emit(Instruction::Probe { side: lane.side() });
            }
            self.undecided.push((request, failure));
            return;
        }

        let first = request.pending()[0];
        for &key in request.pending() {
            lane.queue.requeue(key, failed_try.failures);
        }
        if let Some(backoff) = failure.backoff.filter(|_| decision != Decision::FallBack) {
            self.delay_until(now + backoff);
        } else if failed_try.needs_backoff(decision) {
            // A connection that has lasted for the whole delay is worth another try at once.
            let start = if failure.class == ErrorClass::Network {
                request.sent_at()
            } else {
                now
            };
            self.back_off(failed_try.failures, start, context);
        }
        match decision {
            Decision::Probe | Decision::Retry => {}
            Decision::Split => split(lane, &request, failure, link, now),
            Decision::FallBack => fall_back(lane, &request, failure, link, context),
            Decision::FailItem => fail_item(lane, first, failure, link),
            Decision::FailLane => {
                self.fatal_item = self.fatal_item.or(Some(lane.queue[first].item))
            }
        }
        // The count continues, so that the lane ends if the server is really overloaded.
        if failure.class == ErrorClass::Throttled && lane.queue[first].state == State::Waiting {
            lane.queue.requeue(first, failed_try.failures);
        }
        // If GETs fail too, `_bulk_get` was not the cause.
        if request.method() == Method::ReadSingle && self.fatal_item.is_some() {
            link.methods.enable(Method::ReadLatest);
        }
    }

    fn describe(
        &self,
        lane: &LaneState,
        request: &InFlight,
        failure: Failure,
        health: Option<Health>,
        link: &Link,
        now: Timestamp,
    ) -> FailedTry {
        // A response that has delivered some items is progress, however often that happens.
        let earlier_failures = if request.has_outcomes() {
            0
        } else {
            lane.queue[request.pending()[0]].failures
        };
        let max_silence = lane.settings.limits.stall_timeout * MAX_SILENT_TIMEOUTS;
        let congestion = link.congestion(lane.traffic);
        let had_extended_timeout =
            failure.class == ErrorClass::Timeout && congestion.has_item_timed_out();
        let has_only_timed_out = self.failed_request_count >= MAX_SILENT_TIMEOUTS
            && self
                .silent_since
                .is_some_and(|since| now >= since + max_silence);
        let is_isolating_item = request.item_count() <= SPLIT_PARTS;
        FailedTry {
            failure,
            health,
            method: request.method(),
            item_count: request.item_count(),
            is_large_upload: request.method() == Method::Write
                && request.known_bytes() >= MIN_OVERSIZED_BYTES,
            failures: earlier_failures + 1,
            is_unproven: matches!(
                request.method(),
                Method::ReadOneReplica | Method::ReadLatest
            ) && !link.methods.has_served_bulk_get(),
            is_silent: has_only_timed_out && !is_isolating_item,
            had_extended_timeout,
        }
    }
}

fn fail_item(lane: &mut LaneState, key: Key, failure: Failure, link: &mut Link) {
    if failure.class == ErrorClass::Timeout {
        link.congestion_mut(lane.traffic).on_item_timeout();
    }
    if matches!(
        failure.class,
        ErrorClass::Network | ErrorClass::GatewayError
    ) && let Some(sizer) = link.upload_size(lane.traffic)
    {
        sizer.on_item_unanswered(lane.queue[key].bytes >= MIN_OVERSIZED_BYTES);
    }
    lane.queue.abandon(key);
}

fn split(
    lane: &mut LaneState,
    request: &InFlight,
    failure: Failure,
    link: &mut Link,
    now: Timestamp,
) {
    lane.queue.split(request.pending());
    // The parts are repeats already. An upload that the server refuses has only one further try.
    if failure.class.is_transient() && failure.class != ErrorClass::ServerError {
        for &key in request.pending() {
            lane.queue.requeue(key, 1);
        }
    }
    link.congestion_mut(lane.traffic).degrade();
    let is_small = if request.method().is_read() {
        request.item_count() < MIN_OVERSIZED_DOCS
    } else {
        request.known_bytes() < MIN_OVERSIZED_BYTES
    };
    let may_be_oversized = match failure.class {
        ErrorClass::TooLarge | ErrorClass::Timeout => true,
        ErrorClass::Rejected | ErrorClass::ExpiredToken | ErrorClass::Permanent => false,
        _ => !is_small,
    };
    if !may_be_oversized {
        return;
    }
    match link.upload_size(lane.traffic) {
        Some(sizer) => sizer.on_oversized(request.known_bytes(), now),
        None => link.reads.on_oversized(request.item_count()),
    }
}

fn fall_back(
    lane: &mut LaneState,
    request: &InFlight,
    failure: Failure,
    link: &mut Link,
    context: &mut Context,
) {
    let method = request.method();
    let is_rejected = match failure.class {
        ErrorClass::ExpiredToken | ErrorClass::Permanent | ErrorClass::Unsupported => true,
        ErrorClass::Rejected => method.is_optimization(),
        _ => false,
    };
    avoid_method(method, is_rejected, link, context);
    // A server that lacks `_bulk_get` is not congested, and GETs are only fast in parallel.
    if method == Method::ReadLatest && !link.methods.has_served_bulk_get() {
        link.congestion_mut(lane.traffic).lift_limits();
    }
    requeue_with_fallback(lane, request.pending(), link, context.now);
}
