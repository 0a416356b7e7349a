//! The rows that the first pass has skipped, and the pass that makes up for them.
//!
//! No checkpoint passes these rows, so the list ends with its attempt. It only saves the second
//! pass a read of the feed, which would compare every note again, and repeat a filter's search.

use super::batch::{Batch, Row};
use super::pass::Pass;
use crate::context::Context;
use crate::messages::{PassId, RowFlags};
use crate::settings::BUILTIN_BATCH_SIZE;

/// Bounds the memory. At this number, the first pass waits for the second.
const MAX_SKIPPED_ROWS: usize = 120_000;

/// The echoes in one diff.
const ECHO_BATCH_ROWS: usize = 1_000;

/// The batches of files that are compared ahead. That is enough to keep the buffer full.
const MAX_QUEUED_BATCHES: usize = 10;

/// Rows that were skipped, in the order in which to write them.
#[derive(Debug, Default)]
struct SkippedRows {
    rows: Vec<Row>,
    /// Not all of them are echoes.
    has_files: bool,
}

#[derive(Debug)]
pub(super) struct SecondPass {
    pub(super) pass: Pass,
    /// What the next round will take.
    waiting: SkippedRows,
    round: Option<Round>,
}

/// One run over what was skipped until it began.
#[derive(Debug)]
struct Round {
    skipped: SkippedRows,
    batched_count: usize,
    /// The batches that the first pass had finished by then.
    stop: u32,
}

impl SecondPass {
    pub(super) fn new(context: &Context) -> Self {
        Self {
            pass: Pass::new(PassId::Second, context),
            waiting: SkippedRows::default(),
            round: None,
        }
    }

    /// Returns `true` if a checkpoint may cover all that the first pass has finished.
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.rows.is_empty() && self.round.is_none()
    }

    pub(super) fn is_full(&self) -> bool {
        self.waiting.rows.len() >= MAX_SKIPPED_ROWS
    }

    pub(super) fn has_files(&self) -> bool {
        self.waiting.has_files
            || self
                .round
                .as_ref()
                .is_some_and(|round| round.skipped.has_files)
    }

    /// Takes over what a batch of the first pass has skipped.
    pub(super) fn add(&mut self, batch: &Batch) {
        let skipped = batch.skipped_rows();
        self.waiting.has_files |= !skipped.is_empty();
        // Without its row in the first pass, a document's other rows are no reason to wait.
        for mut row in batch.echoes.iter().copied().chain(skipped) {
            row.flags.0 &= !RowFlags::REPEAT.0;
            self.waiting.rows.push(row);
        }
    }

    /// Begins a round unless one is running, or nothing is skipped. Returns `true` if it has.
    pub(super) fn start_round(&mut self, finished_batches: u32) -> bool {
        if self.round.is_some() || self.waiting.rows.is_empty() {
            return false;
        }
        self.round = Some(Round {
            skipped: std::mem::take(&mut self.waiting),
            batched_count: 0,
            stop: finished_batches,
        });
        true
    }

    /// Gives the pass its next batch, and returns `true` if there was one.
    pub(super) fn fill(&mut self, context: &Context) -> bool {
        let Some(round) = &mut self.round else {
            return false;
        };
        let rows = &round.skipped.rows[round.batched_count..];
        if rows.is_empty() || self.pass.queued().count() >= MAX_QUEUED_BATCHES {
            return false;
        }
        let settings = &context.settings;
        let own_size = if round.skipped.has_files {
            BUILTIN_BATCH_SIZE
        } else {
            ECHO_BATCH_ROWS
        };
        let count = settings
            .limits
            .batch_size
            .unwrap_or(own_size)
            .min(rows.len());
        self.pass
            .push(Batch::new(&rows[..count], settings.group_size()));
        round.batched_count += count;
        true
    }

    /// Ends a round whose rows are all written. Returns the batches of the first pass that it covers.
    pub(super) fn end_round(&mut self) -> Option<u32> {
        let is_over = |round: &mut Round| {
            round.batched_count == round.skipped.rows.len() && self.pass.is_idle()
        };
        Some(self.round.take_if(is_over)?.stop)
    }
}
