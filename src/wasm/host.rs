//! Everything that the engine needs from JavaScript. `js/databases/couch/job.ts` implements it, and
//! the TypeScript compiler checks that against these declarations.

use js_sys::{Array, Function, Promise, Uint8Array};
use wasm_bindgen::prelude::*;

use super::interface::{js_interface, js_methods, js_properties};

js_methods! {
    /// The platform's timers.
    interface Clock {
        /// Calls `callback` once after `delay` milliseconds. Returns a function that cancels that.
        fn set_timer as setTimer(
            callback: &Closure<dyn FnMut()> as "() => void",
            delay: f64 as "number",
        ) -> Function as "() => void";
    }
}

js_properties! {
    /// The settings of every job. `JobConfig` in src/config.rs documents them.
    interface JobSettings {
        kind as kind: String as "JobKind['kind']";
        stall_timeout_ms as stallTimeoutMs: f64 as "number";
        round_trip_ms as roundTripMs: f64 as "number";
    }
}

js_properties! {
    /// `Priority` in src/config.rs documents it.
    interface JobPriority {
        is_low_priority as isLowPriority: bool as "boolean";
    }
}

js_properties! {
    /// `DownloadLimits` in src/config.rs documents them.
    interface DownloadLimits {
        concurrency as concurrency: Option<u32> as "number | undefined";
        connections as connections: u32 as "number";
        max_buffer_bytes as maxBufferBytes: f64 as "number";
    }
}

js_properties! {
    /// `ReadSettings` in src/config.rs documents them.
    interface ReadSettings {
        reported_doc_bytes as reportedDocBytes: Option<f64> as "number | undefined";
        is_couchdb as isCouchDB: bool as "boolean";
        allows_multipart as allowsMultipart: bool as "boolean";
        streams_responses as streamsResponses: bool as "boolean";
        streams_results as streamsResults: bool as "boolean";
        max_docs as maxDocs: Option<u32> as "number | undefined";
        max_failures as maxFailures: Option<u32> as "number | undefined";
    }
}

js_methods! {
    /// Runs the commands of one job. `Command` in src/planner/messages.rs documents them. If a
    /// method throws or rejects, or resolves with an unknown name, the engine becomes unusable.
    interface JobHost {
        /// Resolves when the request has ended. Once it may be sent, the host calls `fetch`, unless
        /// it has to use that of the app or of PouchDB.
        fn send as send(
            plan: &JsValue as "RequestPlan",
            fetch: &JsValue as "EngineFetch",
        ) -> Promise as "Promise<HostFailure | undefined>";

        fn cut_off as cutOff(request: u32 as "number") -> () as "void";
        fn probe as probe() -> Promise as "Promise<'responding' | 'refusing' | 'down'>";
        fn disable as disable(method: &JsValue as "RequestMethod") -> () as "void";
        fn fail_item as failItem(item: u32 as "number") -> () as "void";
        fn deliver as deliver(count: u32 as "number") -> () as "void";
        fn fail as fail(cause: u32 as "number") -> () as "void";
    }
}

js_methods! {
    /// Provides a multipart response, and takes its contents. A method may throw or reject.
    interface MultipartHost {
        /// Resolves with the next chunk, or with `undefined` at the end.
        fn read_chunk as readChunk() -> Promise as "Promise<Uint8Array | undefined>";

        /// Starts an attachment of the current document. Returns the function that takes its bytes.
        fn open_attachment as openAttachment(
            headers: &JsValue as "PartHeaders",
        ) -> Function as "(chunk: Uint8Array) => void";

        /// Ends the current document. Throws if `json` is not a document.
        fn end_document as endDocument(json: &Uint8Array as "Uint8Array") -> () as "void";
    }
}

js_properties! {
    /// A failed request. `Failure` in src/error.rs documents it.
    interface HostFailure {
        error_class as errorClass: String as "'network' | 'timeout' | 'invalidResponse' \
            | 'invalidPart' | 'throttled' | 'tooLarge' | 'gatewayError' | 'serverError' \
            | 'rejected' | 'unsupported' | 'expiredToken' | 'permanent' | 'unknown'";
        status as status: Option<u16> as "number | undefined";
        retry_after_ms as retryAfterMs: Option<f64> as "number | undefined";
        has_next_attempt as hasNextAttempt: bool as "boolean";
        backoff_ms as backoffMs: Option<f64> as "number | undefined";
        is_from_app as isFromApp: bool as "boolean";
        kept_bytes as keptBytes: f64 as "number";
    }
}

js_properties! {
    /// What a response says about one item. `Outcome` in src/request.rs documents it.
    interface ItemResult {
        index as index: u32 as "number";
        outcome as outcome: JsValue as "HostStubs | 'missing' | 'omitted' | 'error'";
    }
}

js_properties! {
    /// The attachments that a revision lacks. `Stubs` in src/request.rs documents them.
    interface HostStubs {
        sizes as sizes: Array as "number[]";
        compressible_bytes as compressibleBytes: f64 as "number";
        doc_bytes as docBytes: f64 as "number";
        allows_bulk as allowsBulk: bool as "boolean";
    }
}
