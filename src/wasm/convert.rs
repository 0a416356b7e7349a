//! Converts between the planner's types and JavaScript values. Each `Js*` type has a TypeScript
//! declaration in `types.d.ts`, and the two must be changed together.
//!
//! Document bodies are never converted. Another JSON implementation could change large integers,
//! lone surrogates or the order of keys.

use std::time::Duration;

use js_sys::{Array, Object};
use serde::de::value::MapDeserializer;
use serde::{Deserialize, Serialize};
use serde_wasm_bindgen::{Deserializer, Error};
use wasm_bindgen::prelude::*;

use super::http::{Endpoint, Transport};
use crate::config::{Config, ServerType};
use crate::error::FetchError;
use crate::planner::{CompletedBatch, Planner};
use crate::request::{AttachmentMode, BulkGetParams, RevisionIndex, RevisionResult};
use crate::time::Timestamp;

/// `EngineConfig` in TypeScript. Sizes and times are `f64` because they may have fractions.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct JsConfig {
    base_url: String,
    headers: Vec<(String, String)>,
    use_host_fetch: bool,
    fixed_query: Option<String>,
    max_concurrency: Option<u32>,
    max_buffer_bytes: Option<f64>,
    stall_timeout_ms: Option<f64>,
    abort_grace_period_ms: Option<f64>,
    bulk_get_disabled_until: Option<f64>,
    allow_multipart: Option<bool>,
    multipart_disabled_until: Option<f64>,
    jitter_seed: Option<u32>,
}

/// Reads an `EngineConfig`. Optional fields that are absent or `undefined` get their defaults.
pub(super) fn config_from_js(value: &JsValue) -> Result<(Config, Endpoint), Error> {
    // `serde_wasm_bindgen::from_value` looks up only the fields that a struct declares, so it would
    // never notice an unknown one. Deserializing from the object's entries does.
    let entries = Object::entries(value.unchecked_ref::<Object>());
    let fields = entries.iter().map(|entry| {
        let entry: Array = entry.unchecked_into();
        (
            Deserializer::from(entry.get(0)),
            Deserializer::from(entry.get(1)),
        )
    });
    let settings = JsConfig::deserialize(MapDeserializer::new(fields))?;

    let to_duration = |millis: f64| Duration::from_millis(millis as u64);
    let to_timestamp = |millis: f64| Timestamp::from_millis(millis as u64);
    let defaults = Config::default();
    let config = Config {
        max_concurrency: settings.max_concurrency.unwrap_or(defaults.max_concurrency),
        max_buffer_bytes: settings
            .max_buffer_bytes
            .map_or(defaults.max_buffer_bytes, |bytes| bytes as u64),
        stall_timeout: settings
            .stall_timeout_ms
            .map_or(defaults.stall_timeout, to_duration),
        abort_grace_period: settings.abort_grace_period_ms.map(to_duration),
        bulk_get_disabled_until: settings.bulk_get_disabled_until.map(to_timestamp),
        allow_multipart: settings.allow_multipart.unwrap_or(defaults.allow_multipart),
        multipart_disabled_until: settings.multipart_disabled_until.map(to_timestamp),
        jitter_seed: settings.jitter_seed.map_or(defaults.jitter_seed, u64::from),
    };
    let transport = if settings.use_host_fetch {
        Transport::HostFetch
    } else {
        Transport::GlobalFetch {
            base_url: settings.base_url,
            headers: settings.headers,
        }
    };
    let endpoint = Endpoint {
        transport,
        fixed_query: settings.fixed_query,
    };
    Ok((config, endpoint))
}

/// Reads a `ServerType`.
pub(super) fn server_type_from_js(value: &JsValue) -> Result<ServerType, Error> {
    match value.as_string().as_deref() {
        Some("couchdb") => Ok(ServerType::CouchDb),
        Some("other") => Ok(ServerType::Other),
        _ => Err(Error::new("the server type must be `couchdb` or `other`")),
    }
}

#[wasm_bindgen]
extern "C" {
    /// `RevisionResult` in TypeScript: a string, or an object with `foundWithAttachments`.
    type JsRevisionResult;

    #[wasm_bindgen(method, getter, js_name = foundWithAttachments)]
    fn found_with_attachments(this: &JsRevisionResult) -> JsAttachmentDetails;

    /// The value of `foundWithAttachments`.
    type JsAttachmentDetails;

    #[wasm_bindgen(method, getter, js_name = omittedBytes)]
    fn omitted_bytes(this: &JsAttachmentDetails) -> JsValue;
}

