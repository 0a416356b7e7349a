//! The requests that the planner produces, and the per-revision results that it consumes.
//!
//! See `POST /{db}/_bulk_get` in <https://docs.couchdb.org/en/stable/api/database/bulk-api.html>.

/// Identifies a revision by its zero-based position among all revisions ever enqueued. Only the
/// host stores the corresponding document ID and revision ID.
pub type RevisionIndex = u32;

/// Identifies a request among those of one planner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub(crate) u32);

/// A `_bulk_get` request that the caller must send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The ID to pass to the planner with this request's progress, results and errors.
    pub id: RequestId,
    /// Between 1 and 500 revisions, in the order in which their results must be reported.
    pub revisions: Vec<RevisionIndex>,
    /// The parameters, which apply to all of the revisions.
    pub params: BulkGetParams,
    /// A JSON response of this size holds much larger documents than expected. The caller should
    /// then report its complete results, if there are any, and fail the request. The planner
    /// requests the other revisions again, and does not count that as a failure.
    pub max_response_bytes: u64,
}

/// The parameters of a `_bulk_get` request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BulkGetParams {
    /// `latest=true`: if a revision has been superseded, return the leaves that descend from it.
    pub latest: bool,
    /// `r=1`: read from one replica of a cluster instead of waiting for a quorum.
    pub single_replica: bool,
    /// `attachments=true` as `multipart/mixed`: fetch the attachment data of documents that have
    /// arrived with stubs. Whatever the results are, these documents are then delivered.
    pub multipart: bool,
}

/// The result for one revision of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RevisionResult {
    /// The document arrived and needs no further request. With `latest`, there may be several.
    Found,
    /// The document arrived with attachment stubs.
    FoundWithStubs(StubSizes),
    /// The source, or the replica that responded, does not have the revision.
    Missing,
    /// The source returned an error other than "not found" for the revision.
    Error,
}

impl RevisionResult {
    /// Returns `true` if the result holds a document.
    pub fn is_found(self) -> bool {
        matches!(self, Self::Found | Self::FoundWithStubs(_))
    }
}

/// Describes a document whose attachments are stubs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StubSizes {
    /// Size of the document without the data of its attachments.
    pub doc_bytes: u64,
    /// Number of attachments.
    pub attachment_count: u32,
    /// Total size of the attachments.
    pub attachment_bytes: u64,
}
