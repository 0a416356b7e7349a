//! Runs a download over a link of limited bandwidth, in steps of one millisecond.
//!
//! A request uploads its list, waits for the round trip and the server, and then downloads its
//! documents. The transfers in each direction share its bandwidth equally.

use pouchdb_fast_sync::config::{Config, ServerType};
use pouchdb_fast_sync::error::ErrorClass;
use pouchdb_fast_sync::planner::Planner;
use pouchdb_fast_sync::request::{Request, RevisionResult};
use pouchdb_fast_sync::time::Timestamp;

/// The size of one ID and revision in a request body.
const ENTRY_BYTES: f64 = 90.0;

/// The size of the headers of a request, and of those of a response.
const HEADER_BYTES: f64 = 400.0;

/// How often the host reports the results of a response that is still arriving.
const RESULTS_INTERVAL_MS: u64 = 300;

/// Simulated time after which a download counts as stuck.
const MAX_DURATION_MS: u64 = 600_000;

/// Bandwidths are in bytes per millisecond, which equals kB/s.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Link {
    pub(crate) downlink: f64,
    pub(crate) uplink: f64,
    pub(crate) round_trip_ms: f64,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Download {
    pub(crate) link: Link,
    pub(crate) doc_count: u32,
    /// The size of a document on the link.
    pub(crate) doc_bytes: f64,
    pub(crate) server_ms_per_doc: f64,
    pub(crate) write_ms_per_doc: f64,
    /// All connections break at this interval.
    pub(crate) break_interval_ms: Option<u64>,
}

#[derive(Debug, Default)]
pub(crate) struct Report {
    /// The share of the time in which the slowest of downlink, uplink and storage did useful work.
    pub(crate) utilization: f64,
    /// The number of documents in each request.
    pub(crate) request_sizes: Vec<usize>,
    /// The number of revisions that the planner has given up on.
    pub(crate) failed_count: usize,
}

#[derive(Clone, Copy, PartialEq)]
enum Phase {
    Uploading,
    Waiting,
    Downloading,
    Finished,
}

struct Transfer {
    request: Request,
    phase: Phase,
    /// What is left of the phase: milliseconds while waiting, and otherwise bytes.
    remaining: f64,
    reported_count: usize,
    reported_at_ms: u64,
}

struct Run {
    download: Download,
    planner: Planner,
    transfers: Vec<Transfer>,
    now_ms: u64,
    /// Whether an event has occurred after which the driver polls the planner.
    needs_poll: bool,
    timeout: Option<Timestamp>,
    write_ends_at_ms: u64,
    delivered_count: u32,
    report: Report,
}

impl Download {
    pub(crate) fn run(self) -> Report {
        let mut run = Run::new(self);
        while run.delivered_count < self.doc_count {
            assert!(run.now_ms < MAX_DURATION_MS, "stuck: {self:?}");
            run.poll_planner();
            run.advance();
        }
        let duration_ms = run.write_ends_at_ms as f64;
        Report {
            utilization: self.bottleneck_ms_per_doc() * f64::from(self.doc_count) / duration_ms,
            ..run.report
        }
    }

    fn bottleneck_ms_per_doc(&self) -> f64 {
        let download_ms = self.doc_bytes / self.link.downlink;
        let upload_ms = ENTRY_BYTES / self.link.uplink;
        download_ms.max(upload_ms).max(self.write_ms_per_doc)
    }
}

impl Run {
    fn new(download: Download) -> Self {
        let mut planner = Planner::new(Config::default());
        planner.handle_average_doc_size(download.doc_bytes);
        planner.handle_server_type(ServerType::CouchDb);
        planner.enqueue(download.doc_count);
        Self {
            download,
            planner,
            transfers: Vec::new(),
            now_ms: 0,
            needs_poll: true,
            timeout: None,
            write_ends_at_ms: 0,
            delivered_count: 0,
            report: Report::default(),
        }
    }

    fn now(&self) -> Timestamp {
        Timestamp::from_millis(self.now_ms)
    }

    fn poll_planner(&mut self) {
        let has_written = self.now_ms == self.write_ends_at_ms;
        if has_written {
            self.planner.handle_batch_written();
        }
        let is_timer_due = self.timeout.is_some_and(|timeout| timeout <= self.now());
        if !(self.needs_poll || has_written || is_timer_due) {
            return;
        }
        self.needs_poll = false;
        while let Some(request) = self.planner.poll_request(self.now()) {
            self.send(request);
        }
        if self.now_ms >= self.write_ends_at_ms {
            self.start_write();
        }
        self.timeout = self.planner.poll_timeout();
    }

