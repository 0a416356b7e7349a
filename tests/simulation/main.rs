//! A property test that runs the planner against a simulated CouchDB and an unreliable network,
//! on a virtual clock. Whatever fails, every enqueued revision must be delivered exactly once, in
//! order, and with a result that matches the source.
//!
//! `throughput.rs` also runs it over links of limited bandwidth.
//!
//! For a longer run, use `PROPTEST_CASES=20000 cargo test --release --test simulation`.

mod link;
mod rng;
mod server;
mod simulation;
mod throughput;

use proptest::prelude::*;

use pouchdb_fast_sync::config::Config;
use pouchdb_fast_sync::time::Timestamp;
use server::Server;
use simulation::{Scenario, Simulation};

/// Number of generated scenarios if `PROPTEST_CASES` is not set.
const DEFAULT_CASES: u32 = 400;

fn proptest_config() -> ProptestConfig {
    let default = ProptestConfig::default();
    match std::env::var("PROPTEST_CASES") {
        Ok(_) => default,
        Err(_) => ProptestConfig {
            cases: DEFAULT_CASES,
            ..default
        },
    }
}

prop_compose! {
    fn arbitrary_server()(
        is_couchdb in any::<bool>(),
        supports_bulk_get in prop::bool::weighted(0.8),
        supports_multipart in prop::bool::weighted(0.7),
        max_revisions_per_request in prop_oneof![3 => Just(None), 1 => (1..20usize).prop_map(Some)],
        stall_ms in prop_oneof![Just(900), Just(20_000)],
        latency_ms in prop_oneof![Just(0), Just(20), Just(150)],
        rejected_percent in prop_oneof![2 => Just(0), 1 => 1..4u64],
        attachment_percent in prop_oneof![Just(0), Just(5), Just(60)],
        fault_percent in prop_oneof![2 => Just(0), 1 => 1..60u64],
    ) -> Server {
        Server {
            is_couchdb,
            supports_bulk_get,
            supports_multipart,
            max_revisions_per_request,
            latency_ms,
            stall_ms,
            rejected_percent,
            attachment_percent,
            fault_percent,
            remaining_faults: fault_percent * 2,
        }
    }
}

prop_compose! {
    fn arbitrary_config()(
        max_concurrency in 1..7u32,
        max_buffer_bytes in prop_oneof![Just(1_000), Just(60_000), Just(900_000), Just(16 << 20)],
        seed in any::<u64>(),
    ) -> Config {
        // A third of the scenarios start with features that an earlier run has disabled.
        let has_disabled_features = seed % 3 == 0;
        Config {
            max_concurrency,
            max_buffer_bytes,
            jitter_seed: seed,
            bulk_get_disabled_until: has_disabled_features.then_some(Timestamp::from_millis(700)),
            multipart_disabled_until: has_disabled_features
                .then_some(Timestamp::from_millis(1_500)),
            ..Config::default()
        }
    }
}

prop_compose! {
    fn arbitrary_scenario()(
        seed in any::<u64>(),
        revision_count in prop_oneof![1 => 1..4u32, 4 => 1..60u32, 2 => 60..900u32],
        doc_bytes in prop_oneof![Just(100), Just(2_000), Just(90_000)],
        max_batch_size in 1..600usize,
        wait_for_all in any::<bool>(),
        server in arbitrary_server(),
        config in arbitrary_config(),
    ) -> Scenario {
        Scenario { seed, revision_count, doc_bytes, max_batch_size, wait_for_all, server, config }
    }
}

proptest! {
    #![proptest_config(proptest_config())]

    #[test]
    fn delivers_every_revision_once_and_in_order(scenario in arbitrary_scenario()) {
        Simulation::new(scenario).run();
    }
}
