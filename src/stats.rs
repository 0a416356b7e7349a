//! Figures of a run, for `sync.fastSync.stats`. Times are sums over requests,
//! which overlap: they tell where the waiting was, not how long the run took.

/// What the planner counted.
#[derive(Clone, Debug, Default)]
pub struct Stats {
    /// Entries that were taken.
    pub taken: u64,
    /// Requests that failed.
    pub failures: u64,
    /// Requests that were repeated.
    pub retries: u64,
    /// ms spent waiting for documents.
    pub docs_ms: u64,
    /// Most bytes that were buffered at once, as measured and expected.
    pub peak_buffer_bytes: u64,
    /// Revisions that the source no longer had.
    pub missing: u64,
    /// Until then (ms, on the planner's clock) the server is assumed not to stream
    /// attachments; 0 if it does.
    pub multipart_disabled_until: u64,
}

impl Stats {
    /// All numbers, by the names that the host knows them by.
    #[cfg(target_arch = "wasm32")]
    pub(crate) fn figures(&self) -> [(&'static str, u64); 6] {
        [
            ("failures", self.failures),
            ("retries", self.retries),
            ("docsMs", self.docs_ms),
            ("peakBufferBytes", self.peak_buffer_bytes),
            ("gone", self.missing),
            ("piecewiseUntil", self.multipart_disabled_until),
        ]
    }
}
