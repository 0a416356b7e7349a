//! Remembers the size of request bodies that a server is believed to accept.

use super::uplink::MIN_BYTES;
use crate::retry_policy::FAILURE_MEMORY;
use crate::time::{Duration, Timestamp};

/// nginx rejects bodies above 1 MB by default (`client_max_body_size`).
pub(super) const SAFE_BYTES: u64 = 1_000_000;

/// The limit while no request has failed. A body is held in memory, and is sent again after a
/// failure.
const MAX_BYTES: u64 = 12_000_000;

/// Growth of a lowered limit with each success. It doubles after twelve requests.
const GROWTH: f64 = 1.06;

/// How long requests stay below [`SAFE_BYTES`] after a larger one has failed.
const SAFE_DURATION: Duration = Duration::from_secs(10 * 60);

#[derive(Clone, Copy, Debug)]
struct LoweredLimit {
    bytes: f64,
    expires_at: Timestamp,
}

#[derive(Debug, Default)]
pub(super) struct UploadLimit {
    lowered: Option<LoweredLimit>,
}

impl UploadLimit {
    pub(super) fn bytes(&self) -> u64 {
        self.lowered.map_or(MAX_BYTES, |limit| limit.bytes as u64)
    }

    /// Lifts a limit that has expired.
    pub(super) fn refresh(&mut self, now: Timestamp) {
        self.lowered.take_if(|limit| now >= limit.expires_at);
    }

    pub(super) fn on_success(&mut self) {
        if let Some(limit) = &mut self.lowered {
            limit.bytes = (limit.bytes * GROWTH).min(SAFE_BYTES as f64);
        }
    }

    /// Lowers the limit to half of a request that may have been too large.
    pub(super) fn on_oversized(&mut self, bytes: u64, now: Timestamp) {
        let duration = if bytes > SAFE_BYTES {
            SAFE_DURATION
        } else {
            FAILURE_MEMORY
        };
        self.lowered = Some(LoweredLimit {
            bytes: (bytes / 2).clamp(MIN_BYTES, SAFE_BYTES) as f64,
            expires_at: now + duration,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Timestamp = Timestamp::from_millis(0);

    fn after_rejecting(bytes: u64) -> UploadLimit {
        let mut limit = UploadLimit::default();
        limit.on_oversized(bytes, START);
        limit
    }

    #[test]
    fn halves_a_rejected_size_within_bounds() {
        assert_eq!(after_rejecting(600_000).bytes(), 300_000);
        assert_eq!(after_rejecting(8_000_000).bytes(), SAFE_BYTES);
        assert_eq!(after_rejecting(100).bytes(), MIN_BYTES);
    }

    #[test]
    fn grows_with_successes_up_to_the_safe_size() {
        let mut limit = after_rejecting(600_000);
        (0..12).for_each(|_| limit.on_success());
        assert!((600_000..610_000).contains(&limit.bytes()));
        (0..100).for_each(|_| limit.on_success());
        assert_eq!(limit.bytes(), SAFE_BYTES);
    }

    #[test]
    fn remembers_the_rejection_of_an_unsafe_size_for_longer() {
        let mut small = after_rejecting(600_000);
        small.refresh(START + FAILURE_MEMORY);
        assert_eq!(small.bytes(), MAX_BYTES);

        let mut large = after_rejecting(8_000_000);
        large.refresh(START + FAILURE_MEMORY);
        assert_eq!(large.bytes(), SAFE_BYTES);
        large.refresh(START + SAFE_DURATION);
        assert_eq!(large.bytes(), MAX_BYTES);
    }
}
