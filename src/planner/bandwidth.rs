//! What the line to the source carries, from the bytes that came on all connections
//! together. Knows no requests.

/// After this many ms of receiving, the rate is looked at.
const LOOK_MS: u64 = 250;
/// After this many bytes too, however soon they came.
const LOOK_BYTES: u64 = 256_000;
/// Weight of the newest look where it was slower. A thread that was busy reads late, so
/// a faster one counts at once.
const WEIGHT: f64 = 0.3;
/// Bytes a second below which a line is slow: what is there is then written at once.
const SLOW: f64 = 500_000.0;

/// The line, as far as it was seen.
#[derive(Debug, Default)]
pub(super) struct BandwidthEstimator {
    /// Bytes a ms; 0 where nothing is known.
    rate: f64,
    bytes: u64,
    ms: u64,
    /// When bytes came last, while an answer is being received.
    last: Option<u64>,
}

impl BandwidthEstimator {
    /// Bytes of an answer came. The first ones took a time that is the server's.
    pub(super) fn received(&mut self, bytes: u64, now: u64) {
        if let Some(last) = self.last {
            self.bytes += bytes;
            self.ms += now.saturating_sub(last);
        }
        self.last = Some(now);
        if self.ms < LOOK_MS && self.bytes < LOOK_BYTES {
            return;
        }
        let seen = self.bytes as f64 / self.ms.max(1) as f64;
        self.rate = if seen < self.rate {
            self.rate + WEIGHT * (seen - self.rate)
        } else {
            seen
        };
        (self.bytes, self.ms) = (0, 0);
    }

    /// No answer is being received any more.
    pub(super) fn rests(&mut self) {
        self.last = None;
    }

    /// Bytes that it carries in this many ms; infinite where nothing is known.
    pub(super) fn bytes_within(&self, ms: f64) -> f64 {
        match self.rate > 0.0 {
            true => self.rate * ms,
            false => f64::INFINITY,
        }
    }

    pub(super) fn is_slow(&self) -> bool {
        self.bytes_within(1_000.0) < SLOW
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// So many bytes every 50 ms.
    fn receive(bandwidth: &mut BandwidthEstimator, bytes: u64, from: u64, times: u64) {
        (0..times).for_each(|at| bandwidth.received(bytes, from + at * 50));
    }

    #[test]
    fn a_line_of_which_nothing_is_known_is_not_slow() {
        let mut bandwidth = BandwidthEstimator::default();
        assert!(!bandwidth.is_slow() && bandwidth.bytes_within(1.0).is_infinite());
        // The first bytes came when the server had them.
        bandwidth.received(10, 5_000);
        assert!(!bandwidth.is_slow());
    }

    #[test]
    fn it_carries_what_came() {
        let mut bandwidth = BandwidthEstimator::default();
        receive(&mut bandwidth, 5_000, 0, 20);
        assert!((95_000.0..105_000.0).contains(&bandwidth.bytes_within(1_000.0)));
        assert!(bandwidth.is_slow());
    }

    #[test]
    fn a_pause_between_answers_is_not_the_lines() {
        let mut bandwidth = BandwidthEstimator::default();
        receive(&mut bandwidth, 50_000, 0, 10);
        bandwidth.rests();
        receive(&mut bandwidth, 50_000, 60_000, 10);
        assert!(!bandwidth.is_slow());
    }

    #[test]
    fn one_slow_look_is_not_a_slow_line_and_one_fast_look_ends_it() {
        let mut bandwidth = BandwidthEstimator::default();
        receive(&mut bandwidth, 100_000, 0, 10);
        bandwidth.received(1_000, 1_000);
        assert!(!bandwidth.is_slow());
        receive(&mut bandwidth, 1_000, 1_000, 200);
        assert!(bandwidth.is_slow());
        bandwidth.received(300_000, 11_000);
        assert!(!bandwidth.is_slow());
    }
}
