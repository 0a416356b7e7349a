//! Example-based tests of the planner, one behavior per test. Invariants that must hold for every
//! run are tested in `tests/simulation`.

mod delivery;
mod failures;
mod order;
mod queries;
mod recovery;
mod scheduling;
mod single_requests;
mod support;
mod throttling;
mod uploads;