    fn send(&mut self, request: Request) {
        let doc_count = request.revisions.len();
        self.report.request_sizes.push(doc_count);
        self.transfers.push(Transfer {
            request,
            phase: Phase::Uploading,
            remaining: HEADER_BYTES + doc_count as f64 * ENTRY_BYTES,
            reported_count: 0,
            reported_at_ms: 0,
        });
    }

    fn start_write(&mut self) {
        let Some(batch) = self.planner.poll_batch(1_000, false) else {
            return;
        };
        let write_ms = f64::from(batch.count) * self.download.write_ms_per_doc;
        self.write_ends_at_ms = self.now_ms + write_ms.ceil() as u64;
        self.delivered_count += batch.count;
        self.report.failed_count += batch.failed.len();
    }

    fn advance(&mut self) {
        self.now_ms += 1;
        let Download {
            link,
            break_interval_ms,
            ..
        } = self.download;
        let upload_bytes = link.uplink / self.count_in(Phase::Uploading);
        let download_bytes = link.downlink / self.count_in(Phase::Downloading);
        let breaks = break_interval_ms.is_some_and(|interval| self.now_ms % interval == 0);
        for mut transfer in std::mem::take(&mut self.transfers) {
            if breaks {
                self.fail(transfer);
                continue;
            }
            match transfer.phase {
                Phase::Uploading => transfer.remaining -= upload_bytes,
                Phase::Downloading => self.receive(&mut transfer, download_bytes),
                Phase::Waiting | Phase::Finished => transfer.remaining -= 1.0,
            }
            if transfer.remaining <= 0.0 {
                self.start_next_phase(&mut transfer);
            }
            if transfer.phase != Phase::Finished {
                self.transfers.push(transfer);
            }
        }
    }

    fn count_in(&self, phase: Phase) -> f64 {
        let transfers = self.transfers.iter();
        transfers.filter(|transfer| transfer.phase == phase).count() as f64
    }

    fn start_next_phase(&mut self, transfer: &mut Transfer) {
        let Download {
            link,
            doc_bytes,
            server_ms_per_doc,
            ..
        } = self.download;
        let doc_count = transfer.request.revisions.len() as f64;
        match transfer.phase {
            Phase::Uploading => {
                transfer.phase = Phase::Waiting;
                transfer.remaining = link.round_trip_ms + doc_count * server_ms_per_doc;
            }
            Phase::Waiting => {
                transfer.phase = Phase::Downloading;
                transfer.remaining = HEADER_BYTES + doc_count * doc_bytes;
                transfer.reported_at_ms = self.now_ms;
            }
            Phase::Downloading | Phase::Finished => {
                transfer.phase = Phase::Finished;
                self.report_results(transfer);
                self.planner
                    .handle_response_end(transfer.request.id, self.now());
                self.needs_poll = true;
            }
        }
    }

    fn receive(&mut self, transfer: &mut Transfer, max_bytes: f64) {
        let bytes = max_bytes.min(transfer.remaining);
        transfer.remaining -= bytes;
        self.planner
            .handle_progress(transfer.request.id, bytes.round() as u64, self.now());
        if self.now_ms >= transfer.reported_at_ms + RESULTS_INTERVAL_MS {
            self.report_results(transfer);
        }
    }

    fn fail(&mut self, mut transfer: Transfer) {
        if transfer.phase == Phase::Downloading {
            self.report_results(&mut transfer);
        }
        let failure = ErrorClass::Network.into();
        self.planner
            .handle_failure(transfer.request.id, failure, self.now());
        self.needs_poll = true;
    }

    fn report_results(&mut self, transfer: &mut Transfer) {
        let pending_count = (transfer.remaining / self.download.doc_bytes).ceil() as usize;
        let arrived_count = transfer
            .request
            .revisions
            .len()
            .saturating_sub(pending_count);
        let results = vec![RevisionResult::Found; arrived_count - transfer.reported_count];
        transfer.reported_count = arrived_count;
        transfer.reported_at_ms = self.now_ms;
        if !results.is_empty() {
            self.planner
                .handle_results(transfer.request.id, &results, self.now());
            self.needs_poll = true;
        }
    }
}
