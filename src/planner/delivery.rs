//! Delivers finished revisions in enqueue order, in batches that are large enough to be worth a
//! write to the target.

use std::time::Duration;

use super::Planner;
use super::queue::RevisionState;
use crate::request::RevisionIndex;

/// Number of revisions that are delivered without waiting for the remaining ones. It is small,
/// because the host only asks for a batch when it has nothing to write.
const MIN_BATCH_SIZE: usize = 50;

/// On a slow link, the documents that arrive within this time are enough for a batch. Otherwise
/// the app would see no progress for a long time.
const SLOW_LINK_BATCH_INTERVAL: Duration = Duration::from_millis(500);

/// Consecutive revisions that the planner has finished, starting after the previous batch.
///
/// The host holds the documents of all revisions that are neither `missing` nor `failed`. It may
/// still lack the data of their attachments.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CompletedBatch {
    /// Number of revisions, including the missing and failed ones. At least 1.
    pub count: u32,
    /// Revisions that the source no longer has, and that have no descendant.
    pub missing: Vec<RevisionIndex>,
    /// Revisions that the planner has given up on. The host's fallback must fetch them.
    pub failed: Vec<RevisionIndex>,
}

impl Planner {
    /// Removes up to `max_revisions` finished revisions from the front of the queue. Call this
    /// after [`Self::poll_request`] has returned `None`.
    ///
    /// If `wait_for_all` is `true`, the result is `None` until `max_revisions` revisions, or all
    /// that are queued, have finished. Otherwise, a batch is ready as soon as it is worth a write.
    /// In both cases, a batch ends early if it would take more than half of the buffer, or if
    /// nothing more can be fetched before it is delivered.
    pub fn poll_batch(
        &mut self,
        max_revisions: usize,
        wait_for_all: bool,
    ) -> Option<CompletedBatch> {
        let (count, is_at_byte_limit) = self.count_deliverable(max_revisions);
        if count == 0 {
            return None;
        }
        let is_complete = count == max_revisions.min(self.queue.len());
        let should_deliver_partial_batch = if wait_for_all {
            self.in_flight.is_empty() && self.poll_timeout().is_none()
        } else {
            self.in_flight.is_empty() || count >= self.min_batch_size()
        };
        let is_ready = is_complete || is_at_byte_limit || should_deliver_partial_batch;
        is_ready.then(|| self.dequeue_batch(count))
    }

    /// Reports that the host no longer holds the latest batch, which frees its buffer space.
    pub fn handle_batch_written(&mut self) {
        self.delivered_bytes = 0;
    }

    /// Returns how many revisions at the front of the queue could be delivered now, and whether
    /// the size limit of a batch has capped that number.
    fn count_deliverable(&self, max_revisions: usize) -> (usize, bool) {
        // The other half of the buffer holds what is prefetched while the host writes this batch.
        let max_bytes = self.config.max_buffer_bytes / 2;
        let mut count = 0;
        let mut total_bytes = 0;
        for (_, revision) in self.queue.iter().take(max_revisions) {
            if matches!(
                revision.state(),
                RevisionState::Waiting | RevisionState::InFlight
            ) {
                break;
            }
            total_bytes += revision.held_bytes();
            if count > 0 && total_bytes > max_bytes {
                return (count, true);
            }
            count += 1;
        }
        (count, false)
    }

    /// Returns the number of revisions that is worth a write while more are in flight.
    fn min_batch_size(&self) -> usize {
        match self.bandwidth.bytes_within(SLOW_LINK_BATCH_INTERVAL) {
            Some(bytes) if self.bandwidth.is_slow() => {
                self.batch_sizer.docs_within(bytes).clamp(1, MIN_BATCH_SIZE)
            }
            _ => MIN_BATCH_SIZE,
        }
    }

    fn dequeue_batch(&mut self, count: usize) -> CompletedBatch {
        let mut batch = CompletedBatch::default();
        let held_bytes = self.queue.held_bytes();
        for (index, state) in std::iter::from_fn(|| self.queue.dequeue()).take(count) {
            match state {
                RevisionState::Missing => batch.missing.push(index),
                RevisionState::Failed => batch.failed.push(index),
                _ => {}
            }
            batch.count += 1;
        }
        self.delivered_bytes = held_bytes - self.queue.held_bytes();
        batch
    }
}
