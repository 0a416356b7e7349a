//! A host that lets a test answer one kind of request, on a fake clock. All else succeeds at once.

use std::ops::Range;

use pouchdb_fast_sync::attempt::Attempt;
use pouchdb_fast_sync::error::{ErrorClass, Failure, Health};
use pouchdb_fast_sync::link::SharedLink;
use pouchdb_fast_sync::messages::{
    Cause, Event, Instruction, Listing, PageEnd, PassId, Position, Report, Response, RowFlags,
    StagedDocument,
};
use pouchdb_fast_sync::request::{Item, Method, Outcome, Request, RequestId, Stubs};
use pouchdb_fast_sync::settings::{Settings, SourceTraits, Start, Task};
use pouchdb_fast_sync::time::{Duration, Timestamp};

/// Requests after which [`Harness::serve_with`] counts as an endless loop.
const MAX_REQUESTS: usize = 10_000;

/// The requests that a test gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Read,
    Diff,
    Write,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Setup {
    pub(crate) kind: Kind,
    pub(crate) settings: Settings,
    pub(crate) traits: SourceTraits,
    /// What each document adds to a diff or an upload.
    pub(crate) item_bytes: u32,
    pub(crate) round_trip: Duration,
}

impl From<Kind> for Setup {
    /// The server is a CouchDB that has reported small documents.
    fn from(kind: Kind) -> Self {
        let task = match kind {
            Kind::Read => Task::Fetch,
            Kind::Diff => Task::Compare,
            Kind::Write => Task::Copy,
        };
        Self {
            kind,
            settings: Settings {
                task,
                is_source_local: kind != Kind::Read,
                is_target_local: kind == Kind::Read,
                // No diff takes the turn of an upload.
                start: Start {
                    is_target_new: kind == Kind::Write,
                    has_run_before: kind == Kind::Write,
                    ..Start::default()
                },
                ..Settings::default()
            },
            traits: SourceTraits {
                is_couchdb: true,
                reported_doc_bytes: Some(100),
                allows_multipart: true,
                streams_responses: true,
                streams_results: true,
                ..SourceTraits::default()
            },
            item_bytes: 0,
            round_trip: Duration::ZERO,
        }
    }
}

pub(crate) struct Harness {
    pub(crate) now: Timestamp,
    /// The answer to every probe.
    pub(crate) health: Health,
    /// The size of each document in a response.
    pub(crate) doc_bytes: u64,
    /// The documents of a local source that have a large file.
    pub(crate) large_rows: Range<Item>,
    /// The rows that are design documents, each with whether it has a validator.
    pub(crate) design_docs: Vec<(Position, bool)>,
    pub(crate) cut_off: Vec<RequestId>,
    pub(crate) avoided: Vec<Method>,
    setup: Setup,
    server: SharedLink,
    attempt: Attempt,
    requests: Vec<Request>,
    /// The size of a write of downloads that the test has not taken yet.
    part: Option<usize>,
    is_writing: bool,
    /// The documents that are downloaded, compared or uploaded, and handed on in order.
    done_count: usize,
    cause: Option<Cause>,
}

impl Harness {
    /// Starts an attempt whose feed has `count` rows.
    pub(crate) fn new(setup: impl Into<Setup>, count: usize) -> Self {
        let now = Timestamp::from_millis(1);
        Self::start(setup.into(), count, SharedLink::default(), now)
    }

    pub(crate) fn reading(count: usize) -> Self {
        Self::new(Kind::Read, count)
    }

    /// Replaces the attempt with one that has the same server.
    pub(crate) fn restart(&mut self, setup: impl Into<Setup>, count: usize) {
        *self = Self::start(setup.into(), count, self.server.clone(), self.now);
    }

    fn start(setup: Setup, count: usize, server: SharedLink, now: Timestamp) -> Self {
        server.borrow_mut().round_trip = setup.round_trip;
        let (source, target) = match setup.kind {
            Kind::Read => (server.clone(), SharedLink::default()),
            Kind::Diff | Kind::Write => (SharedLink::default(), server.clone()),
        };
        let mut attempt = Attempt::new(setup.settings, source, target, 1);
        let first = attempt.poll(now);
        assert!(matches!(first, Some(Instruction::ReadChanges { .. })));
        let mut harness = Self {
            now,
            health: Health::Responding,
            doc_bytes: 100,
            large_rows: 0..0,
            design_docs: Vec::new(),
            cut_off: Vec::new(),
            avoided: Vec::new(),
            setup,
            server,
            attempt,
            requests: Vec::new(),
            part: None,
            is_writing: false,
            done_count: 0,
            cause: None,
        };
        harness.list(count);
        // Downloads are only written when the test asks for that.
        if setup.settings.task != Task::Fetch {
            harness.handle(Event::Confirmed);
        }
        harness
    }

