//! Reads what JS sets a run up with. By hand: serde's way of saying what it did
//! not expect brings the formatting of floats along, a fifth of the engine's size.

use js_sys::Array;
use wasm_bindgen::JsValue;

use super::host::get;
use super::http::Endpoint;
use crate::config::Config;

/// A number that JS left out keeps its default.
pub(super) fn config(value: &JsValue) -> Config {
    let default = Config::default();
    let number =
        |name: &str, otherwise: u64| get(value, name).as_f64().map_or(otherwise, |n| n as u64);
    Config {
        max_concurrency: number("maxConcurrency", default.max_concurrency.into()) as u32,
        max_buffer_bytes: number("maxBufferBytes", default.max_buffer_bytes),
        stall_ms: number("stallMs", default.stall_ms),
        abort_grace_ms: number("abortGraceMs", default.abort_grace_ms),
        bulk_get_disabled_until: number("singleUntil", default.bulk_get_disabled_until),
        multipart_disabled_until: number("piecewiseUntil", default.multipart_disabled_until),
        seed: number("seed", default.seed),
    }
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
