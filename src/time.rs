//! Points in time, durations and rates.
//!
//! [`std::time::Instant`] is unavailable on `wasm32-unknown-unknown`, and tests
//! need a clock that they control, so the caller passes a [`Timestamp`] to an attempt instead.

use std::ops::{Add, AddAssign, Div, Mul};

/// A span of time, with the methods of [`std::time::Duration`]. That type computes with seconds and
/// nanoseconds, which makes the engine much larger. This one saturates instead of overflowing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Duration {
    micros: u64,
}

#[expect(missing_docs, reason = "the standard library documents them")]
impl Duration {
    pub const ZERO: Self = Self::from_micros(0);

    pub const fn from_micros(micros: u64) -> Self {
        Self { micros }
    }

    pub const fn from_millis(millis: u64) -> Self {
        Self::from_micros(millis * 1_000)
    }

    pub const fn from_secs(secs: u64) -> Self {
        Self::from_millis(secs * 1_000)
    }

    pub const fn as_millis(self) -> u64 {
        self.micros / 1_000
    }

    pub fn as_secs_f64(self) -> f64 {
        self.micros as f64 / 1e6
    }

    pub fn mul_f64(self, factor: f64) -> Self {
        Self::from_micros((self.micros as f64 * factor).round_ties_even() as u64)
    }

    pub fn div_duration_f64(self, other: Self) -> f64 {
        self.micros as f64 / other.micros as f64
    }

    pub const fn saturating_sub(self, other: Self) -> Self {
        Self::from_micros(self.micros.saturating_sub(other.micros))
    }
}

impl Add for Duration {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self::from_micros(self.micros.saturating_add(other.micros))
    }
}

impl AddAssign for Duration {
    fn add_assign(&mut self, other: Self) {
        *self = *self + other;
    }
}

impl Mul<u32> for Duration {
    type Output = Self;

    fn mul(self, factor: u32) -> Self {
        self.mul_f64(factor.into())
    }
}

impl Div<u32> for Duration {
    type Output = Self;

    fn div(self, divisor: u32) -> Self {
        Self::from_micros(self.micros / u64::from(divisor))
    }
}

/// A point on a monotonic clock, with millisecond resolution.
///
/// The clock's origin is arbitrary, but must be the same for all timestamps passed to the attempts
/// of one link.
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

    /// Adds the whole milliseconds of `duration`.
    fn add(self, duration: Duration) -> Self {
        Self(self.0 + duration.as_millis())
    }
}

impl AddAssign<Duration> for Timestamp {
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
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
        Duration::from_secs(1).mul_f64(bytes as f64 / self.bytes_per_sec)
    }
}
