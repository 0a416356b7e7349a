//! Requests to a CouchDB: through the platform's `fetch`, or through the user's
//! handle where only that carries the right cookies or the user's own `fetch`.

use std::time::Duration;

use gloo_net::http::Headers;
use js_sys::{Function, Promise};
use wasm_bindgen::prelude::*;
use web_sys::{AbortSignal, RequestCredentials, RequestInit};

use super::host::{Host, error_message, get, number, number_of, string};
use crate::error::{FetchError, FetchErrorKind};

#[wasm_bindgen]
extern "C" {
    /// The global one. gloo-net's own `send` calls the same, but panics on
    /// rejections that are no `Error`.
    #[wasm_bindgen(js_name = fetch)]
    fn fetch(url: &str, init: &RequestInit) -> Promise;

    /// The host's own parser: bodies never pass through another one.
    #[wasm_bindgen(js_namespace = JSON, catch)]
    pub(super) fn parse(text: &JsValue) -> Result<JsValue, JsValue>;
}

/// Where a database is, and how it is reached.
#[derive(Clone, Debug)]
pub(super) struct Endpoint {
    /// The database's URL with its final slash, without credentials.
    pub(super) base: String,
    /// What stock would send, `Authorization` among them.
    pub(super) headers: Vec<(String, String)>,
    /// Through the handle.
    pub(super) through: bool,
}

/// One request.
pub(super) struct HttpRequest<'a> {
    pub(super) path: &'a str,
    /// JSON text.
    pub(super) body: JsValue,
    pub(super) signal: &'a AbortSignal,
    /// Documents with their attachments: as a stream, where the server can.
    pub(super) stream: bool,
    /// See [`Host::through`].
    pub(super) on_queued: &'a Function,
}

/// JSON that came.
pub(super) struct ParsedResponse {
    pub(super) value: JsValue,
    /// A stream broke off: what `value` holds came before.
    pub(super) cut: Option<FetchError>,
}

impl ParsedResponse {
    pub(super) fn of(value: JsValue) -> Self {
        Self { value, cut: None }
    }
}

impl Endpoint {
    /// A promise of the response.
    pub(super) fn send(&self, host: &Host, call: &HttpRequest<'_>) -> Result<Promise, JsValue> {
        let accept = if call.stream {
            "multipart/mixed"
        } else {
            "application/json"
        };
        let init = RequestInit::new();
        init.set_method("POST");
        init.set_signal(Some(call.signal));
        init.set_body(&call.body);
        if self.through {
            // The handle makes the headers, and puts its own credentials in.
            return host.through(call.path, &init, accept, call.on_queued);
        }
        let headers = Headers::new();
        headers.set("Accept", accept);
        headers.set("Content-Type", "application/json");
        for (name, value) in &self.headers {
            headers.append(name, value);
        }
        init.set_credentials(RequestCredentials::Include);
        init.set_headers(&headers.into_raw());
        let mut url = self.base.clone();
        url.push_str(call.path);
        Ok(fetch(&url, &init))
    }
}

/// Documents and their attachments, one after the other.
pub(super) fn is_multipart(response: &JsValue) -> bool {
    let kind = header(response, "content-type").unwrap_or_default();
    number_of(response, "status") == 200.0 && kind.starts_with("multipart/")
}

/// What the text of a response says.
pub(super) fn json(response: &JsValue, text: &JsValue) -> Result<ParsedResponse, FetchError> {
    let status = number_of(response, "status") as u16;
    let parsed = parse(text).ok();
    match parsed {
        Some(value) if (200..300).contains(&status) => Ok(ParsedResponse::of(value)),
        None if (200..300).contains(&status) => Err(FetchError {
            status: Some(status),
            ..FetchError::new(
                FetchErrorKind::BadJson,
                "the answer is not JSON, or was cut short",
            )
        }),
        parsed => Err(refusal(status, parsed, retry_after(response))),
    }
}

/// `fetch` rejected, or the body broke off.
pub(super) fn network(thrown: &JsValue) -> FetchError {
    FetchError::new(FetchErrorKind::Network, error_message(thrown))
}

/// What PouchDB threw that had an answer.
pub(super) fn failure_of(status: u16, thrown: &JsValue) -> FetchError {
    FetchError {
        status: Some(status),
        ..FetchError::new(FetchErrorKind::Status, error_message(thrown))
    }
}

/// A status that is no success. A 4xx without JSON is a proxy's word, not
/// CouchDB's: it may be another one next time.
fn refusal(status: u16, body: Option<JsValue>, retry_after: Option<u64>) -> FetchError {
    let word = |name| body.as_ref().and_then(|body| get(body, name).as_string());
    let error = word("error");
    let may_pass = error.is_none() && !matches!(status, 401 | 403 | 408 | 413 | 429 | 500..);
    let kind = if may_pass {
        FetchErrorKind::BadJson
    } else {
        FetchErrorKind::Status
    };
    let reason = match error {
        Some(error) => String::from_iter([&*error, ": ", &word("reason").unwrap_or_default()]),
        None => String::from_iter(["status ", &string(&status.into())]),
    };
    FetchError {
        kind,
        status: Some(status),
        retry_after: retry_after.map(Duration::from_millis),
        reason,
    }
}

/// By structure: the response may be another library's.
pub(super) fn header(response: &JsValue, name: &str) -> Option<String> {
    let headers = get(response, "headers");
    let read: Function = get(&headers, "get").dyn_into().ok()?;
    read.call1(&headers, &name.into()).ok()?.as_string()
}

/// `Retry-After` in ms: seconds, or a date.
fn retry_after(response: &JsValue) -> Option<u64> {
    let text = header(response, "retry-after")?;
    let seconds = number(&JsValue::from(&*text));
    if seconds.is_finite() {
        return Some((seconds.max(0.0) * 1000.0) as u64);
    }
    let wait = js_sys::Date::parse(&text) - js_sys::Date::now();
    wait.is_finite().then_some(wait.max(0.0) as u64)
}
