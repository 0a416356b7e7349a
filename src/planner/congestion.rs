//! Congestion control. Limits the number of requests in flight by additive increase and
//! multiplicative decrease (AIMD), and pauses and paces requests if the server throttles them.

use std::time::Duration;

use crate::retry_policy::{ThrottleCause, backoff_delay};
use crate::time::Timestamp;

/// Pause after the first throttled response without `Retry-After`. It doubles with each further
/// one, so that an overloaded server gets increasingly more time to recover.
const INITIAL_THROTTLE_BACKOFF: Duration = Duration::from_millis(500);

/// Longest pause without `Retry-After`. It bounds how long a recovered server is left idle.
const MAX_THROTTLE_BACKOFF: Duration = Duration::from_secs(32);

/// Longest pause, even if `Retry-After` asks for more. Longer waits are left to the backoff of the
/// replication as a whole.
const MAX_PAUSE: Duration = Duration::from_secs(60);

/// Failures that are less than this far apart shrink the window only once, because whatever breaks
/// one connection usually breaks the others too.
const FAILURE_GROUPING_INTERVAL: Duration = Duration::from_millis(100);

/// Minimum time between requests after the first throttled response, in milliseconds. It limits
/// the rate to eight requests per second, and doubles with each further throttled response.
const INITIAL_REQUEST_INTERVAL_MS: f64 = 125.0;

/// Upper bound for the enforced time between requests, in milliseconds.
const MAX_REQUEST_INTERVAL_MS: f64 = 2_000.0;

/// Factor by which each success shortens the time between requests after a rate limit. It is close
/// to 1 because the limit stays in force.
const INTERVAL_DECAY_AFTER_RATE_LIMIT: f64 = 0.995;

/// Factor by which each success shortens the time between requests after the server was
/// unavailable. It is lower because a success suggests that the server has recovered.
const INTERVAL_DECAY_AFTER_OUTAGE: f64 = 0.9;

/// The enforced spacing of requests.
#[derive(Debug)]
struct Pacing {
    /// Minimum time between two requests.
    interval_ms: f64,
    /// Factor that each success applies to `interval_ms`.
    decay: f64,
}

/// Decides how many requests may be sent at a given time.
#[derive(Debug)]
pub(super) struct CongestionController {
    /// Number of requests that may be in flight. It is fractional so that it can grow gradually.
    window: f64,
    max_window: f64,
    /// End of the pause after the latest throttled response.
    paused_until: Option<Timestamp>,
    /// `None` until the server has throttled a request.
    pacing: Option<Pacing>,
    /// Number of pauses since the last success.
    consecutive_throttles: u32,
    last_failure_at: Option<Timestamp>,
    last_sent_at: Option<Timestamp>,
}

impl CongestionController {
    /// Creates a controller that allows `initial_window` requests in flight at first, and never
    /// more than `max_window`.
    pub(super) fn new(initial_window: u32, max_window: u32) -> Self {
        let max_window = f64::from(max_window.max(1));
        Self {
            window: f64::from(initial_window).min(max_window),
            max_window,
            paused_until: None,
            pacing: None,
            consecutive_throttles: 0,
            last_failure_at: None,
            last_sent_at: None,
        }
    }

    /// Returns the number of requests that may be sent at `now`, in addition to those in flight.
    pub(super) fn available_slots(&self, in_flight_count: usize, now: Timestamp) -> usize {
        if self.blocked_until(now).is_some() {
            return 0;
        }
        let slots = (self.window as usize).saturating_sub(in_flight_count);
        if self.pacing.is_some() {
            slots.min(1)
        } else {
            slots
        }
    }

    /// Returns the time at which the next request may be sent, if a pause or pacing forbids
    /// sending one at `now`.
    pub(super) fn blocked_until(&self, now: Timestamp) -> Option<Timestamp> {
        let paced_until = match (&self.pacing, self.last_sent_at) {
            (Some(pacing), Some(sent_at)) => {
                Some(sent_at + Duration::from_millis(pacing.interval_ms as u64))
            }
            _ => None,
        };
        self.paused_until
            .max(paced_until)
            .filter(|&until| now < until)
    }

    /// Records that a request was sent.
    pub(super) fn on_sent(&mut self, now: Timestamp) {
        self.last_sent_at = Some(now);
    }

    /// Records a successful request, which grows the window and relaxes the pacing.
    pub(super) fn on_success(&mut self) {
        self.consecutive_throttles = 0;
        if let Some(pacing) = &mut self.pacing {
            pacing.interval_ms *= pacing.decay;
        }
        // As in TCP, grow by one per success until the first failure (slow start), and by one per
        // window of successes afterwards.
        let increase = if self.last_failure_at.is_some() {
            1.0 / self.window
        } else {
            1.0
        };
        self.window = (self.window + increase).min(self.max_window);
    }

