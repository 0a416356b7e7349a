//! Tests of a server that responds to probes, but refuses some documents.

use std::time::Duration;

use pouchdb_fast_sync::config::{JobConfig, Kind, Priority, ReadSettings};
use pouchdb_fast_sync::error::{ErrorClass, Health};
use pouchdb_fast_sync::planner::{Command, Event, JobId, Planner};
use pouchdb_fast_sync::request::{Outcome, Request};
use pouchdb_fast_sync::time::Timestamp;

const PHOTO_BYTES: u64 = 3_000_000;

const REFUSALS: [ErrorClass; 3] = [
    ErrorClass::ServerError,
    ErrorClass::Rejected,
    ErrorClass::TooLarge,
];

/// Opens a job for each photo, as the plugin does if they are large.
struct Push {
    planner: Planner,
    now: Timestamp,
    request_count: usize,
}

impl Push {
    fn new() -> Self {
        Self {
            planner: Planner::new(1),
            now: Timestamp::from_millis(0),
            request_count: 0,
        }
    }

    /// Returns `false` if the job has failed, and not only its item.
    fn upload(&mut self, refusal: Option<ErrorClass>) -> bool {
        let job = self
            .planner
            .open(JobConfig::new(Kind::Write(Priority::Normal)));
        self.report(job, Event::Enqueued(vec![PHOTO_BYTES]));
        let awaited = Event::Awaited {
            max_items: 1,
            waits_for_all: true,
        };
        self.report(job, awaited);
        let is_delivered = loop {
            match self.planner.poll(self.now).map(|(_, command)| command) {
                Some(Command::Send(request)) => self.respond(job, &request, refusal),
                Some(Command::Probe) => self.report(job, Event::Probed(Health::Responding)),
                Some(Command::Deliver { .. }) => break true,
                Some(Command::Fail { .. }) => break false,
                Some(_) => {}
                None => self.now = self.planner.poll_timeout(self.now).expect("deadlock"),
            }
        };
        self.planner.close(job);
        is_delivered
    }

    /// Returns how many of 30 refused photos are passed before a job fails.
    fn count_passed(&mut self, refusal: ErrorClass) -> usize {
        (0..30).take_while(|_| self.upload(Some(refusal))).count()
    }

    fn respond(&mut self, job: JobId, sent: &Request, refusal: Option<ErrorClass>) {
        let request = sent.id;
        self.request_count += 1;
        // A slow uplink must not count as a pause between two failures.
        self.now += Duration::from_secs(60);
        if refusal.is_none() {
            let results = Event::Results {
                request,
                outcomes: vec![(0, Outcome::Done)],
                bytes: 0,
            };
            self.report(job, results);
        }
        let failure = refusal.map(Into::into);
        self.report(job, Event::Ended { request, failure });
    }

    fn report(&mut self, job: JobId, event: Event) {
        self.planner.handle(job, event, self.now);
    }
}

#[test]
fn a_run_of_failures_ends_a_job_despite_an_earlier_success() {
    for refusal in REFUSALS {
        let mut push = Push::new();
        push.upload(None);

        assert_eq!(push.count_passed(refusal), 10, "{refusal:?}");
        assert!(push.request_count <= 16, "{refusal:?}");
    }
}

#[test]
fn the_next_run_tries_each_item_once() {
    let mut push = Push::new();
    push.count_passed(ErrorClass::ServerError);
    push.request_count = 0;

    assert_eq!(push.count_passed(ErrorClass::ServerError), 10);
    assert_eq!(push.request_count, 11);
}

#[test]
fn failures_between_successes_are_no_run() {
    let mut push = Push::new();
    for _ in 0..30 {
        assert!(push.upload(Some(ErrorClass::TooLarge)));
        assert!(push.upload(None));
    }
}

#[test]
fn occasional_retries_are_no_run() {
    let mut push = Push::new();
    for _ in 0..30 {
        assert!(push.upload(Some(ErrorClass::TooLarge)));
        push.now += Duration::from_secs(60);
    }
}

/// Returns the first delivery of a batch whose first item fails, and whose last one never arrives.
/// Without a `refusal`, the failure is an error row.
fn deliver_despite_failure(refusal: Option<ErrorClass>) -> Option<u32> {
    let mut planner = Planner::new(1);
    let mut now = Timestamp::from_millis(0);
    let job = planner.open(JobConfig::new(Kind::Read(ReadSettings::default())));
    let awaited = Event::Awaited {
        max_items: 2,
        waits_for_all: true,
    };
    planner.handle(job, Event::Enqueued(vec![0, 0]), now);
    planner.handle(job, awaited, now);
    loop {
        match planner.poll(now).map(|(_, command)| command) {
            Some(Command::Send(sent)) if sent.items.contains(&0) => {
                let request = sent.id;
                if refusal.is_none() {
                    let outcomes = sent.items.iter().map(|&item| (item, Outcome::Error));
                    let results = Event::Results {
                        request,
                        outcomes: outcomes.collect(),
                        bytes: 0,
                    };
                    planner.handle(job, results, now);
                }
                let failure = refusal.map(Into::into);
                planner.handle(job, Event::Ended { request, failure }, now);
            }
            Some(Command::Probe) => planner.handle(job, Event::Probed(Health::Responding), now),
            Some(Command::Deliver { count }) => return Some(count),
            Some(_) => {}
            None => now = planner.poll_timeout(now)?,
        }
    }
}

#[test]
fn a_failed_download_does_not_wait_for_the_rest_of_its_batch() {
    for refusal in [None, Some(ErrorClass::Rejected)] {
        assert_eq!(deliver_despite_failure(refusal), Some(1), "{refusal:?}");
    }
}
