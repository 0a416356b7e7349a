//! The planner decides which items to request, with which method, in which batches and when.
//!
//! There is one planner for each remote database. Its work comes in *jobs*. A job is a queue with
//! its own order, buffer and retries, so one job can pass another. All jobs share the model of the
//! link, and earlier jobs get its spare capacity first. A job with
//! [low priority](crate::config::Priority::Low) never makes another one wait.
//!
//! The planner is a sans-I/O state machine. After each call of [`Planner::handle`], and at the time
//! that [`Planner::poll_timeout`] returns, call [`Planner::poll`] until it returns `None`. See the
//! [crate documentation](crate) for an example.

mod attachments;
mod in_flight;
mod jitter;
mod job;
mod load;
mod messages;
mod queue;

use self::jitter::Jitter;
use self::job::Job;
use self::load::Load;
pub use self::messages::{Command, Event};
use crate::config::JobConfig;
use crate::link::Link;
use crate::time::Timestamp;

/// Identifies a job among those of one planner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JobId(pub(crate) u32);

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
        self.jobs
            .iter_mut()
            .find_map(|(id, job)| Some((*id, job.poll(&mut self.link, load, now)?)))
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
