//! A seeded random number generator, so that a scenario is exactly reproducible.

/// The SplitMix64 generator.
pub(crate) struct Rng {
    state: u64,
}

impl Rng {
    pub(crate) fn new(seed: u64) -> Self {
        Self { state: seed }
    }

    fn next_u64(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.state;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns a number in `0..end`, or 0 if that range is empty.
    pub(crate) fn next_below(&mut self, end: u64) -> u64 {
        self.next_u64() % end.max(1)
    }

    /// Returns `true` with a probability of `percent` in 100.
    pub(crate) fn next_bool(&mut self, percent: u64) -> bool {
        self.next_below(100) < percent
    }

    /// Returns a random element of `items`.
    pub(crate) fn choose<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.next_below(items.len() as u64) as usize]
    }
}
