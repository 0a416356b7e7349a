//! The event loop of `src/wasm/driver.rs` on a virtual clock, with assertions after every step.

use std::time::Duration;

use pouchdb_fast_sync::config::{Config, ServerType};
use pouchdb_fast_sync::error::ErrorClass;
use pouchdb_fast_sync::planner::{CompletedBatch, Planner};
use pouchdb_fast_sync::request::{Request, RequestId, RevisionIndex, RevisionResult};
use pouchdb_fast_sync::time::Timestamp;

use crate::rng::Rng;
use crate::server::{RequestOutcome, RevisionKind, Server};

/// Iterations after which a run counts as stuck. This is far more than any scenario needs.
const MAX_STEPS: usize = 100_000;

/// The inputs of one test case. All random decisions during the run derive from `seed`.
#[derive(Clone, Debug)]
pub(crate) struct Scenario {
    pub(crate) seed: u64,
    pub(crate) revision_count: u32,
    /// Size of each document.
    pub(crate) doc_bytes: u64,
    /// The `max_revisions` argument of [`Planner::poll_batch`].
    pub(crate) max_batch_size: usize,
    /// The `wait_for_all` argument of [`Planner::poll_batch`].
    pub(crate) wait_for_all: bool,
    pub(crate) server: Server,
    pub(crate) config: Config,
}

struct InFlightRequest {
    request: Request,
    outcome: RequestOutcome,
    responds_at: Timestamp,
}

/// One run of a [`Scenario`].
pub(crate) struct Simulation {
    scenario: Scenario,
    planner: Planner,
    rng: Rng,
    now: Timestamp,
    in_flight: Vec<InFlightRequest>,
    /// For each revision, whether its document has arrived.
    has_document: Vec<bool>,
    /// For each revision, whether its document has stubs whose data has not arrived.
    has_stubs: Vec<bool>,
    enqueued_count: u32,
    delivered_count: u32,
    /// Revisions that the planner delivered as failed.
    failed: Vec<RevisionIndex>,
}

impl Simulation {
    pub(crate) fn new(scenario: Scenario) -> Self {
        let mut planner = Planner::new(scenario.config.clone());
        planner.handle_server_type(if scenario.server.is_couchdb {
            ServerType::CouchDb
        } else {
            ServerType::Other
        });
        Self {
            planner,
            rng: Rng::new(scenario.seed),
            now: Timestamp::from_millis(0),
            in_flight: Vec::new(),
            has_document: vec![false; scenario.revision_count as usize],
            has_stubs: vec![false; scenario.revision_count as usize],
            enqueued_count: 0,
            delivered_count: 0,
            failed: Vec::new(),
            scenario,
        }
    }

    /// Runs until every revision is delivered. Then asserts that all unfetchable revisions have
    /// failed, and that no others have if the server is healthy.
    pub(crate) fn run(mut self) {
        let Scenario { server, config, .. } = &self.scenario;
        let is_healthy = server.supports_bulk_get
            && server.rejected_percent == 0
            && server.max_revisions_per_request.is_none()
            && server.remaining_faults == 0
            && config.bulk_get_disabled_until.is_none();
        let has_multipart = server.is_couchdb && server.supports_multipart;
        self.run_event_loop();
        if is_healthy && has_multipart {
            assert!(!self.has_stubs.contains(&true), "attachments are missing");
        }
        for revision in 0..self.scenario.revision_count {
            let kind = self.revision_kind(revision);
            let has_failed = self.failed.contains(&revision);
            if matches!(kind, RevisionKind::Rejected | RevisionKind::Unreadable) {
                assert!(has_failed, "revision {revision} should have failed");
            } else if is_healthy {
                assert!(!has_failed, "revision {revision} should not have failed");
            }
        }
    }

    fn revision_kind(&self, revision: RevisionIndex) -> RevisionKind {
        self.scenario
            .server
            .revision_kind(revision, self.scenario.seed)
    }

    fn run_event_loop(&mut self) {
        for _ in 0..MAX_STEPS {
            self.enqueue_revisions();
            self.drain_planner();
            if self.delivered_count == self.scenario.revision_count {
                assert!(self.in_flight.is_empty());
                return;
            }
            if self.delivered_count < self.enqueued_count {
                self.advance_to_next_event();
            }
        }
        panic!("the run did not finish within {MAX_STEPS} steps");
    }

    /// Enqueues a random number of revisions, and at least one if the queue is empty.
    fn enqueue_revisions(&mut self) {
        while self.enqueued_count < self.scenario.revision_count
            && (self.enqueued_count == self.delivered_count || self.rng.next_bool(90))
        {
            self.planner.enqueue(1);
            self.enqueued_count += 1;
        }
    }

