//! The planner decides which items to request, with which method, in which batches and when.
//!
//! There is one planner for each remote database. Its work comes in *jobs*. A job is a queue with
//! its own order, buffer and retries, so one job can pass another. All jobs share the model of the
//! link, and earlier jobs get its spare capacity first. A job with
//! [low priority](JobConfig::is_low_priority) never makes another one wait.
//!
//! The planner is a sans-I/O state machine. After each call of [`Planner::handle`], and at the time
//! that [`Planner::poll_timeout`] returns, call [`Planner::poll`] until it returns `None`. See the
//! [crate documentation](crate) for an example.

mod attachments;
mod in_flight;
mod jitter;
mod job;
mod queue;

use self::jitter::Jitter;
use self::job::{Job, Load};
use crate::config::JobConfig;
use crate::error::{Failure, Health};
use crate::link::Link;
use crate::request::{ItemIndex, Method, Outcome, Request, RequestId};
use crate::time::Timestamp;

/// Identifies a job among those of one planner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JobId(pub(crate) u32);

/// What the host reports about a job. Events about an ended request or a closed job are ignored.
#[derive(Clone, Debug)]
pub enum Event {
    /// These items get the next [indices](ItemIndex).
    ///
    /// Each number is the bytes that an item adds to a request or a response. An upload counts its
    /// attachments as base64, and a revision to download counts as zero.
    Enqueued(Vec<u64>),
    /// The host has released the previous delivery, and waits for the next one.
    Awaited {
        /// The most items to deliver.
        max_items: u32,
        /// Wait for that many items, or for half of the buffer. Otherwise, or if one of them has
        /// failed, items are delivered as soon as they are worth a write.
        waits_for_all: bool,
    },
    /// A part of a download has arrived.
    Progress {
        /// The download.
        request: RequestId,
        /// The size of the part.
        bytes: u64,
    },
    /// Some items have an outcome. It stays valid if the request fails later.
    Results {
        /// The request that holds the items.
        request: RequestId,
        /// In any order.
        outcomes: Vec<(ItemIndex, Outcome)>,
        /// For documents with stubs, the size of this part of the response.
        bytes: u64,
    },
    /// A request has ended. It counts as failed if an item has no outcome.
    Ended {
        /// That request.
        request: RequestId,
        /// `None` after a success.
        failure: Option<Failure>,
    },
    /// The answer to [`Command::Probe`].
    Probed(Health),
}

/// What the host has to do for a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Send this request, and report when it has [ended](Event::Ended).
    Send(Request),
    /// Stop reading this response, report its complete results, and fail the request. That does not
    /// count as a failure.
    CutOff(RequestId),
    /// Send a small request without items, which tells an outage from a problem with the items.
    Probe,
    /// Log that this method is avoided for a while.
    Disable(Method),
    /// This item keeps failing on its own. It will be delivered, and its latest error applies.
    FailItem(ItemIndex),
    /// The answer to [`Event::Awaited`]: the next items need no further request.
    Deliver {
        /// At least 1.
        count: u32,
    },
    /// The other answer to [`Event::Awaited`]: the job has failed, and should be closed.
    Fail {
        /// The item whose latest error has ended the job.
        cause: ItemIndex,
    },
}

/// Plans the requests to one remote database.
///
/// Unless its job fails, every item is delivered exactly once and in order. The `now` arguments
/// must come from one monotonic clock.
#[derive(Debug)]
pub struct Planner {
    link: Link,
    jobs: Vec<(JobId, Job)>,
    next_job_id: u32,
    jitter: Jitter,
}

impl Planner {
    /// Creates a planner that knows nothing about its link. The seed randomizes retries.
    pub fn new(jitter_seed: u64) -> Self {
        Self {
            link: Link::default(),
            jobs: Vec::new(),
            next_job_id: 0,
            jitter: Jitter::new(jitter_seed),
        }
    }

    /// Starts a job without items.
    pub fn open(&mut self, config: JobConfig) -> JobId {
        let id = JobId(self.next_job_id);
        self.next_job_id = self.next_job_id.wrapping_add(1);
        self.jobs.push((id, Job::new(config, self.jitter.fork())));
        id
    }

    /// Forgets a job and its requests in flight.
    pub fn close(&mut self, id: JobId) {
        self.jobs.retain(|(job_id, _)| *job_id != id);
        self.detect_idle_downlink();
    }

    /// Processes an event of a job.
    pub fn handle(&mut self, id: JobId, event: Event, now: Timestamp) {
        if let Some((_, job)) = self.jobs.iter_mut().find(|(job_id, _)| *job_id == id) {
            job.handle(event, &mut self.link, now);
        }
        self.detect_idle_downlink();
    }

    /// Returns the next command, and the job that it is for.
    pub fn poll(&mut self, now: Timestamp) -> Option<(JobId, Command)> {
        let mut load = Load::default();
        for (_, job) in &self.jobs {
            job.add_load(&mut load, &self.link);
        }
        for (position, (id, job)) in self.jobs.iter_mut().enumerate() {
            let Some(command) = job.poll(&mut self.link, load, now) else {
                continue;
            };
            let id = *id;
            // Under a rate limit the jobs take turns, so that a pull cannot starve a push.
            if matches!(command, Command::Send(_)) && self.link.throttle.is_pacing() {
                let served = self.jobs.remove(position);
                self.jobs.push(served);
            }
            return Some((id, command));
        }
        None
    }

    /// Returns when to poll again if no event occurs. `polled_at` is the time of the latest poll.
    pub fn poll_timeout(&self, polled_at: Timestamp) -> Option<Timestamp> {
        let deadlines = self
            .jobs
            .iter()
            .filter_map(|(_, job)| job.timeout(&self.link, polled_at));
        deadlines.min()
    }

    fn detect_idle_downlink(&mut self) {
        if !self.jobs.iter().any(|(_, job)| job.is_receiving()) {
            self.link.bandwidth.on_idle();
        }
    }
}
