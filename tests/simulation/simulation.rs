//! The event loop of `src/wasm/driver.rs` on a virtual clock.

use std::collections::VecDeque;
use std::time::Duration;

use pouchdb_fast_sync::error::ErrorClass;
use pouchdb_fast_sync::planner::{Command, Event, JobId, Planner};
use pouchdb_fast_sync::request::{Outcome, Request};
use pouchdb_fast_sync::time::Timestamp;

use crate::host::{Host, Workload};
use crate::rng::Rng;
use crate::server::{Faults, Response, Server, is_read};

/// Iterations after which a run counts as stuck. This is far more than any needs.
const MAX_STEPS: usize = 500_000;

enum Action {
    Report(Event),
    Cancel,
}

pub(crate) struct Simulation<'a> {
    server: &'a Server,
    faults: Faults,
    planner: Planner,
    rng: Rng,
    now: Timestamp,
    open: Vec<(JobId, Host<'a>)>,
    closed: Vec<Host<'a>>,
    /// Sorted by time.
    actions: VecDeque<(Timestamp, JobId, Action)>,
}

impl<'a> Simulation<'a> {
    /// All random decisions during the run derive from `seed`.
    pub(crate) fn new(
        server: &'a Server,
        faults: Faults,
        workloads: Vec<Workload>,
        seed: u64,
    ) -> Self {
        let mut simulation = Self {
            server,
            faults,
            planner: Planner::new(seed),
            rng: Rng::new(seed),
            now: Timestamp::from_millis(0),
            open: Vec::new(),
            closed: Vec::new(),
            actions: VecDeque::new(),
        };
        for workload in workloads {
            simulation.open_job(workload);
        }
        simulation
    }

    /// Runs until every job has finished, failed or been cancelled, and returns their hosts.
    pub(crate) fn run(mut self) -> Vec<Host<'a>> {
        for _ in 0..MAX_STEPS {
            match self.planner.poll(self.now) {
                Some((job, command)) => self.run_command(job, command),
                None if self.open.is_empty() => return self.closed,
                None => self.advance(),
            }
        }
        panic!("the run did not finish within {MAX_STEPS} steps");
    }

    fn open_job(&mut self, workload: Workload) {
        let job = self.planner.open(workload.config);
        let sizes: Vec<_> = (0..workload.item_count)
            .map(|item| self.server.item_size(workload.config.kind, item))
            .collect();
        let mut delay_ms = 0;
        for page in sizes.chunks(self.rng.choose(&[1, 20, 300, 1_000])) {
            delay_ms += self.rng.choose(&[0, 0, 30, 500]);
            self.report_after(delay_ms, job, Event::Enqueued(page.to_vec()));
        }
        if let Some(delay_ms) = workload.cancelled_at_ms {
            self.schedule(delay_ms, job, Action::Cancel);
        }
        self.open.push((job, Host::new(workload, self.server)));
        self.await_delivery(job);
    }

    fn close_job(&mut self, job: JobId) {
        self.planner.close(job);
        if let Some(position) = self.open.iter().position(|(id, _)| *id == job) {
            self.closed.push(self.open.remove(position).1);
        }
    }

    fn host(&mut self, job: JobId) -> Option<&mut Host<'a>> {
        let (_, host) = self.open.iter_mut().find(|(id, _)| *id == job)?;
        Some(host)
    }

    fn run_command(&mut self, job: JobId, command: Command) {
        let host = self.host(job).expect("the job should be open");
        host.check(&command);
        match command {
            _ if host.has_ended() => self.close_job(job),
            Command::Send(request) => self.send(job, &request),
            Command::Probe => {
                let health = self.faults.health(self.now);
                self.report_after(self.server.latency_ms, job, Event::Probed(health));
            }
            Command::Deliver { .. } => self.await_delivery(job),
            Command::CutOff(_)
            | Command::Disable(_)
            | Command::FailItem(_)
            | Command::Fail { .. } => {}
        }
    }

    fn await_delivery(&mut self, job: JobId) {
        let workload = &self.host(job).unwrap().workload;
        let event = Event::Awaited {
            max_items: workload.max_items,
            waits_for_all: workload.waits_for_all,
        };
        let write_ms = self.rng.choose(&[0, 10, 400]);
        self.report_after(write_ms, job, event);
    }

    /// Schedules the events of the response, which may arrive in several parts.
    fn send(&mut self, job: JobId, sent: &Request) {
        let Response {
            outcomes,
            mut failure,
        } = self
            .faults
            .respond(self.server, sent, self.now, &mut self.rng);
        let request = sent.id;
        let mut delay_ms =
            self.server.latency_ms + self.rng.next_below(self.server.latency_ms + 20);
        let mut total_bytes = 0;
        for part in outcomes.chunks(self.rng.choose(&[7, 60, usize::MAX])) {
            let found = part
                .iter()
                .filter(|(_, outcome)| matches!(outcome, Outcome::Done | Outcome::Stubs(_)));
            let bytes = found.count() as u64 * self.server.download_bytes(sent);
            if bytes > 0 {
                self.report_after(delay_ms, job, Event::Progress { request, bytes });
            }
            let results = Event::Results {
                request,
                outcomes: part.to_vec(),
                bytes: if is_read(sent.method) { bytes } else { 0 },
            };
            self.report_after(delay_ms, job, results);
            delay_ms += self.rng.choose(&[0, 5, 300]);
            total_bytes += bytes;
            if sent
                .max_response_bytes
                .is_some_and(|max| total_bytes >= max)
            {
                failure = Some(ErrorClass::Network.into());
                break;
            }
        }
        if failure == Some(ErrorClass::Timeout.into()) {
            delay_ms += sent.timeout.as_millis() as u64;
        }
        self.report_after(delay_ms, job, Event::Ended { request, failure });
    }

    fn report_after(&mut self, delay_ms: u64, job: JobId, event: Event) {
        self.schedule(delay_ms, job, Action::Report(event));
    }

    fn schedule(&mut self, delay_ms: u64, job: JobId, action: Action) {
        let time = self.now + Duration::from_millis(delay_ms);
        let position = self.actions.partition_point(|(other, ..)| *other <= time);
        self.actions.insert(position, (time, job, action));
    }

    /// Advances the clock to the planner's timeout or the next action, whichever comes first.
    fn advance(&mut self) {
        let timeout = self.planner.poll_timeout(self.now);
        let is_first =
            |timeout: &Timestamp| self.actions.front().is_none_or(|(time, ..)| timeout < time);
        if let Some(timeout) = timeout.filter(is_first) {
            assert!(timeout > self.now);
            self.now = timeout;
            return;
        }
        let (time, job, action) = self.actions.pop_front().expect("deadlock");
        self.now = time;
        match action {
            Action::Cancel => self.close_job(job),
            Action::Report(event) => {
                if let Some(host) = self.host(job) {
                    host.record(&event);
                }
                self.planner.handle(job, event, time);
            }
        }
    }
}
