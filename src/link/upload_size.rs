//! Chooses the size of request bodies from the durations of earlier requests.
//!
//! A request takes a latency, plus its size divided by a rate. Short requests lose little if a link
//! breaks, and stay far from a gateway's timeout if it becomes slower. But the uplink is idle
//! during each latency, so requests must be long in comparison.
//!
//! The latency is at least a round trip, and a rate limit or a slow disk adds to it. One slow
//! request does not show whether the latency or the rate is the cause. Two of different sizes do.

use std::time::Duration;

use super::latency::target_duration_for;
use crate::config::BUILTIN_BATCH_SIZE;
use crate::retry_policy::FAILURE_MEMORY;
use crate::time::Timestamp;

/// The size until the rate is known. A slow uplink completes it before the timeout.
const INITIAL_BYTES: f64 = 300_000.0;

/// The duration of a request up to this size is all latency.
const MIN_BYTES: f64 = 4_000.0;

/// nginx rejects bodies above 1 MB by default (`client_max_body_size`).
const SAFE_BYTES: f64 = 1_000_000.0;

/// The limit for a request that has no more documents than one of PouchDB. Its body is held
/// in memory, and is sent again after a failure.
const MAX_BYTES: f64 = 12_000_000.0;

/// Such a request may transfer data for this many latencies, which wastes 3 % of the uplink. Large
/// documents may only fill half of it, and then waste twice as much.
const LATENCIES_PER_LONG_REQUEST: f64 = 33.0;

/// PouchDB spends at least three round trips on each batch. So a request with more than a third of
/// its documents need not take longer than usual to be as efficient.
const MAX_LONG_REQUEST_ITEMS: usize = BUILTIN_BATCH_SIZE.div_ceil(3);

/// The upper bound for the transfer of any request, in milliseconds. The link can become four
/// times slower before a gateway's usual timeout of a minute is reached.
const MAX_TRANSFER_MS: f64 = 15_000.0;

/// A smaller share of a request's duration cannot be told from a variation of the latency.
const MIN_TRANSFER_SHARE: f64 = 0.125;

/// From this ratio of sizes on, two requests show the latency.
const MIN_SIZE_RATIO: f64 = 1.8;

/// Up to this size, a single slow item is followed by a larger request, as there is no smaller one.
const MAX_DOUBLED_BYTES: f64 = 100_000.0;

/// A request that tests the latency differs by this factor from the previous one.
const TRIAL_RATIO: f64 = 2.5;

/// The factor by which the latency may differ between two requests.
const MAX_LATENCY_VARIATION: f64 = 1.5;

/// Growth of a lowered size limit with each success. It doubles after twelve requests.
const LIMIT_GROWTH: f64 = 1.06;

/// How long requests stay below [`SAFE_BYTES`] after a larger one has failed.
const LIMIT_DURATION: Duration = Duration::from_secs(10 * 60);

/// After this time without a measurement, the device may be on another network.
const RATE_LIFETIME: Duration = Duration::from_secs(30);

/// A request that has ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UploadSample {
    pub(crate) bytes: f64,
    pub(crate) item_count: usize,
    pub(crate) duration_ms: f64,
}

#[derive(Clone, Copy, Debug)]
struct Rate {
    bytes_per_ms: f64,
    /// Every request was mostly latency, so the link may well be faster.
    is_lower_bound: bool,
    expires_at: Timestamp,
}

#[derive(Clone, Copy, Debug)]
struct SizeLimit {
    bytes: f64,
    expires_at: Timestamp,
}

#[derive(Debug, Default)]
pub(crate) struct UploadSizer {
    latency_ms: f64,
    rate: Option<Rate>,
    /// The first of the latest slow requests, until one of another size has followed.
    slow_sample: Option<UploadSample>,
    /// The size of the next request, if it has to test the latency.
    trial_bytes: Option<f64>,
    /// The size that the server is believed to accept.
    limit: Option<SizeLimit>,
}

impl UploadSizer {
    /// Discards what is out of date. Call this before a request is sized.
    pub(crate) fn refresh(&mut self, round_trip: Duration, now: Timestamp) {
        self.latency_ms = self.latency_ms.max(round_trip.as_millis() as f64);
        self.limit = self.limit.filter(|limit| now < limit.expires_at);
        self.rate = self.rate.filter(|rate| now < rate.expires_at);
        if self.rate.is_none() {
            self.slow_sample = None;
            self.trial_bytes = None;
        }
    }

