//! The WebAssembly interface. It only converts: `js/transfer/driver.ts` runs the event loop.

#![expect(unreachable_pub, reason = "wasm-bindgen only exports public functions")]

mod convert;
mod host;
mod http;
mod interface;
mod multipart_reader;

use js_sys::{Array, Promise};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::future_to_promise;

use self::convert::to_duration;
use self::host::{AttemptSettings, HostFailure, MultipartHost, SourceTraits};
use crate::attempt;
use crate::link::SharedLink;
use crate::messages::{Event, Listing, PageEnd, Report, Response, RowFlags, StagedDocument};
use crate::retry_policy::repeat_delay;
use crate::time::Timestamp;

#[wasm_bindgen(typescript_custom_section)]
const TYPESCRIPT_DECLARATIONS: &str = include_str!("wasm/types.d.ts");

/// Options for the TLSF allocator, which is 3 kB smaller after gzip than Rust's default one.
struct SmallAllocator;

impl rlsf::GlobalTlsfOptions for SmallAllocator {
    // Chunks of multipart responses vary in size, so freed blocks must merge across memory pools.
    const COALESCE_POOLS: bool = true;
    const ENABLE_REALLOCATION: bool = false;
}

#[global_allocator]
static ALLOCATOR: rlsf::GlobalTlsf<SmallAllocator> = rlsf::GlobalTlsf::new();

#[wasm_bindgen]
extern "C" {
    #[wasm_bindgen(js_namespace = performance, js_name = now)]
    fn performance_now() -> f64;
}

fn now() -> Timestamp {
    Timestamp::from_millis(performance_now() as u64)
}

/// What the engine has learned about one database.
#[wasm_bindgen]
#[derive(Default)]
pub struct Link(SharedLink);

#[wasm_bindgen]
impl Link {
    /// Creates a link of which nothing is known.
    #[wasm_bindgen(constructor)]
    pub fn new() -> Link {
        Link::default()
    }

    /// Records the shortest round trip so far.
    #[wasm_bindgen(js_name = setRoundTrip)]
    pub fn set_round_trip(&self, millis: f64) {
        self.0.borrow_mut().round_trip = to_duration(millis);
    }
}

/// One attempt. Its methods are the events of src/messages.rs, which documents them. Call `free`
/// at the end.
#[wasm_bindgen]
pub struct Attempt(attempt::Attempt);

#[wasm_bindgen]
impl Attempt {
    /// `seed` randomizes the delays of retries.
    #[wasm_bindgen(constructor)]
    pub fn new(
        #[wasm_bindgen(unchecked_param_type = "AttemptSettings")] settings: &AttemptSettings,
        source: &Link,
        target: &Link,
        seed: u32,
    ) -> Attempt {
        let settings = convert::settings_from_js(settings);
        let (source, target) = (source.0.clone(), target.0.clone());
        Attempt(attempt::Attempt::new(settings, source, target, seed.into()))
    }

    #[wasm_bindgen(unchecked_return_type = "Instruction | undefined")]
    pub fn poll(&mut self) -> JsValue {
        convert::to_js(&self.0.poll(now()))
    }

    /// Returns when to poll again, as a value of `performance.now()`, or `Infinity`.
    pub fn deadline(&self) -> f64 {
        self.0
            .poll_timeout()
            .map_or(f64::INFINITY, |time| time.as_millis() as f64)
    }

    pub fn confirmed(&mut self) {
        self.handle(Event::Confirmed);
    }

    pub fn outage(&mut self) {
        self.handle(Event::Outage);
    }

    pub fn woken(&mut self) {
        self.handle(Event::Woken);
    }

    /// `rows` has two numbers for each row: its flags and its size.
    pub fn listed(
        &mut self,
        rows: &[u32],
        scanned_count: usize,
        bytes: u32,
        pending: Option<usize>,
        has_index: bool,
    ) {
        let rows = rows.as_chunks().0.iter();
        self.handle(Event::Listed(Listing {
            rows: rows
                .map(|&[flags, size]| (RowFlags(flags as u8), size))
                .collect(),
            scanned_count,
            bytes: bytes.into(),
            pending,
            has_index,
        }));
    }

    #[wasm_bindgen(js_name = pageEnded)]
    pub fn page_ended(
        &mut self,
        row_count: usize,
        is_last: bool,
        was_streamed: bool,
        #[wasm_bindgen(unchecked_param_type = "SourceTraits | undefined")] traits: &SourceTraits,
    ) {
        let traits = convert::traits_from_js(traits);
        self.handle(Event::PageEnded(Ok(PageEnd {
            row_count,
            is_last,
            was_streamed,
            traits,
        })));
    }

