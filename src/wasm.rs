//! The WebAssembly interface. It exports one class, [`Engine`].
//!
//! Everything that crosses the boundary is declared for TypeScript in `wasm/types.d.ts`.

mod convert;
mod driver;
mod float_formatter;
mod host;
mod http;
mod multipart_reader;
mod request_task;
mod runtime;

use js_sys::Promise;
use wasm_bindgen::prelude::*;

use self::driver::Driver;
use self::host::Host;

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
    ///
    /// Throws an `Error` if `config` has an unknown, missing or mistyped field.
    #[wasm_bindgen(constructor)]
    pub fn new(
        #[wasm_bindgen(unchecked_param_type = "EngineConfig")] config: &JsValue,
        host: Host,
    ) -> Result<Engine, JsValue> {
        let (config, endpoint) = convert::config_from_js(config)?;
        let driver = Driver::new(config, endpoint, host);
        Ok(Engine { driver })
    }

    /// Sets the type of the source server, which determines the request parameters.
    #[wasm_bindgen(js_name = setServerType)]
    pub fn set_server_type(
        &self,
        #[wasm_bindgen(js_name = serverType, unchecked_param_type = "ServerType")]
        server_type: JsValue,
    ) -> Result<(), JsValue> {
        let server_type = convert::server_type_from_js(&server_type)?;
        self.driver
            .update(|planner| planner.handle_server_type(server_type));
        Ok(())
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

    /// Waits for the next batch of at most `maxRevisions` revisions, which must be below 2^32.
    /// Only one call may be pending at a time.
    ///
    /// If `waitForAll` is `true`, the batch holds as many revisions as are queued and fit into the
    /// buffer. Otherwise, it is delivered as soon as it is large enough to be worth a write.
    ///
    /// Rejects with an `EngineError` if the source rejects the password or if `cancel()` is called.
    #[wasm_bindgen(js_name = nextBatch, unchecked_return_type = "Promise<CompletedBatch>")]
    pub fn next_batch(
        &self,
        #[wasm_bindgen(js_name = maxRevisions)] max_revisions: usize,
        #[wasm_bindgen(js_name = waitForAll)] wait_for_all: bool,
    ) -> Promise {
        self.driver.next_batch(max_revisions, wait_for_all)
    }

    /// Returns the statistics collected so far.
    #[wasm_bindgen(unchecked_return_type = "EngineStats")]
    pub fn stats(&self) -> JsValue {
        self.driver.inspect(convert::stats_to_js)
    }

    /// Aborts all requests, sends no further ones, and rejects a pending `nextBatch()` call.
    pub fn cancel(&self) {
        self.driver.cancel();
    }
}
