//! Estimates the latency and the rate of uploads. A request takes a latency, plus its size divided
//! by a rate.
//!
//! The latency is at least a round trip, and a rate limit or a slow disk adds to it. One slow
//! request does not show whether the latency or the rate is the cause. Two of different sizes do.

use super::latency::target_duration_for;
use crate::time::{Duration, Rate, Timestamp};

/// The duration of a request up to this size is all latency.
pub(super) const MIN_BYTES: u64 = 4_000;

/// A smaller share of a request's duration cannot be told from a variation of the latency.
const MIN_TRANSFER_SHARE: f64 = 0.125;

/// From this ratio of sizes on, two requests show the latency.
const MIN_SIZE_RATIO: f64 = 1.8;

/// A request that tests the latency differs by this factor from the previous one.
const TRIAL_RATIO: f64 = 2.5;

/// Up to this size, a single slow item is followed by a larger request, as there is no smaller one.
const MAX_ENLARGED_BYTES: u64 = 100_000;

/// The factor by which the latency may differ between two requests.
const MAX_LATENCY_VARIATION: f64 = 1.5;

/// After this time without a measurement, the device may be on another network.
const RATE_LIFETIME: Duration = Duration::from_secs(30);

/// A request that has ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UploadSample {
    pub(crate) bytes: u64,
    pub(crate) item_count: usize,
    pub(crate) duration: Duration,
}

#[derive(Clone, Copy, Debug)]
struct Measurement {
    rate: Rate,
    /// Every request was mostly latency, so the link may well be faster.
    is_lower_bound: bool,
    expires_at: Timestamp,
}

#[derive(Debug, Default)]
pub(super) struct UplinkEstimator {
    latency: Duration,
    measurement: Option<Measurement>,
    /// The first of the latest slow requests, until one of another size has followed.
    slow_sample: Option<UploadSample>,
    trial_bytes: Option<u64>,
}

impl UplinkEstimator {
    pub(super) fn latency(&self) -> Duration {
        self.latency
    }

    /// Returns zero without a measurement.
    pub(super) fn rate(&self) -> Rate {
        self.measurement
            .map_or(Rate::ZERO, |measured| measured.rate)
    }

    /// Returns `true` if no request has shown the limit of the link.
    pub(super) fn is_rate_lower_bound(&self) -> bool {
        self.measurement
            .is_none_or(|measured| measured.is_lower_bound)
    }

    /// Returns how long the transfer of an ordinary request should take.
    pub(super) fn target_duration(&self) -> Duration {
        target_duration_for(self.latency)
    }

    /// Returns the size of the next request, if it has to test the latency.
    pub(super) fn trial_bytes(&self) -> Option<u64> {
        self.trial_bytes
    }

    /// Discards what is out of date.
    pub(super) fn refresh(&mut self, round_trip: Duration, now: Timestamp) {
        self.latency = self.latency.max(round_trip);
        self.measurement
            .take_if(|measured| now >= measured.expires_at);
        if self.measurement.is_none() {
            self.slow_sample = None;
            self.trial_bytes = None;
        }
    }

    pub(super) fn on_success(&mut self, sample: UploadSample, now: Timestamp) {
        let previous_latency = self.latency;
        self.update_latency(sample);
        self.update_rate(sample, now);
        // A link that has become slower between two requests looks like latency too.
        let has_latency_jumped = self.latency / 2 > previous_latency && sample.bytes > MIN_BYTES;
        let is_slow = self.is_slow(sample);
        let cannot_shrink = is_slow && sample.item_count == 1 && sample.bytes <= MAX_ENLARGED_BYTES;
        self.trial_bytes = if cannot_shrink {
            Some((sample.bytes as f64 * TRIAL_RATIO) as u64)
        } else {
            has_latency_jumped.then_some((sample.bytes as f64 / TRIAL_RATIO) as u64)
        };
        self.slow_sample =
            (is_slow || has_latency_jumped).then(|| self.slow_sample.unwrap_or(sample));
    }

    /// A failure only shows that a success would have taken at least as long.
    pub(super) fn on_failure(&mut self, sample: UploadSample, now: Timestamp) {
        self.trial_bytes = None;
        if self.is_slow(sample) {
            self.update_rate(sample, now);
        }
    }

    fn is_slow(&self, sample: UploadSample) -> bool {
        sample.duration.saturating_sub(self.latency) > self.target_duration()
    }

    fn update_latency(&mut self, sample: UploadSample) {
        if let Some(latency) = self.slow_sample.and_then(|slow| latency_of(slow, sample)) {
            self.latency = latency;
            self.slow_sample = None;
        } else if sample.bytes <= MIN_BYTES {
            self.latency = sample.duration;
        }
        self.latency = self.latency.min(sample.duration);
    }