    /// Records a failed request, which halves the window but does not pause requests.
    pub(super) fn on_failure(&mut self, now: Timestamp) {
        let follows_recent_failure = self
            .last_failure_at
            .is_some_and(|failure_at| now < failure_at + FAILURE_GROUPING_INTERVAL);
        self.last_failure_at = Some(now);
        if !follows_recent_failure {
            self.window = (self.window / 2.0).max(1.0);
        }
    }

    /// Records a throttled request, which halves the window, pauses all requests and paces later
    /// ones. Returns the time at which the request may be retried.
    pub(super) fn on_throttled(
        &mut self,
        cause: ThrottleCause,
        retry_after: Option<Duration>,
        now: Timestamp,
    ) -> Timestamp {
        // A response that arrives during a pause belongs to a request that was sent before it, so
        // it is no reason to slow down further.
        if self.paused_until.is_none_or(|until| now >= until) {
            self.on_failure(now);
            self.consecutive_throttles += 1;
            self.tighten_pacing(cause);
        }
        let retry_at = now + self.pause_duration(retry_after);
        self.paused_until = self.paused_until.max(Some(retry_at));
        retry_at
    }

    fn tighten_pacing(&mut self, cause: ThrottleCause) {
        let interval_ms = self
            .pacing
            .as_ref()
            .map_or(INITIAL_REQUEST_INTERVAL_MS, |pacing| {
                (pacing.interval_ms * 2.0)
                    .clamp(INITIAL_REQUEST_INTERVAL_MS, MAX_REQUEST_INTERVAL_MS)
            });
        let decay = match cause {
            ThrottleCause::RateLimit => INTERVAL_DECAY_AFTER_RATE_LIMIT,
            ThrottleCause::Outage => INTERVAL_DECAY_AFTER_OUTAGE,
        };
        self.pacing = Some(Pacing { interval_ms, decay });
    }

    fn pause_duration(&self, retry_after: Option<Duration>) -> Duration {
        // A success during the pause resets the count, but this response still needs a backoff.
        let throttles = self.consecutive_throttles.max(1);
        let backoff = backoff_delay(
            INITIAL_THROTTLE_BACKOFF,
            MAX_THROTTLE_BACKOFF,
            throttles,
            0.0,
        );
        let pause = match retry_after {
            None => backoff,
            // If the server keeps throttling, its `Retry-After` is evidently too short.
            Some(delay) if self.consecutive_throttles > 1 => delay.max(backoff / 4),
            Some(delay) => delay,
        };
        pause.min(MAX_PAUSE)
    }
}

#[cfg(test)]
mod tests {
    use super::ThrottleCause::{Outage, RateLimit};
    use super::*;

    fn at_ms(millis: u64) -> Timestamp {
        Timestamp::from_millis(millis)
    }

    #[test]
    fn sends_one_request_at_a_time_after_retry_after_has_elapsed() {
        let mut controller = CongestionController::new(3, 6);
        controller.on_success();
        assert_eq!(controller.available_slots(0, at_ms(0)), 4);

        let retry_at = controller.on_throttled(RateLimit, Some(Duration::from_secs(2)), at_ms(100));
        assert_eq!(retry_at, at_ms(2_100));
        assert_eq!(controller.available_slots(0, at_ms(2_099)), 0);
        assert_eq!(controller.available_slots(0, at_ms(2_100)), 1);

        controller.on_sent(at_ms(2_100));
        assert_eq!(controller.available_slots(1, at_ms(2_200)), 0);
        assert_eq!(controller.blocked_until(at_ms(2_200)), Some(at_ms(2_225)));
        assert_eq!(controller.available_slots(1, at_ms(2_225)), 1);
    }

    #[test]
    fn counts_simultaneous_throttled_responses_once() {
        let mut controller = CongestionController::new(3, 6);
        for _ in 0..4 {
            controller.on_throttled(RateLimit, None, at_ms(0));
        }
        assert_eq!(controller.available_slots(0, at_ms(500)), 1);
    }

    #[test]
    fn relaxes_pacing_sooner_after_an_outage_than_after_a_rate_limit() {
        for (cause, max_successes) in [(Outage, 30), (RateLimit, 600)] {
            let mut controller = CongestionController::new(3, 6);
            controller.on_throttled(cause, None, at_ms(0));
            let mut successes = 0;
            while controller.pacing.as_ref().unwrap().interval_ms > 10.0 {
                controller.on_success();
                successes += 1;
            }
            assert!(
                successes <= max_successes && successes > max_successes / 2,
                "{cause:?}: {successes} successes"
            );
        }
    }

    #[test]
    fn never_grows_the_window_beyond_its_maximum() {
        let mut controller = CongestionController::new(3, 3);
        for _ in 0..100 {
            controller.on_success();
        }
        assert_eq!(controller.available_slots(0, at_ms(0)), 3);
    }

    #[test]
    fn pauses_for_at_most_one_minute() {
        let mut controller = CongestionController::new(3, 1);
        let one_hour = Duration::from_secs(3_600);
        let retry_at = controller.on_throttled(RateLimit, Some(one_hour), at_ms(0));
        assert_eq!(retry_at, at_ms(60_000));
    }
}
