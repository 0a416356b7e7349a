//! The requests that the planner produces, and the outcomes of their items. This module has the
//! query of every `_bulk_get` of a replication: see [`Request::bulk_get_path`] and [`Lookup`].
//!
//! See <https://docs.couchdb.org/en/stable/replication/protocol.html>.

use crate::time::Duration;

/// The query of PouchDB's replicator. A cluster waits for all replicas (`fabric_doc_open_revs`).
const LATEST_QUERY: &str = "revs=true&latest=true";

/// With `att_encoding_info`, a response shows which digests are those of compressed data.
const INLINE_QUERY: &str = "attachments=true&att_encoding_info=true";

/// A document with all its leaves, so no request divides it.
///
/// In a diff or a download, it is the index of a [row](crate::messages::Listing). In a write, it is
/// the index of a [staged document](crate::messages::Report::Staged).
pub type Item = u32;

/// Identifies a request among those of one attempt.
pub type RequestId = u32;

/// One of the two databases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(
    target_arch = "wasm32",
    derive(serde::Serialize),
    serde(rename_all = "camelCase")
)]
pub enum Side {
    /// The one whose feed is read.
    Source,
    /// The one that is written to.
    Target,
}

/// The requests of one lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Traffic {
    Diffs,
    Downloads,
    Writes,
}

/// An endpoint with its parameters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(
    target_arch = "wasm32",
    derive(serde::Serialize),
    serde(rename_all = "camelCase")
)]
pub enum Method {
    /// No request. The target was new a moment ago, so it lacks all documents but those it had then.
    AssumeAbsent,
    /// No request, if the host finds that these are a few small edits made on this device.
    AssumeEdits,
    /// `_revs_diff`, or the same call of a local target.
    Diff,
    /// `bulkGet` of a local source.
    LocalRead,
    /// `getAttachment` of a local source, for all attachments of documents that have been read.
    LocalAttachments,
    /// `_bulk_get` with `r=1`, for exactly these revisions from the first replica that responds.
    ReadOneReplica,
    /// PouchDB's `_bulk_get`. With `latest=true`, a cluster waits for all replicas, and returns the
    /// leaves of a revision that has been replaced.
    ReadLatest,
    /// A GET with `open_revs`, which PouchDB sends if `_bulk_get` fails.
    ReadSingle,
    /// `_bulk_get` as `multipart/mixed`, for all attachments of documents that have arrived.
    MultipartAttachments,
    /// The same as JSON, with the data in base64.
    InlineAttachments,
    /// PouchDB's GET for one attachment.
    Attachment,
    /// PouchDB's `_bulk_docs`, or the same call of a local target.
    Write,
}

impl Method {
    /// Returns the method to use if this one fails or is unsupported.
    pub(crate) fn fallback(self) -> Option<Self> {
        match self {
            Self::AssumeAbsent | Self::AssumeEdits => Some(Self::Diff),
            Self::ReadOneReplica => Some(Self::ReadLatest),
            Self::ReadLatest => Some(Self::ReadSingle),
            Self::MultipartAttachments => Some(Self::InlineAttachments),
            Self::InlineAttachments => Some(Self::Attachment),
            Self::Diff
            | Self::ReadSingle
            | Self::Attachment
            | Self::Write
            | Self::LocalRead
            | Self::LocalAttachments => None,
        }
    }

    /// Returns `true` for a request that PouchDB's built-in replicator never sends. It is never a
    /// write: one that a gateway has misread could not be undone by a fallback.
    pub(crate) fn is_optimization(self) -> bool {
        self != Self::ReadLatest && self.fallback().is_some()
    }

    /// Returns `true` if the response holds documents with attachment stubs.
    pub(crate) fn is_read(self) -> bool {
        matches!(
            self,
            Self::ReadOneReplica | Self::ReadLatest | Self::ReadSingle | Self::LocalRead
        )
    }

    /// Returns `true` if the response holds the attachments of several documents.
    pub(crate) fn is_bulk_attachments(self) -> bool {
        matches!(self, Self::MultipartAttachments | Self::InlineAttachments)
    }

    /// Returns `true` for a GET, whose path names its only item.
    pub(crate) fn is_get(self) -> bool {
        matches!(self, Self::ReadSingle | Self::Attachment)
    }

    /// Returns `true` for what replaces a diff. The target ignores a revision that it has after all.
    pub(crate) fn is_assumption(self) -> bool {
        matches!(self, Self::AssumeAbsent | Self::AssumeEdits)
    }
}

