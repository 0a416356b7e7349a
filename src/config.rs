//! The planner's settings, and what is known about the source server in advance.

use crate::time::Timestamp;

/// Settings of a planner. They are fixed for its lifetime.
#[derive(Clone, Debug)]
pub struct Config {
    /// Maximum number of requests in flight. Default: 4.
    pub max_concurrency: u32,
    /// Maximum size of the documents that the host holds: the batch that it is writing, the
    /// prefetched documents, and the expected size of the responses in flight. Default: 16 MiB.
    ///
    /// The planner exceeds this limit only to fetch the next revisions to deliver.
    pub max_buffer_bytes: u64,
    /// Set if `_bulk_get` recently failed on this server. Until this time, the planner sends no
    /// requests and leaves all revisions to the host's fallback.
    pub bulk_get_disabled_until: Option<Timestamp>,
    /// Whether the host can read multipart responses. If not, documents are delivered with
    /// attachment stubs. Default: `true`.
    pub allow_multipart: bool,
    /// Set if multipart responses recently failed on this server. Until this time, the planner
    /// does not request them.
    pub multipart_disabled_until: Option<Timestamp>,
    /// Seed for the random jitter of retry delays.
    pub jitter_seed: u64,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            max_concurrency: 4,
            max_buffer_bytes: 16 * 1024 * 1024,
            bulk_get_disabled_until: None,
            allow_multipart: true,
            multipart_disabled_until: None,
            jitter_seed: 1,
        }
    }
}

/// The software that serves the source database, as reported by `GET /`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerType {
    /// Apache CouchDB. Requests may use `r=1` and multipart responses.
    CouchDb,
    /// Any other or an unidentified server. Requests use neither of those features.
    Other,
}
