//! Bindings to the JavaScript host, and the conversion of its exceptions to [`FetchError`].

use js_sys::{Function, Promise, Uint8Array};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;
use web_sys::{AbortSignal, RequestInit};

use crate::error::{FetchError, FetchErrorKind};
use crate::request::RevisionIndex;

#[wasm_bindgen]
extern "C" {
    /// The JavaScript side of the engine. Its methods are documented in `types.d.ts`.
    #[wasm_bindgen(typescript_type = "Host")]
    #[derive(Clone)]
    pub type Host;

    /// The host's state for one `_bulk_get` request (`TRequest` in TypeScript).
    pub(super) type HostRequest;

    /// The host's reader for one response body (`TBodyReader` in TypeScript).
    pub(super) type BodyReader;

    /// The host's buffer for one attachment (`TAttachmentBuffer` in TypeScript).
    pub(super) type AttachmentBuffer;

    #[wasm_bindgen(method, js_name = createRequest)]
    pub(super) fn create_request(
        this: &Host,
        revisions: Vec<RevisionIndex>,
        params: &JsValue,
    ) -> HostRequest;

    #[wasm_bindgen(method, catch, js_name = addAttsSince)]
    pub(super) fn add_atts_since(this: &Host, request: &HostRequest) -> Result<Promise, JsValue>;

    #[wasm_bindgen(method, js_name = serializeRequest)]
    pub(super) fn serialize_request(this: &Host, request: &HostRequest) -> JsValue;

    #[wasm_bindgen(method, catch)]
    pub(super) fn fetch(
        this: &Host,
        path: &str,
        init: &RequestInit,
        accept: &str,
        on_queued: &Closure<dyn Fn(bool)>,
    ) -> Result<Promise, JsValue>;

    #[wasm_bindgen(method, catch, js_name = readText)]
    pub(super) fn read_text(
        this: &Host,
        response: &JsValue,
        request: &HostRequest,
        on_progress: &Closure<dyn Fn(f64)>,
        on_results: &Closure<dyn Fn(JsValue)>,
        max_bytes: f64,
    ) -> Result<Promise, JsValue>;

    #[wasm_bindgen(method, catch, js_name = resolveAttachments)]
    pub(super) fn resolve_attachments(
        this: &Host,
        request: &HostRequest,
        body: &JsValue,
        signal: &AbortSignal,
        on_progress: &Closure<dyn Fn(f64)>,
    ) -> Result<Promise, JsValue>;

    #[wasm_bindgen(method, js_name = logFailure)]
    pub(super) fn log_failure(this: &Host, error: &JsValue, was_aborted: bool);

    #[wasm_bindgen(method, catch, js_name = yieldToEventLoop)]
    pub(super) fn yield_to_event_loop(this: &Host) -> Result<Promise, JsValue>;

    #[wasm_bindgen(method, catch, js_name = storeResults)]
    pub(super) fn store_results(
        this: &Host,
        request: &HostRequest,
        body: &JsValue,
        is_complete: bool,
    ) -> Result<JsValue, JsValue>;

    #[wasm_bindgen(method, js_name = recordResponse)]
    pub(super) fn record_response(this: &Host, is_multipart: bool, bytes: f64);

    #[wasm_bindgen(method, catch, js_name = openBody)]
    pub(super) fn open_body(this: &Host, response: &JsValue) -> Result<BodyReader, JsValue>;

    #[wasm_bindgen(method, js_name = readChunk)]
    pub(super) fn read_chunk(this: &Host, reader: &BodyReader) -> Promise;

    #[wasm_bindgen(method, js_name = decodeUtf8)]
    pub(super) fn decode_utf8(this: &Host, bytes: &Uint8Array) -> JsValue;

    #[wasm_bindgen(method, js_name = createAttachmentBuffer)]
    pub(super) fn create_attachment_buffer(this: &Host, length: Option<f64>) -> AttachmentBuffer;

    #[wasm_bindgen(method, js_name = appendAttachmentChunk)]
    pub(super) fn append_attachment_chunk(
        this: &Host,
        buffer: &AttachmentBuffer,
        chunk: &Uint8Array,
    );

    #[wasm_bindgen(method, catch, js_name = finishAttachment)]
    pub(super) fn finish_attachment(
        this: &Host,
        attachment: &JsValue,
        buffer: &AttachmentBuffer,
        encoding: Option<&str>,
    ) -> Result<Promise, JsValue>;

    #[wasm_bindgen(method, js_name = setTimer)]
    pub(super) fn set_timer(
        this: &Host,
        callback: &Closure<dyn FnMut()>,
        delay_ms: f64,
    ) -> Function;
}

#[wasm_bindgen]
extern "C" {
    /// A thrown value, or the body of an error response. It may be anything, including `null`, so
    /// each getter may throw or return a value of any type.
    pub(super) type ErrorLike;

    #[wasm_bindgen(method, catch, getter)]
    fn code(this: &ErrorLike) -> Result<JsValue, JsValue>;

    #[wasm_bindgen(method, catch, getter)]
    fn status(this: &ErrorLike) -> Result<JsValue, JsValue>;

    #[wasm_bindgen(method, catch, getter)]
    fn message(this: &ErrorLike) -> Result<JsValue, JsValue>;

    #[wasm_bindgen(method, catch, getter)]
    pub(super) fn error(this: &ErrorLike) -> Result<JsValue, JsValue>;

    #[wasm_bindgen(method, catch, getter)]
    pub(super) fn reason(this: &ErrorLike) -> Result<JsValue, JsValue>;

    /// JavaScript's `String(value)`.
    #[wasm_bindgen(js_name = String)]
    pub(super) fn coerce_to_string(value: &JsValue) -> String;
}

/// Returns the result of a JavaScript call if the call succeeded and returned a string.
pub(super) fn optional_string(result: Result<JsValue, JsValue>) -> Option<String> {
    result.ok()?.as_string()
}

/// Waits for the promise that a host method returned. An exception or a rejection becomes a
/// [`FetchError`].
pub(super) async fn await_host(result: Result<Promise, JsValue>) -> Result<JsValue, FetchError> {
    let promise = result.map_err(|thrown| error_from_thrown(&thrown))?;
    JsFuture::from(promise)
        .await
        .map_err(|thrown| error_from_thrown(&thrown))
}

/// Creates an error of the given kind with the message of a thrown value.
pub(super) fn error_with_kind(kind: FetchErrorKind, thrown: &JsValue) -> FetchError {
    let error: &ErrorLike = thrown.unchecked_ref();
    let reason = optional_string(error.reason())
        .or_else(|| optional_string(error.message()))
        .unwrap_or_else(|| coerce_to_string(thrown));
    FetchError::new(kind, reason)
}

/// Creates an error whose kind follows from the `status` and `code` of a thrown value.
fn error_from_thrown(thrown: &JsValue) -> FetchError {
    use FetchErrorKind::{BadJson, Network, Stalled, Status};

    let error: &ErrorLike = thrown.unchecked_ref();
    let status = error.status().ok().and_then(|status| status.as_f64());
    let Some(status) = status.filter(|&status| status >= 1.0) else {
        return error_with_kind(Network, thrown);
    };
    // Like PouchDB's errors, the plugin's errors have a status even if no response did. For the
    // following codes, that status is only a placeholder.
    let code = optional_string(error.code());
    let kind_without_status = [Stalled, Network, BadJson]
        .into_iter()
        .find(|kind| code.as_deref() == Some(kind.code()));
    match kind_without_status {
        Some(kind) => error_with_kind(kind, thrown),
        None => error_with_kind(Status, thrown).with_status(status as u16),
    }
}
