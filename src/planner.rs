//! The planner decides which revisions to request, in which batches and when.
//!
//! It is a sans-I/O state machine. The caller passes events to the `handle_*` methods, and after
//! each event collects the output from the `poll_*` methods:
//!
//! 1. [`Planner::poll_request`] until it returns `None`, sending each request.
//! 2. [`Planner::poll_batch`]. Once the batch is written, [`Planner::handle_batch_written`] frees
//!    its buffer space.
//! 3. [`Planner::poll_timeout`], setting a timer after which it polls again.
//!
//! See the [crate documentation](crate) for an example.

// Components, each with its own private state.
mod bandwidth;
mod batch_size;
mod capabilities;
mod circuit_breaker;
mod congestion;
mod in_flight;
mod jitter;
mod latency;
mod queue;

// Methods of `Planner`, grouped by topic.
mod batching;
mod delivery;
mod responses;
mod retry;
mod scheduler;
mod takeover;

use self::bandwidth::BandwidthEstimator;
use self::batch_size::BatchSizer;
use self::capabilities::MultipartSupport;
use self::circuit_breaker::CircuitBreaker;
use self::congestion::CongestionController;
pub use self::delivery::CompletedBatch;
use self::in_flight::InFlightRequests;
use self::jitter::Jitter;
use self::latency::LatencyEstimator;
use self::queue::RevisionQueue;
use crate::config::{Config, ServerType};
use crate::time::Timestamp;

/// Initial concurrency. JavaScript opens four connections at startup and uses one for the
/// checkpoint, so three can be reused.
const INITIAL_CONCURRENCY: u32 = 3;

/// Schedules the `_bulk_get` requests for one source database.
///
/// Every enqueued revision is delivered exactly once and in order: as fetched, as missing, or as
/// failed. The `now` arguments must come from one monotonic clock.
#[derive(Debug)]
pub struct Planner {
    config: Config,
    queue: RevisionQueue,
    /// Size of the latest batch, until [`Self::handle_batch_written`] is called.
    delivered_bytes: u64,
    in_flight: InFlightRequests,
    batch_sizer: BatchSizer,
    bandwidth: BandwidthEstimator,
    latency: LatencyEstimator,
    congestion: CongestionController,
    circuit_breaker: CircuitBreaker,
    multipart: MultipartSupport,
    jitter: Jitter,
    /// `None` until [`Self::handle_server_type`] is called.
    server_type: Option<ServerType>,
    /// Time of the latest call to [`Self::poll_request`].
    last_polled_at: Option<Timestamp>,
}

impl Planner {
    /// Creates a planner with an empty queue.
    pub fn new(config: Config) -> Self {
        Self {
            queue: RevisionQueue::default(),
            delivered_bytes: 0,
            in_flight: InFlightRequests::default(),
            batch_sizer: BatchSizer::new(),
            bandwidth: BandwidthEstimator::default(),
            latency: LatencyEstimator::default(),
            congestion: CongestionController::new(INITIAL_CONCURRENCY, config.max_concurrency),
            circuit_breaker: CircuitBreaker::new(config.bulk_get_disabled_until),
            multipart: MultipartSupport::new(
                config.allow_multipart,
                config.multipart_disabled_until,
            ),
            jitter: Jitter::new(config.jitter_seed),
            server_type: None,
            last_polled_at: None,
            config,
        }
    }

    /// Sets the type of the source server. Request parameters depend on it, so the planner sends
    /// no requests before this call.
    pub fn handle_server_type(&mut self, server_type: ServerType) {
        self.server_type = Some(server_type);
        if server_type != ServerType::CouchDb {
            // PouchDB's built-in replicator never requests documents together with their
            // attachments, so a server that works with PouchDB may not support it.
            self.multipart.disallow();
        }
    }

    /// Sets the average document size according to the source's database information, which is
    /// `sizes.external` divided by the number of documents.
    ///
    /// The planner sizes its requests by this value until it has measured a response. Values that
    /// are not positive and finite are ignored.
    pub fn handle_average_doc_size(&mut self, bytes_per_doc: f64) {
        self.batch_sizer.set_reported_doc_size(bytes_per_doc);
    }

    /// Puts at most `doc_count` documents into each further request. This is for a host that cannot
    /// cut off a response that is larger than expected.
    pub fn limit_docs_per_request(&mut self, doc_count: u32) {
        self.batch_sizer.set_host_limit(doc_count as usize);
    }

    /// Appends `count` revisions to the queue. They get the next `count`
    /// [indices](crate::request::RevisionIndex).
    pub fn enqueue(&mut self, count: u32) {
        self.queue.enqueue(count);
    }

    /// Returns the size of the documents that await delivery, plus the expected size of those in
    /// flight.
    pub fn buffered_bytes(&self) -> u64 {
        self.queue.held_bytes() + self.in_flight.expected_bytes()
    }

    /// Returns the time until which multipart responses were last disabled, if they ever were.
    /// Pass it to the next planner for this source as [`Config::multipart_disabled_until`].
    pub fn multipart_disabled_until(&self) -> Option<Timestamp> {
        self.multipart.disabled_until()
    }
}
