//! The state that all parts of a job work on.

use std::collections::VecDeque;

use crate::config::JobConfig;
use crate::planner::in_flight::InFlight;
use crate::planner::messages::Command;
use crate::planner::queue::{Entry, Key, Queue};
use crate::request::Method;

#[derive(Debug)]
pub(super) struct JobState {
    pub(super) config: JobConfig,
    pub(super) queue: Queue,
    pub(super) in_flight: Vec<InFlight>,
    pub(super) request_count: u32,
    /// Commands that events have caused. They precede the next request.
    pub(super) commands: VecDeque<Command>,
}

impl JobState {
    pub(super) fn new(config: JobConfig) -> Self {
        Self {
            config,
            queue: Queue::default(),
            in_flight: Vec::new(),
            request_count: 0,
            commands: VecDeque::new(),
        }
    }

    pub(super) fn count_in_flight(&self, matches: impl Fn(Method) -> bool) -> usize {
        self.in_flight
            .iter()
            .filter(|request| matches(request.method()))
            .count()
    }
}

/// The entries for one request.
pub(super) struct Batch {
    pub(super) method: Method,
    /// At least one.
    pub(super) keys: Vec<Key>,
    /// See [`InFlight::known_bytes`].
    pub(super) bytes: u64,
}

impl Batch {
    pub(super) fn new(first: &Entry) -> Self {
        Self {
            method: first.method,
            keys: vec![first.key],
            bytes: first.bytes,
        }
    }

    pub(super) fn push(&mut self, entry: &Entry) {
        self.keys.push(entry.key);
        self.bytes += entry.bytes;
    }
}
