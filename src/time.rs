//! Points in time. [`std::time::Instant`] is unavailable on `wasm32-unknown-unknown`, and tests
//! need a clock that they control, so the caller passes a [`Timestamp`] to the planner instead.

use std::ops::{Add, AddAssign};
use std::time::Duration;

/// A point on a monotonic clock, with millisecond resolution.
///
/// The clock's origin is arbitrary, but must be the same for all timestamps passed to one planner.
/// The WebAssembly build uses `performance.now()`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timestamp(u64);

impl Timestamp {
    /// Creates a timestamp that is `millis` milliseconds after the clock's origin.
    pub const fn from_millis(millis: u64) -> Self {
        Self(millis)
    }

    /// Returns the number of milliseconds since the clock's origin.
    pub const fn as_millis(self) -> u64 {
        self.0
    }

    /// Returns the time from `earlier` to `self`, or zero if `earlier` is the later of the two.
    pub const fn saturating_duration_since(self, earlier: Self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Timestamp {
    type Output = Self;

    /// Adds the whole milliseconds of `duration`, saturating on overflow.
    fn add(self, duration: Duration) -> Self {
        let millis = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        Self(self.0.saturating_add(millis))
    }
}

impl AddAssign<Duration> for Timestamp {
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}
