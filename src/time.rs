//! Points in time, and rates.
//!
//! [`std::time::Instant`] is unavailable on `wasm32-unknown-unknown`, and tests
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

/// Returns `duration` times `factor`. Unlike [`Duration::mul_f64`], it saturates instead of
/// panicking, because factors come from measurements.
pub(crate) fn scale(duration: Duration, factor: f64) -> Duration {
    let nanos = duration.as_secs_f64() * factor * 1e9;
    Duration::from_nanos(nanos.round_ties_even() as u64)
}

/// The speed of a transfer.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub(crate) struct Rate {
    bytes_per_sec: f64,
}

impl Rate {
    pub(crate) const ZERO: Self = Self::from_bytes_per_sec(0.0);

    pub(crate) const fn from_bytes_per_sec(bytes_per_sec: f64) -> Self {
        Self { bytes_per_sec }
    }

    /// `duration` must not be zero.
    pub(crate) fn of_transfer(bytes: u64, duration: Duration) -> Self {
        Self::from_bytes_per_sec(bytes as f64 / duration.as_secs_f64())
    }

    pub(crate) fn bytes_per_sec(self) -> f64 {
        self.bytes_per_sec
    }

    /// Returns the bytes that pass in `duration`, to the nearest one.
    pub(crate) fn bytes_within(self, duration: Duration) -> u64 {
        (self.bytes_per_sec * duration.as_secs_f64()).round_ties_even() as u64
    }

    /// Returns how long `bytes` take to pass.
    pub(crate) fn duration_of(self, bytes: u64) -> Duration {
        scale(Duration::from_secs(1), bytes as f64 / self.bytes_per_sec)
    }
}
