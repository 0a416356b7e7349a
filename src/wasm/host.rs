//! What the engine needs of its JS side, and the small conversions between the
//! two. Which database a call reaches is the host's business.

use js_sys::{Float64Array, Function, Object, Promise, Reflect, Uint8Array};
use wasm_bindgen::prelude::*;
use web_sys::AbortSignal;

use crate::error::FetchError;
use crate::time::Timestamp;

#[wasm_bindgen]
extern "C" {
    /// See `js/engine/host.js`.
    pub type Host;

    /// The question about these entries, as the other methods know it.
    #[wasm_bindgen(method)]
    pub(super) fn question(
        this: &Host,
        entries: Vec<u32>,
        latest: bool,
        attachments: bool,
        stream: bool,
    ) -> JsValue;

    /// The body of a `_bulk_get`: JSON text.
    #[wasm_bindgen(method)]
    pub(super) fn body(this: &Host, question: &JsValue) -> JsValue;

    /// A request through the user's own handle. `on_queued` is called with `true` when it
    /// enters the host's queue, and with `false` once it has left.
    #[wasm_bindgen(method, catch)]
    pub(super) fn through(
        this: &Host,
        path: &str,
        init: &JsValue,
        accept: &str,
        on_queued: &Function,
    ) -> Result<Promise, JsValue>;

    /// The text of a response; `tick` is called as bytes arrive, and with answers that
    /// came before the rest, which the text is without.
    #[wasm_bindgen(method, catch, js_name = readText)]
    pub(super) fn read_text(
        this: &Host,
        response: &JsValue,
        question: &JsValue,
        tick: &Function,
    ) -> Result<Promise, JsValue>;

    /// Gives the documents of an answer the attachments that it left out, from the
    /// target or one by one; `tick` is called as bytes arrive.
    #[wasm_bindgen(method, catch)]
    pub(super) fn complete(
        this: &Host,
        question: &JsValue,
        answer: &JsValue,
        signal: &AbortSignal,
        tick: &Function,
    ) -> Result<Promise, JsValue>;

    /// Until a browser's page has got to what waits.
    #[wasm_bindgen(method, catch, js_name = yieldToEventLoop)]
    pub(super) fn yield_to_event_loop(this: &Host) -> Result<Promise, JsValue>;

    /// Keeps the documents of an answer, and says of each entry what came; `whole`: of
    /// all that are left.
    #[wasm_bindgen(method, catch)]
    pub(super) fn results(
        this: &Host,
        question: &JsValue,
        answer: &JsValue,
        whole: bool,
    ) -> Result<Float64Array, JsValue>;

    /// The chunks of a response's body, to be asked for one after the other.
    #[wasm_bindgen(method, catch)]
    pub(super) fn chunks(this: &Host, response: &JsValue) -> Result<JsValue, JsValue>;

    /// The next chunk; anything else than a `Uint8Array` is the end.
    #[wasm_bindgen(method, js_name = nextChunk)]
    pub(super) fn next_chunk(this: &Host, chunks: &JsValue) -> Promise;

    /// UTF-8 as a string.
    #[wasm_bindgen(method)]
    pub(super) fn text(this: &Host, bytes: &Uint8Array) -> JsValue;

    /// An attachment begins, with its length; below 0 where the stream gives none.
    #[wasm_bindgen(method)]
    pub(super) fn part(this: &Host, length: f64) -> JsValue;

    /// The next bytes of what [`part`](Self::part) answered.
    #[wasm_bindgen(method)]
    pub(super) fn piece(this: &Host, part: &JsValue, piece: &Uint8Array);

    /// Makes an entry of `_attachments` whole: its bytes, of that encoding.
    #[wasm_bindgen(method, catch)]
    pub(super) fn fill(
        this: &Host,
        entry: &JsValue,
        part: &JsValue,
        encoding: &str,
    ) -> Result<Promise, JsValue>;

    /// Of each document that the target holds, names a leaf as `atts_since`.
    #[wasm_bindgen(method, catch, js_name = nameAncestors)]
    pub(super) fn name_ancestors(this: &Host, question: &JsValue) -> Result<Promise, JsValue>;

    /// Counts an answer and its bytes; `stream`: with attachments.
    #[wasm_bindgen(method)]
    pub(super) fn count(this: &Host, stream: bool, bytes: f64);

    /// Calls after that many ms, unless the function that it returns is called before.
    #[wasm_bindgen(method)]
    pub(super) fn later(this: &Host, call: &Function, ms: f64) -> Function;

    #[wasm_bindgen(js_name = String)]
    pub(super) fn string(value: &JsValue) -> String;

    #[wasm_bindgen(js_name = Number)]
    pub(super) fn number(value: &JsValue) -> f64;

    #[wasm_bindgen(js_namespace = performance, js_name = now)]
    fn performance_now() -> f64;
}

/// ms on a clock that never goes back.
pub(super) fn now() -> Timestamp {
    Timestamp::from_millis(performance_now() as u64)
}

pub(super) fn get(value: &JsValue, name: &str) -> JsValue {
    Reflect::get(value, &name.into()).unwrap_or(JsValue::UNDEFINED)
}

/// A property that is a number, otherwise 0.
pub(super) fn number_of(value: &JsValue, name: &str) -> f64 {
    get(value, name).as_f64().unwrap_or(0.0)
}

pub(super) fn set(object: &JsValue, name: &str, value: &JsValue) {
    // Fails on frozen objects only; the engine made these itself.
    let _ = Reflect::set(object, &name.into(), value);
}

/// What a promise of the engine rejects with.
pub(super) fn rejection(failure: &FetchError) -> JsValue {
    let code = failure.kind.code();
    let kind = code.strip_prefix("fast_sync_").unwrap_or(code);
    let retry_after = failure.retry_after.map(|wait| wait.as_millis() as f64);
    let value = Object::new();
    set(&value, "kind", &kind.into());
    set(&value, "status", &failure.status.unwrap_or(0).into());
    set(&value, "retryAfter", &retry_after.into());
    set(&value, "reason", &failure.reason.as_str().into());
    set(&value, "code", &code.into());
    value.into()
}

/// The words of something that was thrown.
pub(super) fn error_message(thrown: &JsValue) -> String {
    let reason = [get(thrown, "reason"), get(thrown, "message")];
    reason
        .iter()
        .find_map(JsValue::as_string)
        .unwrap_or_else(|| string(thrown))
}
