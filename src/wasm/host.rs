//! Everything that the engine needs from JavaScript. `js/download/engine/` implements it, and the
//! TypeScript compiler checks that against these declarations.

use js_sys::{Function, Promise, Uint8Array};
use wasm_bindgen::prelude::*;

use super::interface::{js_interface, js_methods, js_properties};

js_properties! {
    /// The engine's settings. Points in time are values of `performance.now()`.
    interface EngineConfig {
        /// Maximum number of requests in flight.
        max_concurrency as maxConcurrency: u32 as "number";
        /// Maximum size of the documents that are prefetched or being written.
        max_buffer_bytes as maxBufferBytes: f64 as "number";
        /// Until this time, the engine sends no requests and reports all revisions as failed.
        bulk_get_disabled_until as bulkGetDisabledUntil: Option<f64> as "number | undefined";
        /// Whether the host can read multipart responses.
        allow_multipart as allowMultipart: bool as "boolean";
        /// Until this time, the engine does not request multipart responses.
        multipart_disabled_until as multipartDisabledUntil: Option<f64> as "number | undefined";
        /// Seed for the jitter of retry delays, an integer from 0 to 2^32 - 1.
        jitter_seed as jitterSeed: u32 as "number";
    }
}

js_methods! {
    /// Holds all document IDs and bodies. If a method throws, the engine becomes unusable.
    interface Host {
        /// Creates the host's side of a request, without sending it.
        fn create_request as createRequest(
            plan: &JsValue as "PlannedRequest",
        ) -> HostRequest as "HostRequest";

        /// Calls `callback` once after `delay` milliseconds. Returns a function that cancels that.
        fn set_timer as setTimer(
            callback: &Closure<dyn FnMut()> as "() => void",
            delay: f64 as "number",
        ) -> Function as "() => void";
    }
}

js_methods! {
    /// One `_bulk_get` request. The engine sends it, reads the response as JSON or in chunks, and
    /// finishes it. A method fails the request by throwing or rejecting, as it must if no data
    /// arrives for too long. No callback may be called after `finish`.
    interface HostRequest {
        /// Resolves with the `Content-Type` of a successful response. Once the request may be sent,
        /// the host calls `fetch`, unless it has to use that of the app or of PouchDB.
        fn send as send(
            fetch: &JsValue as "EngineFetch",
        ) -> Promise as "Promise<string | undefined>";

        /// Stores the documents of a JSON response. Calls `progress` with the size of each chunk,
        /// and `deliver` with the results for the next revisions. Rejects after cutting it off.
        fn read_json as readJson(
            progress: &Closure<dyn Fn(f64)> as "(bytes: number) => void",
            deliver: &Closure<dyn Fn(JsValue)> as "(results: RevisionResult[]) => void",
        ) -> Promise as "Promise<void>";

        /// Resolves with the next chunk of a multipart response, or with `undefined` at its end.
        fn read_chunk as readChunk() -> Promise as "Promise<Uint8Array | undefined>";

        /// Starts an attachment of the current document. Returns the function that takes its bytes.
        fn open_attachment as openAttachment(
            headers: &JsValue as "PartHeaders",
        ) -> Function as "(chunk: Uint8Array) => void";

        /// Ends the current document, and resolves when its attachments are stored. Throws at once
        /// if `json` is not a document.
        fn store_attachments as storeAttachments(
            json: &Uint8Array as "Uint8Array",
        ) -> Promise as "Promise<void>";

        /// Ends the request. If it has `failed`, aborts it and classifies `cause`, which is what
        /// another method has thrown, or the code of a multipart error. Must not throw.
        fn finish as finish(
            failed: bool as "boolean",
            cause: &JsValue as "unknown",
        ) -> Option<HostFailure> as "HostFailure | undefined";
    }
}

js_properties! {
    /// A failed request, as the host has classified it.
    interface HostFailure {
        /// Decides whether and how the engine retries.
        error_class as errorClass: String as "'network' | 'timeout' | 'invalidResponse' \
            | 'throttled' | 'tooLarge' | 'gatewayError' | 'serverError' | 'rejected' \
            | 'unsupported' | 'permanent' | 'unknown'";
        /// The HTTP status, if there was a valid response.
        status as status: Option<u16> as "number | undefined";
        /// The delay that the response's `Retry-After` header asks for.
        retry_after_ms as retryAfterMs: Option<f64> as "number | undefined";
    }
}

js_properties! {
    /// The attachment stubs of a document, if the host needs the data of all of them.
    interface Stubs {
        /// The number of attachments.
        count as count: u32 as "number";
        /// Their total size in bytes.
        bytes as bytes: f64 as "number";
        /// The size of the document without their data, in bytes.
        doc_bytes as docBytes: f64 as "number";
    }
}
