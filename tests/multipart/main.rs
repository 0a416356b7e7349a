//! The multipart parser against recordings of a real CouchDB, generated
//! answers, and answers that are cut or damaged.

mod edge_cases;
mod generators;
mod harness;
mod malformed;
mod recordings;
mod round_trip;
