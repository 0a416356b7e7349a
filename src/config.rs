//! The settings of a job.

use std::time::Duration;

/// The default `batch_size` of PouchDB's built-in replicator. A server, a proxy and a link that
/// work with PouchDB can handle this many documents at once.
pub(crate) const BUILTIN_BATCH_SIZE: usize = 100;

/// What the items of a job are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Documents whose revisions are compared with `_revs_diff`.
    Diff,
    /// Revisions to download, with their attachments.
    Read,
    /// Single attachments to download.
    Attachment,
    /// Documents to upload. There is one request at a time, in the order of the items.
    Write,
    /// Small requests that the host has composed, such as the lookup of a few revisions.
    Check,
}

/// Settings that are fixed for the lifetime of a job.
#[derive(Clone, Debug)]
pub struct JobConfig {
    /// What the items are.
    pub kind: Kind,
    /// The items are large files, which leave the link and some connections to the other jobs.
    pub is_low_priority: bool,
    /// The app's limit on the downloads in flight, if it has set one.
    pub concurrency: Option<u32>,
    /// How many connections the platform opens to one server. It queues further requests.
    pub connections: u32,
    /// Limits the downloads that are in flight, waiting for delivery or being written. It is only
    /// exceeded for the next item to deliver.
    pub max_buffer_bytes: u64,
    /// How long an ordinary request may go without receiving data.
    pub stall_timeout: Duration,
    /// The shortest round trip of the host's own requests, or zero if it has sent none.
    pub round_trip: Duration,
    /// The size of an average document with its attachments, if the server has reported it.
    pub reported_doc_bytes: Option<u64>,
    /// Only CouchDB is known to accept `r=1`.
    pub is_couchdb: bool,
    /// Whether the server and the host support multipart responses.
    pub allows_multipart: bool,
    /// Whether the host can cut off a response that is larger than expected.
    pub streams_responses: bool,
    /// Whether it also reports results while a response is arriving.
    pub streams_results: bool,
    /// Ends the job after this many failed requests in a row, if the host has a fallback of its own.
    pub max_failures: Option<u32>,
}

impl JobConfig {
    /// Returns the plugin's defaults, for CouchDB and a browser.
    pub fn new(kind: Kind) -> Self {
        Self {
            kind,
            is_low_priority: false,
            concurrency: None,
            connections: 6,
            max_buffer_bytes: 16 * 1024 * 1024,
            stall_timeout: Duration::from_secs(20),
            round_trip: Duration::ZERO,
            reported_doc_bytes: None,
            is_couchdb: true,
            allows_multipart: true,
            streams_responses: true,
            streams_results: true,
            max_failures: None,
        }
    }
}
