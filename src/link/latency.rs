//! Derives the timing of requests from how long they wait for the first byte of their response.
//!
//! That wait consists of the upload of the request, the round trip and the server's work. The
//! downlink is idle for all of it, unless other responses are arriving.

use crate::time::Duration;

/// A request should take this many times the latency, so that most of its time is spent on data.
const LATENCIES_PER_REQUEST: u32 = 3;

/// Lower bound for the target duration. Shorter requests would only add to the server's load.
const MIN_TARGET_DURATION: Duration = Duration::from_secs(1);

/// Upper bound for the target duration. It is far below the default stall timeout.
const MAX_TARGET_DURATION: Duration = Duration::from_secs(5);

/// Covers the time between two reports of the host, in which the planner sends no request.
const BACKLOG_MARGIN: Duration = Duration::from_millis(400);

/// Returns how long a request should take on a link with this latency.
pub(super) fn target_duration_for(latency: Duration) -> Duration {
    (latency * LATENCIES_PER_REQUEST).clamp(MIN_TARGET_DURATION, MAX_TARGET_DURATION)
}

/// The shortest wait so far. Longer ones include queues, which larger requests would only extend.
#[derive(Debug, Default)]
pub(crate) struct LatencyEstimator {
    min_wait: Option<Duration>,
}

impl LatencyEstimator {
    /// Records the time from sending a request until the first byte of its response.
    pub(crate) fn record_wait(&mut self, wait: Duration) {
        self.min_wait = Some(self.min_wait.map_or(wait, |min_wait| min_wait.min(wait)));
    }

    /// Returns how long a request should take, from sending it until the end of its response.
    pub(crate) fn target_request_duration(&self) -> Duration {
        target_duration_for(self.latency())
    }

    /// Returns for how long the responses in flight should be able to occupy the downlink: until
    /// the response to the next request begins. Times the bandwidth, that is the bandwidth-delay
    /// product.
    pub(crate) fn target_backlog(&self) -> Duration {
        self.latency() + BACKLOG_MARGIN
    }

    fn latency(&self) -> Duration {
        self.min_wait.unwrap_or_default()
    }
}
