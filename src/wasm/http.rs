//! Builds `_bulk_get` requests, and sends them with the global `fetch`.
//!
//! They are built with `gloo-net`, but not sent with it. Its `send` panics if `fetch` rejects with
//! something other than an `Error`.

use gloo_net::http::{Headers, Request};
use js_sys::{Promise, TypeError};
use wasm_bindgen::prelude::*;
use web_sys::{AbortSignal, RequestCredentials};

use crate::request::BulkGetParams;

#[wasm_bindgen]
extern "C" {
    #[wasm_bindgen(catch, js_name = fetch)]
    fn global_fetch(request: &web_sys::Request) -> Result<Promise, JsValue>;
}

/// `EngineFetch` in TypeScript.
type EngineFetch = Closure<dyn FnMut(String, web_sys::Headers, JsValue, AbortSignal) -> Promise>;

/// Returns the `fetch` for one request. Keep it until the response has been read.
pub(super) fn create_fetch() -> EngineFetch {
    // Some runtimes stop following the abort signal once the `Request` is garbage collected.
    let mut sent_request = None;
    Closure::new(move |url: String, headers, body, signal: AbortSignal| {
        build_request(&url, headers, body, &signal)
            .and_then(|request| global_fetch(sent_request.insert(request)))
            .unwrap_or_else(|error| Promise::reject(&error))
    })
}

fn build_request(
    url: &str,
    headers: web_sys::Headers,
    body: JsValue,
    signal: &AbortSignal,
) -> Result<web_sys::Request, JsValue> {
    let request = Request::post(url)
        .headers(Headers::from_raw(headers))
        .credentials(RequestCredentials::Include)
        .abort_signal(Some(signal))
        .body(body)
        .map_err(|_| TypeError::new("invalid request URL"))?;
    Ok(request.into())
}

/// Returns the path and query, relative to the database URL.
pub(super) fn bulk_get_path(params: BulkGetParams) -> String {
    // A revision that is written without its history creates a false conflict if the target holds
    // one of its ancestors. First revisions have none, but `revs=true` costs nothing for them, and
    // keeping one URL lets browsers reuse the CORS preflight that the host has sent.
    let mut path = String::from("_bulk_get?revs=true");
    if params.latest {
        path.push_str("&latest=true");
    }
    if params.multipart {
        path.push_str("&attachments=true");
    }
    if params.single_replica {
        path.push_str("&r=1");
    }
    path
}
