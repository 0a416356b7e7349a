//! Sends `_bulk_get` requests and interprets their responses.
//!
//! Requests for the global `fetch` are built with `gloo-net`, but not sent with it. Its `send`
//! panics if `fetch` rejects with something other than an `Error`, or resolves to something other
//! than a `Response`. An app that replaces the global `fetch` may cause either.
//!
//! Requests for [`Host::fetch`] do not use `gloo-net` at all. PouchDB's `fetch`, and any that the
//! app passes to PouchDB, take a URL and options rather than a `Request`.

use gloo_net::http::Headers;
use js_sys::Promise;
use wasm_bindgen::prelude::*;
use web_sys::{AbortSignal, RequestCredentials, RequestInit};

use super::host::{ErrorLike, Host, await_host, optional_string};
use super::runtime::{parse_date, system_time};
use crate::error::{FetchError, FetchErrorKind};
use crate::request::BulkGetParams;
use crate::retry_policy::{error_kind_for_proxy_status, parse_retry_after};

#[wasm_bindgen]
extern "C" {
    #[wasm_bindgen(catch, js_name = fetch)]
    fn global_fetch(request: &web_sys::Request) -> Result<Promise, JsValue>;

    /// `JSON.parse`. Unlike `js_sys::JSON::parse`, this takes a JavaScript string, so the text is
    /// not copied into WebAssembly memory.
    #[wasm_bindgen(catch, js_namespace = JSON, js_name = parse)]
    pub(super) fn parse_json(text: &JsValue) -> Result<JsValue, JsValue>;

    /// A response from any implementation of `fetch`. It may lack `headers`.
    pub(super) type ResponseLike;

    #[wasm_bindgen(method, catch, getter, js_name = status)]
    fn raw_status(this: &ResponseLike) -> Result<JsValue, JsValue>;

    #[wasm_bindgen(method, catch, getter)]
    fn headers(this: &ResponseLike) -> Result<HeadersLike, JsValue>;

    type HeadersLike;

    #[wasm_bindgen(method, catch)]
    fn get(this: &HeadersLike, name: &str) -> Result<JsValue, JsValue>;
}

/// The `_bulk_get` endpoint of the source database.
pub(super) struct Endpoint {
    pub(super) transport: Transport,
    /// If set, every request has this query instead of the planner's parameters. The exported
    /// `bulkGet` uses it to send exactly the options of its caller.
    pub(super) fixed_query: Option<String>,
}

/// The way in which requests reach the source database.
pub(super) enum Transport {
    /// Through [`Host::fetch`]. This is necessary if the app has given PouchDB its own `fetch`, and
    /// in Node, where PouchDB's `fetch` holds the cookies.
    HostFetch,
    /// Through the global `fetch`.
    GlobalFetch {
        /// The database URL, with a trailing slash and without credentials.
        base_url: String,
        /// The headers that PouchDB would send, including `Authorization`.
        headers: Vec<(String, String)>,
    },
}

/// The inputs for one `POST /{db}/_bulk_get`.
pub(super) struct HttpRequest<'a> {
    pub(super) params: BulkGetParams,
    /// A JavaScript string that holds JSON.
    pub(super) body: JsValue,
    pub(super) signal: &'a AbortSignal,
    /// The callback for [`Host::fetch`].
    pub(super) on_queued: &'a Closure<dyn Fn(bool)>,
}

/// A response whose body has not been read yet.
pub(super) struct HttpResponse {
    response: ResponseLike,
    /// Node's `fetch` stops following the abort signal once the `Request` is garbage collected, so
    /// the request must live as long as the response.
    _request: Option<web_sys::Request>,
}

/// The body of a successful `_bulk_get` response, in its JSON form.
pub(super) struct ParsedResponse {
    pub(super) body: JsValue,
    /// Set if a multipart response failed midway. `body` then holds the results before the error.
    pub(super) trailing_error: Option<FetchError>,
}

impl Endpoint {
    /// Sends `request` and waits for the response headers. An error status is not an error here.
    pub(super) async fn send(
        &self,
        host: &Host,
        request: HttpRequest<'_>,
    ) -> Result<HttpResponse, FetchError> {
        let path = self.path(request.params);
        let (promise, web_request) = match &self.transport {
            Transport::HostFetch => (request.send_through(host, &path), None),
            Transport::GlobalFetch { base_url, headers } => {
                let web_request = request
                    .build(&[base_url.as_str(), &path].concat(), headers)
                    .map_err(|_| FetchError::new(FetchErrorKind::Network, "invalid request URL"))?;
                (global_fetch(&web_request), Some(web_request))
            }
        };
        Ok(HttpResponse {
            response: await_host(promise).await?.unchecked_into(),
            _request: web_request,
        })
    }

