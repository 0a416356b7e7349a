//! A small replacement for the standard library's `Display` implementation for `f64`.
//!
//! The engine itself never formats a float, but serde does in its "invalid type" errors, and the
//! standard implementation adds 7 kB after gzip. `scripts/bindgen/patch.rs` substitutes
//! [`format_f64`] for it after linking.

use std::fmt::{self, Formatter};

use super::host::coerce_to_string;

/// Writes `value` as JavaScript's `String(value)` does. Width and precision are ignored.
///
/// The signature must remain the same as that of `<f64 as Display>::fmt`.
// SAFETY: No other symbol in the module has this name.
#[unsafe(no_mangle)]
fn format_f64(value: &f64, formatter: &mut Formatter<'_>) -> fmt::Result {
    formatter.write_str(&coerce_to_string(&(*value).into()))
}
