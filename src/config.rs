//! What the caller and the host decide before a run begins. The planner reads
//! it and never changes it.

/// Settings of one run of the planner.
#[derive(Clone, Debug)]
pub struct Config {
    /// Most requests in flight.
    pub max_concurrency: u32,
    /// Most bytes of documents read ahead and not yet taken, in flight included.
    pub max_buffer_bytes: u64,
    /// How long (ms) a request may bring nothing before it is given up and repeated.
    pub stall_ms: u64,
    /// How long (ms) an aborted request may still deliver its response. An app's `fetch` may
    /// ignore the signal, and a retry would then compete with the original for bandwidth.
    pub abort_grace_ms: u64,
    /// Until then (ms, on the clock of `now`) the server is known to have no
    /// `_bulk_get`, so all entries are left to the host; 0 where nothing is known.
    pub bulk_get_disabled_until: u64,
    /// Until then it is known not to stream attachments.
    pub multipart_disabled_until: u64,
    /// Seed of the jitter between retries.
    pub seed: u64,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            max_concurrency: 3,
            max_buffer_bytes: 16 << 20,
            stall_ms: 20_000,
            abort_grace_ms: 0,
            bulk_get_disabled_until: 0,
            multipart_disabled_until: 0,
            seed: 1,
        }
    }
}
