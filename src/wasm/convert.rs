//! Converts between the engine's types and JavaScript values. Inputs are read with getters, and
//! outputs are written with serde, in the shapes of `types.d.ts`. Its deserializer would add the
//! formatting of floats to the engine.

use js_sys::Array;
use serde::{Serialize, Serializer};
use wasm_bindgen::prelude::*;

use super::host::{self, AttemptSettings, HostFailure, HostStubs};
use crate::error::{ErrorClass, Failure, Health};
use crate::messages::{Finding, PassId, Position, Report};
use crate::multipart::AttachmentHeaders;
use crate::request::{Item, Lookup, Method, Outcome, PageKind, PageRequest, Request, Side, Stubs};
use crate::settings::{
    Care, FeedSettings, Limits, Predecessor, Settings, SourceTraits, Start, Task,
};
use crate::time::Duration;

/// Returns the value for a name. `names` lists them in the order of `values`, separated by spaces.
/// TypeScript checks the names, so an unknown one is a bug, which stops the engine.
fn by_name<T: Clone>(name: &JsValue, names: &str, values: &[T]) -> T {
    values[index_of(name, names)].clone()
}

fn index_of(name: &JsValue, names: &str) -> usize {
    let name = name.as_string().unwrap_or_default();
    let mut candidates = names.as_bytes().split(|&byte| byte == b' ');
    candidates
        .position(|candidate| candidate == name.as_bytes())
        .unwrap_or_else(|| wasm_bindgen::throw_str("unknown name"))
}

pub(super) fn settings_from_js(settings: &AttemptSettings) -> Settings {
    let tasks = [Task::Replicate, Task::Compare, Task::Copy, Task::Fetch];
    let cares = [Care::None, Care::UntilWritten, Care::Always];
    let predecessors = [Predecessor::None, Predecessor::Stuck, Predecessor::Advanced];
    Settings {
        task: by_name(&settings.task(), "replicate compare copy fetch", &tasks),
        is_source_local: settings.is_source_local(),
        is_target_local: settings.is_target_local(),
        is_live: settings.is_live(),
        files_last: settings.files_last(),
        limits: Limits {
            batch_size: settings.batch_size().map(to_count),
            batches_limit: settings.batches_limit().map(to_count),
            concurrency: settings.concurrency().map(|count| count as u32),
            connections: settings.connections(),
            max_buffer_bytes: settings.max_buffer_bytes() as u64,
            stall_timeout: to_duration(settings.stall_timeout_ms()),
            max_failures: settings.max_failures().map(|count| count as u32),
            is_main_thread: settings.is_main_thread(),
            has_serial_target: settings.has_serial_target(),
        },
        feed: FeedSettings {
            is_filtered: settings.is_filtered(),
            has_docs: settings.has_docs(),
            heartbeat: settings.heartbeat_ms().map(to_duration),
            server_timeout: settings.server_timeout_ms().map(to_duration),
        },
        start: Start {
            is_at_zero: settings.is_at_zero(),
            is_target_empty: settings.is_target_empty(),
            is_target_new: settings.is_target_new(),
            has_run_before: settings.has_run_before(),
            is_retry: settings.is_retry(),
            care: by_name(&settings.care(), "none untilWritten always", &cares),
            predecessor: by_name(
                &settings.predecessor(),
                "none stuck advanced",
                &predecessors,
            ),
        },
    }
}

/// A local source or a list has no traits.
pub(super) fn traits_from_js(traits: &host::SourceTraits) -> SourceTraits {
    if traits.is_undefined() {
        return SourceTraits::default();
    }
    SourceTraits {
        is_couchdb: traits.is_couchdb(),
        has_one_replica: traits.has_one_replica(),
        reported_doc_bytes: traits.reported_doc_bytes().map(to_bytes),
        allows_multipart: traits.allows_multipart(),
        streams_responses: traits.streams_responses(),
        streams_results: traits.streams_results(),
        has_opaque_fetch: traits.has_opaque_fetch(),
    }
}

pub(super) fn failure_from_js(failure: &HostFailure) -> Failure {
    let names = "network timeout invalidResponse invalidPart throttled tooLarge gatewayError \
        serverError rejected unsupported expiredToken permanent fatal unknown";
    let classes = [
        ErrorClass::Network,
        ErrorClass::Timeout,
        ErrorClass::InvalidResponse,
        ErrorClass::InvalidPart,
        ErrorClass::Throttled,
        ErrorClass::TooLarge,
        ErrorClass::GatewayError,
        ErrorClass::ServerError,
        ErrorClass::Rejected,
        ErrorClass::Unsupported,
        ErrorClass::ExpiredToken,
        ErrorClass::Permanent,
        ErrorClass::Fatal,
        // An error with neither a status nor a code may be temporary.
        ErrorClass::InvalidResponse,
    ];
    Failure {
        class: by_name(&failure.error_class(), names, &classes),
        status: failure.status().map(|status| status as u16),
        retry_after: failure.retry_after_ms().map(to_duration),
        has_next_attempt: failure.has_next_attempt(),
        backoff: failure.backoff_ms().map(to_duration),
        is_from_app: failure.is_from_app(),
        kept_bytes: to_bytes(failure.kept_bytes()),
    }
}

pub(super) fn health_from_js(name: &JsValue) -> Health {
    by_name(
        name,
        "responding refusing down",
        &[Health::Responding, Health::Refusing, Health::Down],
    )
}

pub(super) fn side_from_js(name: &JsValue) -> Side {
    by_name(name, "source target", &[Side::Source, Side::Target])
}

