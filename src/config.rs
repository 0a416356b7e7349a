//! The settings of a job.

use std::time::Duration;

/// The default `batch_size` of PouchDB's built-in replicator. A server, a proxy and a link that
/// work with PouchDB can handle this many documents at once.
pub(crate) const BUILTIN_BATCH_SIZE: usize = 100;

/// Parallel POSTs. Two keep the uplink and the downlink busy, while two wait for the server. More
/// would risk a lockout: CouchDB 3.5 locks an account after five failed logins.
pub(crate) const DEFAULT_CONCURRENCY: u32 = 4;

/// Settings that are fixed for the lifetime of a job.
#[derive(Clone, Copy, Debug)]
pub struct JobConfig {
    /// What the items are.
    pub kind: Kind,
    /// How long an ordinary request may go without receiving data.
    pub stall_timeout: Duration,
    /// The shortest round trip of the host's own requests, or zero if it has sent none.
    pub round_trip: Duration,
}

impl JobConfig {
    /// Returns the plugin's defaults.
    pub fn new(kind: Kind) -> Self {
        Self {
            kind,
            stall_timeout: Duration::from_secs(20),
            round_trip: Duration::ZERO,
        }
    }
}

/// What the items of a job are, with the settings that only apply to such items.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Documents whose revisions are compared with `_revs_diff`.
    Diff,
    /// Revisions to download, with their attachments.
    Read(ReadSettings),
    /// Single attachments to download.
    Attachment(DownloadLimits),
    /// Documents to upload. There is one request at a time, in the order of the items.
    Write(Priority),
    /// Small requests whose bodies the host has composed. The first failure ends the job.
    ///
    /// They pass through the planner because a rate limit counts them too: they wait for its pause,
    /// and if one of them is throttled, the diffs and uploads slow down.
    PostOnce,
    /// A request of the host that has failed, and cannot be split, such as that for a checkpoint.
    Single,
}

impl Kind {
    /// Returns the job's share of the link.
    pub fn priority(&self) -> Priority {
        match self {
            Self::Read(ReadSettings { limits, .. }) | Self::Attachment(limits) => limits.priority,
            Self::Write(priority) => *priority,
            Self::Diff | Self::PostOnce | Self::Single => Priority::Normal,
        }
    }

    /// Returns `None` unless the items travel in responses.
    pub fn download_limits(&self) -> Option<&DownloadLimits> {
        match self {
            Self::Read(ReadSettings { limits, .. }) | Self::Attachment(limits) => Some(limits),
            Self::Diff | Self::Write(_) | Self::PostOnce | Self::Single => None,
        }
    }

    /// Returns `None` unless the items are revisions to download.
    pub fn read_settings(&self) -> Option<&ReadSettings> {
        match self {
            Self::Read(settings) => Some(settings),
            Self::Diff | Self::Attachment(_) | Self::Write(_) | Self::PostOnce | Self::Single => {
                None
            }
        }
    }

    /// Returns how many of `wanted` documents the app allows in one download.
    pub(crate) fn limit_docs(&self, wanted: usize) -> usize {
        let max_docs = self.read_settings().and_then(|settings| settings.max_docs);
        max_docs.map_or(wanted, |max_docs| wanted.min(max_docs as usize))
    }

    /// Returns the number of failed requests in a row that ends the job, whatever their errors.
    pub(crate) fn max_failures(&self) -> Option<u32> {
        match self {
            Self::Read(settings) => settings.max_failures,
            Self::PostOnce => Some(1),
            Self::Diff | Self::Attachment(_) | Self::Write(_) | Self::Single => None,
        }
    }
}

/// How a job shares the link with the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    /// Earlier jobs get the link's spare capacity first.
    Normal,
    /// The items are large files, which leave the link and some connections to the other jobs.
    Low,
}

/// What the downloads of a job may use. The default is that of the plugin in a browser.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DownloadLimits {
    /// The job's share of the link.
    pub priority: Priority,
    /// The app's limit on the downloads in flight, if it has set one.
    pub concurrency: Option<u32>,
    /// How many connections the platform opens to one server. It queues further requests.
    pub connections: u32,
    /// Limits the downloads that are in flight, waiting for delivery or being written. It is only
    /// exceeded for the next item to deliver.
    pub max_buffer_bytes: u64,
}

impl Default for DownloadLimits {
    fn default() -> Self {
        Self {
            priority: Priority::Normal,
            concurrency: None,
            connections: 6,
            max_buffer_bytes: 16 * 1024 * 1024,
        }
    }
}

/// How revisions may be downloaded. The default is that for CouchDB and a browser.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadSettings {
    /// They cover documents and attachments together.
    pub limits: DownloadLimits,
    /// The size of an average document with its attachments, if the server has reported it.
    pub reported_doc_bytes: Option<u64>,
    /// The app's `batch_size`, if it has set one. It may protect a small server.
    pub max_docs: Option<u32>,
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

impl Default for ReadSettings {
    fn default() -> Self {
        Self {
            limits: DownloadLimits::default(),
            reported_doc_bytes: None,
            max_docs: None,
            is_couchdb: true,
            allows_multipart: true,
            streams_responses: true,
            streams_results: true,
            max_failures: None,
        }
    }
}
