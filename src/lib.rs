//! The engine of `pouchdb-fast-sync`.
//!
//! - An [`attempt`] decides about everything from reading the feed to the checkpoint. It is a
//!   sans-I/O state machine: [events](messages::Event) and the time go in, and
//!   [instructions](messages::Instruction) come out. So it is deterministic, and is tested natively.
//! - Its lanes size, repeat and split the requests for documents.
//! - A [`link`] is what attempts have learned about one database.
//! - The [`multipart`] parser, also sans-I/O, splits responses that include attachments.
//! - The `wasm` module, compiled for `wasm32` only, converts the messages, and calls `fetch`.
//!
//! The JavaScript code that embeds the engine is called the *host*. It keeps IDs, sequences, bodies
//! and errors, because another JSON parser could change large integers, lone surrogates or the order
//! of keys. The engine only knows the index, the size and a few flags of each row.
//!
//! What depends on the contents of documents stays in the host: request bodies, stubs and
//! compression in an upload, and the path, `Range` and integrity of one attachment.
//!
//! # Example
//!
//! ```
//! use pouchdb_fast_sync::attempt::Attempt;
//! use pouchdb_fast_sync::link::SharedLink;
//! use pouchdb_fast_sync::messages::{Event, Instruction, Listing, RowFlags};
//! use pouchdb_fast_sync::request::Method;
//! use pouchdb_fast_sync::settings::Settings;
//! use pouchdb_fast_sync::time::Timestamp;
//!
//! let now = Timestamp::from_millis(0);
//! let (source, target) = (SharedLink::default(), SharedLink::default());
//! let mut attempt = Attempt::new(Settings::default(), source, target, 1);
//!
//! // The feed is requested before the checkpoints have confirmed where it starts.
//! assert!(matches!(attempt.poll(now), Some(Instruction::ReadChanges { .. })));
//! assert_eq!(attempt.poll(now), None);
//!
//! // Its rows are compared while the rest of the response is on its way.
//! let rows = vec![(RowFlags::default(), 80); 2];
//! attempt.handle(Event::Listed(Listing { rows, scanned_count: 2, ..Listing::default() }), now);
//! let Some(Instruction::Send { request, .. }) = attempt.poll(now) else { panic!() };
//! assert_eq!((request.method, request.items), (Method::Diff, vec![0, 1]));
//! ```

pub mod attempt;
mod context;
pub mod error;
mod jitter;
mod lane;
pub mod link;
pub mod messages;
pub mod multipart;
pub mod request;
pub mod retry_policy;
pub mod settings;
pub mod time;
mod timeouts;
#[cfg(target_arch = "wasm32")]
mod wasm;
