//! Chooses the size of request bodies, from the speed of the uplink (`uplink.rs`) and from what the
//! server accepts (`upload_limit.rs`).
//!
//! Short requests lose little if a link breaks, and stay far from a gateway's timeout if it becomes
//! slower. But the uplink is idle during each latency, so requests must be long in comparison.

use super::uplink::{MIN_BYTES, UplinkEstimator, UploadSample};
use super::upload_limit::{SAFE_BYTES, UploadLimit};
use crate::settings::BUILTIN_BATCH_SIZE;
use crate::time::{Duration, Timestamp};

/// The size until the rate is known. A slow uplink completes it before the timeout.
const INITIAL_BYTES: u64 = 300_000;

/// A request with few, large documents may transfer data for this many latencies, which wastes 3 %
/// of the uplink. The documents may only fill half of it, and then waste twice as much.
const LATENCIES_PER_LONG_REQUEST: f64 = 33.0;

/// PouchDB spends at least three round trips on each batch. So a request with more than a third of
/// its documents need not take longer than usual to be as efficient.
const MAX_LONG_REQUEST_ITEMS: usize = BUILTIN_BATCH_SIZE.div_ceil(3);

/// The upper bound for the transfer of any request. The link can become four times slower before a
/// gateway's usual timeout of a minute is reached.
const MAX_TRANSFER_DURATION: Duration = Duration::from_secs(15);

#[derive(Debug, Default)]
pub(crate) struct UploadSizer {
    uplink: UplinkEstimator,
    limit: UploadLimit,
    /// The next request is as large as PouchDB's, within the limit.
    has_builtin_size: bool,
}

impl UploadSizer {
    /// Discards what is out of date. Call this before a request is sized.
    pub(crate) fn refresh(&mut self, round_trip: Duration, now: Timestamp) {
        self.uplink.refresh(round_trip, now);
        self.limit.refresh(now);
    }

    /// Returns the size that a request with `item_count` items should not exceed.
    pub(crate) fn max_bytes(&self, item_count: usize) -> u64 {
        if self.has_builtin_size && item_count <= BUILTIN_BATCH_SIZE {
            return self.limit.bytes();
        }
        let min_bytes = if self.uplink.is_rate_lower_bound() {
            INITIAL_BYTES
        } else {
            MIN_BYTES
        };
        self.uplink
            .trial_bytes()
            .unwrap_or_else(|| self.target_bytes(item_count))
            .max(min_bytes)
            .min(self.limit.bytes())
    }

    pub(crate) fn on_success(&mut self, sample: UploadSample, now: Timestamp) {
        self.uplink.on_success(sample, now);
        self.limit.on_success();
        self.has_builtin_size = false;
    }

    pub(crate) fn on_failure(&mut self, sample: UploadSample, now: Timestamp) {
        self.uplink.on_failure(sample, now);
        self.has_builtin_size = false;
    }

    /// Call this if a single item is given up without a response from the server. If only the
    /// responses are lost, each attempt delivers one request, so the next one starts as PouchDB does.
    pub(crate) fn on_item_unanswered(&mut self, may_be_oversized: bool) {
        self.has_builtin_size = true;
        if !may_be_oversized {
            self.limit = UploadLimit::default();
        }
    }

    /// Call this if the server may have rejected a request for its size.
    pub(crate) fn on_oversized(&mut self, bytes: u64, now: Timestamp) {
        self.limit.on_oversized(bytes, now);
    }

    /// Only a request with no more documents than one of PouchDB may exceed [`SAFE_BYTES`].
    fn target_bytes(&self, item_count: usize) -> u64 {
        let usual = self.uplink.target_duration();
        let long = self
            .uplink
            .latency()
            .mul_f64(LATENCIES_PER_LONG_REQUEST)
            .min(MAX_TRANSFER_DURATION);
        let allowed = match item_count {
            count if count <= MAX_LONG_REQUEST_ITEMS => long,
            count if count <= BUILTIN_BATCH_SIZE => long.min(usual),
            _ => Duration::ZERO,
        };
        let rate = self.uplink.rate();
        let safe_bytes = rate.bytes_within(usual).min(SAFE_BYTES);
        safe_bytes.max(rate.bytes_within(allowed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Timestamp = Timestamp::from_millis(0);

    /// Returns a sizer that has measured this link, with a transfer of half a second.
    fn measured(round_trip_ms: u64, bytes_per_sec: u64) -> UploadSizer {
        let mut sizer = UploadSizer::default();
        sizer.refresh(Duration::from_millis(round_trip_ms), START);
        let sample = UploadSample {
            bytes: bytes_per_sec / 2,
            item_count: 10,
            duration: Duration::from_millis(round_trip_ms + 500),
        };
        sizer.on_success(sample, START);
        sizer
    }

    #[test]
    fn starts_with_a_size_that_suits_a_slow_uplink() {
        assert_eq!(UploadSizer::default().max_bytes(2), INITIAL_BYTES);
    }

    #[test]
    fn fills_the_target_duration_with_many_documents() {
        assert_eq!(measured(100, 50_000).max_bytes(500), 50_000);
        assert_eq!(measured(500, 50_000).max_bytes(500), 75_000);
    }

    #[test]
    fn exceeds_the_safe_size_only_within_a_batch_of_pouchdb() {
        let sizer = measured(100, 2_000_000);
        assert_eq!(sizer.max_bytes(BUILTIN_BATCH_SIZE), 2_000_000);
        assert_eq!(sizer.max_bytes(BUILTIN_BATCH_SIZE + 1), SAFE_BYTES);
    }

    #[test]
    fn gives_few_documents_more_time_up_to_a_bound() {
        assert_eq!(measured(100, 50_000).max_bytes(2), 165_000);
        assert_eq!(measured(600, 50_000).max_bytes(2), 750_000);
    }

    #[test]
    fn sends_one_batch_of_pouchdb_after_an_unanswered_item() {
        let mut sizer = measured(100, 50_000);
        sizer.on_oversized(4_000_000, START);

        sizer.on_item_unanswered(true);
        assert_eq!(sizer.max_bytes(BUILTIN_BATCH_SIZE), SAFE_BYTES);
        assert_eq!(sizer.max_bytes(BUILTIN_BATCH_SIZE + 1), 50_000);

        sizer.on_item_unanswered(false);
        assert!(sizer.max_bytes(BUILTIN_BATCH_SIZE) > SAFE_BYTES);
    }

    #[test]
    fn keeps_even_the_initial_size_below_what_the_server_has_rejected() {
        let mut sizer = UploadSizer::default();
        sizer.on_oversized(100_000, START);
        assert_eq!(sizer.max_bytes(2), 50_000);
    }
}
