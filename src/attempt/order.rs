//! Decides which downloaded documents may be written now.
//!
//! An app may move a file by saving a copy and removing the original, and the feed may list the
//! removal first. PouchDB writes both at once. So where a group has to be divided, its removals go
//! into the part with its last other document. And behind a skipped file, they are skipped too.
//!
//! A deletion is known to be a removal. For an edit, the host has to look at the target, which may
//! cost a round trip. So it is only asked if the answer matters.

use super::batch::{Batch, Removal, RowState, SkipReason};
use crate::messages::{Position, RowFlags};

/// The decision depends on these edits. Decide again once they are looked up.
#[derive(Debug)]
pub(super) struct NeedsLookup(pub(super) Vec<Position>);

/// A document that follows a part.
#[derive(Clone, Copy, Debug)]
pub(super) struct Later {
    pub(super) position: Position,
    pub(super) may_have_files: bool,
}

/// The next write of a batch.
#[derive(Debug)]
pub(super) struct Part {
    pub(super) written: Vec<Position>,
    /// The documents of the batch that follow it, or cannot be written.
    pub(super) later_count: usize,
}

impl Batch {
    /// Divides the downloaded rows into those to write, those that wait, and those to skip.
    pub(super) fn next_part(&mut self, is_behind_file: bool) -> Result<Part, NeedsLookup> {
        let limit = self.limit();
        let mut written =
            self.positions(&|position, state| state == RowState::Downloaded && position < limit);
        let later = self.positions(&|position, state| match state {
            RowState::Uncompared | RowState::Lacking | RowState::Failed => true,
            RowState::Downloaded => position >= limit,
            _ => false,
        });
        let to_later = |&position| Later {
            position,
            may_have_files: true,
        };
        let later: Vec<_> = later.iter().map(to_later).collect();
        let waiting = self.find_waiting(&written, &later)?;
        written.retain(|position| !waiting.contains(position));

        let first_skipped = if is_behind_file {
            Some(0)
        } else {
            self.first_skipped()
        };
        if let Some(first) = first_skipped {
            let mut behind = written.clone();
            behind.retain(|&position| self.group_of(position) >= self.group_of(first));
            self.look_up(&behind)?;
            behind.retain(|&position| {
                self.has_flag(position, RowFlags::DELETION)
                    || matches!(
                        self.rows[position].removal,
                        Removal::OnlyFiles | Removal::Other
                    )
            });
            self.set_states(&behind, RowState::Skipped(SkipReason::BehindFile));
            written.retain(|&position| self.rows[position].state == RowState::Downloaded);
        }
        Ok(Part {
            written,
            later_count: later.len() + waiting.len(),
        })
    }

    /// Returns the rows of `part` that have to wait for some of the `later` ones.
    pub(super) fn find_waiting(
        &mut self,
        part: &[Position],
        later: &[Later],
    ) -> Result<Vec<Position>, NeedsLookup> {
        let is_other = |later: &&Later| !self.has_flag(later.position, RowFlags::DELETION);
        let Some(next) = later.iter().find(is_other) else {
            return Ok(Vec::new());
        };
        let group = self.group_of(next.position);
        let mut divided = part.to_vec();
        divided.retain(|&position| self.group_of(position) == group);
        let (mut may_have_files, mut has_edits) = (false, false);
        for rest in later
            .iter()
            .filter(|rest| self.group_of(rest.position) == group)
        {
            may_have_files |= rest.may_have_files;
            has_edits |= self.has_flag(rest.position, RowFlags::EDIT);
        }
        if may_have_files {
            self.look_up(&divided)?;
        }
        for &position in &divided {
            self.rows[position].may_lack_parent |= has_edits;
        }
        // An edit that brings a file of its own does not wait, or one part could get all photos.
        divided.retain(|&position| {
            self.has_flag(position, RowFlags::DELETION)
                || self.rows[position].removal == Removal::OnlyFiles
        });
        Ok(divided)
    }

    /// An edit takes nothing away unless the host finds otherwise.
    fn look_up(&mut self, positions: &[Position]) -> Result<(), NeedsLookup> {
        if self.is_target_empty {
            return Ok(());
        }
        let mut unknown = positions.to_vec();
        unknown.retain(|&position| {
            self.rows[position].removal == Removal::NotLookedUp
                && self.has_flag(position, RowFlags::EDIT)
                && !self.has_flag(position, RowFlags::DELETION)
        });
        for &position in &unknown {
            self.rows[position].removal = Removal::Nothing;
        }
        if unknown.is_empty() {
            Ok(())
        } else {
            Err(NeedsLookup(unknown))
        }
    }
}
