//! The only export: [`Engine`], the documents of one source.

mod convert;
mod driver;
mod host;
mod http;
mod multipart_reader;
mod request_task;
mod runtime;

use std::cell::RefCell;
use std::rc::Rc;

use js_sys::{Object, Promise};
use wasm_bindgen::prelude::*;

use self::driver::Driver;
use self::host::{Host, set};
use crate::config::ServerType;

/// Rust's own allocator for wasm is 3 kB of the engine, gzipped. Chunks of streams
/// cross, so memory that is returned has to become one piece again.
struct SmallAllocator;

impl rlsf::GlobalTlsfOptions for SmallAllocator {
    const COALESCE_POOLS: bool = true;
    const ENABLE_REALLOCATION: bool = false;
}

#[global_allocator]
static ALLOCATOR: rlsf::GlobalTlsf<SmallAllocator> = rlsf::GlobalTlsf::new();

/// Fetches documents. The host is an object with the methods of `js/engine/host.js`.
/// Promises reject with plain objects `{ code, kind, status, reason }`.
#[wasm_bindgen]
pub struct Engine {
    driver: Rc<RefCell<Driver>>,
}

#[wasm_bindgen]
impl Engine {
    /// With `config` (see `settings`). Nothing is asked before [`identity`](Self::identity).
    #[wasm_bindgen(constructor)]
    pub fn new(config: &JsValue, host: Host) -> Engine {
        let driver = Driver::new(convert::config(config), convert::remote(config), host);
        Engine {
            driver: Rc::new(RefCell::new(driver)),
        }
    }

    /// The source said whether it is CouchDB.
    pub fn identity(&self, couch: bool) {
        self.driver
            .borrow_mut()
            .planner
            .handle_server_type(if couch {
                ServerType::CouchDb
            } else {
                ServerType::Other
            });
        driver::pump(&self.driver);
    }

    /// The source's own figure of bytes per document.
    pub fn expect(&self, bytes_per_doc: f64) {
        let planner = &mut self.driver.borrow_mut().planner;
        planner.handle_average_doc_size(bytes_per_doc);
    }

    /// So many more revisions are wanted.
    pub fn want(&self, count: u32) {
        self.driver.borrow_mut().planner.enqueue(count);
        driver::pump(&self.driver);
    }

    /// The next entries, `count` at most: `[how many, those gone, those given up]`.
    pub fn take(&self, count: u32, all: bool) -> Promise {
        driver::take(&self.driver, count as usize, all)
    }

    /// Figures so far.
    pub fn stats(&self) -> JsValue {
        let out = Object::new();
        for (name, figure) in convert::stats(&self.driver.borrow().planner) {
            set(&out, name, &JsValue::from(figure as f64));
        }
        out.into()
    }

    /// Ends every request; what waits is rejected.
    pub fn cancel(&self) {
        self.driver.borrow_mut().cancel();
    }
}
