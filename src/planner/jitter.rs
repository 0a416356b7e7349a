//! A deterministic source of jitter for retry delays. Jitter keeps the clients of a server from
//! all retrying at the same moment.

/// A xorshift64 random number generator whose value changes only on [`Self::advance`]. Revisions
/// that fail together therefore get the same delay, and can share a request again.
#[derive(Debug)]
pub(super) struct Jitter {
    state: u64,
}

impl Jitter {
    pub(super) fn new(seed: u64) -> Self {
        // Xorshift never leaves the state 0, so make sure that a bit is set.
        Self { state: seed | 1 }
    }

    /// Moves on to the next random value.
    pub(super) fn advance(&mut self) {
        self.state ^= self.state << 13;
        self.state ^= self.state >> 7;
        self.state ^= self.state << 17;
    }

    /// Returns the current random value, which is at least 0 and less than 1.
    pub(super) fn value(&self) -> f64 {
        (self.state % 1_000) as f64 / 1_000.0
    }
}
