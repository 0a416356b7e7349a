//! The planner's statistics, which the host includes in `replication.fastSync.stats`.

use std::time::Duration;

/// Totals since the planner was created.
#[derive(Clone, Debug, Default)]
pub struct Stats {
    /// Number of requests that failed.
    pub failures: u64,
    /// Number of failed requests whose revisions were put back into the queue.
    pub retries: u64,
    /// Sum of the durations of all finished requests. Requests overlap, so this may exceed the
    /// elapsed time.
    pub request_time: Duration,
    /// Highest total size of the documents that were buffered or in flight at the same time.
    pub peak_buffer_bytes: u64,
}
