//! Turns the rows of the feed into batches, and decides how far the feed is read ahead.

use std::collections::VecDeque;

use super::batch::{Batch, Row, Stage};
use super::feed::Feed;
use super::pass::Pass;
use super::push_window::PushWindow;
use crate::context::Context;
use crate::messages::{Listing, RowFlags};
use crate::request::{Item, Method};
use crate::settings::{BUILTIN_BATCH_SIZE, Settings, Task};

/// The rows of a batch unless the app sets `batch_size`. Small documents fit into one upload.
const MAX_BATCH_ROWS: usize = 1_000;

/// Limit on the rows whose batches wait behind the current one. It is one page of a server's feed.
const MAX_QUEUED_ROWS: usize = 4_000;

/// The default `batches_limit` of PouchDB's built-in replicator.
const BUILTIN_BATCHES_LIMIT: usize = 10;

/// A live feed delivers changes one by one. While this many batches wait, they accumulate.
const MAX_QUEUED_LIVE_BATCHES: usize = 2;

/// With this many changes, one more round trip is a small part of the total time.
const MIN_LONG_BACKLOG_ROWS: usize = 2_000;

/// Up to this many changes look like edits by a person, rather than like an import.
const MAX_SMALL_BATCH_ROWS: usize = 50;

#[derive(Debug, Default)]
pub(super) struct Batcher {
    /// The rows that are in no batch yet.
    rows: VecDeque<Row>,
    listed_count: Item,
    /// Those of `rows` that are no markers.
    waiting_count: usize,
    /// The same for the rows in batches so far.
    batched_count: usize,
    has_index: bool,
    /// The batch for the end of the feed has been made.
    is_caught_up: bool,
    /// A batch has given the app something to show.
    has_shown_documents: bool,
    pub(super) window: PushWindow,
}

impl Batcher {
    pub(super) fn add(&mut self, listing: &Listing) {
        self.has_index = listing.has_index;
        for &(flags, diff_bytes) in &listing.rows {
            self.rows.push_back(Row {
                index: self.listed_count,
                flags,
                diff_bytes,
            });
            self.listed_count += 1;
            self.waiting_count += usize::from(!flags.has(RowFlags::MARKER));
        }
    }

    /// Returns `true` if all that the feed has listed is in a batch, including its end.
    pub(super) fn is_empty(&self, feed: &Feed) -> bool {
        self.rows.is_empty() && self.is_caught_up == feed.has_reached_end()
    }

    /// Returns `true` if a few rows wait for others to fill their batch.
    pub(super) fn has_remainder(&self, settings: &Settings) -> bool {
        (1..=settings.group_size()).contains(&self.waiting_count)
    }

    /// Returns `true` if `pass` may get another batch.
    pub(super) fn has_room(&self, pass: &Pass, is_careful: bool, settings: &Settings) -> bool {
        let Some(last) = pass.last() else {
            // As in PouchDB, the edits that are made during a checkpoint share the next batch.
            return pass.is_idle()
                || !(is_careful || self.is_caught_up && settings.is_source_local);
        };
        if is_careful || last.goes_alone {
            return false;
        }
        if self.is_caught_up {
            // Batches of the same document run in sequence. Waiting lets further edits merge.
            return !settings.is_source_local
                && last.stage != Stage::Waiting
                && pass.queued().count() < MAX_QUEUED_LIVE_BATCHES;
        }
        let queued_rows: usize = pass.queued().map(|batch| batch.rows.len()).sum();
        queued_rows < max_queued_rows(settings).min(self.window.max_rows())
    }

    /// The request that only confirms the end of the feed would take a connection from the documents.
    pub(super) fn should_delay_page(&self, pass: &Pass, feed: &Feed) -> bool {
        let is_unsent =
            |last: &Batch| last.rows.len() >= MAX_BATCH_ROWS && last.stage < Stage::Downloading;
        feed.pending() == Some(0) && pass.last().is_some_and(is_unsent)
    }

    /// Returns the size of the next page of a local feed, which becomes one batch.
    pub(super) fn local_page_rows(&self, settings: &Settings) -> usize {
        settings.limits.batch_size.unwrap_or(match settings.task {
            // The first documents are then uploaded as early as by PouchDB.
            Task::Replicate if self.listed_count == 0 && !self.is_caught_up => BUILTIN_BATCH_SIZE,
            _ => MAX_BATCH_ROWS.min(self.window.max_rows()),
        })
    }

