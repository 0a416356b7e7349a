//! The engine of `pouchdb-fast-sync`. Given the revisions that a replication target lacks, it
//! prefetches their documents from CouchDB with parallel `_bulk_get` requests and delivers them
//! in order.
//!
//! # Architecture
//!
//! - The [`planner`] decides what to request and when. It is a sans-I/O state machine: it never
//!   sends a request, sleeps or reads a clock, so it is deterministic and can be tested natively.
//! - The [`multipart`] parser, also sans-I/O, splits responses that include attachments.
//! - The `wasm` module, compiled for `wasm32` only, runs the event loop around the planner and
//!   exports it to JavaScript.
//!
//! The JavaScript code that embeds the engine is called the *host*. The host stores document IDs
//! and bodies; the planner refers to a revision only by its
//! [index](request::RevisionIndex). If the planner gives up on a revision, the host fetches it
//! with PouchDB's own methods. This is called the *fallback*. The host also detects timeouts,
//! classifies errors, and downloads the attachments that no multipart response has delivered.
//!
//! # Example
//!
//! ```
//! use std::time::Duration;
//!
//! use pouchdb_fast_sync::config::{Config, ServerType};
//! use pouchdb_fast_sync::planner::Planner;
//! use pouchdb_fast_sync::request::RevisionResult::{Found, Missing};
//! use pouchdb_fast_sync::time::Timestamp;
//!
//! let mut now = Timestamp::from_millis(0);
//! let mut planner = Planner::new(Config::default());
//! planner.handle_server_type(ServerType::CouchDb);
//! planner.enqueue(3);
//!
//! // All three revisions fit into one request.
//! let request = planner.poll_request(now).unwrap();
//! assert_eq!(request.revisions, [0, 1, 2]);
//! assert!(planner.poll_batch(3, true).is_none());
//!
//! // The caller sends the request and reports the response.
//! now += Duration::from_millis(40);
//! planner.handle_progress(request.id, 1_200, now);
//! planner.handle_results(request.id, &[Found, Missing, Found], now);
//! planner.handle_response_end(request.id, now);
//!
//! // The missing revision may have been superseded, so the planner requests its leaves.
//! let request = planner.poll_request(now).unwrap();
//! assert_eq!(request.revisions, [1]);
//! assert!(request.params.latest);
//! now += Duration::from_millis(40);
//! planner.handle_results(request.id, &[Missing], now);
//! planner.handle_response_end(request.id, now);
//!
//! assert_eq!(planner.poll_request(now), None);
//! let batch = planner.poll_batch(3, true).unwrap();
//! assert_eq!(batch.count, 3);
//! assert_eq!(batch.missing, [1]);
//! ```

pub mod config;
pub mod error;
pub mod multipart;
pub mod planner;
pub mod request;
mod retry_policy;
pub mod time;

#[cfg(target_arch = "wasm32")]
mod wasm;
