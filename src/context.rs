//! What all parts of an attempt share.

use std::collections::VecDeque;

use crate::jitter::Jitter;
use crate::link::SharedLink;
use crate::messages::Instruction;
use crate::request::{RequestId, Side};
use crate::settings::Settings;
use crate::time::Timestamp;

#[derive(Debug)]
pub(crate) struct Context {
    pub(crate) settings: Settings,
    /// The time of the latest event or poll.
    pub(crate) now: Timestamp,
    pub(crate) jitter: Jitter,
    /// What the host has yet to take.
    pub(crate) instructions: VecDeque<Instruction>,
    source: SharedLink,
    target: SharedLink,
    request_count: u32,
}

impl Context {
    pub(crate) fn new(settings: Settings, [source, target]: [SharedLink; 2], seed: u64) -> Self {
        Self {
            settings,
            now: Timestamp::from_millis(0),
            jitter: Jitter::new(seed),
            instructions: VecDeque::new(),
            source,
            target,
            request_count: 0,
        }
    }

    pub(crate) fn emit(&mut self, instruction: Instruction) {
        self.instructions.push_back(instruction);
    }

    pub(crate) fn link(&self, side: Side) -> SharedLink {
        match side {
            Side::Source => self.source.clone(),
            Side::Target => self.target.clone(),
        }
    }

    pub(crate) fn next_request_id(&mut self) -> RequestId {
        self.request_count = self.request_count.wrapping_add(1);
        self.request_count
    }
}
