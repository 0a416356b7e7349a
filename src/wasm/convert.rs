//! Reads what JS sets a run up with. By hand: serde's way of saying what it did
//! not expect brings the formatting of floats along, a fifth of the engine's size.

use std::time::Duration;

use js_sys::Array;
use wasm_bindgen::JsValue;

use super::host::get;
use super::http::Endpoint;
use crate::config::Config;
use crate::planner::Planner;
use crate::time::Timestamp;

/// A number that JS left out keeps its default.
pub(super) fn config(value: &JsValue) -> Config {
    let default = Config::default();
    let number =
        |name: &str, otherwise: u64| get(value, name).as_f64().map_or(otherwise, |n| n as u64);
    let positive = |name| Some(number(name, 0)).filter(|&value| value > 0);
    Config {
        max_concurrency: number("maxConcurrency", default.max_concurrency.into()) as u32,
        max_buffer_bytes: number("maxBufferBytes", default.max_buffer_bytes),
        stall_timeout: Duration::from_millis(number(
            "stallMs",
            default.stall_timeout.as_millis() as u64,
        )),
        abort_grace_period: positive("abortGraceMs").map(Duration::from_millis),
        bulk_get_disabled_until: positive("singleUntil").map(Timestamp::from_millis),
        allow_multipart: true,
        multipart_disabled_until: positive("piecewiseUntil").map(Timestamp::from_millis),
        jitter_seed: number("seed", default.jitter_seed),
    }
}

/// Returns the statistics under the names that the host uses.
pub(super) fn stats(planner: &Planner) -> [(&'static str, u64); 5] {
    let stats = planner.stats();
    [
        ("failures", stats.failures),
        ("retries", stats.retries),
        ("docsMs", stats.request_time.as_millis() as u64),
        ("peakBufferBytes", stats.peak_buffer_bytes),
        (
            "piecewiseUntil",
            planner
                .multipart_disabled_until()
                .map_or(0, Timestamp::as_millis),
        ),
    ]
}

/// Of `{ base, headers, through }`.
pub(super) fn remote(value: &JsValue) -> Endpoint {
    let header = |pair: JsValue| {
        let pair = Array::from(&pair);
        Some((pair.get(0).as_string()?, pair.get(1).as_string()?))
    };
    let headers = Array::from(&get(value, "headers"));
    Endpoint {
        base: get(value, "base").as_string().unwrap_or_default(),
        headers: headers.iter().filter_map(header).collect(),
        through: get(value, "through").as_bool().unwrap_or(false),
    }
}
