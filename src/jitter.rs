//! A deterministic source of jitter, which keeps the clients of a server from all retrying at the
//! same moment.

/// A xorshift64 random number generator.
#[derive(Debug)]
pub(crate) struct Jitter {
    state: u64,
}

impl Jitter {
    pub(crate) fn new(seed: u64) -> Self {
        // Xorshift never leaves the state 0, so make sure that a bit is set.
        Self { state: seed | 1 }
    }

    /// Returns a number that is at least 0 and less than 1.
    pub(crate) fn draw(&mut self) -> f64 {
        self.state ^= self.state << 13;
        self.state ^= self.state >> 7;
        self.state ^= self.state << 17;
        (self.state % 1_000) as f64 / 1_000.0
    }
}
