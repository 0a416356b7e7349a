//! The requests that the planner produces, and the outcomes of their items. This module has the
//! query of every `_bulk_get` of a replication: see [`Request::bulk_get_path`] and [`Lookup`].
//!
//! See <https://docs.couchdb.org/en/stable/replication/protocol.html>.

use std::time::Duration;

/// The query of PouchDB's replicator. A cluster waits for all replicas (`fabric_doc_open_revs`).
const LATEST_QUERY: &str = "revs=true&latest=true";

/// With `att_encoding_info`, a response shows which digests are those of compressed data.
const INLINE_QUERY: &str = "attachments=true&att_encoding_info=true";

/// Identifies an item by its zero-based position among all that were enqueued in its job.
///
/// An item of a diff, a read or an upload is a document with all its leaves, so no request divides it.
pub type ItemIndex = u32;

/// Identifies a request among those of one job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub(crate) u32);

/// An endpoint with its parameters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(
    target_arch = "wasm32",
    derive(serde::Serialize),
    serde(rename_all = "camelCase")
)]
pub enum Method {
    /// `_revs_diff`.
    Diff,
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
    /// PouchDB's `_bulk_docs`.
    Write,
    /// A request that the host has composed.
    PostOnce,
    /// The same, if it may be repeated.
    Single,
}

impl Method {
    /// Returns the method to use if this one fails or is unsupported.
    pub(crate) fn fallback(self) -> Option<Self> {
        match self {
            Self::ReadOneReplica => Some(Self::ReadLatest),
            Self::ReadLatest => Some(Self::ReadSingle),
            Self::MultipartAttachments => Some(Self::InlineAttachments),
            Self::InlineAttachments => Some(Self::Attachment),
            Self::Diff
            | Self::ReadSingle
            | Self::Attachment
            | Self::Write
            | Self::PostOnce
            | Self::Single => None,
        }
    }

    /// Returns `true` for a request that PouchDB's built-in replicator never sends. It is always a
    /// download: a write that a gateway has misread could not be undone by a fallback.
    pub(crate) fn is_optimization(self) -> bool {
        self != Self::ReadLatest && self.fallback().is_some()
    }

    /// Returns `true` if the response holds documents with attachment stubs.
    pub(crate) fn is_read(self) -> bool {
        matches!(
            self,
            Self::ReadOneReplica | Self::ReadLatest | Self::ReadSingle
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

    /// Returns `true` if the items travel in the response.
    pub(crate) fn is_download(self) -> bool {
        self.is_read() || self.is_bulk_attachments() || self.is_get()
    }
}

/// A request that the host must send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// Identifies the request in the events about it.
    pub id: RequestId,
    /// The endpoint and its parameters.
    pub method: Method,
    /// At least one item, in ascending order.
    pub items: Vec<ItemIndex>,
    /// For [`Method::Attachment`] of a revision: a position in its latest [`Stubs::sizes`].
    pub attachment: Option<u32>,
    /// Whether a `_bulk_get` has `r=1`.
    pub single_replica: bool,
    /// How long the request may go without receiving data. `fetch` shows no progress of an upload.
    pub timeout: Duration,
    /// A response of this size holds much larger documents than expected. The host should then
    /// report its complete results, and fail the request. That does not count as a failure.
    pub max_response_bytes: Option<u64>,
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
            Method::Diff
            | Method::ReadSingle
            | Method::Attachment
            | Method::Write
            | Method::PostOnce
            | Method::Single => return None,
        };
        let quorum = if self.single_replica { "&r=1" } else { "" };
        Some(String::from("_bulk_get?") + query + quorum)
    }
}

/// The purpose of a read that the host needs, because of what it has found in documents. It sends
/// the read as a [`Method::PostOnce`], or as a step of a [`Method::Attachment`].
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
    /// The document has arrived, but lacks the data of these attachments.
    Stubs(Stubs),
    /// The source, or the replica that responded, does not have the revision.
    Missing,
    /// The response says nothing about the revision.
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
}
