//! The WebAssembly interface. It exports one class, [`Engine`].
//!
//! `wasm/host.rs` declares what it needs from JavaScript.

mod convert;
mod driver;
mod host;
mod http;
mod interface;
mod multipart_reader;
mod request_task;
mod runtime;

use js_sys::Promise;
use wasm_bindgen::prelude::*;

use self::driver::Driver;
use self::host::{EngineConfig, Host};
use self::runtime::now;
use crate::config::ServerType;
use crate::request::RequestId;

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

/// Prefetches documents from one source database and delivers them in order.
///
/// The engine keeps its host alive, and the garbage collector cannot break a reference cycle that
/// passes through WebAssembly. Call `cancel()` and then `free()` to release it.
#[wasm_bindgen]
pub struct Engine {
    driver: Driver,
}

#[wasm_bindgen]
impl Engine {
    /// Creates an engine. It sends no requests until `setServerType()` is called.
    #[wasm_bindgen(constructor)]
    pub fn new(
        #[wasm_bindgen(unchecked_param_type = "EngineConfig")] config: &EngineConfig,
        #[wasm_bindgen(unchecked_param_type = "Host")] host: Host,
    ) -> Engine {
        let driver = Driver::new(convert::config_from_js(config), host);
        Engine { driver }
    }

    /// Sets the type of the source server. Only CouchDB gets `r=1` and multipart requests.
    #[wasm_bindgen(js_name = setServerType)]
    pub fn set_server_type(
        &self,
        #[wasm_bindgen(unchecked_param_type = "'couchdb' | 'other'")] name: &str,
    ) {
        let server_type = match name {
            "couchdb" => ServerType::CouchDb,
            _ => ServerType::Other,
        };
        self.driver
            .update(|planner| planner.handle_server_type(server_type));
    }

    /// Sets the average document size in bytes that the source reports. Call this before
    /// `setServerType()`, so that it applies to the first requests.
    #[wasm_bindgen(js_name = setAverageDocSize)]
    pub fn set_average_doc_size(&self, bytes: f64) {
        self.driver
            .update(|planner| planner.handle_average_doc_size(bytes));
    }

    /// Puts at most `count` documents into each further request.
    #[wasm_bindgen(js_name = limitDocsPerRequest)]
    pub fn limit_docs_per_request(&self, count: u32) {
        self.driver
            .update(|planner| planner.limit_docs_per_request(count));
    }

    /// Appends `count` revisions to the queue and starts fetching them. Revisions are identified
    /// by consecutive indices, starting at 0 for the first revision ever enqueued.
    pub fn enqueue(&self, count: u32) {
        self.driver.update(|planner| planner.enqueue(count));
    }

    /// Appends `count` revisions that the host has already requested. Returns the ID for
    /// `finishAdoptedRequest()`.
    #[wasm_bindgen(js_name = adoptRequest)]
    pub fn adopt_request(&self, count: u32) -> u32 {
        let RequestId(id) = self
            .driver
            .update(|planner| planner.adopt_request(count, now()));
        id
    }

    /// Reports a result for each revision of an adopted request, and the size of their documents.
    #[wasm_bindgen(js_name = finishAdoptedRequest)]
    pub fn finish_adopted_request(
        &self,
        id: u32,
        #[wasm_bindgen(unchecked_param_type = "RevisionResult[]")] results: &JsValue,
        bytes: f64,
    ) {
        let results = convert::results_from_js(results);
        self.driver.update(|planner| {
            planner.handle_adopted_response(RequestId(id), &results, bytes as u64, now());
        });
    }

    /// Counts documents that the host is writing toward the buffer, until `nextBatch()` is called.
    #[wasm_bindgen(js_name = setDeliveredBytes)]
    pub fn set_delivered_bytes(&self, bytes: f64) {
        self.driver
            .update(|planner| planner.set_delivered_bytes(bytes as u64));
    }

    /// Waits for the next batch of at most `maxRevisions` revisions, which must be below 2^32.
    /// Only one call may be pending at a time.
    ///
    /// If `waitForAll` is `true`, the batch holds as many revisions as are queued and fit into the
    /// buffer. Otherwise, it is delivered as soon as it is large enough to be worth a write.
    #[wasm_bindgen(js_name = nextBatch, unchecked_return_type = "Promise<CompletedBatch>")]
    pub fn next_batch(
        &self,
        #[wasm_bindgen(js_name = maxRevisions)] max_revisions: usize,
        #[wasm_bindgen(js_name = waitForAll)] wait_for_all: bool,
    ) -> Promise {
        self.driver.next_batch(max_revisions, wait_for_all)
    }

    /// Returns the value for `EngineConfig.multipartDisabledUntil` of the next engine.
    #[wasm_bindgen(js_name = multipartDisabledUntil)]
    pub fn multipart_disabled_until(&self) -> Option<f64> {
        let until = self
            .driver
            .inspect(|planner| planner.multipart_disabled_until())?;
        Some(until.as_millis() as f64)
    }

    /// Plans no further request. The host must abort those in flight, and a pending `nextBatch()`
    /// call never settles.
    pub fn cancel(&self) {
        self.driver.cancel();
    }
}
