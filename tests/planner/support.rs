//! A test harness that drives one job step by step on a fake clock.

use std::time::Duration;

use pouchdb_fast_sync::config::{JobConfig, Kind, ReadSettings};
use pouchdb_fast_sync::error::{ErrorClass, Failure, Health};
use pouchdb_fast_sync::planner::{Command, Event, JobId, Planner};
use pouchdb_fast_sync::request::{ItemIndex, Method, Outcome, Request, RequestId, Stubs};
use pouchdb_fast_sync::time::Timestamp;

/// Requests after which [`Harness::serve_with`] counts as an endless loop.
const MAX_REQUESTS: usize = 10_000;

pub(crate) struct Harness {
    pub(crate) planner: Planner,
    pub(crate) job: JobId,
    pub(crate) now: Timestamp,
    /// The answer to every probe.
    pub(crate) health: Health,
    /// The size of each document in a response.
    pub(crate) doc_bytes: u64,
    pub(crate) failed_items: Vec<ItemIndex>,
    pub(crate) cut_off: Vec<RequestId>,
    pub(crate) disabled: Vec<Method>,
    /// The item whose error has ended the job.
    pub(crate) fatal_item: Option<ItemIndex>,
    requests: Vec<Request>,
    delivery: Option<u32>,
}

impl Harness {
    /// Opens a job with `count` items of unknown size.
    pub(crate) fn new(config: JobConfig, count: usize) -> Self {
        let mut planner = Planner::new(1);
        let mut harness = Self {
            job: planner.open(config),
            planner,
            now: Timestamp::from_millis(1),
            health: Health::Responding,
            doc_bytes: 100,
            failed_items: Vec::new(),
            cut_off: Vec::new(),
            disabled: Vec::new(),
            fatal_item: None,
            requests: Vec::new(),
            delivery: None,
        };
        harness.enqueue(count, 0);
        harness
    }

    /// Opens a job that downloads `count` revisions with [`read_config`].
    pub(crate) fn reading(count: usize) -> Self {
        Self::new(read_config(), count)
    }

    /// Closes the job, and opens one with `count` items on the same link.
    pub(crate) fn replace_job(&mut self, config: JobConfig, count: usize) {
        self.planner.close(self.job);
        self.job = self.planner.open(config);
        self.enqueue(count, 0);
    }

    pub(crate) fn enqueue(&mut self, count: usize, item_bytes: u64) {
        self.handle(Event::Enqueued(vec![item_bytes; count]));
    }

    pub(crate) fn handle(&mut self, event: Event) {
        self.planner.handle(self.job, event, self.now);
    }

    /// Returns all requests that can be sent now.
    pub(crate) fn poll_requests(&mut self) -> Vec<Request> {
        self.run_commands();
        std::mem::take(&mut self.requests)
    }

    /// Advances the clock until requests can be sent. Returns none if no timeout is left.
    pub(crate) fn wait_for_requests(&mut self) -> Vec<Request> {
        loop {
            let requests = self.poll_requests();
            match self.planner.poll_timeout(self.now) {
                Some(timeout) if requests.is_empty() => self.now = timeout,
                _ => return requests,
            }
        }
    }

    /// Asserts that exactly one request is next, and returns it.
    #[track_caller]
    pub(crate) fn expect_one_request(&mut self) -> Request {
        let mut requests = self.wait_for_requests();
        assert_eq!(requests.len(), 1, "{requests:?}");
        requests.remove(0)
    }

    /// Releases the previous delivery, and returns the size of the next one if it is ready.
    pub(crate) fn poll_delivery(&mut self, max_items: u32, waits_for_all: bool) -> Option<u32> {
        self.handle(Event::Awaited {
            max_items,
            waits_for_all,
        });
        self.run_commands();
        self.delivery.take()
    }

    /// Asserts that `count` items are ready, and that exactly `failed_items` were blamed.
    #[track_caller]
    pub(crate) fn expect_delivery(&mut self, count: u32, failed_items: &[ItemIndex]) {
        assert_eq!(self.poll_delivery(u32::MAX, true), Some(count));
        assert_eq!(self.failed_items, failed_items);
    }

    /// Takes all deliveries that are ready, and returns `true` if the job has failed after them.
    pub(crate) fn has_failed(&mut self) -> bool {
        while self.poll_delivery(u32::MAX, true).is_some() {}
        self.fatal_item.is_some()
    }

    /// Completes `request` successfully.
    pub(crate) fn respond(&mut self, request: &Request) {
        self.respond_with(request, |_| Outcome::Done);
    }

