//! The settings of an attempt.

use crate::time::Duration;

/// The default `batch_size` of PouchDB's built-in replicator. A server, a proxy and a link that
/// work with PouchDB can handle this many documents at once.
pub(crate) const BUILTIN_BATCH_SIZE: usize = 100;

/// Parallel POSTs. Two keep the uplink and the downlink busy, while two wait for the server. More
/// would risk a lockout: CouchDB 3.5 locks an account after five failed logins.
pub(crate) const DEFAULT_CONCURRENCY: u32 = 4;

/// What is fixed for the lifetime of an attempt. The default is a first pull in a worker.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// What the attempt is for.
    pub task: Task,
    /// The source is a database on this device. Otherwise, it is a server.
    pub is_source_local: bool,
    /// The same for the target.
    pub is_target_local: bool,
    /// Wait for further changes at the end of the feed.
    pub is_live: bool,
    /// Leave documents with large files to the second pass.
    pub files_last: bool,
    /// What the app and the platform allow.
    pub limits: Limits,
    /// How the feed is requested from a server.
    pub feed: FeedSettings,
    /// What is known when the attempt starts.
    pub start: Start,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            task: Task::Replicate,
            is_source_local: false,
            is_target_local: true,
            is_live: false,
            files_last: false,
            limits: Limits::default(),
            feed: FeedSettings::default(),
            start: Start::default(),
        }
    }
}

impl Settings {
    /// Returns the number of changes that PouchDB would write at once.
    pub(crate) fn group_size(&self) -> usize {
        self.limits.batch_size.unwrap_or(BUILTIN_BATCH_SIZE)
    }

    /// Returns the same up to PouchDB's default, which any server can read at once.
    pub(crate) fn builtin_read_size(&self) -> usize {
        self.group_size().min(BUILTIN_BATCH_SIZE)
    }

    /// Each write to a server is a round trip, and with `batch_size` apps expect whole batches.
    pub(crate) fn writes_whole_batches(&self) -> bool {
        !self.is_target_local || self.limits.batch_size.is_some()
    }

    /// Returns the part of the buffer for downloads. A feed with documents takes the rest.
    pub(crate) fn download_buffer_bytes(&self) -> u64 {
        let bytes = self.limits.max_buffer_bytes;
        if self.feed.has_docs {
            bytes / 4 * 3
        } else {
            bytes
        }
    }
}

/// What an attempt is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Task {
    /// Transfer what the target lacks of a feed, and write checkpoints.
    Replicate,
    /// Only find out what the target lacks of a feed, as for `verify()`.
    Compare,
    /// Transfer what the target lacks of a list, as for `first`. What is skipped stays skipped.
    Copy,
    /// Download all of a list, as for `getDocs()`. The host does not store it in a database.
    Fetch,
}

/// What the app and the platform allow.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The app's `batch_size`. It may protect a small server.
    pub batch_size: Option<usize>,
    /// The app's `batches_limit`.
    pub batches_limit: Option<usize>,
    /// The app's limit on the downloads in flight.
    pub concurrency: Option<u32>,
    /// How many connections the platform opens to one server. It queues further requests.
    pub connections: u32,
    /// Limits the downloads of a pass that are in flight, waiting or being written. It is only
    /// exceeded for the next document to write.
    pub max_buffer_bytes: u64,
    /// How long an ordinary request may go without receiving data.
    pub stall_timeout: Duration,
    /// Gives up after this many failed requests in a row, if the host has a fallback of its own.
    pub max_failures: Option<u32>,
    /// The attempt runs on a page's main thread, which a long write would block.
    pub is_main_thread: bool,
    /// The local target runs one statement at a time, so the app's reads wait for each write.
    pub has_serial_target: bool,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            batch_size: None,
            batches_limit: None,
            concurrency: None,
            connections: 6,
            max_buffer_bytes: 16 * 1024 * 1024,
            stall_timeout: Duration::from_secs(20),
            max_failures: None,
            is_main_thread: false,
            has_serial_target: false,
        }
    }
}

/// How the feed is requested from a server.
#[derive(Clone, Copy, Debug, Default)]
pub struct FeedSettings {
    /// The server applies a filter.
    pub is_filtered: bool,
    /// The rows include their documents.
    pub has_docs: bool,
    /// The interval of the server's heartbeats, unless the app has turned them off.
    pub heartbeat: Option<Duration>,
    /// The app's `timeout`, after which the server ends a long poll without heartbeats.
    pub server_timeout: Option<Duration>,
}

/// What is known when an attempt starts. A wrong assumption only costs time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Start {
    /// The feed is read from its beginning.
    pub is_at_zero: bool,
    /// Nothing was ever written to the target.
    pub is_target_empty: bool,
    /// The target is empty, or the host knows all of its few documents.
    pub is_target_new: bool,
    /// This replication has run before, between the same two databases.
    pub has_run_before: bool,
    /// An earlier attempt has failed, so every change up to the end of the feed is compared in turn.
    pub is_retry: bool,
    /// How far the attempt trusts the databases.
    pub care: Care,
    /// What the previous attempt says about the size of pages.
    pub predecessor: Predecessor,
}

/// A careful attempt has PouchDB's batches, reads nothing ahead, and awaits each checkpoint.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Care {
    /// It is not careful.
    #[default]
    None,
    /// It is careful until a batch with documents has been written.
    UntilWritten,
    /// It stays careful.
    Always,
}

/// The attempt that a new one follows without a backoff.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Predecessor {
    /// There is none, so failed pages are forgotten.
    #[default]
    None,
    /// It has started at the same checkpoint, so pages must not grow to a size that has failed.
    Stuck,
    /// It has advanced the checkpoint, so pages may grow again.
    Advanced,
}

/// What responses have shown about a source and the way to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SourceTraits {
    /// Only CouchDB is known to accept `r=1` and `seq_interval`.
    pub is_couchdb: bool,
    /// The database is not spread over the nodes of a cluster.
    pub has_one_replica: bool,
    /// The size of an average document with its attachments, if the server has reported it.
    pub reported_doc_bytes: Option<u64>,
    /// The server and the host support multipart responses.
    pub allows_multipart: bool,
    /// The host can cut off a response that is larger than expected.
    pub streams_responses: bool,
    /// It also reports results while a response is arriving.
    pub streams_results: bool,
    /// The app's `fetch` may ignore that a response was cut off, and download the rest in vain.
    pub has_opaque_fetch: bool,
}