    /// Answers the request for the feed.
    pub(crate) fn list(&mut self, count: usize) {
        self.handle(Event::Listed(Listing {
            rows: vec![(RowFlags::default(), self.setup.item_bytes); count],
            scanned_count: count,
            ..Listing::default()
        }));
        self.handle(Event::PageEnded(Ok(PageEnd::default())));
    }

    /// Returns all requests that can be sent now.
    pub(crate) fn poll_requests(&mut self) -> Vec<Request> {
        self.run();
        std::mem::take(&mut self.requests)
    }

    /// Advances the clock until requests can be sent. Returns none if no timeout is left.
    pub(crate) fn wait_for_requests(&mut self) -> Vec<Request> {
        loop {
            let requests = self.poll_requests();
            match self.attempt.poll_timeout() {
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

    /// Finishes the previous write of downloads, and returns the size of the next if it is ready.
    pub(crate) fn poll_write(&mut self) -> Option<usize> {
        self.handle(Event::Confirmed);
        if std::mem::take(&mut self.is_writing) {
            self.handle(Event::Report(PassId::First, Report::Done));
        }
        self.run();
        self.is_writing = self.part.is_some();
        self.part.take()
    }

    /// Writes all that is ready. Returns how many documents are done, and why the others are not.
    pub(crate) fn result(&mut self) -> (usize, Option<Cause>) {
        while self.poll_write().is_some() {}
        (self.done_count, self.cause)
    }

    #[track_caller]
    pub(crate) fn expect_done(&mut self, count: usize) {
        assert_eq!(self.result(), (count, None));
    }

    /// Asserts that `item` is named as the cause, and that exactly those before it are done.
    #[track_caller]
    pub(crate) fn expect_blamed(&mut self, item: Item) {
        let cause = Cause::Document { item };
        assert_eq!(self.result(), (item as usize, Some(cause)));
    }

    /// Returns `true` if the attempt has failed without blaming a document.
    pub(crate) fn has_failed(&mut self) -> bool {
        matches!(self.result(), (_, Some(Cause::Request { .. })))
    }

    /// Completes `request` successfully.
    pub(crate) fn respond(&mut self, request: &Request) {
        self.respond_with(request, |_| Outcome::Done);
    }

    /// Completes `request` with the outcome that `outcome_of` returns for each item.
    pub(crate) fn respond_with(&mut self, request: &Request, outcome_of: impl Fn(Item) -> Outcome) {
        self.respond_partially(request, request.items.len(), outcome_of);
        self.end(request, None);
    }

    /// Reports outcomes for the first `count` items, and leaves the response open.
    pub(crate) fn respond_partially(
        &mut self,
        request: &Request,
        count: usize,
        outcome_of: impl Fn(Item) -> Outcome,
    ) {
        if request.method == Method::Write && self.setup.kind == Kind::Write {
            self.done_count += count;
        }
        let outcomes = request.items[..count].iter().map(|&item| outcome_of(item));
        let results = Response::Results {
            outcomes: outcomes.enumerate().collect(),
            bytes: self.doc_bytes * count as u64,
        };
        self.handle(Event::Response(request.id, results));
    }

    /// Reports that `bytes` of the response arrive in the course of `duration_ms`.
    pub(crate) fn receive(&mut self, request: &Request, bytes: u64, duration_ms: u64) {
        self.handle(Event::Response(request.id, Response::Progress { bytes: 0 }));
        self.now += Duration::from_millis(duration_ms);
        self.handle(Event::Response(request.id, Response::Progress { bytes }));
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

    /// Calls `respond` for each request until the attempt sends no more, and returns them all.
    pub(crate) fn serve_with(
        &mut self,
        mut respond: impl FnMut(&mut Self, &Request),
    ) -> Vec<Request> {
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

    fn handle(&mut self, event: Event) {
        self.attempt.handle(event, self.now);
    }

    fn end(&mut self, request: &Request, failure: Option<Failure>) {
        self.now += Duration::from_millis(1);
        self.handle(Event::Response(request.id, Response::Ended { failure }));
    }

    fn run(&mut self) {
        while let Some(instruction) = self.attempt.poll(self.now) {
            match instruction {
                Instruction::Describe { .. } => self.handle(Event::Described(self.setup.traits)),
                Instruction::Send { request, .. } => self.send(request),
                Instruction::CutOff { id } => self.cut_off.push(id),
                Instruction::Probe { side } => self.handle(Event::Probed(side, self.health)),
                Instruction::Avoid { method } => self.avoided.push(method),
                Instruction::Write {
                    pass, positions, ..
                } => self.write(pass, &positions),
                Instruction::ReportDiff {
                    pass,
                    compared_count,
                } => {
                    if self.setup.kind == Kind::Diff {
                        self.done_count += compared_count;
                    }
                    self.handle(Event::Report(pass, Report::Done));
                }
                Instruction::EndUpload {
                    pass,
                    cause: Some(cause),
                } => {
                    self.cause = Some(cause);
                    self.handle(Event::Report(pass, Report::Failed(Vec::new())));
                }
                Instruction::BeginBatch { pass, .. }
                | Instruction::Refresh { pass, .. }
                | Instruction::LookUp { pass, .. }
                | Instruction::EndUpload { pass, .. }
                | Instruction::FinishBatch { pass, .. }
                | Instruction::Checkpoint { pass, .. } => {
                    self.handle(Event::Report(pass, Report::Done));
                }
                Instruction::End { cause } => self.cause = self.cause.or(cause),
                _ => {}
            }
        }
    }

    fn send(&mut self, request: Request) {
        let outcome = match request.method {
            Method::Diff | Method::AssumeAbsent | Method::AssumeEdits
                if self.setup.kind != Kind::Diff =>
            {
                Outcome::Lacking
            }
            Method::LocalRead if self.large_rows.contains(&request.items[0]) => {
                Outcome::Stubs(Stubs {
                    is_large: true,
                    ..stubs(1, 1_000)
                })
            }
            Method::LocalRead | Method::LocalAttachments => Outcome::Done,
            _ => return self.requests.push(request),
        };
        self.respond_partially(&request, request.items.len(), |_| outcome.clone());
        self.handle(Event::Response(
            request.id,
            Response::Ended { failure: None },
        ));
    }

    fn write(&mut self, pass: PassId, positions: &[Position]) {
        let to_staged = |&position| StagedDocument {
            position: Some(position),
            bytes: self.setup.item_bytes.into(),
            is_design: self.design_docs.iter().any(|&(row, _)| row == position),
            has_validator: self.design_docs.contains(&(position, true)),
            ..StagedDocument::default()
        };
        if self.setup.kind == Kind::Write {
            let documents = positions.iter().map(to_staged).collect();
            return self.handle(Event::Report(pass, Report::Staged(documents)));
        }
        self.done_count += positions.len();
        if self.setup.settings.task == Task::Fetch {
            self.part = Some(positions.len());
        } else {
            self.handle(Event::Report(pass, Report::Done));
        }
    }
}

/// Returns the defaults for `kind`, as `change` leaves them.
pub(crate) fn setup(kind: Kind, change: impl FnOnce(&mut Setup)) -> Setup {
    let mut setup = kind.into();
    change(&mut setup);
    setup
}

/// Returns the defaults for diffs or uploads with documents of this size.
pub(crate) fn sized(kind: Kind, item_bytes: u32) -> Setup {
    setup(kind, |setup| setup.item_bytes = item_bytes)
}

/// Returns the stubs of a small document with `count` attachments of `bytes` each.
pub(crate) fn stubs(count: usize, bytes: u64) -> Stubs {
    Stubs {
        sizes: vec![bytes; count],
        doc_bytes: 100,
        allows_bulk: true,
        ..Stubs::default()
    }
}

/// Starts an attempt whose `count` documents have just arrived with `stubs`.
pub(crate) fn with_stubs(setup: impl Into<Setup>, count: usize, stubs: &Stubs) -> Harness {
    let mut harness = Harness::new(setup, count);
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

/// Returns a failure that the app knows of, and after which another attempt would follow.
pub(crate) fn lasting(class: ErrorClass) -> Failure {
    Failure {
        has_next_attempt: true,
        backoff: Some(Duration::from_secs(3)),
        ..class.into()
    }
}
