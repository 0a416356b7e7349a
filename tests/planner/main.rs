//! Example-based tests of an attempt's requests, one behavior per test. What must hold for every
//! replication is tested in `tests/simulation`.

mod delivery;
mod download_size;
mod failures;
mod order;
mod priority;
mod queries;
mod recovery;
mod resume;
mod scheduling;
mod single_requests;
mod support;
mod throttling;
mod uploads;
