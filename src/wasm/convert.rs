//! Converts between the planner's types and JavaScript values. Inputs are read with getters, and
//! outputs are written with serde, in the shapes of `types.d.ts`.
//!
//! Document bodies are never converted. Another JSON implementation could change large integers,
//! lone surrogates or the order of keys.

use std::time::Duration;

use js_sys::Array;
use serde::Serialize;
use wasm_bindgen::prelude::*;

use super::host::{EngineConfig, HostFailure, Stubs};
use super::http::bulk_get_path;
use crate::config::Config;
use crate::error::{ErrorClass, Failure};
use crate::multipart::AttachmentHeaders;
use crate::planner::CompletedBatch;
use crate::request::{Request, RevisionIndex, RevisionResult, StubSizes};
use crate::time::Timestamp;

pub(super) fn config_from_js(config: &EngineConfig) -> Config {
    let to_timestamp = |millis: f64| Timestamp::from_millis(millis as u64);
    Config {
        max_concurrency: config.max_concurrency(),
        max_buffer_bytes: config.max_buffer_bytes() as u64,
        bulk_get_disabled_until: config.bulk_get_disabled_until().map(to_timestamp),
        allow_multipart: config.allow_multipart(),
        multipart_disabled_until: config.multipart_disabled_until().map(to_timestamp),
        jitter_seed: config.jitter_seed().into(),
    }
}

pub(super) fn failure_from_js(failure: &HostFailure) -> Failure {
    let class = match failure.error_class().as_str() {
        "network" => ErrorClass::Network,
        "timeout" => ErrorClass::Timeout,
        "invalidResponse" => ErrorClass::InvalidResponse,
        "throttled" => ErrorClass::Throttled,
        "tooLarge" => ErrorClass::TooLarge,
        "gatewayError" => ErrorClass::GatewayError,
        "serverError" => ErrorClass::ServerError,
        "rejected" => ErrorClass::Rejected,
        "unsupported" => ErrorClass::Unsupported,
        _ => ErrorClass::Permanent,
    };
    let to_duration = |millis: f64| Duration::from_millis(millis as u64);
    Failure {
        class,
        status: failure.status(),
        retry_after: failure.retry_after_ms().map(to_duration),
    }
}

/// Reads a `RevisionResult[]`.
pub(super) fn results_from_js(results: &JsValue) -> Vec<RevisionResult> {
    let results: &Array = results.unchecked_ref();
    results.iter().map(result_from_js).collect()
}

fn result_from_js(result: JsValue) -> RevisionResult {
    if result.is_object() {
        let stubs: Stubs = result.unchecked_into();
        return RevisionResult::FoundWithStubs(StubSizes {
            doc_bytes: stubs.doc_bytes() as u64,
            attachment_count: stubs.count(),
            attachment_bytes: stubs.bytes() as u64,
        });
    }
    match result.as_string().as_deref() {
        Some("found") => RevisionResult::Found,
        Some("missing") => RevisionResult::Missing,
        _ => RevisionResult::Error,
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct JsPlannedRequest<'a> {
    revisions: &'a [RevisionIndex],
    path: &'a str,
    latest: bool,
    multipart: bool,
    max_response_bytes: f64,
}

/// Creates a `PlannedRequest` object.
pub(super) fn request_to_js(request: &Request) -> JsValue {
    to_js(&JsPlannedRequest {
        revisions: &request.revisions,
        path: &bulk_get_path(request.params),
        latest: request.params.latest,
        multipart: request.params.multipart,
        max_response_bytes: request.max_response_bytes as f64,
    })
}

#[derive(Serialize)]
struct JsCompletedBatch<'a> {
    count: u32,
    missing: &'a [RevisionIndex],
    failed: &'a [RevisionIndex],
}

/// Creates a `CompletedBatch` object.
pub(super) fn batch_to_js(batch: &CompletedBatch) -> JsValue {
    to_js(&JsCompletedBatch {
        count: batch.count,
        missing: &batch.missing,
        failed: &batch.failed,
    })
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct JsPartHeaders<'a> {
    filename: Option<&'a str>,
    content_encoding: Option<&'a str>,
    content_length: Option<f64>,
}

/// Creates a `PartHeaders` object.
pub(super) fn headers_to_js(headers: &AttachmentHeaders) -> JsValue {
    to_js(&JsPartHeaders {
        filename: headers.filename.as_deref(),
        content_encoding: headers.content_encoding.as_deref(),
        content_length: headers.content_length.map(|length| length as f64),
    })
}

fn to_js(value: &impl Serialize) -> JsValue {
    // Only 64-bit integers and maps can fail to serialize, and these types contain neither.
    serde_wasm_bindgen::to_value(value).unwrap_throw()
}
