//! The planner: which documents are asked for next, how many together, and what
//! becomes of the answers. It takes wants, answers and failures, each with the time,
//! and is drained for requests. It never waits, fetches or reads a clock.
//!
//! ```text
//! want -> request -> answer, or failure -> taken, in the order wanted
//! ```

mod answers;
mod failures;
mod line;
mod polls;
mod sizes;
mod slices;
mod streams;
mod takes;
mod wants;

use self::line::Line;
use self::polls::Flight;
use self::sizes::Sizes;
use self::streams::Streams;
pub use self::takes::{Taken, Takes};
use self::wants::Wants;
use crate::config::Config;
use crate::error::Failure;
use crate::pace::Pace;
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
    wants: Wants,
    sizes: Sizes,
    streams: Streams,
    line: Line,
    pace: Pace,
    /// The source rejected the credentials.
    refusal: Option<Failure>,
    /// A handful, in the order in which they left.
    flights: Vec<Flight>,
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
            wants: Wants::default(),
            sizes: Sizes::new(),
            streams: Streams::new(config.piecewise_until),
            line: Line::default(),
            pace: Pace::new(config.max_concurrency, IDLE),
            refusal: None,
            flights: Vec::new(),
            next_request: 0,
            couch: None,
            suspended_until: config.single_until,
            answered_at: 0,
            consecutive_failures: 0,
            polled_at: 0,
            seed: config.seed | 1,
            stats: Stats {
                piecewise_until: config.piecewise_until,
                ..Stats::default()
            },
            config,
        }
    }

    /// The server said whether it is CouchDB: parameters that others may not know
    /// can be used from now on, or cannot. Until then, nothing is asked for.
    pub fn handle_identity(&mut self, couch: bool) {
        self.couch = Some(couch);
        if !couch {
            // Stock never asks a server for attachments with their documents.
            self.streams.until = u64::MAX;
        }
    }

    /// The source told its size: an expectation of bytes per document.
    pub fn handle_expectation(&mut self, bytes_per_doc: f64) {
        self.sizes.expect(bytes_per_doc);
    }

    /// So many more revisions are wanted.
    pub fn want(&mut self, count: u32) {
        (0..count).for_each(|_| self.wants.push());
    }

    /// Bytes of an answer arrived: it has not stalled. None where they came on
    /// connections that are not the planner's.
    pub fn handle_progress(&mut self, id: RequestId, bytes: u64, now: u64) {
        let Some(flight) = self.flight(id) else {
            return;
        };
        flight.seen_at = now;
        flight.received += bytes;
        if bytes > 0 {
            flight.begun = true;
            self.line.received(bytes, now);
        }
    }

    /// It left, and nobody gave it up.
    pub fn is_under_way(&self, id: RequestId) -> bool {
        self.flights.iter().any(|flight| flight.id == id)
    }

    /// Figures of the run so far.
    pub fn stats(&self) -> &Stats {
        &self.stats
    }
}
