//! Chooses the number of documents in one write to a local database.
//!
//! In Node and in workers, one large write is faster than many small ones. On a page's main thread,
//! about a third of a write is one task, and people notice a task that takes more than 50 ms. But
//! smaller writes are slower, because each one makes every live feed query the database.

use crate::settings::{BUILTIN_BATCH_SIZE, Limits};
use crate::time::Duration;

/// How long a write on the main thread should take.
const TARGET_DURATION: Duration = Duration::from_millis(120);
const MIN_DOCS: usize = 25;
const MAX_DOCS: usize = 200;

#[derive(Debug)]
pub(crate) struct LocalWriteSizer {
    main_thread_docs: usize,
}

impl Default for LocalWriteSizer {
    fn default() -> Self {
        Self {
            main_thread_docs: BUILTIN_BATCH_SIZE,
        }
    }
}

impl LocalWriteSizer {
    pub(crate) fn max_docs(&self, limits: &Limits) -> usize {
        match (limits.is_main_thread, limits.has_serial_target) {
            (true, true) => self.main_thread_docs.min(BUILTIN_BATCH_SIZE),
            (true, false) => self.main_thread_docs,
            (false, true) => BUILTIN_BATCH_SIZE,
            (false, false) => usize::MAX,
        }
    }

    /// A write that was not full says nothing about larger ones.
    pub(crate) fn on_success(&mut self, doc_count: usize, duration: Duration, limits: &Limits) {
        if doc_count >= self.max_docs(limits) {
            let fitting = doc_count as f64 * TARGET_DURATION.div_duration_f64(duration);
            self.main_thread_docs = (fitting as usize).clamp(MIN_DOCS, MAX_DOCS);
        }
    }
}