    /// Completes `request` with the outcome that `outcome_of` returns for each item.
    pub(crate) fn respond_with(
        &mut self,
        request: &Request,
        outcome_of: impl Fn(ItemIndex) -> Outcome,
    ) {
        self.respond_partially(request, request.items.len(), outcome_of);
        self.end(request, None);
    }

    /// Reports outcomes for the first `count` items, and leaves the response open.
    pub(crate) fn respond_partially(
        &mut self,
        request: &Request,
        count: usize,
        outcome_of: impl Fn(ItemIndex) -> Outcome,
    ) {
        let items = request.items[..count].iter();
        self.handle(Event::Results {
            request: request.id,
            outcomes: items.map(|&item| (item, outcome_of(item))).collect(),
            bytes: self.doc_bytes * count as u64,
        });
    }

    /// Reports that `bytes` of the response arrive in the course of `duration_ms`.
    pub(crate) fn receive(&mut self, request: &Request, bytes: u64, duration_ms: u64) {
        let request = request.id;
        self.handle(Event::Progress { request, bytes: 0 });
        self.now += Duration::from_millis(duration_ms);
        self.handle(Event::Progress { request, bytes });
    }

    pub(crate) fn fail(&mut self, request: &Request, failure: impl Into<Failure>) {
        let failure = failure.into();
        if failure.class == ErrorClass::Timeout {
            self.now += request.timeout;
        }
        self.end(request, Some(failure));
    }

    /// Like [`Self::serve_with`]. The requests for which `fails` returns `false` succeed.
    pub(crate) fn serve(
        &mut self,
        failure: impl Into<Failure> + Copy,
        fails: impl Fn(&Request) -> bool,
    ) -> Vec<Request> {
        self.serve_with(|harness, request| {
            if fails(request) {
                harness.fail(request, failure);
            } else {
                harness.respond(request);
            }
        })
    }

    /// Calls `respond` for each request until the planner sends no more, and returns them all.
    pub(crate) fn serve_with(&mut self, respond: impl Fn(&mut Self, &Request)) -> Vec<Request> {
        let mut served = Vec::new();
        while served.len() < MAX_REQUESTS {
            let requests = self.wait_for_requests();
            if requests.is_empty() {
                return served;
            }
            for request in requests {
                respond(self, &request);
                served.push(request);
            }
        }
        panic!("the requests do not end");
    }

    fn end(&mut self, request: &Request, failure: Option<Failure>) {
        let request = request.id;
        self.now += Duration::from_millis(1);
        self.handle(Event::Ended { request, failure });
    }

    fn run_commands(&mut self) {
        while let Some((job, command)) = self.planner.poll(self.now) {
            assert_eq!(job, self.job);
            match command {
                Command::Send(request) => self.requests.push(request),
                Command::CutOff(request) => self.cut_off.push(request),
                Command::Probe => self.handle(Event::Probed(self.health)),
                Command::Disable(method) => self.disabled.push(method),
                Command::FailItem(item) => self.failed_items.push(item),
                Command::Deliver { count } => self.delivery = Some(count),
                Command::Fail { cause } => self.fatal_item = Some(cause),
            }
        }
    }
}

/// Returns the defaults for a download from a server that has reported small documents.
pub(crate) fn read_settings() -> ReadSettings {
    ReadSettings {
        reported_doc_bytes: Some(100),
        ..ReadSettings::default()
    }
}

/// Returns a job with [`read_settings`].
pub(crate) fn read_config() -> JobConfig {
    JobConfig::new(Kind::Read(read_settings()))
}

/// Returns the stubs of a small document with `count` attachments of `bytes` each.
pub(crate) fn stubs(count: usize, bytes: u64) -> Stubs {
    Stubs {
        sizes: vec![bytes; count],
        compressible_bytes: 0,
        doc_bytes: 100,
        allows_bulk: true,
    }
}

/// Opens a job whose `count` documents have just arrived with `stubs`.
pub(crate) fn with_stubs(config: JobConfig, count: usize, stubs: &Stubs) -> Harness {
    let mut harness = Harness::new(config, count);
    let request = harness.expect_one_request();
    harness.respond_with(&request, |_| Outcome::Stubs(stubs.clone()));
    harness
}

/// Returns the methods of `requests`, without consecutive repetitions.
pub(crate) fn methods_of(requests: &[Request]) -> Vec<Method> {
    let mut methods: Vec<_> = requests.iter().map(|request| request.method).collect();
    methods.dedup();
    methods
}

/// Returns the number of items in each request.
pub(crate) fn sizes_of(requests: &[Request]) -> Vec<usize> {
    requests.iter().map(|request| request.items.len()).collect()
}

pub(crate) fn rate_limit(retry_after: Option<Duration>) -> Failure {
    Failure {
        status: Some(429),
        retry_after,
        ..ErrorClass::Throttled.into()
    }
}
