//! Estimates the download bandwidth of all connections together, and that of a single one.

use crate::time::{Duration, Rate, Timestamp};

/// Receiving time after which a sample is complete. It averages out the timing of single chunks.
const SAMPLE_DURATION: Duration = Duration::from_millis(250);

/// Number of bytes after which a sample is complete early, so that a fast link is detected quickly.
const SAMPLE_BYTES: u64 = 256_000;

/// Weight of a sample that is below the current estimate. Such a sample may only mean that the
/// thread was busy and read late. A higher sample replaces the estimate outright.
const SLOWER_SAMPLE_WEIGHT: f64 = 0.3;

/// A smaller response fits into a few packets, and does not show the speed of its connection.
const MIN_RESPONSE_BYTES: u64 = 4_000;

/// Stands in for a duration of zero, because the clock only has whole milliseconds.
const MIN_DURATION: Duration = Duration::from_micros(100);

/// A moving estimate of the download bandwidth.
#[derive(Debug, Default)]
pub(crate) struct BandwidthEstimator {
    /// `None` until the first sample is complete.
    rate: Option<Rate>,
    connection_rate: Option<Rate>,
    sample_bytes: u64,
    sample_duration: Duration,
    /// Arrival time of the latest chunk, or `None` while no response is being received.
    last_chunk_at: Option<Timestamp>,
}

impl BandwidthEstimator {
    /// Records a chunk of a response. The first chunk after an idle period is not measured,
    /// because the wait for it includes the server's processing time.
    pub(crate) fn on_chunk(&mut self, bytes: u64, now: Timestamp) {
        if let Some(last_chunk_at) = self.last_chunk_at {
            self.sample_bytes += bytes;
            self.sample_duration += now.saturating_duration_since(last_chunk_at);
        }
        self.last_chunk_at = Some(now);
        if self.sample_duration >= SAMPLE_DURATION || self.sample_bytes >= SAMPLE_BYTES {
            self.finish_sample();
        }
    }

    /// Records that no response is being received any more.
    pub(crate) fn on_idle(&mut self) {
        self.last_chunk_at = None;
    }

    /// Returns how many bytes the link can transfer in `duration`, or `None` without an estimate.
    pub(crate) fn bytes_within(&self, duration: Duration) -> Option<u64> {
        Some(self.rate?.bytes_within(duration))
    }

    /// Records that one response has delivered `bytes` in the `duration` since its first chunk.
    pub(crate) fn on_response(&mut self, bytes: u64, duration: Duration) {
        if bytes >= MIN_RESPONSE_BYTES {
            self.connection_rate = Some(update(self.connection_rate, bytes, duration));
        }
    }

    /// Returns the speed of one response, or `None` without an estimate.
    pub(crate) fn connection_rate(&self) -> Option<Rate> {
        self.connection_rate
    }

    fn finish_sample(&mut self) {
        self.rate = Some(update(self.rate, self.sample_bytes, self.sample_duration));
        self.sample_bytes = 0;
        self.sample_duration = Duration::ZERO;
    }
}

fn update(estimate: Option<Rate>, bytes: u64, duration: Duration) -> Rate {
    let sample = Rate::of_transfer(bytes, duration.max(MIN_DURATION));
    match estimate {
        Some(estimate) if sample < estimate => {
            let excess = estimate.bytes_per_sec() - sample.bytes_per_sec();
            Rate::from_bytes_per_sec(estimate.bytes_per_sec() - SLOWER_SAMPLE_WEIGHT * excess)
        }
        _ => sample,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl BandwidthEstimator {
        fn is_slow(&self) -> bool {
            self.bytes_within(Duration::from_secs(1))
                .is_some_and(|bytes| bytes < 500_000)
        }
    }

    /// Reports `count` chunks of `bytes` bytes each, 50 ms apart.
    fn receive_chunks(estimator: &mut BandwidthEstimator, bytes: u64, start_ms: u64, count: u64) {
        for index in 0..count {
            estimator.on_chunk(bytes, Timestamp::from_millis(start_ms + index * 50));
        }
    }

    #[test]
    fn does_not_consider_an_unmeasured_link_slow() {
        let mut estimator = BandwidthEstimator::default();
        assert!(!estimator.is_slow());
        assert_eq!(estimator.bytes_within(Duration::from_millis(1)), None);
        // A late first chunk indicates a slow server, not a slow link.
        estimator.on_chunk(10, Timestamp::from_millis(5_000));
        assert!(!estimator.is_slow());
    }

    #[test]
    fn estimates_the_rate_at_which_chunks_arrive() {
        let mut estimator = BandwidthEstimator::default();
        receive_chunks(&mut estimator, 5_000, 0, 20);
        let bytes_per_second = estimator.bytes_within(Duration::from_secs(1)).unwrap();
        assert!((95_000..105_000).contains(&bytes_per_second));
        assert!(estimator.is_slow());
    }

    #[test]
    fn ignores_idle_time_between_responses() {
        let mut estimator = BandwidthEstimator::default();
        receive_chunks(&mut estimator, 50_000, 0, 10);
        estimator.on_idle();
        receive_chunks(&mut estimator, 50_000, 60_000, 10);
        assert!(!estimator.is_slow());
    }

    #[test]
    fn lowers_the_estimate_gradually_and_raises_it_immediately() {
        let mut estimator = BandwidthEstimator::default();
        receive_chunks(&mut estimator, 100_000, 0, 10);
        estimator.on_chunk(1_000, Timestamp::from_millis(1_000));
        assert!(!estimator.is_slow());
        receive_chunks(&mut estimator, 1_000, 1_000, 200);
        assert!(estimator.is_slow());
        estimator.on_chunk(300_000, Timestamp::from_millis(11_000));
        assert!(!estimator.is_slow());
    }
}