    /// Returns the next batch, unless more rows have to be read first.
    pub(super) fn take(
        &mut self,
        feed: &Feed,
        is_careful: bool,
        context: &Context,
    ) -> Option<Batch> {
        let settings = &context.settings;
        let is_end = self.waiting_count == 0 && feed.has_reached_end() && !self.is_caught_up;
        let has_only_markers = self.waiting_count == 0 && !self.rows.is_empty();
        if !is_end && !has_only_markers && self.waiting_count < self.min_rows(feed, settings) {
            return None;
        }
        let max_rows = if is_careful {
            settings.group_size()
        } else {
            self.max_rows(feed, settings)
        };
        let (mut rows, mut last_row) = (Vec::new(), None);
        let is_marker = |row: &Row| row.flags.has(RowFlags::MARKER);
        while let Some(row) = self
            .rows
            .pop_front_if(|row| rows.len() < max_rows || is_marker(row))
        {
            last_row = Some(row.index);
            if !is_marker(&row) {
                rows.push(row);
            }
        }
        self.waiting_count -= rows.len();
        self.batched_count += rows.len();
        let echoes = self.take_echoes(&mut rows, settings);
        let mut batch = Batch {
            echoes,
            last_row,
            is_end,
            diff_method: self.diff_method(rows.len(), settings),
            is_target_empty: settings.task == Task::Fetch
                || (settings.start.is_target_empty && !self.is_caught_up),
            ..Batch::new(&rows, settings.group_size())
        };
        if !rows.is_empty() && !self.has_shown_documents {
            batch.goes_alone = self.should_go_alone(rows.len(), feed, settings);
            // Deletions give an index nothing to show, so the next batch counts as the first.
            let has_only_deletions = rows.iter().all(|row| row.flags.has(RowFlags::DELETION));
            self.has_shown_documents = !(has_only_deletions && self.has_index);
        }
        self.is_caught_up |= is_end;
        Some(batch)
    }

    /// With `batch_size`, batches are full, as PouchDB's are. Each batch costs requests, so those
    /// that are taken while a response arrives double in size, up to that of PouchDB.
    fn min_rows(&self, feed: &Feed, settings: &Settings) -> usize {
        let is_complete = feed.has_reached_end() && (!feed.is_reading() || !self.is_caught_up);
        if is_complete || feed.has_failed() || feed.is_recovering() || settings.is_source_local {
            return 1;
        }
        let growing_rows = if feed.is_reading() {
            self.batched_count
        } else {
            1
        };
        settings
            .limits
            .batch_size
            .unwrap_or(growing_rows.clamp(1, BUILTIN_BATCH_SIZE))
    }

    /// Dividing a feed that fits into one response would cost a round trip.
    fn max_rows(&self, feed: &Feed, settings: &Settings) -> usize {
        if matches!(settings.task, Task::Copy | Task::Fetch) {
            return usize::MAX;
        }
        let is_first_of_backlog = self.batched_count == 0 && feed.pending() > Some(0);
        let starts_small = is_first_of_backlog && self.is_list_waiting(settings);
        let rows = if starts_small {
            BUILTIN_BATCH_SIZE
        } else {
            MAX_BATCH_ROWS
        };
        settings.limits.batch_size.unwrap_or(rows)
    }

    /// Returns `true` if an index needs a pause to answer at all, or a page has nothing to show yet.
    fn is_list_waiting(&self, settings: &Settings) -> bool {
        let is_page_empty = settings.limits.is_main_thread
            && settings.start.is_at_zero
            && !settings.writes_whole_batches();
        settings.task == Task::Replicate && (self.has_index || is_page_empty)
    }

    /// In a pull, reading ahead would compete with the app's first list, and in a push, the next
    /// diffs with the first upload.
    fn should_go_alone(&self, row_count: usize, feed: &Feed, settings: &Settings) -> bool {
        if !settings.is_target_local {
            return settings.task == Task::Replicate
                && row_count == settings.builtin_read_size()
                && !settings.start.is_target_empty;
        }
        let min_backlog = if self.has_index {
            1
        } else {
            MIN_LONG_BACKLOG_ROWS
        };
        let backlog = feed
            .pending()
            .map_or(0, |pending| pending + self.waiting_count);
        self.is_list_waiting(settings) && backlog >= min_backlog
    }

    /// Takes the rows out that were just pulled, if there are enough to delay an edit.
    fn take_echoes(&self, rows: &mut Vec<Row>, settings: &Settings) -> Vec<Row> {
        let is_echo = |row: &Row| row.flags.has(RowFlags::ECHO);
        let mut echoes = rows.clone();
        echoes.retain(is_echo);
        let full_count = settings.builtin_read_size();
        let are_many = rows.len() >= full_count && echoes.len() * 2 >= full_count;
        if !are_many || (settings.start.is_retry && !self.is_caught_up) {
            return Vec::new();
        }
        rows.retain(|row| !is_echo(row));
        echoes
    }

    /// After a wrong assumption, the target ignores the revisions that it has.
    fn diff_method(&self, row_count: usize, settings: &Settings) -> Method {
        let start = &settings.start;
        if row_count > MAX_SMALL_BATCH_ROWS {
            // Another device may upload the same revisions, so this reaches no further than a diff.
            let is_recent =
                settings.is_target_local || self.batched_count <= max_queued_rows(settings);
            if start.is_target_new && is_recent && !self.is_caught_up {
                return Method::AssumeAbsent;
            }
        } else if settings.is_source_local
            && (self.is_caught_up || (start.has_run_before && !start.is_retry))
        {
            return Method::AssumeEdits;
        }
        Method::Diff
    }
}

/// PouchDB stops reading the feed while `batches_limit` batches are waiting.
fn max_queued_rows(settings: &Settings) -> usize {
    match (settings.limits.batch_size, settings.limits.batches_limit) {
        (None, None) => MAX_QUEUED_ROWS,
        (_, batches_limit) => settings
            .group_size()
            .saturating_mul(batches_limit.unwrap_or(BUILTIN_BATCHES_LIMIT))
            .min(MAX_QUEUED_ROWS),
    }
}