/// A request that the host must send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// Identifies the request in the events about it.
    pub id: RequestId,
    /// The endpoint and its parameters.
    pub method: Method,
    /// At least one item, in the order in which to write them.
    pub items: Vec<Item>,
    /// For [`Method::Attachment`] of a revision: a position in its latest [`Stubs::sizes`].
    pub attachment: Option<u32>,
    /// Whether a `_bulk_get` has `r=1`.
    pub single_replica: bool,
    /// How long the request may go without receiving data. `fetch` shows no progress of an upload.
    pub timeout: Duration,
    /// A response of this size holds much larger documents than expected. The host should then
    /// report its complete results, and fail the request. That does not count as a failure.
    pub max_response_bytes: Option<u64>,
    /// [`Method::AssumeEdits`] does not hold if the upload of the items would be larger than this.
    pub max_upload_bytes: Option<u64>,
}

impl Request {
    /// Returns the path and query of a `_bulk_get`, relative to the database URL, or `None` for
    /// another endpoint.
    pub fn bulk_get_path(&self) -> Option<String> {
        // A revision that is written without its history creates a false conflict if the target
        // holds one of its ancestors.
        let query = match self.method {
            Method::ReadOneReplica => "revs=true",
            Method::ReadLatest => LATEST_QUERY,
            Method::MultipartAttachments => "revs=true&attachments=true",
            Method::InlineAttachments => INLINE_QUERY,
            _ => return None,
        };
        let quorum = if self.single_replica { "&r=1" } else { "" };
        Some(String::from("_bulk_get?") + query + quorum)
    }
}

/// The purpose of a read that the host needs, because of what it has found in documents. It sends
/// the read once, as a part of another request or step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lookup {
    /// No documents. A browser caches a CORS preflight by its URL, so this has the query of the
    /// first read from CouchDB.
    Preflight,
    /// The leaves of documents to upload, whose histories and stubs show which attachments the
    /// server already has.
    UploadBases,
    /// Which attachments of a revision the server stores compressed.
    AttachmentEncodings,
    /// All attachments of a revision, if a proxy may alter the GET for one of them.
    AttachmentData,
}

impl Lookup {
    /// Returns the query for `_bulk_get`, without the `?`. Those for attachments also suit the GET
    /// of one revision.
    pub fn query(self) -> &'static str {
        match self {
            Self::Preflight => "revs=true&r=1",
            Self::UploadBases => "revs=true&att_encoding_info=true",
            Self::AttachmentEncodings => "att_encoding_info=true",
            Self::AttachmentData => INLINE_QUERY,
        }
    }
}

/// What a response says about one item.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The item needs no further request.
    Done,
    /// The target lacks a revision of the document.
    Lacking,
    /// The document has arrived, but lacks the data of these attachments.
    Stubs(Stubs),
    /// The source, or the replica that responded, does not have the revision.
    Missing,
    /// The response says nothing about the revision, or an assumption does not hold for it.
    Omitted,
    /// The item's row holds an error.
    Error,
}

/// The attachments that a revision still lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stubs {
    /// The size of each attachment in bytes.
    pub sizes: Vec<u64>,
    /// The total size of those that CouchDB stores and sends compressed.
    pub compressible_bytes: u64,
    /// The size of the document without their data.
    pub doc_bytes: u64,
    /// Whether they may be requested with `_bulk_get`, which returns all attachments of a document.
    pub allows_bulk: bool,
    /// Whether those that the target lacks make the document a file for the app, and not a note.
    pub is_large: bool,
}

/// A request for the feed that the host must send. It continues after the rows listed so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PageRequest {
    /// What the request is for.
    pub kind: PageKind,
    /// The most rows.
    pub limit: usize,
    /// Asks CouchDB to compute a sequence for only one row in this many.
    pub seq_interval: Option<usize>,
    /// If the host knows that a backlog follows, it lists the first rows once this many have arrived.
    pub early_rows: Option<usize>,
    /// The size at which the host cuts off the response. That does not count as a failure.
    pub max_bytes: Option<u64>,
    /// How long the request may go without receiving data.
    pub timeout: Duration,
    /// Replaces the heartbeats of a long poll with this time, after which the server has to end it.
    pub server_timeout: Option<Duration>,
    /// Changes that have been listed are not yet covered by a checkpoint.
    pub has_uncovered_changes: bool,
}

/// What a request for the feed is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(
    target_arch = "wasm32",
    derive(serde::Serialize),
    serde(rename_all = "camelCase")
)]
pub enum PageKind {
    /// A page of the backlog.
    Page,
    /// The same with only the parameters that PouchDB sends.
    BuiltinPage,
    /// As much of CouchDB's backlog as the memory limit allows.
    LargePage,
    /// The same from sequence 0. The host leaves out the rows of the first page.
    ///
    /// A sequence names the replicas that have issued it, and CouchDB continues the feed from those.
    /// If a load balancer sends the request to another node, the rows are streamed between the
    /// nodes, with a round trip for every few of them (`[rexi] stream_limit`). Only a feed from
    /// sequence 0 is read from the nearest replicas.
    RepeatedStart,
    /// Waits for further changes.
    LongPoll,
    /// Asks for the changes that exist now, in place of a long poll that has failed.
    Poll,
}