    /// Sends requests and collects batches until the planner has neither.
    fn drain_planner(&mut self) {
        let Scenario {
            max_batch_size,
            wait_for_all,
            ..
        } = self.scenario;
        loop {
            while let Some(request) = self.planner.poll_request(self.now) {
                self.send_request(request);
                self.assert_buffer_limit();
            }
            let Some(batch) = self.planner.poll_batch(max_batch_size, wait_for_all) else {
                return;
            };
            self.assert_valid_batch(&batch);
            self.delivered_count += batch.count;
            self.failed.extend(batch.failed);
        }
    }

    fn send_request(&mut self, request: Request) {
        assert!(self.in_flight.len() < self.scenario.config.max_concurrency as usize);
        for &revision in &request.revisions {
            assert!(
                !self.is_in_flight(revision),
                "revision {revision} is already in flight"
            );
            let is_needed = if request.params.multipart {
                self.has_stubs[revision as usize]
            } else {
                !self.has_document[revision as usize]
            };
            assert!(is_needed, "revision {revision} has already arrived");
        }
        let kinds: Vec<_> = request
            .revisions
            .iter()
            .map(|&revision| self.revision_kind(revision))
            .collect();
        let server = &mut self.scenario.server;
        let outcome = server.handle_request(&request, &kinds, &mut self.rng);
        let delay_ms = if outcome.error == Some(ErrorClass::Timeout.into()) {
            server.stall_ms
        } else {
            server.latency_ms + self.rng.next_below(server.latency_ms + 20)
        };
        self.in_flight.push(InFlightRequest {
            request,
            outcome,
            responds_at: self.now + Duration::from_millis(delay_ms),
        });
    }

    fn is_in_flight(&self, revision: RevisionIndex) -> bool {
        self.in_flight
            .iter()
            .any(|in_flight| in_flight.request.revisions.contains(&revision))
    }

    /// Asserts that the buffer limit is exceeded only to fetch the next revision to deliver.
    fn assert_buffer_limit(&self) {
        let buffered_bytes = self.planner.buffered_bytes();
        assert!(
            buffered_bytes <= self.scenario.config.max_buffer_bytes
                || self.is_in_flight(self.delivered_count),
            "{buffered_bytes} bytes are buffered, but the next revision is not in flight"
        );
    }

    fn assert_valid_batch(&self, batch: &CompletedBatch) {
        assert!(batch.count > 0 && batch.count as usize <= self.scenario.max_batch_size);
        for revision in self.delivered_count..self.delivered_count + batch.count {
            let kind = self.revision_kind(revision);
            let has_failed = batch.failed.contains(&revision);
            let is_missing = kind == RevisionKind::Missing;
            assert_eq!(batch.missing.contains(&revision), is_missing && !has_failed);
            assert_eq!(
                self.has_document[revision as usize],
                !is_missing && !has_failed,
                "revision {revision}: {kind:?}"
            );
        }
    }

    /// Advances the clock to the next response or timeout, and passes that event to the planner.
    fn advance_to_next_event(&mut self) {
        let next_response = self
            .in_flight
            .iter()
            .enumerate()
            .map(|(index, in_flight)| (in_flight.responds_at, index))
            .min();
        match (next_response, self.planner.poll_timeout()) {
            (None, None) => panic!("deadlock: no response or timeout is pending"),
            (None, Some(deadline)) => self.fire_timeout(deadline),
            (Some((responds_at, _)), Some(deadline)) if deadline < responds_at => {
                self.fire_timeout(deadline);
            }
            (Some((_, index)), _) => {
                let in_flight = self.in_flight.remove(index);
                self.complete_request(in_flight);
            }
        }
    }

    fn fire_timeout(&mut self, deadline: Timestamp) {
        self.now = self.now.max(deadline);
    }

    fn complete_request(&mut self, in_flight: InFlightRequest) {
        self.now = self.now.max(in_flight.responds_at);
        let RequestOutcome { results, error } = in_flight.outcome;
        let Request { id, revisions, .. } = in_flight.request;
        for (&revision, result) in revisions.iter().zip(&results) {
            if result.is_found() {
                self.has_document[revision as usize] = true;
                self.has_stubs[revision as usize] = *result != RevisionResult::Found;
            }
        }
        self.report_results(id, &results);
        match error {
            None => self.planner.handle_response_end(id, self.now),
            Some(error) => self.planner.handle_failure(id, error, self.now),
        }
    }

    /// Passes `results` to the planner, sometimes in two chunks as a streamed response would.
    fn report_results(&mut self, id: RequestId, results: &[RevisionResult]) {
        let split_index = if self.rng.next_bool(30) {
            self.rng.next_below(results.len() as u64 + 1) as usize
        } else {
            results.len()
        };
        for chunk in [&results[..split_index], &results[split_index..]] {
            let bytes = chunk.len() as u64 * self.scenario.doc_bytes;
            self.planner.handle_progress(id, bytes, self.now);
            self.planner.handle_results(id, chunk, self.now);
        }
    }
}
