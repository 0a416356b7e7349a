//! Tests of how well an attempt uses links of limited bandwidth. All times are simulated.

use crate::bandwidth::{Download, ENTRY_BYTES, Link};

const EDGE: Link = link(20.0, 10.0, 500.0);
const SLOW_4G: Link = link(200.0, 94.0, 150.0);
const FAST_4G: Link = link(1_125.0, 190.0, 70.0);
const CABLE: Link = link(6_250.0, 1_250.0, 20.0);
const SATELLITE: Link = link(1_250.0, 250.0, 700.0);
const CONGESTED: Link = link(200.0, 94.0, 1_200.0);
const SLOW_UPLINK: Link = link(2_000.0, 30.0, 50.0);

const fn link(downlink: f64, uplink: f64, round_trip_ms: f64) -> Link {
    Link {
        downlink,
        uplink,
        per_connection: f64::INFINITY,
        round_trip_ms,
    }
}

/// A download of uncompressed notes into fast storage.
fn notes_over(link: Link) -> Download {
    Download {
        link,
        doc_count: 5_000,
        doc_bytes: 1_400.0,
        attachment_bytes: 0.0,
        server_ms_per_doc: 0.3,
        write_ms_per_doc: 0.1,
        break_interval_ms: None,
    }
}

#[track_caller]
fn assert_utilization(download: Download, min_share: f64) {
    let report = download.run();
    assert!(report.utilization >= min_share, "{download:?}: {report:?}");
}

#[test]
fn keeps_the_downlink_busy() {
    for link in [EDGE, SLOW_4G, FAST_4G] {
        assert_utilization(notes_over(link), 0.9);
    }
}

#[test]
fn keeps_the_downlink_busy_despite_long_round_trips() {
    assert_utilization(notes_over(SATELLITE), 0.8);
    assert_utilization(notes_over(CONGESTED), 0.9);
}

#[test]
fn keeps_the_uplink_busy_if_that_is_the_bottleneck() {
    assert_utilization(notes_over(SLOW_UPLINK), 0.9);
}

#[test]
fn uses_both_directions_at_once_if_they_take_equally_long() {
    // Taking turns would use each for less than half of the time.
    let compressed = Download {
        doc_bytes: 470.0,
        ..notes_over(FAST_4G)
    };
    assert_utilization(compressed, 0.7);
}

#[test]
fn keeps_slow_storage_writing() {
    for link in [FAST_4G, CABLE] {
        let download = Download {
            write_ms_per_doc: 2.0,
            ..notes_over(link)
        };
        assert_utilization(download, 0.9);
    }
}

#[test]
fn sends_smaller_requests_over_a_slower_link() {
    let request_counts =
        [CABLE, FAST_4G, SLOW_4G, EDGE].map(|link| notes_over(link).run().request_count);
    assert!(
        request_counts.is_sorted_by(|a, b| a < b),
        "{request_counts:?}"
    );
}

#[test]
fn makes_progress_over_a_link_that_breaks_every_three_seconds() {
    for link in [SLOW_4G, FAST_4G] {
        let download = Download {
            break_interval_ms: Some(3_000),
            ..notes_over(link)
        };
        assert_utilization(download, 0.75);
    }
}

#[test]
fn gives_up_no_revision_if_a_slow_uplink_keeps_breaking() {
    for interval_ms in [2_000, 3_000, 5_000] {
        let download = Download {
            break_interval_ms: Some(interval_ms),
            ..notes_over(SLOW_UPLINK)
        };
        assert_utilization(download, 0.5);
    }
}

#[test]
fn keeps_a_shared_downlink_busy_with_attachments() {
    for link in [SLOW_4G, FAST_4G, SATELLITE] {
        for (doc_count, attachment_bytes) in [(1_000, 30_000.0), (20, 2_000_000.0)] {
            let download = Download {
                doc_count,
                attachment_bytes,
                ..notes_over(link)
            };
            assert_utilization(download, 0.85);
        }
    }
}

#[test]
fn uses_several_connections_if_each_is_limited() {
    let link = Link {
        per_connection: 200.0,
        ..CABLE
    };
    // PouchDB uses one connection for documents, and a browser's six for attachments.
    for (doc_count, attachment_bytes, min_connections) in [
        (5_000, 0.0, 2.0),
        (600, 100_000.0, 5.0),
        (24, 1_000_000.0, 5.0),
    ] {
        let download = Download {
            doc_count,
            attachment_bytes,
            ..notes_over(link)
        };
        let total_bytes = f64::from(doc_count) * (download.doc_bytes + attachment_bytes);
        let connections = total_bytes / download.run().duration_ms / link.per_connection;
        assert!(
            connections >= min_connections,
            "{download:?}: {connections}"
        );
    }
}

#[test]
fn does_not_let_later_requests_delay_the_first_write() {
    for link in [SLOW_4G, FAST_4G, CABLE] {
        for (doc_bytes, attachment_bytes) in [(1_400.0, 0.0), (37_000.0, 0.0), (500.0, 30_000.0)] {
            let download = Download {
                doc_count: 1_000,
                doc_bytes,
                attachment_bytes,
                ..notes_over(link)
            };
            // PouchDB's first 100 documents have the link to themselves.
            let ms_per_doc = ENTRY_BYTES / link.uplink
                + (doc_bytes + attachment_bytes) / link.downlink
                + download.server_ms_per_doc;
            let builtin_ms = link.round_trip_ms + 100.0 * ms_per_doc;
            let first_write_ms = download.run().first_write_ms.unwrap();
            assert!(
                first_write_ms <= builtin_ms,
                "{download:?}: {first_write_ms} ms"
            );
        }
    }
}
