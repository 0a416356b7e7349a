//! Property tests that run several jobs of any kind against a simulated CouchDB and an unreliable
//! network, on a virtual clock. `host.rs` asserts what must hold for every command.
//!
//! `throughput.rs` runs downloads over links of limited bandwidth, and `resume.rs` over links that
//! keep breaking.
//!
//! For a longer run, use `PROPTEST_CASES=20000 cargo test --test simulation`.

mod host;
mod link;
mod priority;
mod refusals;
mod resume;
mod rng;
mod server;
mod simulation;
mod throughput;

use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use proptest::{collection, option};

use host::Workload;
use pouchdb_fast_sync::config::{DownloadLimits, JobConfig, Kind, Priority, ReadSettings};
use pouchdb_fast_sync::error::{ErrorClass, Health};
use pouchdb_fast_sync::request::Method;
use server::{Defect, Faults, Server};
use simulation::Simulation;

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

const OPTIONAL_METHODS: &[Method] = &[
    Method::ReadOneReplica,
    Method::ReadLatest,
    Method::MultipartAttachments,
    Method::InlineAttachments,
];

const DEFECTS: &[Defect] = &[
    Defect::Missing,
    Defect::Superseded,
    Defect::ErrorInEveryRow,
    Defect::FailsRequest(ErrorClass::Rejected),
    Defect::FailsRequest(ErrorClass::TooLarge),
    Defect::FailsRequest(ErrorClass::ServerError),
    Defect::FailsRequest(ErrorClass::Network),
    Defect::FailsAttachments,
];

prop_compose! {
    fn arbitrary_server()(
        unsupported in prop_oneof![Just(vec![]), subsequence(OPTIONAL_METHODS, 1..=4)],
        max_items in option::weighted(0.25, 1..120usize),
        latency_ms in select(&[0, 20, 150, 1_500]),
        doc_bytes in select(&[100, 2_000, 90_000]),
        attachment_sizes in collection::vec(select(&[0, 3_000, 100_000, 2_000_000]), 1..4),
        attachment_percent in select(&[0, 5, 60, 100]),
        defects in collection::btree_map(0..60u32, select(DEFECTS), 0..6),
    ) -> Server {
        Server {
            unsupported,
            max_items,
            latency_ms,
            doc_bytes,
            attachment_sizes,
            attachment_percent,
            defects,
        }
    }
}

prop_compose! {
    fn arbitrary_faults()(
        percent in select(&[0, 3, 20, 60, 100]),
        start_ms in 0..3_000u64,
        duration_ms in select(&[0, 0, 500, 8_000, 1_000_000_000]),
        outage_health in select(&[Health::Down, Health::Refusing]),
    ) -> Faults {
        Faults { percent, outage_ms: start_ms..start_ms + duration_ms, outage_health }
    }
}

prop_compose! {
    fn arbitrary_config()(
        kind in prop_oneof![Just(0usize), select(&[1, 2, 3, 4])],
        is_low_priority in prop::bool::weighted(0.3),
        concurrency in option::of(1..7u32),
        connections in select(&[6, 100]),
        max_buffer_bytes in select(&[1_000, 60_000, 900_000, 16 << 20]),
        [is_couchdb, allows_multipart, streams_responses] in [prop::bool::weighted(0.7); 3],
    ) -> JobConfig {
        let priority = if is_low_priority { Priority::Low } else { Priority::Normal };
        let limits = DownloadLimits { priority, concurrency, connections, max_buffer_bytes };
        let settings = ReadSettings {
            limits,
            is_couchdb,
            allows_multipart,
            streams_responses,
            ..ReadSettings::default()
        };
        JobConfig::new([Kind::Read(settings), Kind::Diff, Kind::Attachment(limits), Kind::Write(priority), Kind::PostOnce][kind])
    }
}

prop_compose! {
    fn arbitrary_workload()(
        config in arbitrary_config(),
        item_count in prop_oneof![1 => 1..4u32, 4 => 1..60u32, 2 => 60..900u32],
        max_items in 1..600u32,
        waits_for_all in any::<bool>(),
        cancelled_at_ms in option::weighted(0.1, 0..2_000u64),
    ) -> Workload {
        Workload { config, item_count, max_items, waits_for_all, cancelled_at_ms }
    }
}

proptest! {
    #![proptest_config(proptest_config())]

    #[test]
    fn delivers_every_item_once_and_in_order_unless_its_job_fails(
        server in arbitrary_server(),
        faults in arbitrary_faults(),
        workloads in collection::vec(arbitrary_workload(), 1..5),
        seed in any::<u64>(),
    ) {
        Simulation::new(&server, faults, workloads, seed).run();
    }

    #[test]
    fn transfers_every_intact_item_despite_bad_ones(
        server in arbitrary_server(),
        mut workloads in collection::vec(arbitrary_workload(), 1..5),
        seed in any::<u64>(),
    ) {
        // A single POST ends with its first failure.
        workloads.retain(|workload| workload.config.kind != Kind::PostOnce);
        for host in Simulation::new(&server, Faults::NONE, workloads, seed).run() {
            prop_assert!(!host.has_failed());
            for item in host.incomplete_deliveries() {
                prop_assert!(!server.is_intact(item), "item {item} was given up");
            }
        }
    }
}
