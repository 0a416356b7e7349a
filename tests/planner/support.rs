//! A test harness that drives the planner step by step on a fake clock.

use std::time::Duration;

use pouchdb_fast_sync::config::{Config, ServerType};
use pouchdb_fast_sync::error::{ErrorClass, Failure};
use pouchdb_fast_sync::planner::{CompletedBatch, Planner};
use pouchdb_fast_sync::request::{Request, RevisionIndex, RevisionResult};
use pouchdb_fast_sync::time::Timestamp;

pub(crate) struct Harness {
    pub(crate) planner: Planner,
    pub(crate) now: Timestamp,
}

impl Harness {
    /// Creates a planner for a CouchDB source and enqueues `revision_count` revisions.
    pub(crate) fn new(config: Config, revision_count: u32) -> Self {
        let mut planner = Planner::new(config);
        planner.handle_server_type(ServerType::CouchDb);
        planner.enqueue(revision_count);
        Self {
            planner,
            now: Timestamp::from_millis(1),
        }
    }

    /// Returns all requests that can be sent now.
    pub(crate) fn poll_requests(&mut self) -> Vec<Request> {
        std::iter::from_fn(|| self.planner.poll_request(self.now)).collect()
    }

    /// Asserts that exactly one request can be sent now, and returns it.
    pub(crate) fn expect_one_request(&mut self) -> Request {
        let mut requests = self.poll_requests();
        assert_eq!(requests.len(), 1, "{requests:?}");
        requests.remove(0)
    }

    /// Advances the clock until a request can be sent. Returns `None` if no timeout is left.
    pub(crate) fn wait_for_request(&mut self) -> Option<Request> {
        loop {
            if let Some(request) = self.planner.poll_request(self.now) {
                return Some(request);
            }
            self.now = self.planner.poll_timeout()?;
        }
    }

    /// Completes `request` with a document of `doc_bytes` bytes for every revision.
    pub(crate) fn respond(&mut self, request: &Request, doc_bytes: u64) {
        self.respond_with(request, doc_bytes, |_| RevisionResult::Found);
    }

    /// Completes `request` with the result that `result_for` returns for each revision.
    pub(crate) fn respond_with(
        &mut self,
        request: &Request,
        doc_bytes: u64,
        result_for: impl Fn(RevisionIndex) -> RevisionResult,
    ) {
        self.respond_partially(request, doc_bytes, request.revisions.len(), result_for);
        self.planner.handle_response_end(request.id, self.now);
    }

    /// Reports results for the first `result_count` revisions and leaves the response open.
    pub(crate) fn respond_partially(
        &mut self,
        request: &Request,
        doc_bytes: u64,
        result_count: usize,
        result_for: impl Fn(RevisionIndex) -> RevisionResult,
    ) {
        self.now += Duration::from_millis(1);
        let results: Vec<_> = request.revisions[..result_count]
            .iter()
            .map(|&revision| result_for(revision))
            .collect();
        let bytes = doc_bytes * result_count as u64;
        self.planner.handle_progress(request.id, bytes, self.now);
        self.planner.handle_results(request.id, &results, self.now);
    }

    pub(crate) fn fail(&mut self, request: &Request, error: Failure) {
        self.now += Duration::from_millis(1);
        self.planner.handle_failure(request.id, error, self.now);
    }

    /// Responds to requests until the planner sends no more, and returns how many it sent. A
    /// request fails if `error_for` returns an error for it.
    pub(crate) fn serve(&mut self, error_for: impl Fn(&Request) -> Option<Failure>) -> usize {
        let mut request_count = 0;
        while let Some(request) = self.wait_for_request() {
            request_count += 1;
            match error_for(&request) {
                Some(error) => self.fail(&request, error),
                None => self.respond(&request, 100),
            }
        }
        request_count
    }

    /// Returns the next batch if one is ready.
    pub(crate) fn poll_batch(
        &mut self,
        max_revisions: usize,
        wait_for_all: bool,
    ) -> Option<CompletedBatch> {
        self.planner.poll_batch(max_revisions, wait_for_all)
    }

    /// Like [`Self::poll_batch`], but returns only the number of revisions in the batch.
    pub(crate) fn poll_batch_size(
        &mut self,
        max_revisions: usize,
        wait_for_all: bool,
    ) -> Option<u32> {
        self.poll_batch(max_revisions, wait_for_all)
            .map(|batch| batch.count)
    }
}

pub(crate) fn rate_limit_error() -> Failure {
    Failure {
        status: Some(429),
        ..ErrorClass::Throttled.into()
    }
}

pub(crate) fn network_error() -> Failure {
    ErrorClass::Network.into()
}
