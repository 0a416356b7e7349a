//! Plays whole replications on a virtual clock: attempts with any order of responses, with failures,
//! cancellations and restarts. `rules.rs` asserts what must hold on the way, and these tests what
//! must hold at the end. `throughput.rs` runs downloads over links of limited bandwidth.
//!
//! A seed determines a scenario. For a longer run, or for one seed, use
//! `SIMULATION_SEEDS=0..100000 cargo test --test simulation`.

mod bandwidth;
mod host;
mod replication;
mod rng;
mod rules;
mod scenario;
mod server;
mod throughput;

use std::panic::catch_unwind;

use pouchdb_fast_sync::messages::Cause;

use replication::{Ending, Replication};
use scenario::Scenario;

fn for_each_seed(check: fn(Scenario)) {
    let range = std::env::var("SIMULATION_SEEDS").unwrap_or("0..500".into());
    let (start, end) = range.split_once("..").expect("a range such as 0..400");
    for seed in start.parse().unwrap()..end.parse().unwrap() {
        let result = catch_unwind(|| check(Scenario::generate(seed)));
        assert!(result.is_ok(), "seed {seed}");
    }
}

#[test]
fn a_healthy_replication_takes_one_attempt() {
    for_each_seed(|scenario| {
        let scenario = scenario.without_faults().without_defects();
        let mut replication = Replication::new(&scenario);
        assert_eq!(replication.run_attempt(), Ending::Complete);
        replication.rules.assert_complete();
    });
}

#[test]
fn completes_once_failures_and_cancellations_have_stopped() {
    for_each_seed(|scenario| {
        let scenario = scenario.without_defects();
        let mut replication = Replication::new(&scenario);
        assert_eq!(replication.run(), Ending::Complete);
        replication.rules.assert_complete();
    });
}

#[test]
fn gets_as_far_as_a_bad_document_and_names_it() {
    for_each_seed(|scenario| {
        let mut replication = Replication::new(&scenario);
        match replication.run() {
            Ending::Complete => replication.rules.assert_complete(),
            Ending::Failed(Cause::Document { item }) => replication.rules.assert_stopped_at(item),
            other => panic!("{other:?}"),
        }
    });
}
