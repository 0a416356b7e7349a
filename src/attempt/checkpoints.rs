//! Decides when a checkpoint is written. Only the batches of a backlog share one.

use crate::context::Context;
use crate::messages::Instruction;
use crate::time::{Duration, Timestamp};
use crate::timeouts::{CHECKPOINT_INTERVAL, LIVE_CHECKPOINT_DELAY};

#[derive(Debug, Default)]
pub(super) struct CheckpointTimer {
    due_at: Option<Timestamp>,
    written_at: Option<Timestamp>,
}

impl CheckpointTimer {
    pub(super) fn deadline(&self) -> Option<Timestamp> {
        self.due_at
    }

    /// Call this if the host writes a checkpoint now.
    pub(super) fn on_write(&mut self, now: Timestamp) {
        self.due_at = None;
        self.written_at = Some(now);
    }

    /// Call this if the checkpoint may advance, and nothing waits for that.
    pub(super) fn schedule(&mut self, is_caught_up: bool, context: &Context) {
        let delay = match (self.written_at, is_caught_up) {
            // The next failure may prevent a later checkpoint.
            (None, _) if context.settings.start.is_retry => Duration::ZERO,
            (_, true) => LIVE_CHECKPOINT_DELAY,
            (_, false) => CHECKPOINT_INTERVAL,
        };
        let earliest = self.written_at.map(|time| time + CHECKPOINT_INTERVAL);
        self.due_at = self.due_at.or(earliest.max(Some(context.now + delay)));
    }

    pub(super) fn poll(&mut self, context: &mut Context) {
        if self.due_at.is_some_and(|time| time <= context.now) {
            self.on_write(context.now);
            context.emit(Instruction::SaveCheckpoint);
        }
    }

    pub(super) fn cancel(&mut self) {
        self.due_at = None;
    }
}
