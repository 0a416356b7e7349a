//! The objects that the engine reads from JavaScript. The TypeScript compiler checks the host
//! against these declarations.

use js_sys::{Array, Function, Promise, Uint8Array};
use wasm_bindgen::prelude::*;

use super::interface::{js_interface, js_methods, js_properties};

js_properties! {
    /// `Settings` in src/settings.rs documents them.
    interface AttemptSettings {
        task as task: JsValue as "'replicate' | 'compare' | 'copy' | 'fetch'";
        is_source_local as isSourceLocal: bool as "boolean";
        is_target_local as isTargetLocal: bool as "boolean";
        is_live as isLive: bool as "boolean";
        files_last as filesLast: bool as "boolean";
        batch_size as batchSize: Option<f64> as "number | undefined";
        batches_limit as batchesLimit: Option<f64> as "number | undefined";
        concurrency as concurrency: Option<f64> as "number | undefined";
        connections as connections: u32 as "number";
        max_buffer_bytes as maxBufferBytes: f64 as "number";
        stall_timeout_ms as stallTimeoutMs: f64 as "number";
        max_failures as maxFailures: Option<f64> as "number | undefined";
        is_main_thread as isMainThread: bool as "boolean";
        has_serial_target as hasSerialTarget: bool as "boolean";
        is_filtered as isFiltered: bool as "boolean";
        has_docs as hasDocs: bool as "boolean";
        heartbeat_ms as heartbeatMs: Option<f64> as "number | undefined";
        server_timeout_ms as serverTimeoutMs: Option<f64> as "number | undefined";
        is_at_zero as isAtZero: bool as "boolean";
        is_target_empty as isTargetEmpty: bool as "boolean";
        is_target_new as isTargetNew: bool as "boolean";
        has_run_before as hasRunBefore: bool as "boolean";
        is_retry as isRetry: bool as "boolean";
        care as care: JsValue as "'none' | 'untilWritten' | 'always'";
        predecessor as predecessor: JsValue as "'none' | 'stuck' | 'advanced'";
    }
}

js_properties! {
    /// `SourceTraits` in src/settings.rs documents them.
    interface SourceTraits {
        is_couchdb as isCouchDB: bool as "boolean";
        has_one_replica as hasOneReplica: bool as "boolean";
        reported_doc_bytes as reportedDocBytes: Option<f64> as "number | undefined";
        allows_multipart as allowsMultipart: bool as "boolean";
        streams_responses as streamsResponses: bool as "boolean";
        streams_results as streamsResults: bool as "boolean";
        has_opaque_fetch as hasOpaqueFetch: bool as "boolean";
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
        error_class as errorClass: JsValue as "'network' | 'timeout' | 'invalidResponse' \
            | 'invalidPart' | 'throttled' | 'tooLarge' | 'gatewayError' | 'serverError' \
            | 'rejected' | 'unsupported' | 'expiredToken' | 'permanent' | 'fatal' | 'unknown'";
        status as status: Option<f64> as "number | undefined";
        retry_after_ms as retryAfterMs: Option<f64> as "number | undefined";
        has_next_attempt as hasNextAttempt: bool as "boolean";
        backoff_ms as backoffMs: Option<f64> as "number | undefined";
        is_from_app as isFromApp: bool as "boolean";
        kept_bytes as keptBytes: f64 as "number";
    }
}

js_properties! {
    /// The attachments that a revision lacks. `Stubs` in src/request.rs documents them.
    interface HostStubs {
        sizes as sizes: Array as "number[]";
        compressible_bytes as compressibleBytes: f64 as "number";
        doc_bytes as docBytes: f64 as "number";
        allows_bulk as allowsBulk: bool as "boolean";
        is_large as isLarge: bool as "boolean";
    }
}
