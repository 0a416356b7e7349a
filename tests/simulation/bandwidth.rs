//! Runs a download over a link of limited bandwidth, in steps of one millisecond.
//!
//! A request uploads its list, waits for the round trip and the server, and then downloads its
//! documents. The transfers in each direction share its bandwidth equally.

use pouchdb_fast_sync::attempt::Attempt;
use pouchdb_fast_sync::error::{ErrorClass, Failure, Health};
use pouchdb_fast_sync::link::SharedLink;
use pouchdb_fast_sync::messages::{
    Event, Instruction, Listing, PageEnd, PassId, Report as StepReport, Response, RowFlags,
};
use pouchdb_fast_sync::request::{Method, Outcome, Request, RequestId, Side, Stubs};
use pouchdb_fast_sync::settings::{Settings, SourceTraits, Task};
use pouchdb_fast_sync::time::{Duration, Timestamp};

/// The size of one ID and revision in a request body.
pub(crate) const ENTRY_BYTES: f64 = 90.0;

/// The size of the headers of a request, and of those of a response.
const HEADER_BYTES: f64 = 400.0;

/// How often the host reports the results of a response that is still arriving.
const RESULTS_INTERVAL_MS: u64 = 300;

/// How often the driver polls the attempt while responses are arriving.
const PROGRESS_POLL_INTERVAL_MS: u64 = 20;

/// Simulated time after which a download counts as stuck.
const MAX_DURATION_MS: u64 = 600_000;

/// Bandwidths are in bytes per millisecond, which equals kB/s.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Link {
    pub(crate) downlink: f64,
    pub(crate) uplink: f64,
    /// The limit for each response.
    pub(crate) per_connection: f64,
    pub(crate) round_trip_ms: f64,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Download {
    pub(crate) link: Link,
    pub(crate) doc_count: u32,
    /// The size of a document on the link.
    pub(crate) doc_bytes: f64,
    /// The size of each document's attachment, or 0 if there is none.
    pub(crate) attachment_bytes: f64,
    pub(crate) server_ms_per_doc: f64,
    pub(crate) write_ms_per_doc: f64,
    /// All connections break at this interval.
    pub(crate) break_interval_ms: Option<u64>,
}

#[derive(Debug, Default)]
pub(crate) struct Report {
    /// The share of the time in which the slowest of downlink, uplink and storage did useful work.
    pub(crate) utilization: f64,
    pub(crate) duration_ms: f64,
    pub(crate) first_write_ms: Option<f64>,
    pub(crate) request_count: usize,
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
    /// The size of each item in the response.
    item_bytes: f64,
    outcome: Outcome,
    phase: Phase,
    /// What is left of the phase: milliseconds while waiting, and otherwise bytes.
    remaining: f64,
    reported_count: usize,
    reported_at_ms: u64,
}

struct Run {
    download: Download,
    attempt: Attempt,
    probe_ends_at_ms: Option<u64>,
    transfers: Vec<Transfer>,
    now_ms: u64,
    /// Whether an event has occurred after which the driver polls the attempt.
    needs_poll: bool,
    timeout: Option<Timestamp>,
    write_ends_at_ms: u64,
    delivered_count: u32,
    report: Report,
}

impl Download {
    /// Panics if the attempt gives up a revision.
    pub(crate) fn run(self) -> Report {
        let mut run = Run::new(self);
        while run.delivered_count < self.doc_count {
            assert!(run.now_ms < MAX_DURATION_MS, "stuck: {self:?}");
            run.poll();
            run.advance();
        }
        let duration_ms = run.write_ends_at_ms as f64;
        Report {
            utilization: self.bottleneck_ms_per_doc() * f64::from(self.doc_count) / duration_ms,
            duration_ms,
            ..run.report
        }
    }