    /// Returns the path and query, relative to the database URL.
    fn path(&self, params: BulkGetParams) -> String {
        let mut path = String::from("_bulk_get");
        if let Some(query) = &self.fixed_query {
            path.push_str(query);
            return path;
        }
        // A revision that is written without its history creates a false conflict if the target
        // holds one of its ancestors. First revisions have none, but `revs=true` costs nothing for
        // them, and keeping one URL lets browsers reuse the CORS preflight that the host has sent.
        path.push_str("?revs=true");
        if params.latest {
            path.push_str("&latest=true");
        }
        if params.is_multipart() {
            path.push_str("&attachments=true");
        }
        if params.single_replica {
            path.push_str("&r=1");
        }
        path
    }
}

impl HttpRequest<'_> {
    fn send_through(&self, host: &Host, path: &str) -> Result<Promise, JsValue> {
        let init = RequestInit::new();
        init.set_method("POST");
        init.set_signal(Some(self.signal));
        init.set_body(&self.body);
        host.fetch(path, &init, self.accepted_type(), self.on_queued)
    }

    fn build(
        &self,
        url: &str,
        extra_headers: &[(String, String)],
    ) -> Result<web_sys::Request, gloo_net::Error> {
        let headers = Headers::new();
        headers.set("Accept", self.accepted_type());
        headers.set("Content-Type", "application/json");
        for (name, value) in extra_headers {
            headers.append(name, value);
        }
        let request = gloo_net::http::Request::post(url)
            .headers(headers)
            .credentials(RequestCredentials::Include)
            .abort_signal(Some(self.signal))
            .body(&self.body)?;
        Ok(request.into())
    }

    fn accepted_type(&self) -> &'static str {
        if self.params.is_multipart() {
            "multipart/mixed"
        } else {
            "application/json"
        }
    }
}

impl HttpResponse {
    /// Returns the JavaScript response object, from which the host reads the body.
    pub(super) fn as_js(&self) -> &JsValue {
        &self.response
    }

    /// Returns the `Content-Type` if this is a successful multipart response.
    pub(super) fn multipart_content_type(&self) -> Option<String> {
        self.header("content-type").filter(|content_type| {
            self.status() == Some(200) && content_type.starts_with("multipart/")
        })
    }

    /// Parses `text`, a JavaScript string that holds this response's body.
    ///
    /// # Errors
    ///
    /// Fails if the status is not 2xx or if `text` is not JSON.
    pub(super) fn parse(&self, text: &JsValue) -> Result<ParsedResponse, FetchError> {
        let Some(status) = self.status() else {
            return Err(FetchError::new(
                FetchErrorKind::BadJson,
                "the response has no status",
            ));
        };
        let body = parse_json(text);
        if !(200..300).contains(&status) {
            return Err(self.status_error(status, body.ok()));
        }
        match body {
            Ok(body) => Ok(ParsedResponse {
                body,
                trailing_error: None,
            }),
            Err(_) => {
                let reason = "the response is truncated or is not JSON";
                Err(FetchError::new(FetchErrorKind::BadJson, reason).with_status(status))
            }
        }
    }

    fn status_error(&self, status: u16, body: Option<JsValue>) -> FetchError {
        let (kind, reason) =
            match body.and_then(|body| describe_couchdb_error(body.unchecked_ref())) {
                Some(reason) => (FetchErrorKind::Status, reason),
                None => (
                    error_kind_for_proxy_status(status),
                    format!("status {status}"),
                ),
            };
        let retry_after = self
            .header("retry-after")
            .and_then(|value| parse_retry_after(&value, system_time(), parse_date));
        FetchError {
            kind,
            status: Some(status),
            retry_after,
            reason,
        }
    }

    fn status(&self) -> Option<u16> {
        Some(self.response.raw_status().ok()?.as_f64()? as u16)
    }

    fn header(&self, name: &str) -> Option<String> {
        optional_string(self.response.headers().ok()?.get(name))
    }
}

/// Returns `"{error}: {reason}"` if `body` is an error response in CouchDB's format.
fn describe_couchdb_error(body: &ErrorLike) -> Option<String> {
    let error = optional_string(body.error())?;
    let reason = optional_string(body.reason()).unwrap_or_default();
    Some(format!("{error}: {reason}"))
}