    fn update_rate(&mut self, sample: UploadSample, now: Timestamp) {
        let transfer = sample
            .duration
            .saturating_sub(self.latency)
            .max(sample.duration.mul_f64(MIN_TRANSFER_SHARE))
            .max(Duration::from_millis(1));
        let rate = Rate::of_transfer(sample.bytes.max(1), transfer);
        // A quick request may be mostly latency, so it cannot show that the link is slower.
        let is_much_lower = rate.bytes_per_sec() <= self.rate().bytes_per_sec() / 2.0;
        if is_much_lower && !self.is_slow(sample) {
            return;
        }
        let is_short = transfer < self.target_duration() / 4;
        self.measurement = Some(Measurement {
            rate,
            is_lower_bound: is_short && self.is_rate_lower_bound(),
            expires_at: now + RATE_LIFETIME,
        });
    }
}

/// Extrapolates the durations of two requests to a size of zero, unless their sizes are similar.
fn latency_of(first: UploadSample, second: UploadSample) -> Option<Duration> {
    let (small, large) = if first.bytes < second.bytes {
        (first, second)
    } else {
        (second, first)
    };
    if (large.bytes as f64) < small.bytes as f64 * MIN_SIZE_RATIO {
        return None;
    }
    let size_difference = (large.bytes - small.bytes) as f64;
    let latency = small
        .duration
        .mul_f64(large.bytes as f64 / size_difference)
        .saturating_sub(large.duration.mul_f64(small.bytes as f64 / size_difference));
    // If the smaller request took much longer, the link has changed in between.
    let is_plausible = latency
        <= small
            .duration
            .min(large.duration)
            .mul_f64(MAX_LATENCY_VARIATION);
    Some(if is_plausible {
        latency
    } else {
        Duration::ZERO
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Timestamp = Timestamp::from_millis(0);

    fn sample(bytes: u64, duration_ms: u64) -> UploadSample {
        UploadSample {
            bytes,
            item_count: 10,
            duration: Duration::from_millis(duration_ms),
        }
    }

    /// Returns the estimates after these successes, on a link with a round trip of 100 ms.
    fn after(samples: &[UploadSample]) -> UplinkEstimator {
        let mut uplink = UplinkEstimator::default();
        for &sample in samples {
            uplink.refresh(Duration::from_millis(100), START);
            uplink.on_success(sample, START);
        }
        uplink
    }

    fn bytes_per_sec(uplink: &UplinkEstimator) -> u64 {
        uplink.rate().bytes_within(Duration::from_secs(1))
    }

    #[test]
    fn subtracts_the_round_trip_from_a_transfer() {
        let uplink = after(&[sample(300_000, 600)]);
        assert_eq!(bytes_per_sec(&uplink), 600_000);
        assert!(!uplink.is_rate_lower_bound());
    }

    #[test]
    fn takes_a_tiny_request_for_the_latency_and_a_lower_bound() {
        let uplink = after(&[sample(500, 400)]);
        assert_eq!(uplink.latency(), Duration::from_millis(400));
        assert!(uplink.is_rate_lower_bound());
    }

    #[test]
    fn separates_latency_and_rate_with_two_sizes_and_checks_a_jump() {
        let uplink = after(&[sample(300_000, 5_000), sample(100_000, 3_000)]);
        assert_eq!(uplink.latency(), Duration::from_secs(2));
        assert_eq!(bytes_per_sec(&uplink), 100_000);
        assert_eq!(uplink.trial_bytes(), Some(40_000));
    }

    #[test]
    fn learns_no_latency_from_similar_sizes_or_from_a_link_that_has_changed() {
        let similar = after(&[sample(300_000, 5_000), sample(250_000, 4_500)]);
        assert_eq!(similar.latency(), Duration::from_millis(100));
        let changed = after(&[sample(300_000, 2_000), sample(100_000, 9_000)]);
        assert_eq!(changed.latency(), Duration::ZERO);
    }

    #[test]
    fn follows_a_single_slow_item_with_a_larger_request() {
        let single = UploadSample {
            item_count: 1,
            ..sample(20_000, 3_000)
        };
        assert_eq!(after(&[single]).trial_bytes(), Some(50_000));
    }

    #[test]
    fn lets_only_a_slow_request_lower_the_rate_by_much() {
        let mut uplink = after(&[sample(300_000, 600), sample(10_000, 300)]);
        uplink.on_failure(sample(10_000, 300), START);
        assert_eq!(bytes_per_sec(&uplink), 600_000);
        uplink.on_failure(sample(200_000, 20_100), START);
        assert_eq!(bytes_per_sec(&uplink), 10_000);
    }

    #[test]
    fn forgets_an_old_rate() {
        let mut uplink = after(&[sample(300_000, 600)]);
        uplink.refresh(Duration::ZERO, START + RATE_LIFETIME);
        assert_eq!(uplink.rate(), Rate::ZERO);
    }
}
