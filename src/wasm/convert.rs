//! Converts between the planner's types and JavaScript values. Inputs are read with getters, and
//! outputs are written with serde, in the shapes of `types.d.ts`. Its deserializer would add the
//! formatting of floats to the engine.
//!
//! A name that the declarations do not list is an error.
//!
//! Document bodies are never converted. Another JSON implementation could change large integers,
//! lone surrogates or the order of keys.

use std::time::Duration;

use serde::Serialize;
use wasm_bindgen::prelude::*;

use super::host::{self, HostFailure, HostStubs, ItemResult, JobSettings};
use crate::config::{DownloadLimits, JobConfig, Kind, Priority, ReadSettings};
use crate::error::{ErrorClass, Failure, Health};
use crate::multipart::AttachmentHeaders;
use crate::request::{ItemIndex, Lookup, Method, Outcome, Request, Stubs};

pub(super) fn config_from_js(settings: &JobSettings) -> Result<JobConfig, JsError> {
    let kind = match settings.kind().as_str() {
        "diff" => Kind::Diff,
        "read" => Kind::Read(read_settings_from_js(settings.unchecked_ref())),
        "attachment" => Kind::Attachment(limits_from_js(settings.unchecked_ref())),
        "write" => Kind::Write(priority_from_js(settings.unchecked_ref())),
        "postOnce" => Kind::PostOnce,
        "single" => Kind::Single,
        name => return Err(unknown_name("kind of job", name)),
    };
    Ok(JobConfig {
        kind,
        stall_timeout: to_duration(settings.stall_timeout_ms()),
        round_trip: to_duration(settings.round_trip_ms()),
    })
}

fn read_settings_from_js(settings: &host::ReadSettings) -> ReadSettings {
    ReadSettings {
        limits: limits_from_js(settings.unchecked_ref()),
        reported_doc_bytes: settings.reported_doc_bytes().map(to_bytes),
        max_docs: settings.max_docs(),
        is_couchdb: settings.is_couchdb(),
        allows_multipart: settings.allows_multipart(),
        streams_responses: settings.streams_responses(),
        streams_results: settings.streams_results(),
        max_failures: settings.max_failures(),
    }
}

fn limits_from_js(limits: &host::DownloadLimits) -> DownloadLimits {
    DownloadLimits {
        priority: priority_from_js(limits.unchecked_ref()),
        concurrency: limits.concurrency(),
        connections: limits.connections(),
        max_buffer_bytes: limits.max_buffer_bytes() as u64,
    }
}

fn priority_from_js(priority: &host::JobPriority) -> Priority {
    if priority.is_low_priority() {
        Priority::Low
    } else {
        Priority::Normal
    }
}

/// Reads a `HostFailure | undefined`.
pub(super) fn failure_from_js(failure: JsValue) -> Result<Option<Failure>, JsError> {
    if failure.is_undefined() {
        return Ok(None);
    }
    let failure: HostFailure = failure.unchecked_into();
    let class = match failure.error_class().as_str() {
        "network" => ErrorClass::Network,
        "timeout" => ErrorClass::Timeout,
        "invalidPart" => ErrorClass::InvalidPart,
        "throttled" => ErrorClass::Throttled,
        "tooLarge" => ErrorClass::TooLarge,
        "gatewayError" => ErrorClass::GatewayError,
        "serverError" => ErrorClass::ServerError,
        "rejected" => ErrorClass::Rejected,
        "unsupported" => ErrorClass::Unsupported,
        "expiredToken" => ErrorClass::ExpiredToken,
        "permanent" => ErrorClass::Permanent,
        // An `unknown` error has neither a status nor a code, and may be temporary.
        "invalidResponse" | "unknown" => ErrorClass::InvalidResponse,
        name => return Err(unknown_name("class of error", name)),
    };
    Ok(Some(Failure {
        class,
        status: failure.status(),
        retry_after: failure.retry_after_ms().map(to_duration),
        has_next_attempt: failure.has_next_attempt(),
        backoff: failure.backoff_ms().map(to_duration),
        is_from_app: failure.is_from_app(),
        kept_bytes: to_bytes(failure.kept_bytes()),
    }))
}

pub(super) fn health_from_js(health: &JsValue) -> Result<Health, JsError> {
    match health.as_string().unwrap_or_default().as_str() {
        "responding" => Ok(Health::Responding),
        "refusing" => Ok(Health::Refusing),
        "down" => Ok(Health::Down),
        name => Err(unknown_name("result of a probe", name)),
    }
}

pub(super) fn lookup_from_js(name: &str) -> Result<Lookup, JsError> {
    match name {
        "preflight" => Ok(Lookup::Preflight),
        "uploadBases" => Ok(Lookup::UploadBases),
        "attachmentEncodings" => Ok(Lookup::AttachmentEncodings),
        "attachmentData" => Ok(Lookup::AttachmentData),
        name => Err(unknown_name("lookup", name)),
    }
}

/// Reads a size in bytes.
pub(super) fn size_from_js(size: JsValue) -> u64 {
    size.as_f64().map_or(0, to_bytes)
}

/// Reads an `ItemResult`.
pub(super) fn result_from_js(result: JsValue) -> Result<(ItemIndex, Outcome), JsError> {
    let result: ItemResult = result.unchecked_into();
    let value = result.outcome();
    let outcome = match value.as_string().as_deref() {
        None => Outcome::Stubs(stubs_from_js(value.unchecked_ref())),
        Some("missing") => Outcome::Missing,
        Some("omitted") => Outcome::Omitted,
        Some("error") => Outcome::Error,
        Some(name) => return Err(unknown_name("outcome", name)),
    };
    Ok((result.index(), outcome))
}

fn stubs_from_js(stubs: &HostStubs) -> Stubs {
    Stubs {
        sizes: stubs.sizes().iter().map(size_from_js).collect(),
        compressible_bytes: to_bytes(stubs.compressible_bytes()),
        doc_bytes: to_bytes(stubs.doc_bytes()),
        allows_bulk: stubs.allows_bulk(),
    }
}

fn unknown_name(category: &str, name: &str) -> JsError {
    JsError::new(&(String::from("unknown ") + category + ": " + name))
}

/// A server can declare any size. Limiting it to 32 bits keeps the planner's sums from overflowing.
fn to_bytes(bytes: f64) -> u64 {
    u64::from(bytes as u32)
}

fn to_duration(millis: f64) -> Duration {
    Duration::from_millis(millis as u64)
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct JsRequestPlan<'a> {
    id: u32,
    method: Method,
    items: &'a [ItemIndex],
    attachment: Option<u32>,
    bulk_get_path: Option<String>,
    timeout_ms: f64,
    max_response_bytes: Option<f64>,
}

/// Creates a `RequestPlan` object.
pub(super) fn request_to_js(request: &Request) -> JsValue {
    to_js(&JsRequestPlan {
        id: request.id.0,
        method: request.method,
        items: &request.items,
        attachment: request.attachment,
        bulk_get_path: request.bulk_get_path(),
        timeout_ms: request.timeout.as_millis() as f64,
        max_response_bytes: request.max_response_bytes.map(|bytes| bytes as f64),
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

pub(super) fn to_js(value: &impl Serialize) -> JsValue {
    // Only 64-bit integers and maps can fail to serialize, and these types contain neither.
    serde_wasm_bindgen::to_value(value).unwrap_throw()
}
