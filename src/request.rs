//! The vocabulary between planner and driver: what is asked, and what came back.
//! An entry is a revision that is wanted, under its number in the order wanted; its
//! names and its documents are the host's.

/// Names a request from its making to its answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u32);

/// A request for documents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// Its name, to be handed back with the answer.
    pub id: RequestId,
    /// In the order in which the results are expected. Never empty.
    pub revisions: Vec<u32>,
    /// How.
    pub params: BulkGetParams,
}

/// The parameters of one request. `_bulk_get` takes them for the whole request, so
/// they are chosen by what its entries need at most.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BulkGetParams {
    /// Leaves below the revision may answer for it.
    pub latest: bool,
    /// One replica's answer is enough (`r=1`).
    pub single_replica: bool,
    /// With the attachments' bytes: in one stream with the documents.
    pub attachments: bool,
    /// With the attachments' bytes, but those one by one: the server does not
    /// stream them.
    pub piecewise: bool,
}

impl BulkGetParams {
    /// Documents and their attachments in one answer.
    pub fn is_multipart(&self) -> bool {
        self.attachments && !self.piecewise
    }
}

/// What came of one entry of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RevisionResult {
    /// Its document, or with `latest` several.
    Found {
        /// It has attachments; so many of their bytes this answer did not carry.
        attached: Option<u64>,
    },
    /// The source does not have the revision (any more, or on that replica).
    Missing,
    /// Another error.
    Error,
    /// The document came, and an attachment of it did not, or was not what the
    /// document says of it.
    Attachment,
}