    /// Returns the size that a request with `item_count` items should not exceed.
    pub(crate) fn max_bytes(&self, item_count: usize) -> u64 {
        let bytes_per_ms = self.rate.map_or(0.0, |rate| rate.bytes_per_ms);
        let long_ms = (self.latency_ms * LATENCIES_PER_LONG_REQUEST).min(MAX_TRANSFER_MS);
        let allowed_ms = match item_count {
            count if count <= MAX_LONG_REQUEST_ITEMS => long_ms,
            count if count <= BUILTIN_BATCH_SIZE => long_ms.min(self.target_ms()),
            _ => 0.0,
        };
        let safe_bytes = (bytes_per_ms * self.target_ms()).min(SAFE_BYTES);
        let target_bytes = safe_bytes.max(bytes_per_ms * allowed_ms);
        let limit_bytes = self.limit.map_or(MAX_BYTES, |limit| limit.bytes);
        let is_untested = self.rate.is_none_or(|rate| rate.is_lower_bound);
        let min_bytes = if is_untested {
            INITIAL_BYTES
        } else {
            MIN_BYTES
        };
        self.trial_bytes
            .unwrap_or(target_bytes)
            .max(min_bytes)
            .min(limit_bytes) as u64
    }

    pub(crate) fn on_success(&mut self, sample: UploadSample, now: Timestamp) {
        if let Some(limit) = &mut self.limit {
            limit.bytes = (limit.bytes * LIMIT_GROWTH).min(SAFE_BYTES);
        }
        let previous_latency_ms = self.latency_ms;
        self.update_latency(sample);
        self.update_rate(sample, now);
        // A link that has become slower between two requests looks like latency too.
        let has_latency_jumped =
            self.latency_ms > 2.0 * previous_latency_ms && sample.bytes > MIN_BYTES;
        let is_slow = self.is_slow(sample);
        let cannot_shrink = is_slow && sample.item_count == 1 && sample.bytes <= MAX_DOUBLED_BYTES;
        self.trial_bytes = if cannot_shrink {
            Some(sample.bytes * TRIAL_RATIO)
        } else {
            has_latency_jumped.then_some(sample.bytes / TRIAL_RATIO)
        };
        self.slow_sample =
            (is_slow || has_latency_jumped).then(|| self.slow_sample.unwrap_or(sample));
    }

    /// A failure only shows that a success would have taken at least as long.
    pub(crate) fn on_failure(&mut self, sample: UploadSample, now: Timestamp) {
        self.trial_bytes = None;
        if self.is_slow(sample) {
            self.update_rate(sample, now);
        }
    }

    /// Call this if the server may have rejected a request for its size.
    pub(crate) fn on_oversized(&mut self, bytes: u64, now: Timestamp) {
        let duration = if bytes as f64 > SAFE_BYTES {
            LIMIT_DURATION
        } else {
            FAILURE_MEMORY
        };
        self.limit = Some(SizeLimit {
            bytes: (bytes as f64 / 2.0).clamp(MIN_BYTES, SAFE_BYTES),
            expires_at: now + duration,
        });
    }

    fn target_ms(&self) -> f64 {
        target_duration_for(Duration::from_millis(self.latency_ms as u64)).as_millis() as f64
    }

    fn is_slow(&self, sample: UploadSample) -> bool {
        sample.duration_ms - self.latency_ms > self.target_ms()
    }

    fn update_latency(&mut self, sample: UploadSample) {
        let has_other_size = |slow: &mut UploadSample| {
            slow.bytes.max(sample.bytes) >= slow.bytes.min(sample.bytes) * MIN_SIZE_RATIO
        };
        if let Some(slow) = self.slow_sample.take_if(has_other_size) {
            let ms_per_byte = (slow.duration_ms - sample.duration_ms) / (slow.bytes - sample.bytes);
            let latency_ms = sample.duration_ms - sample.bytes * ms_per_byte;
            // If the smaller request took much longer, the link has changed in between.
            let is_plausible =
                latency_ms <= slow.duration_ms.min(sample.duration_ms) * MAX_LATENCY_VARIATION;
            self.latency_ms = if is_plausible {
                latency_ms.max(0.0)
            } else {
                0.0
            };
        } else if sample.bytes <= MIN_BYTES {
            self.latency_ms = sample.duration_ms;
        }
        self.latency_ms = self.latency_ms.min(sample.duration_ms);
    }

    fn update_rate(&mut self, sample: UploadSample, now: Timestamp) {
        let min_transfer_ms = (sample.duration_ms * MIN_TRANSFER_SHARE).max(1.0);
        let transfer_ms = (sample.duration_ms - self.latency_ms).max(min_transfer_ms);
        let bytes_per_ms = sample.bytes.max(1.0) / transfer_ms;
        let expires_at = now + RATE_LIFETIME;
        let is_slow = self.is_slow(sample);
        // A quick request may be mostly latency, so it cannot show that the link is slower.
        if is_slow
            || self
                .rate
                .is_none_or(|rate| bytes_per_ms > rate.bytes_per_ms / 2.0)
        {
            let is_short = transfer_ms < self.target_ms() / 4.0;
            let is_lower_bound = is_short && self.rate.is_none_or(|rate| rate.is_lower_bound);
            self.rate = Some(Rate {
                bytes_per_ms,
                is_lower_bound,
                expires_at,
            });
        }
    }
}
