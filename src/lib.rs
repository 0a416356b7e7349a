//! The engine of `pouchdb-fast-sync`. It plans every request of a replication that carries
//! revisions: diffs, downloads, attachments and uploads. It also decides whether and when
//! [any other request](config::Kind::Single) is repeated.
//!
//! # Architecture
//!
//! - The [`planner`] sizes, orders, retries and splits requests, and delivers their results in
//!   order. It is a sans-I/O state machine: it never sends a request, sleeps or reads a clock, so
//!   it is deterministic and can be tested natively.
//! - The `link` module is what a planner has learned about its remote database.
//! - The [`multipart`] parser, also sans-I/O, splits responses that include attachments.
//! - The `wasm` module, compiled for `wasm32` only, runs the planner's commands and calls `fetch`.
//!
//! The JavaScript code that embeds the engine is called the *host*. It stores IDs, bodies and
//! errors. The planner only knows the [index](request::ItemIndex) and the size of each item.
//!
//! # What remains in the host
//!
//! The engine chooses the [query](request) of every `_bulk_get` of a replication. The host decides:
//!
//! - the requests for the feed, checkpoints and information about the server, and the batches that
//!   become jobs;
//! - what follows once an item or a job has failed;
//! - what depends on the contents of documents: request bodies, stubs and compression in an upload,
//!   and when a [lookup](request::Lookup) or another [single POST](config::Kind::PostOnce) is needed;
//! - the steps within the request for one attachment: its path, `Range`, and another download of
//!   damaged data;
//! - the path and query of requests other than `_bulk_get`, and the query of the app's own
//!   `bulkGet()`;
//! - every request of a replication without the engine.
//!
//! The host's HTTP client adds the URL, credentials and timeouts, and reads the responses. The
//! engine calls the global `fetch` for each planned request, through web-sys. The host sends the
//! request itself if it has to use the app's `fetch`, that of PouchDB's Node build, or a global one
//! that is implemented in JavaScript, as Deno's is.
//!
//! # Example
//!
//! ```
//! use pouchdb_fast_sync::config::{JobConfig, Kind, ReadSettings};
//! use pouchdb_fast_sync::planner::{Command, Event, Planner};
//! use pouchdb_fast_sync::request::{Method, Outcome};
//! use pouchdb_fast_sync::time::Timestamp;
//!
//! let now = Timestamp::from_millis(0);
//! let mut planner = Planner::new(1);
//! let job = planner.open(JobConfig::new(Kind::Read(ReadSettings::default())));
//! planner.handle(job, Event::Enqueued(vec![0; 2]), now);
//! planner.handle(job, Event::Awaited { max_items: 2, waits_for_all: true }, now);
//!
//! // Both revisions fit into one request.
//! let Some((_, Command::Send(first))) = planner.poll(now) else { panic!() };
//! assert_eq!(first.method, Method::ReadOneReplica);
//! let outcomes = vec![(0, Outcome::Done), (1, Outcome::Missing)];
//! planner.handle(job, Event::Results { request: first.id, outcomes, bytes: 900 }, now);
//! planner.handle(job, Event::Ended { request: first.id, failure: None }, now);
//!
//! // That replica may lag, so the planner asks all of them for the missing revision.
//! let Some((_, Command::Send(second))) = planner.poll(now) else { panic!() };
//! assert_eq!((second.method, second.items), (Method::ReadLatest, vec![1]));
//! let outcomes = vec![(1, Outcome::Done)];
//! planner.handle(job, Event::Results { request: second.id, outcomes, bytes: 800 }, now);
//! planner.handle(job, Event::Ended { request: second.id, failure: None }, now);
//!
//! assert_eq!(planner.poll(now), Some((job, Command::Deliver { count: 2 })));
//! ```

pub mod config;
pub mod error;
mod link;
pub mod multipart;
pub mod planner;
pub mod request;
mod retry_policy;
pub mod time;

#[cfg(target_arch = "wasm32")]
mod wasm;
