//! Counts the items that have failed on their own since the last success. The count belongs to the
//! link, because the host opens a new job for every few large documents.

use crate::retry_policy::FAILURE_MEMORY;
use crate::time::Timestamp;

/// If more items than this fail in a row, the cause is probably not in the items.
pub(crate) const MAX_FAILED_ITEMS: usize = 10;

#[derive(Debug, Default)]
pub(crate) struct FailedItems {
    count: usize,
    /// Those of them that have failed without a pause in between.
    run_length: usize,
    latest_failure_at: Option<Timestamp>,
}

impl FailedItems {
    /// Returns `true` if retries have not helped the latest items.
    pub(crate) fn are_retries_futile(&self) -> bool {
        self.count > 1
    }

    /// Returns `true` if one more failed item has to end its job.
    pub(crate) fn is_at_limit(&self) -> bool {
        self.run_length >= MAX_FAILED_ITEMS
    }

    pub(crate) fn on_failure(&mut self, now: Timestamp) {
        self.count += 1;
        self.run_length += 1;
        self.latest_failure_at = Some(now);
    }

    pub(crate) fn on_success(&mut self) {
        *self = Self::default();
    }

    /// Occasional retries of one bad item must not add up to a run.
    pub(crate) fn on_enqueued(&mut self, now: Timestamp) {
        let has_paused = self
            .latest_failure_at
            .is_some_and(|failure_at| now >= failure_at + FAILURE_MEMORY);
        if has_paused {
            self.end_run();
        }
    }

    /// Call this when a run has ended a job. The host backs off before it opens the next one.
    pub(crate) fn end_run(&mut self) {
        self.run_length = 0;
    }
}
