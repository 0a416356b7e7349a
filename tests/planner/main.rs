//! Example-based tests of the planner, one behavior per test. Invariants that must hold for every
//! run are tested in `tests/simulation`.

mod delivery;
mod failures;
mod queries;
mod recovery;
mod scheduling;
mod support;
mod uploads;