    /// Returns the size and the outcome of one item in a response.
    fn item_in(&self, method: Method) -> (f64, Outcome) {
        let Self {
            doc_bytes,
            attachment_bytes,
            ..
        } = *self;
        match method {
            Method::Attachment => (attachment_bytes, Outcome::Done),
            Method::MultipartAttachments => (doc_bytes + attachment_bytes, Outcome::Done),
            Method::InlineAttachments => (doc_bytes + attachment_bytes * 4.0 / 3.0, Outcome::Done),
            _ if attachment_bytes == 0.0 => (doc_bytes, Outcome::Done),
            _ => {
                let stubs = Stubs {
                    sizes: vec![attachment_bytes as u64],
                    compressible_bytes: 0,
                    doc_bytes: doc_bytes as u64,
                    allows_bulk: true,
                    is_large: false,
                };
                (doc_bytes, Outcome::Stubs(stubs))
            }
        }
    }

    fn bottleneck_ms_per_doc(&self) -> f64 {
        let download_ms = (self.doc_bytes + self.attachment_bytes) / self.link.downlink;
        let upload_ms = ENTRY_BYTES / self.link.uplink;
        download_ms.max(upload_ms).max(self.write_ms_per_doc)
    }
}

impl Run {
    fn new(download: Download) -> Self {
        let source = SharedLink::default();
        source.borrow_mut().round_trip = Duration::from_millis(download.link.round_trip_ms as u64);
        let settings = Settings {
            task: Task::Fetch,
            ..Settings::default()
        };
        let mut attempt = Attempt::new(settings, source, SharedLink::default(), 1);
        let traits = SourceTraits {
            is_couchdb: true,
            reported_doc_bytes: Some((download.doc_bytes + download.attachment_bytes) as u64),
            allows_multipart: true,
            streams_responses: true,
            streams_results: true,
            ..SourceTraits::default()
        };
        let rows = vec![(RowFlags::default(), 0); download.doc_count as usize];
        let listing = Listing {
            rows,
            ..Listing::default()
        };
        let now = Timestamp::from_millis(0);
        attempt.poll(now);
        for event in [
            Event::Confirmed,
            Event::Described(traits),
            Event::Listed(listing),
            Event::PageEnded(Ok(PageEnd::default())),
        ] {
            attempt.handle(event, now);
        }
        Self {
            download,
            attempt,
            probe_ends_at_ms: None,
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

    fn handle(&mut self, event: Event) {
        let is_progress = matches!(event, Event::Response(_, Response::Progress { .. }));
        self.needs_poll |= !is_progress || self.now_ms.is_multiple_of(PROGRESS_POLL_INTERVAL_MS);
        self.attempt.handle(event, self.now());
    }

    fn poll(&mut self) {
        if self.now_ms == self.write_ends_at_ms {
            self.end_step();
        }
        if self.probe_ends_at_ms == Some(self.now_ms) {
            self.handle(Event::Probed(Side::Source, Health::Responding));
        }
        let is_timer_due = self.timeout.is_some_and(|timeout| timeout <= self.now());
        if !(self.needs_poll || is_timer_due) {
            return;
        }
        self.needs_poll = false;
        let round_trip_ms = self.download.link.round_trip_ms as u64;
        while let Some(instruction) = self.attempt.poll(self.now()) {
            match instruction {
                Instruction::Send { request, .. } => self.send(request),
                Instruction::Write { positions, .. } => self.start_write(positions.len() as u32),
                Instruction::Probe { .. } => {
                    self.probe_ends_at_ms = Some(self.now_ms + round_trip_ms)
                }
                Instruction::CutOff { id } => self.cut_off(id),
                Instruction::BeginBatch { .. } | Instruction::ReportDiff { .. } => self.end_step(),
                Instruction::Avoid { .. } => {}
                _ => panic!("{instruction:?}: {:?}", self.download),
            }
        }
        self.timeout = self.attempt.poll_timeout();
    }

    fn end_step(&mut self) {
        self.handle(Event::Report(PassId::First, StepReport::Done));
    }

    fn send(&mut self, request: Request) {
        let doc_count = request.items.len();
        let (item_bytes, outcome) = self.download.item_in(request.method);
        self.report.request_count += 1;
        self.transfers.push(Transfer {
            request,
            item_bytes,
            outcome,
            phase: Phase::Uploading,
            remaining: HEADER_BYTES + doc_count as f64 * ENTRY_BYTES,
            reported_count: 0,
            reported_at_ms: 0,
        });
    }

    fn cut_off(&mut self, id: RequestId) {
        if let Some(position) = self
            .transfers
            .iter()
            .position(|transfer| transfer.request.id == id)
        {
            let transfer = self.transfers.remove(position);
            self.fail(transfer);
        }
    }

    fn start_write(&mut self, count: u32) {
        let write_ms = f64::from(count) * self.download.write_ms_per_doc;
        self.write_ends_at_ms = self.now_ms + write_ms.ceil() as u64;
        self.delivered_count += count;
        self.report.first_write_ms.get_or_insert(self.now_ms as f64);
    }

    fn advance(&mut self) {
        self.now_ms += 1;
        let Download {
            link,
            break_interval_ms,
            ..
        } = self.download;
        let upload_bytes = link.uplink / self.count_in(Phase::Uploading);
        let shared_bytes = link.downlink / self.count_in(Phase::Downloading);
        let download_bytes = shared_bytes.min(link.per_connection);
        let breaks = break_interval_ms.is_some_and(|interval| self.now_ms.is_multiple_of(interval));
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
            server_ms_per_doc,
            ..
        } = self.download;
        let doc_count = transfer.request.items.len() as f64;
        match transfer.phase {
            Phase::Uploading => {
                transfer.phase = Phase::Waiting;
                transfer.remaining = link.round_trip_ms + doc_count * server_ms_per_doc;
            }
            Phase::Waiting => {
                transfer.phase = Phase::Downloading;
                transfer.remaining = HEADER_BYTES + doc_count * transfer.item_bytes;
                transfer.reported_at_ms = self.now_ms;
            }
            Phase::Downloading | Phase::Finished => {
                transfer.phase = Phase::Finished;
                self.report_results(transfer);
                self.end(transfer, None);
            }
        }
    }

    fn receive(&mut self, transfer: &mut Transfer, max_bytes: f64) {
        let bytes = max_bytes.min(transfer.remaining);
        transfer.remaining -= bytes;
        let progress = Response::Progress {
            bytes: bytes.round() as u64,
        };
        self.handle(Event::Response(transfer.request.id, progress));
        let is_streamed = matches!(
            transfer.request.method,
            Method::ReadOneReplica | Method::ReadLatest
        );
        if is_streamed && self.now_ms >= transfer.reported_at_ms + RESULTS_INTERVAL_MS {
            self.report_results(transfer);
        }
    }

    fn fail(&mut self, mut transfer: Transfer) {
        if transfer.phase == Phase::Downloading {
            self.report_results(&mut transfer);
        }
        self.end(&transfer, Some(ErrorClass::Network.into()));
    }

    fn end(&mut self, transfer: &Transfer, failure: Option<Failure>) {
        self.handle(Event::Response(
            transfer.request.id,
            Response::Ended { failure },
        ));
    }

    fn report_results(&mut self, transfer: &mut Transfer) {
        let pending_count = (transfer.remaining / transfer.item_bytes).ceil() as usize;
        let arrived_count = transfer.request.items.len().saturating_sub(pending_count);
        let positions = transfer.reported_count..arrived_count;
        transfer.reported_count = arrived_count;
        transfer.reported_at_ms = self.now_ms;
        if !positions.is_empty() {
            let results = Response::Results {
                bytes: positions.len() as u64 * transfer.item_bytes as u64,
                outcomes: positions
                    .map(|position| (position, transfer.outcome.clone()))
                    .collect(),
            };
            self.handle(Event::Response(transfer.request.id, results));
        }
    }
}