/// Reads a `RevisionResult[]`.
///
/// Any other value is a bug in the host, and traps. Continuing could assign later results to the
/// wrong revisions.
///
/// This does not use serde, whose code for reading enums would add 1 kB after gzip.
pub(super) fn results_from_js(value: JsValue) -> Vec<RevisionResult> {
    let js_results: &Array = value.dyn_ref().unwrap_throw();
    let mut results = Vec::new();
    for js_result in js_results.iter() {
        results.push(result_from_js(js_result.unchecked_ref()).unwrap_throw());
    }
    results
}

/// Reads a `RevisionResult`. Returns `None` or throws if `result` is anything else.
fn result_from_js(result: &JsRevisionResult) -> Option<RevisionResult> {
    match result.as_string().as_deref() {
        Some("found") => Some(RevisionResult::Found),
        Some("missing") => Some(RevisionResult::Missing),
        Some("error") => Some(RevisionResult::Error),
        Some("attachmentError") => Some(RevisionResult::AttachmentError),
        Some(_) => None,
        None => {
            let omitted_bytes = result.found_with_attachments().omitted_bytes().as_f64()? as u64;
            Some(RevisionResult::FoundWithAttachments { omitted_bytes })
        }
    }
}

/// `BulkGetParams` in TypeScript.
#[derive(Serialize)]
struct JsBulkGetParams {
    latest: bool,
    attachments: JsAttachmentMode,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
enum JsAttachmentMode {
    Stubs,
    Multipart,
    Separate,
}

/// Creates a `BulkGetParams` object.
pub(super) fn params_to_js(params: BulkGetParams) -> JsValue {
    to_js(&JsBulkGetParams {
        latest: params.latest,
        attachments: match params.attachments {
            AttachmentMode::Stubs => JsAttachmentMode::Stubs,
            AttachmentMode::Multipart => JsAttachmentMode::Multipart,
            AttachmentMode::Separate => JsAttachmentMode::Separate,
        },
    })
}

/// `CompletedBatch` in TypeScript.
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

/// `EngineStats` in TypeScript.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct JsStats {
    failures: f64,
    retries: f64,
    request_time_ms: f64,
    peak_buffer_bytes: f64,
    multipart_disabled_until: Option<f64>,
}

/// Creates an `EngineStats` object.
pub(super) fn stats_to_js(planner: &Planner) -> JsValue {
    let stats = planner.stats();
    to_js(&JsStats {
        failures: stats.failures as f64,
        retries: stats.retries as f64,
        request_time_ms: stats.request_time.as_millis() as f64,
        peak_buffer_bytes: stats.peak_buffer_bytes as f64,
        multipart_disabled_until: planner
            .multipart_disabled_until()
            .map(|until| until.as_millis() as f64),
    })
}

/// `EngineError` in TypeScript.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct JsEngineError<'a> {
    kind: &'static str,
    code: &'static str,
    status: Option<u16>,
    retry_after_ms: Option<f64>,
    reason: &'a str,
}

/// Creates an `EngineError` object.
pub(super) fn error_to_js(error: &FetchError) -> JsValue {
    let code = error.kind.code();
    to_js(&JsEngineError {
        kind: code.strip_prefix("fast_sync_").unwrap_or(code),
        code,
        status: error.status,
        retry_after_ms: error.retry_after.map(|delay| delay.as_millis() as f64),
        reason: &error.reason,
    })
}

/// The JSON form of a `_bulk_get` response, which the host receives as an `unknown` body.
#[derive(Serialize)]
struct BulkGetBody<'a> {
    results: &'a [BulkGetResult],
}

/// One element of `results` in a `_bulk_get` response.
#[derive(Serialize)]
pub(super) struct BulkGetResult {
    #[serde(with = "serde_wasm_bindgen::preserve")]
    pub(super) id: JsValue,
    pub(super) docs: [BulkGetItem; 1],
}

/// `{ ok: document }` or `{ error: details }`. The inner object is passed by reference, unchanged.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum BulkGetItem {
    Ok(#[serde(with = "serde_wasm_bindgen::preserve")] JsValue),
    Error(#[serde(with = "serde_wasm_bindgen::preserve")] JsValue),
}

/// Creates the object that `_bulk_get` would have returned for `results` in JSON form.
pub(super) fn bulk_get_body_to_js(results: &[BulkGetResult]) -> JsValue {
    to_js(&BulkGetBody { results })
}

fn to_js(value: &impl Serialize) -> JsValue {
    // Only 64-bit integers and maps can fail to serialize, and these types contain neither.
    serde_wasm_bindgen::to_value(value).unwrap_throw()
}
