//! The planner: which documents are asked for next, how many together, and what
//! becomes of the answers. It takes wants, answers and failures, each with the time,
//! and is drained for requests. It never waits, fetches or reads a clock.
//!
//! ```text
//! want -> request -> answer, or failure -> taken, in the order wanted
//! ```

mod bandwidth;
mod batch_size;
mod batching;
mod capabilities;
mod congestion;
mod delivery;
mod queue;
mod responses;
mod retry;
mod scheduler;

use self::bandwidth::BandwidthEstimator;
use self::batch_size::BatchSizer;
use self::capabilities::MultipartSupport;
use self::congestion::CongestionController;
pub use self::delivery::{CompletedBatch, Taken};
use self::queue::RevisionQueue;
use self::scheduler::InFlightRequest;
use crate::config::Config;
use crate::error::FetchError;
use crate::request::RequestId;
use crate::stats::Stats;

/// Connections that are idle by the time that the first documents are asked for: the
/// host opened four, for the database, the server's name, the feed and documents, and
/// the checkpoint is asked for on one.
const IDLE: u32 = 3;

/// One run.
#[derive(Debug)]
pub struct Planner {
    config: Config,
    queue: RevisionQueue,
    batch_sizer: BatchSizer,
    multipart: MultipartSupport,
    bandwidth: BandwidthEstimator,
    congestion: CongestionController,
    /// The source rejected the credentials.
    auth_error: Option<FetchError>,
    /// A handful, in the order in which they left.
    in_flight: Vec<InFlightRequest>,
    next_request: u32,
    /// The server is CouchDB; not known before it said so.
    couch: Option<bool>,
    /// Until then (ms), entries are given up without a request.
    suspended_until: u64,
    /// When (ms) the latest document arrived.
    answered_at: u64,
    /// Requests that failed since then.
    consecutive_failures: u8,
    /// When it was last asked for requests. What was due then and did not leave
    /// waits for something else than the time.
    polled_at: u64,
    seed: u64,
    stats: Stats,
}

impl Planner {
    /// Nothing is wanted yet.
    pub fn new(config: Config) -> Self {
        Self {
            queue: RevisionQueue::default(),
            batch_sizer: BatchSizer::new(),
            multipart: MultipartSupport::new(config.multipart_disabled_until),
            bandwidth: BandwidthEstimator::default(),
            congestion: CongestionController::new(config.max_concurrency, IDLE),
            auth_error: None,
            in_flight: Vec::new(),
            next_request: 0,
            couch: None,
            suspended_until: config.bulk_get_disabled_until,
            answered_at: 0,
            consecutive_failures: 0,
            polled_at: 0,
            seed: config.seed | 1,
            stats: Stats {
                multipart_disabled_until: config.multipart_disabled_until,
                ..Stats::default()
            },
            config,
        }
    }

    /// The server said whether it is CouchDB: parameters that others may not know
    /// can be used from now on, or cannot. Until then, nothing is asked for.
    pub fn handle_server_type(&mut self, couch: bool) {
        self.couch = Some(couch);
        if !couch {
            // Stock never asks a server for attachments with their documents.
            self.multipart.until = u64::MAX;
        }
    }

    /// The source told its size: an expectation of bytes per document.
    pub fn handle_average_doc_size(&mut self, bytes_per_doc: f64) {
        self.batch_sizer.expect(bytes_per_doc);
    }

    /// So many more revisions are wanted.
    pub fn enqueue(&mut self, count: u32) {
        (0..count).for_each(|_| self.queue.push());
    }

    /// Bytes of an answer arrived: it has not stalled. None where they came on
    /// connections that are not the planner's.
    pub fn handle_progress(&mut self, id: RequestId, bytes: u64, now: u64) {
        let Some(request) = self.request(id) else {
            return;
        };
        request.seen_at = now;
        request.received += bytes;
        if bytes > 0 {
            request.begun = true;
            self.bandwidth.received(bytes, now);
        }
    }

    /// It left, and nobody gave it up.
    pub fn is_under_way(&self, id: RequestId) -> bool {
        self.in_flight.iter().any(|request| request.id == id)
    }

    /// Figures of the run so far.
    pub fn stats(&self) -> &Stats {
        &self.stats
    }
}
