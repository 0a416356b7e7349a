//! Limits how far the backlog of a push is read ahead.
//!
//! The checkpoint only moves between batches, so an app that is closed loses the diffs of all
//! unfinished ones. On a slow uplink, it could spend each visit on repeating them.

use std::collections::VecDeque;

use super::batch::Batch;
use crate::settings::BUILTIN_BATCH_SIZE;
use crate::time::{Duration, Timestamp};

/// The time that a batch may spend on transferring data. It is a fraction of a short visit.
const WINDOW: Duration = Duration::from_secs(3);

/// The diff's share of the bytes that the upload of a small document takes in total.
const DIFF_SHARE: f64 = 1.0 / 3.0;

#[derive(Debug, Default)]
pub(super) struct PushWindow {
    batch_count: Option<usize>,
    unfinished_rows: usize,
    /// For each unfinished batch, when it was made, and the rows that it had to wait for then.
    starts: VecDeque<(Timestamp, usize)>,
}

impl PushWindow {
    /// Returns the limit for a batch, and for the rows that wait behind it. It is a multiple of
    /// PouchDB's batch, so that no write of the app is divided where PouchDB would keep it together.
    pub(super) fn max_rows(&self) -> usize {
        self.batch_count
            .unwrap_or(usize::MAX)
            .saturating_mul(BUILTIN_BATCH_SIZE)
    }

    pub(super) fn on_batch(&mut self, batch: &Batch, now: Timestamp) {
        if batch.rows.len() >= BUILTIN_BATCH_SIZE {
            self.unfinished_rows += batch.rows.len();
            self.starts.push_back((now, self.unfinished_rows));
        }
    }

    pub(super) fn on_finished(&mut self, batch: &Batch, round_trip: Duration, now: Timestamp) {
        let row_count = batch.rows.len();
        let Some((started_at, measured_rows)) = self
            .starts
            .pop_front_if(|_| row_count >= BUILTIN_BATCH_SIZE)
        else {
            return;
        };
        self.unfinished_rows -= row_count;
        let latency = round_trip * if batch.lacking_count == 0 { 1 } else { 2 };
        let transfer = now
            .saturating_duration_since(started_at)
            .saturating_sub(latency);
        // The next changes may all be missing, even if an interrupted call has uploaded these.
        let work_share = (batch.lacking_count as f64 / row_count as f64).max(DIFF_SHARE);
        let fitting_rows = measured_rows as f64 * work_share * WINDOW.div_duration_f64(transfer);
        self.batch_count = Some((fitting_rows as usize / BUILTIN_BATCH_SIZE).max(1));
    }
}