pub(super) fn pass_from_js(name: &JsValue) -> PassId {
    by_name(name, "first second", &[PassId::First, PassId::Second])
}

pub(super) fn lookup_from_js(name: &JsValue) -> Lookup {
    let lookups = [
        Lookup::Preflight,
        Lookup::UploadBases,
        Lookup::AttachmentEncodings,
        Lookup::AttachmentData,
    ];
    by_name(
        name,
        "preflight uploadBases attachmentEncodings attachmentData",
        &lookups,
    )
}

pub(super) fn report_from_js(name: &JsValue, positions: Vec<Position>) -> Report {
    let names = "edited largeFile unreadable withheld dropsFiles takesAway denied atFault";
    let findings = [
        Finding::Edited,
        Finding::LargeFile,
        Finding::Unreadable,
        Finding::Withheld,
        Finding::DropsFiles,
        Finding::TakesAway,
        Finding::Denied,
        Finding::AtFault,
    ];
    match name.as_string().unwrap_or_default().as_str() {
        "done" => Report::Done,
        "failed" => Report::Failed(positions),
        "unstaged" => Report::Unstaged,
        _ => Report::Found(by_name(name, names, &findings), positions),
    }
}

pub(super) fn outcomes_from_js(values: &Array) -> Vec<(usize, Outcome)> {
    let named = [
        Outcome::Done,
        Outcome::Lacking,
        Outcome::Missing,
        Outcome::Omitted,
        Outcome::Error,
    ];
    let mut outcomes: Vec<(usize, Outcome)> = Vec::new();
    let mut previous = JsValue::UNDEFINED;
    for (position, value) in values.iter().enumerate() {
        let outcome = match outcomes.last() {
            _ if value.is_undefined() => continue,
            // Most outcomes equal their neighbor, and copying a name into the engine is slow.
            Some((_, outcome)) if value == previous => outcome.clone(),
            _ if value.is_object() => Outcome::Stubs(stubs_from_js(value.unchecked_ref())),
            _ => by_name(&value, "done lacking missing omitted error", &named),
        };
        outcomes.push((position, outcome));
        previous = value;
    }
    outcomes
}

fn stubs_from_js(stubs: &HostStubs) -> Stubs {
    let to_size = |size: JsValue| size.as_f64().map_or(0, to_bytes);
    Stubs {
        sizes: stubs.sizes().iter().map(to_size).collect(),
        compressible_bytes: to_bytes(stubs.compressible_bytes()),
        doc_bytes: to_bytes(stubs.doc_bytes()),
        allows_bulk: stubs.allows_bulk(),
        is_large: stubs.is_large(),
    }
}

/// A server can declare any size. Limiting it to 32 bits keeps the engine's sums from overflowing.
fn to_bytes(bytes: f64) -> u64 {
    u64::from(bytes as u32)
}

/// The same for the app's counts, of which the engine adds a few.
fn to_count(count: f64) -> usize {
    (count as usize).min(i32::MAX as usize / 2)
}

pub(super) fn to_duration(millis: f64) -> Duration {
    Duration::from_millis(1).mul_f64(millis)
}

fn to_millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1_000.0
}

impl Serialize for Request {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        #[serde(rename_all = "camelCase")]
        struct RequestPlan<'a> {
            id: u32,
            method: Method,
            items: &'a Vec<Item>,
            attachment: Option<u32>,
            bulk_get_path: Option<String>,
            timeout_ms: f64,
            max_response_bytes: Option<f64>,
            max_upload_bytes: Option<f64>,
        }
        let plan = RequestPlan {
            id: self.id,
            method: self.method,
            items: &self.items,
            attachment: self.attachment,
            bulk_get_path: self.bulk_get_path(),
            timeout_ms: to_millis(self.timeout),
            max_response_bytes: self.max_response_bytes.map(|bytes| bytes as f64),
            max_upload_bytes: self.max_upload_bytes.map(|bytes| bytes as f64),
        };
        plan.serialize(serializer)
    }
}

impl Serialize for PageRequest {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        #[serde(rename_all = "camelCase")]
        struct PagePlan {
            kind: PageKind,
            limit: f64,
            seq_interval: Option<f64>,
            early_rows: Option<f64>,
            max_bytes: Option<f64>,
            timeout_ms: f64,
            server_timeout_ms: Option<f64>,
            has_uncovered_changes: bool,
        }
        let plan = PagePlan {
            kind: self.kind,
            limit: self.limit as f64,
            seq_interval: self.seq_interval.map(|rows| rows as f64),
            early_rows: self.early_rows.map(|rows| rows as f64),
            max_bytes: self.max_bytes.map(|bytes| bytes as f64),
            timeout_ms: to_millis(self.timeout),
            server_timeout_ms: self.server_timeout.map(to_millis),
            has_uncovered_changes: self.has_uncovered_changes,
        };
        plan.serialize(serializer)
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct PartHeaders<'a> {
    filename: Option<&'a str>,
    content_encoding: Option<&'a str>,
    content_length: Option<f64>,
}

pub(super) fn headers_to_js(headers: &AttachmentHeaders) -> JsValue {
    to_js(&PartHeaders {
        filename: headers.filename.as_deref(),
        content_encoding: headers.content_encoding.as_deref(),
        content_length: headers.content_length.map(|length| length as f64),
    })
}

pub(super) fn to_js(value: &impl Serialize) -> JsValue {
    // Only maps and integers beyond 53 bits can fail to serialize, and these types have neither.
    serde_wasm_bindgen::to_value(value).unwrap_throw()
}
