//! Tests the multipart parser with responses recorded from a real CouchDB, generated responses,
//! and truncated or corrupted input.

mod edge_cases;
mod generators;
mod harness;
mod malformed;
mod recordings;
mod round_trip;
