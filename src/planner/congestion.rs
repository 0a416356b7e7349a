//! How many document requests may be in flight, and when the next one may leave:
//! additive increase, multiplicative decrease. Knows nothing of what is asked.

/// First wait (ms) after an overloaded answer that names none; doubles each time.
const OVERLOAD_WAIT_MS: u64 = 500;
/// Longest wait (ms) that a `Retry-After` is followed; beyond it the replication's
/// own back-off is the better place to wait.
const LONGEST_WAIT_MS: u64 = 60_000;

/// Failures within this many ms have one cause: a connection that broke broke others too.
const ONE_CAUSE_MS: u64 = 100;

/// Time (ms) between two requests after the first refusal, doubled by each further
/// one, and the longest.
const FIRST_GAP_MS: f64 = 125.0;
const LONGEST_GAP_MS: f64 = 2_000.0;
/// What each success leaves of it. A server that counts requests by the second (429) goes
/// on counting; one that was not there for a moment (503) is back.
const GAP_LEFT: f64 = 0.995;
const GAP_LEFT_AFTER_503: f64 = 0.9;

/// The window of requests in flight.
#[derive(Clone, Debug)]
pub(crate) struct CongestionController {
    window: f64,
    most: f64,
    hold_until: Option<u64>,
    overloads: u32,
    /// When there was trouble last.
    last_failure_at: Option<u64>,
    /// Least time (ms) between two requests, and what a success leaves of it.
    min_request_interval: f64,
    gap_left: f64,
    /// When the last one left.
    sent_at: u64,
}

impl CongestionController {
    /// A window of `most` requests at most. It begins with as many as there are
    /// idle connections: a new one costs a round trip.
    pub(crate) fn new(most: u32, idle: u32) -> Self {
        let most = f64::from(most.max(1));
        Self {
            window: f64::from(idle).min(most),
            most,
            hold_until: None,
            overloads: 0,
            last_failure_at: None,
            min_request_interval: 0.0,
            gap_left: GAP_LEFT,
            sent_at: 0,
        }
    }

    /// Requests that may leave now, with this many in flight.
    pub(crate) fn room(&self, in_flight: usize, now: u64) -> usize {
        if self.hold_until(now).is_some() {
            return 0;
        }
        let room = (self.window as usize).saturating_sub(in_flight);
        if self.min_request_interval > 0.0 {
            room.min(1)
        } else {
            room
        }
    }

    /// A request leaves.
    pub(crate) fn sent(&mut self, now: u64) {
        self.sent_at = now;
    }

    /// When a hold ends, if there is one.
    pub(crate) fn hold_until(&self, now: u64) -> Option<u64> {
        let next = self.sent_at + self.min_request_interval as u64;
        let until = self.hold_until.map_or(next, |held| held.max(next));
        (now < until).then_some(until)
    }

    /// A request was answered.
    pub(crate) fn on_success(&mut self) {
        self.overloads = 0;
        self.min_request_interval *= self.gap_left;
        // Until there was trouble, each success is worth a request more.
        let step = if self.last_failure_at.is_some() {
            1.0 / self.window
        } else {
            1.0
        };
        self.window = (self.window + step).min(self.most);
    }

    /// The server asked for less, by a 429 or a 503. Returns when the request may be repeated.
    pub(crate) fn on_throttled(&mut self, status: u16, retry_after: Option<u64>, now: u64) -> u64 {
        // Answers to requests that left together are one sign, not several.
        if self.hold_until.is_none_or(|until| now >= until) {
            self.on_failure(now);
            self.overloads += 1;
            self.min_request_interval =
                (self.min_request_interval * 2.0).clamp(FIRST_GAP_MS, LONGEST_GAP_MS);
            self.gap_left = if status == 429 {
                GAP_LEFT
            } else {
                GAP_LEFT_AFTER_503
            };
        }
        let own = OVERLOAD_WAIT_MS << self.overloads.saturating_sub(1).min(6);
        // A server that says "at once" again and again does not mean it.
        let least = if self.overloads > 1 { own / 4 } else { 0 };
        let wait = retry_after.map_or(own, |named| named.max(least));
        let wait = wait.min(LONGEST_WAIT_MS);
        let until = now + wait;
        self.hold_until = Some(self.hold_until.map_or(until, |held| held.max(until)));
        until
    }

    /// A request stalled or failed: go on more carefully, without a pause.
    pub(crate) fn on_failure(&mut self, now: u64) {
        let same = |last| now < last + ONE_CAUSE_MS;
        if self.last_failure_at.replace(now).is_some_and(same) {
            return;
        }
        self.window = (self.window / 2.0).max(1.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_overloaded_server_gets_one_request_at_a_time_after_the_time_it_named() {
        let mut congestion = CongestionController::new(6, 3);
        congestion.on_success();
        assert_eq!(congestion.room(0, 0), 4);
        assert_eq!(congestion.on_throttled(429, Some(2_000), 100), 2_100);
        assert_eq!(congestion.room(0, 2_099), 0);
        assert_eq!(congestion.room(0, 2_100), 1);
        congestion.sent(2_100);
        assert_eq!(congestion.room(1, 2_200), 0);
        assert_eq!(congestion.hold_until(2_200), Some(2_225));
        assert_eq!(congestion.room(1, 2_225), 1);
    }

    #[test]
    fn answers_of_one_burst_halve_once() {
        let mut congestion = CongestionController::new(6, 3);
        for _ in 0..4 {
            congestion.on_throttled(429, None, 0);
        }
        assert_eq!(congestion.room(0, 500), 1);
    }

    #[test]
    fn a_server_that_was_gone_for_a_moment_is_soon_asked_at_full_pace() {
        for (status, successes) in [(503, 30), (429, 600)] {
            let mut congestion = CongestionController::new(6, 3);
            congestion.on_throttled(status, None, 0);
            let mut count = 0;
            while congestion.min_request_interval > 10.0 {
                congestion.on_success();
                count += 1;
            }
            assert!(
                count <= successes && count > successes / 2,
                "{status}: {count}"
            );
        }
    }

    #[test]
    fn success_never_grows_beyond_the_bound() {
        let mut congestion = CongestionController::new(3, 3);
        for _ in 0..100 {
            congestion.on_success();
        }
        assert_eq!(congestion.room(0, 0), 3);
    }

    #[test]
    fn a_hold_is_never_longer_than_a_minute() {
        assert_eq!(
            CongestionController::new(1, 3).on_throttled(429, Some(3_600_000), 0),
            60_000
        );
    }
}
