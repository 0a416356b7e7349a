//! The WebAssembly interface. It exports one class, [`Engine`].
//!
//! `wasm/host.rs` declares what it needs from JavaScript.

mod convert;
mod driver;
mod host;
mod http;
mod interface;
mod multipart_reader;
mod runtime;

use js_sys::{Array, Promise};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::future_to_promise;

use self::driver::Driver;
use self::host::{Clock, JobHost, JobSettings, MultipartHost};
use crate::planner::{Event, JobId, Planner};
use crate::request::{Outcome, RequestId};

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

/// Plans and sends the requests to one remote database. `Event` in src/planner/messages.rs
/// documents what its methods report.
#[wasm_bindgen]
pub struct Engine {
    driver: Driver,
}

#[wasm_bindgen]
impl Engine {
    /// Creates an engine. `seed` randomizes the delays of retries.
    #[wasm_bindgen(constructor)]
    pub fn new(#[wasm_bindgen(unchecked_param_type = "Clock")] clock: Clock, seed: u32) -> Engine {
        let driver = Driver::new(Planner::new(seed.into()), clock);
        Engine { driver }
    }

    /// Starts a job, and returns its ID. The garbage collector cannot see through WebAssembly, so
    /// `host` stays alive until the job is closed. Throws if the kind is unknown.
    pub fn open(
        &self,
        #[wasm_bindgen(unchecked_param_type = "JobSettings & JobKind")] settings: &JobSettings,
        #[wasm_bindgen(unchecked_param_type = "JobHost")] host: JobHost,
    ) -> Result<u32, JsError> {
        let config = convert::config_from_js(settings)?;
        Ok(self.driver.open(config, host).0)
    }

    /// Ends a job. The host must abort its requests in flight.
    pub fn close(&self, job: u32) {
        self.driver.close(JobId(job));
    }

    /// Appends items with these sizes in bytes to a job, and starts to request them.
    pub fn enqueue(
        &self,
        job: u32,
        #[wasm_bindgen(unchecked_param_type = "number[]")] sizes: &Array,
    ) {
        let sizes = sizes.iter().map(convert::size_from_js).collect();
        self.driver.handle(JobId(job), Event::Enqueued(sizes));
    }

    /// Releases the previous delivery. The host's `deliver` or `fail` will be called once.
    #[wasm_bindgen(js_name = awaitDelivery)]
    pub fn await_delivery(&self, job: u32, max_items: u32, waits_for_all: bool) {
        self.driver.handle(
            JobId(job),
            Event::Awaited {
                max_items,
                waits_for_all,
            },
        );
    }

    /// Reports that a part of a download has arrived.
    #[wasm_bindgen(js_name = reportProgress)]
    pub fn report_progress(&self, job: u32, request: u32, bytes: u32) {
        let event = Event::Progress {
            request: RequestId(request),
            bytes: bytes.into(),
        };
        self.driver.handle(JobId(job), event);
    }

    /// Reports the outcomes of some items of a request: the indexes of those that are `done`, and
    /// the results of the `others`. Throws if an outcome is unknown, and then reports none.
    #[wasm_bindgen(js_name = reportResults)]
    pub fn report_results(
        &self,
        job: u32,
        request: u32,
        done: &[u32],
        #[wasm_bindgen(unchecked_param_type = "ItemResult[]")] others: &Array,
        bytes: u32,
    ) -> Result<(), JsError> {
        let mut outcomes: Vec<_> = done.iter().map(|&index| (index, Outcome::Done)).collect();
        for result in others.iter() {
            outcomes.push(convert::result_from_js(result)?);
        }
        let event = Event::Results {
            request: RequestId(request),
            outcomes,
            bytes: bytes.into(),
        };
        self.driver.handle(JobId(job), event);
        Ok(())
    }

    /// Returns the query for a lookup, without the `?`. Throws if the lookup is unknown.
    #[wasm_bindgen(js_name = queryOf, unchecked_return_type = "string")]
    pub fn query_of(
        &self,
        #[wasm_bindgen(unchecked_param_type = "Lookup")] lookup: &str,
    ) -> Result<JsValue, JsError> {
        Ok(convert::lookup_from_js(lookup)?.query().into())
    }

    /// Parses a `multipart/mixed` response of `_bulk_get`. Rejects with what `host` has thrown, or
    /// with a string if the response is malformed.
    #[wasm_bindgen(js_name = readMultipart, unchecked_return_type = "Promise<void>")]
    pub fn read_multipart(
        &self,
        #[wasm_bindgen(unchecked_param_type = "MultipartHost")] host: MultipartHost,
        content_type: String,
    ) -> Promise {
        future_to_promise(async move {
            multipart_reader::read_multipart(host, &content_type).await?;
            Ok(JsValue::UNDEFINED)
        })
    }
}