    #[wasm_bindgen(js_name = pageFailed)]
    pub fn page_failed(
        &mut self,
        #[wasm_bindgen(unchecked_param_type = "HostFailure")] failure: &HostFailure,
    ) {
        self.handle(Event::PageEnded(Err(convert::failure_from_js(failure))));
    }

    pub fn described(
        &mut self,
        #[wasm_bindgen(unchecked_param_type = "SourceTraits")] traits: &SourceTraits,
    ) {
        self.handle(Event::Described(convert::traits_from_js(traits)));
    }

    pub fn progress(&mut self, request: u32, bytes: u32) {
        let bytes = bytes.into();
        self.handle(Event::Response(request, Response::Progress { bytes }));
    }

    /// `outcomes` has an entry for each item of the request, which is `undefined` without an outcome.
    pub fn results(
        &mut self,
        request: u32,
        #[wasm_bindgen(unchecked_param_type = "(Outcome | undefined)[]")] outcomes: &Array,
        bytes: u32,
    ) {
        let (outcomes, bytes) = (convert::outcomes_from_js(outcomes), bytes.into());
        self.handle(Event::Response(
            request,
            Response::Results { outcomes, bytes },
        ));
    }

    pub fn ended(
        &mut self,
        request: u32,
        #[wasm_bindgen(unchecked_param_type = "HostFailure | undefined")] failure: &HostFailure,
    ) {
        let has_failed = !failure.is_undefined();
        let failure = has_failed.then(|| convert::failure_from_js(failure));
        self.handle(Event::Response(request, Response::Ended { failure }));
    }

    pub fn probed(
        &mut self,
        #[wasm_bindgen(unchecked_param_type = "Side")] side: &JsValue,
        #[wasm_bindgen(unchecked_param_type = "'responding' | 'refusing' | 'down'")]
        health: &JsValue,
    ) {
        self.handle(Event::Probed(
            convert::side_from_js(side),
            convert::health_from_js(health),
        ));
    }

    /// Reports any news of a step but staged documents.
    pub fn report(
        &mut self,
        #[wasm_bindgen(unchecked_param_type = "PassId")] pass: &JsValue,
        #[wasm_bindgen(unchecked_param_type = "Report")] report: &JsValue,
        positions: Vec<usize>,
    ) {
        let report = convert::report_from_js(report, positions);
        self.handle(Event::Report(convert::pass_from_js(pass), report));
    }

    /// `documents` has five numbers for each: its position or -1, its size, and three booleans.
    pub fn staged(
        &mut self,
        #[wasm_bindgen(unchecked_param_type = "PassId")] pass: &JsValue,
        documents: &[u32],
    ) {
        let to_document =
            |&[position, bytes, has_files, is_design, has_validator]: &[u32; 5]| StagedDocument {
                position: (position != u32::MAX).then_some(position as usize),
                bytes: bytes.into(),
                has_files: has_files != 0,
                is_design: is_design != 0,
                has_validator: has_validator != 0,
            };
        let documents = documents.as_chunks().0.iter().map(to_document).collect();
        self.handle(Event::Report(
            convert::pass_from_js(pass),
            Report::Staged(documents),
        ));
    }

    fn handle(&mut self, event: Event) {
        self.0.handle(event, now());
    }
}

/// Returns the delay in milliseconds before a request outside of an attempt is repeated, if it is.
/// `repeat_delay` in src/retry_policy.rs documents the arguments.
#[wasm_bindgen(js_name = repeatDelay)]
pub fn repeat_delay_ms(
    #[wasm_bindgen(unchecked_param_type = "HostFailure")] failure: &HostFailure,
    failures: u32,
    elapsed_ms: f64,
    jitter: f64,
) -> Option<u32> {
    let failure = convert::failure_from_js(failure);
    let delay = repeat_delay(failure, failures, to_duration(elapsed_ms), jitter);
    delay.map(|delay| delay.as_millis() as u32)
}

/// Returns the query for a lookup, without the `?`.
#[wasm_bindgen(js_name = queryOf, unchecked_return_type = "string")]
pub fn query_of(#[wasm_bindgen(unchecked_param_type = "Lookup")] lookup: &JsValue) -> JsValue {
    convert::lookup_from_js(lookup).query().into()
}

/// Parses a `multipart/mixed` response of `_bulk_get`. Rejects with what `host` has thrown, or with
/// a string if the response is malformed.
#[wasm_bindgen(js_name = readMultipart, unchecked_return_type = "Promise<void>")]
pub fn read_multipart(
    #[wasm_bindgen(unchecked_param_type = "MultipartHost")] host: MultipartHost,
    content_type: String,
) -> Promise {
    future_to_promise(async move {
        multipart_reader::read_multipart(host, &content_type).await?;
        Ok(JsValue::UNDEFINED)
    })
}
