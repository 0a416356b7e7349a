//! The engine of `pouchdb-fast-sync`: given revisions that a target lacks, it
//! fetches their documents from a CouchDB, ahead and in order.
//!
//! One rule holds the crate together: *hand in, then drain*. The [`planner`]
//! takes what came from the network, with the time, and is drained for requests.
//! It never waits, fetches or reads a clock, and it never sees a document: entries
//! are numbers. The driver in `wasm` is the loop around it; everything that knows
//! the browser lives there.

pub mod config;
pub mod error;
pub mod multipart;
pub mod planner;
pub mod request;
pub mod stats;

#[cfg(target_arch = "wasm32")]
mod wasm;
