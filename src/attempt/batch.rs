//! A batch: rows of the feed that are compared together, and what has become of each.

use crate::messages::{Cause, Finding, Position, RowFlags};
use crate::request::{Item, Method};

/// A row of the feed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Row {
    pub(super) index: Item,
    pub(super) flags: RowFlags,
    /// What it adds to a diff.
    pub(super) diff_bytes: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RowState {
    Uncompared,
    /// The target lacks it, and it is not downloaded yet.
    Lacking,
    Downloaded,
    /// It is part of the current write.
    Writing,
    /// The target has it, or has denied it.
    Settled,
    Skipped(SkipReason),
    Failed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SkipReason {
    LargeFile,
    /// It is a removal, which must not pass a skipped file.
    BehindFile,
    /// It was denied, possibly for lack of another document.
    Denied,
}

/// What an edit takes away from the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Removal {
    NotLookedUp,
    Nothing,
    OnlyFiles,
    Other,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct BatchRow {
    pub(super) row: Row,
    pub(super) state: RowState,
    pub(super) removal: Removal,
    /// It was sent without an edit which follows in its group. An edit moves a parent behind its
    /// children in the feed, and PouchDB would have sent them together.
    pub(super) may_lack_parent: bool,
}

/// How far a batch has got with the requests that run ahead.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    Waiting,
    Comparing,
    Compared,
    Downloading,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct BatchFailure {
    pub(super) cause: Cause,
    /// No row from here on may be written.
    pub(super) limit: Position,
}

#[derive(Debug)]
pub(super) struct Batch {
    pub(super) rows: Vec<BatchRow>,
    /// The rows that were just pulled. The second pass compares them.
    pub(super) echoes: Vec<Row>,
    /// The last row of the feed that the batch covers, which may be a marker or an echo.
    pub(super) last_row: Option<Item>,
    /// The batch is empty, and stands for the end of the feed.
    pub(super) is_end: bool,
    pub(super) diff_method: Method,
    /// Nothing can be taken away from the target.
    pub(super) is_target_empty: bool,
    /// No further batch is read ahead until this one is written.
    pub(super) goes_alone: bool,
    pub(super) group_size: usize,
    pub(super) stage: Stage,
    pub(super) compared_count: usize,
    pub(super) lacking_count: usize,
    pub(super) failure: Option<BatchFailure>,
    /// The failure is only about one document.
    pub(super) has_bad_document: bool,
}

impl Batch {
    pub(super) fn new(rows: &[Row], group_size: usize) -> Self {
        let to_batch_row = |&row| BatchRow {
            row,
            state: RowState::Uncompared,
            removal: Removal::NotLookedUp,
            may_lack_parent: false,
        };
        Self {
            rows: rows.iter().map(to_batch_row).collect(),
            echoes: Vec::new(),
            last_row: None,
            is_end: false,
            diff_method: Method::Diff,
            is_target_empty: false,
            goes_alone: false,
            group_size,
            stage: Stage::Waiting,
            compared_count: 0,
            lacking_count: 0,
            failure: None,
            has_bad_document: false,
        }
    }

    pub(super) fn has_flag(&self, position: Position, flag: RowFlags) -> bool {
        self.rows[position].row.flags.has(flag)
    }

    /// Returns the number of the row's group: the changes that PouchDB would write at once.
    pub(super) fn group_of(&self, position: Position) -> usize {
        position / self.group_size
    }

    pub(super) fn positions(&self, matches: &dyn Fn(Position, RowState) -> bool) -> Vec<Position> {
        let positions = 0..self.rows.len();
        positions
            .filter(|&position| matches(position, self.rows[position].state))
            .collect()
    }

    pub(super) fn positions_in(&self, wanted: RowState) -> Vec<Position> {
        self.positions(&|_, state| state == wanted)
    }

    pub(super) fn set_states(&mut self, positions: &[Position], state: RowState) {
        for &position in positions {
            self.rows[position].state = state;
        }
    }

    /// Returns the first position that a failure keeps from being written.
    pub(super) fn limit(&self) -> Position {
        self.failure.map_or(usize::MAX, |failure| failure.limit)
    }

    /// Records a failure, unless an earlier row has one.
    pub(super) fn fail(&mut self, cause: Cause, limit: Position) {
        if limit < self.limit() {
            self.failure = Some(BatchFailure { cause, limit });
        }
    }

    /// Records that a document cannot be compared or read.
    pub(super) fn fail_document(&mut self, position: Position, limit: Position) {
        let row = &mut self.rows[position];
        row.state = RowState::Failed;
        let item = row.row.index;
        self.fail(Cause::Document { item }, limit);
    }

    pub(super) fn first_skipped(&self) -> Option<Position> {
        let mut rows = self.rows.iter();
        rows.position(|row| matches!(row.state, RowState::Skipped(_)))
    }

    pub(super) fn has_skipped(&self) -> bool {
        !self.echoes.is_empty() || self.first_skipped().is_some()
    }

    pub(super) fn record_finding(&mut self, finding: Finding, position: Position) {
        let group_end = (self.group_of(position) + 1) * self.group_size;
        let row = &mut self.rows[position];
        match finding {
            Finding::Edited => {
                row.row.flags.0 |= RowFlags::EDIT.0;
                row.removal = Removal::NotLookedUp;
            }
            Finding::LargeFile => row.state = RowState::Skipped(SkipReason::LargeFile),
            Finding::Unreadable => self.fail_document(position, position),
            Finding::Withheld => self.fail_document(position, group_end),
            Finding::DropsFiles => row.removal = Removal::OnlyFiles,
            Finding::TakesAway => row.removal = Removal::Other,
            Finding::Denied => row.state = RowState::Skipped(SkipReason::Denied),
            Finding::AtFault => self.has_bad_document = true,
        }
    }

    /// Keeps the second pass from passing the first row that is neither settled nor skipped. A
    /// removal or a denied document may also depend on a later row of its group.
    pub(super) fn unskip_behind_failure(&mut self) {
        let is_open =
            |row: &BatchRow| !matches!(row.state, RowState::Settled | RowState::Skipped(_));
        let failed = self
            .rows
            .iter()
            .position(|row| row.state == RowState::Failed);
        let Some(end) = failed.or_else(|| self.rows.iter().position(is_open)) else {
            return;
        };
        let behind = self.positions(&|position, state| match state {
            RowState::Skipped(SkipReason::LargeFile) => position > end,
            RowState::Skipped(_) => self.group_of(position) >= self.group_of(end),
            _ => false,
        });
        self.set_states(&behind, RowState::Lacking);
    }

    /// Returns what the second pass has to make up for. Within a group, the denied documents come
    /// last, so that they follow what they may need.
    pub(super) fn skipped_rows(&self) -> Vec<Row> {
        let mut skipped = Vec::new();
        for group in self.rows.chunks(self.group_size) {
            for is_denied in [false, true] {
                let is_due = |row: &&BatchRow| matches!(row.state, RowState::Skipped(reason) if (reason == SkipReason::Denied) == is_denied);
                skipped.extend(group.iter().filter(is_due).map(|row| row.row));
            }
        }
        skipped
    }
}
