//! Pauses and paces the requests of one direction if the server throttles one of them, or is down.

use crate::retry_policy::{MAX_RETRY_DELAY, ThrottleCause};
use crate::time::{Duration, Timestamp};

/// The pause after a throttled response without `Retry-After`. Its own lane backs off for longer.
const DEFAULT_PAUSE: Duration = Duration::from_millis(250);

/// Pacing ends once the time between requests is below this.
const MIN_REQUEST_INTERVAL: Duration = Duration::from_millis(10);

/// Minimum time between requests after the first throttled response. It limits
/// the rate to eight requests per second, and doubles with each further throttled response.
const INITIAL_REQUEST_INTERVAL: Duration = Duration::from_millis(125);

/// Upper bound for the enforced time between requests.
const MAX_REQUEST_INTERVAL: Duration = Duration::from_secs(2);

/// Factor by which each success shortens the time between requests after a rate limit. It is close
/// to 1 because the limit stays in force.
const INTERVAL_DECAY_AFTER_RATE_LIMIT: f64 = 0.98;

/// Factor by which each success shortens the time between requests after the server was
/// unavailable. It is lower because a success suggests that the server has recovered.
const INTERVAL_DECAY_AFTER_OUTAGE: f64 = 0.5;

/// The enforced spacing of requests.
#[derive(Debug)]
struct Pacing {
    /// Minimum time between two requests.
    interval: Duration,
    /// Factor that each success applies to `interval`.
    decay: f64,
}

#[derive(Debug, Default)]
pub(crate) struct Throttle {
    /// End of the pause after the latest throttled response.
    paused_until: Option<Timestamp>,
    pacing: Option<Pacing>,
    last_sent_at: Option<Timestamp>,
}

impl Throttle {
    /// Returns the time at which the next request may be sent, if a pause or pacing forbids
    /// sending one at `now`.
    pub(crate) fn blocked_until(&self, now: Timestamp) -> Option<Timestamp> {
        let paced_until = match (&self.pacing, self.last_sent_at) {
            (Some(pacing), Some(sent_at)) => Some(sent_at + pacing.interval),
            _ => None,
        };
        self.paused_until
            .max(paced_until)
            .filter(|&until| now < until)
    }

    pub(crate) fn stop_pacing(&mut self) {
        self.pacing = None;
    }

    /// Records that a request was sent.
    pub(crate) fn on_sent(&mut self, now: Timestamp) {
        self.last_sent_at = Some(now);
    }

    /// Records a successful request, which relaxes the pacing.
    pub(crate) fn on_success(&mut self) {
        if let Some(pacing) = &mut self.pacing {
            pacing.interval = pacing.interval.mul_f64(pacing.decay);
        }
        self.pacing
            .take_if(|pacing| pacing.interval < MIN_REQUEST_INTERVAL);
    }

    /// Records a throttled request, which pauses the requests of its direction and paces later ones.
    ///
    /// `is_retry` says that it has followed a backoff, so its spacing was not the cause.
    pub(crate) fn on_throttled(
        &mut self,
        cause: ThrottleCause,
        retry_after: Option<Duration>,
        is_retry: bool,
        now: Timestamp,
    ) {
        // A response that arrives during a pause belongs to a request that was sent before it, so
        // it is no reason to slow down further.
        if !is_retry && self.paused_until.is_none_or(|until| now >= until) {
            self.tighten_pacing(cause);
        }
        let pause = retry_after.unwrap_or(DEFAULT_PAUSE).min(MAX_RETRY_DELAY);
        self.pause_until(now + pause);
    }

    pub(crate) fn pause_until(&mut self, time: Timestamp) {
        self.paused_until = self.paused_until.max(Some(time));
    }

    fn tighten_pacing(&mut self, cause: ThrottleCause) {
        let interval = self
            .pacing
            .as_ref()
            .map_or(INITIAL_REQUEST_INTERVAL, |pacing| {
                (pacing.interval * 2).clamp(INITIAL_REQUEST_INTERVAL, MAX_REQUEST_INTERVAL)
            });
        let decay = match cause {
            ThrottleCause::RateLimit => INTERVAL_DECAY_AFTER_RATE_LIMIT,
            ThrottleCause::Outage => INTERVAL_DECAY_AFTER_OUTAGE,
        };
        self.pacing = Some(Pacing { interval, decay });
    }
}
