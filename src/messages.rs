//! What an [attempt](crate::attempt::Attempt) and its host tell each other.
//!
//! Requests run in parallel, and ahead of the writes. The *steps* of a pass do not: it has one at a
//! time, for its current batch, and the host answers each with a [`Report`]. A step names the rows
//! of that batch by their [`Position`].

use crate::error::{Failure, Health};
use crate::request::{Item, Method, Outcome, PageRequest, Request, RequestId, Side};
use crate::settings::SourceTraits;

/// An index into the `rows` of the latest [`Instruction::BeginBatch`] of a pass.
pub type Position = usize;

/// A pass takes batches one after the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(
    target_arch = "wasm32",
    derive(serde::Serialize),
    serde(rename_all = "camelCase")
)]
pub enum PassId {
    /// It follows the feed, and may skip rows.
    First,
    /// It makes up for those, alongside the first pass.
    Second,
}

/// What the host reports. An event about a request that has ended is ignored.
#[derive(Clone, Debug)]
pub enum Event {
    /// The checkpoints agree with where the feed has started. Until then, there is no step.
    Confirmed,
    /// Rows of the feed have arrived. They stay valid if their request fails later.
    Listed(Listing),
    /// The answer to [`Instruction::ReadChanges`].
    PageEnded(Result<PageEnd, Failure>),
    /// The answer to [`Instruction::Describe`].
    Described(SourceTraits),
    /// News of an [`Instruction::Send`].
    Response(RequestId, Response),
    /// The answer to [`Instruction::Probe`].
    Probed(Side, Health),
    /// News of the current step of a pass.
    Report(PassId, Report),
    /// Some request has got no valid response, so a server may have been restored.
    Outage,
    /// The device may be online again, so a live feed should not wait.
    Woken,
}

/// Rows of the feed that have passed the filter. They get the next indexes, starting at 0.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    /// Their flags, and the bytes that each adds to a diff.
    pub rows: Vec<(RowFlags, u32)>,
    /// The number of new rows before the filter.
    pub scanned_count: usize,
    /// Their size, if they include documents.
    pub bytes: u64,
    /// The changes that follow them, if that is known.
    pub pending: Option<usize>,
    /// The app has an index on the local target, which has to keep up with the writes.
    pub has_index: bool,
}

/// What the host knows about a row, as a set of bits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RowFlags(pub u8);

impl RowFlags {
    /// It has no document, and only stands for a sequence.
    pub const MARKER: Self = Self(1);
    /// All leaves of the document are tombstones.
    pub const DELETION: Self = Self(2);
    /// It has a leaf with a parent, so it may take something away from the target.
    pub const EDIT: Self = Self(4);
    /// All of its leaves were just pulled from the target.
    pub const ECHO: Self = Self(8);
    /// An earlier row of the same document is unfinished.
    pub const REPEAT: Self = Self(16);

    /// Returns `true` if this set includes `flag`.
    pub fn has(self, flag: Self) -> bool {
        self.0 & flag.0 != 0
    }
}

/// A request for the feed has succeeded.
#[derive(Clone, Copy, Debug, Default)]
pub struct PageEnd {
    /// The rows of the response, including those that were not listed.
    pub row_count: usize,
    /// The source says that nothing follows.
    pub is_last: bool,
    /// The response has arrived bit by bit, so no proxy holds back heartbeats.
    pub was_streamed: bool,
    /// What is known about the source by now.
    pub traits: SourceTraits,
}

/// News of a request.
#[derive(Clone, Debug)]
pub enum Response {
    /// A part of a download has arrived, or a local write has begun.
    Progress {
        /// The size of the part.
        bytes: u64,
    },
    /// Some items have an outcome. It stays valid if the request fails later.
    Results {
        /// With the positions of their items in the request.
        outcomes: Vec<(usize, Outcome)>,
        /// For documents with stubs, the size of this part of the response.
        bytes: u64,
    },
    /// The request has ended. It counts as failed if an item has no outcome.
    Ended {
        /// `None` after a success.
        failure: Option<Failure>,
    },
}

/// News of a step.
#[derive(Clone, Debug)]
pub enum Report {
    /// The step has succeeded.
    Done,
    /// The step has failed. Of a write, these rows are neither written nor denied.
    Failed(Vec<Position>),
    /// What a step has found out about rows. It continues.
    Found(Finding, Vec<Position>),
    /// The documents of a write have passed the app's wrappers, and wait for their requests.
    Staged(Vec<StagedDocument>),
    /// Those that were not sent are no longer wanted. Others may be staged in their place.
    Unstaged,
}

/// What a step has found out about a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    /// It was edited since it was read, and the host now has the current leaves.
    Edited,
    /// Those have large files, whose data the host has not read.
    LargeFile,
    /// It cannot be read.
    Unreadable,
    /// The app's own `bulkGet` has an error for it. PouchDB still writes the rest of its group.
    Withheld,
    /// All that it does to the target's attachments is to remove some.
    DropsFiles,
    /// It takes something else away from the target, or that cannot be ruled out.
    TakesAway,
    /// The target has denied it. The host reports that unless the row is skipped at once.
    Denied,
    /// The error of a finished batch is only about this row, so the files before it can arrive.
    AtFault,
}

/// A document as the target will get it. Wrappers may have added, dropped or reordered some.
#[derive(Clone, Copy, Debug, Default)]
pub struct StagedDocument {
    /// Its row, unless a wrapper has added or renamed it.
    pub position: Option<Position>,
    /// What it adds to a request, with its attachments in base64.
    pub bytes: u64,
    /// Whether it has attachments.
    pub has_files: bool,
    /// Whether it is a design document.
    pub is_design: bool,
    /// Whether it has a `validate_doc_update`.
    pub has_validator: bool,
}

/// Which of the errors that the host keeps has ended something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(
    target_arch = "wasm32",
    derive(serde::Serialize),
    serde(tag = "type", rename_all = "camelCase")
)]
pub enum Cause {
    /// This item keeps failing on its own, or the source reports it as missing.
    Document {
        /// The item to name in the error.
        item: Item,
    },
    /// The database fails whatever the items.
    Request {
        /// The item whose latest request has the error.
        item: Item,
    },
    /// A step has failed.
    Step {
        /// Its pass.
        pass: PassId,
    },
    /// The feed cannot be read.
    Feed,
    /// The attempt has finished what it had begun before an [`Event::Outage`].
    Outage,
}

/// What the host has to do.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(
    target_arch = "wasm32",
    derive(serde::Serialize),
    serde(
        tag = "type",
        rename_all = "camelCase",
        rename_all_fields = "camelCase"
    )
)]
#[expect(missing_docs, reason = "each variant documents its fields")]
pub enum Instruction {
    /// Send this request for the feed. There is one at a time.
    ReadChanges { page: PageRequest },
    /// Find out what the source supports, before the first `doc_count` documents are requested.
    Describe { doc_count: usize },
    /// Send this request.
    Send { pass: PassId, request: Request },
    /// Stop reading this response, report its complete results, and fail the request. That does not
    /// count as a failure.
    CutOff { id: RequestId },
    /// Send a small request without items, which tells an outage from a problem with the items.
    Probe { side: Side },
    /// Log that this method is avoided for a while.
    Avoid { method: Method },

    /// Step: announce a batch. In the first pass, it covers the feed up to the row `last_row`, and
    /// leaves `echoes` to the second. With `is_end`, the feed has no more changes at the moment.
    BeginBatch {
        pass: PassId,
        rows: Vec<Item>,
        echoes: Vec<Item>,
        last_row: Option<Item>,
        is_end: bool,
    },
    /// Step: announce what the target lacks. From `compared_count` on, the rows could not be compared.
    ReportDiff { pass: PassId, compared_count: usize },
    /// Step: bring documents of a local source up to date, which may have been read long ago.
    Refresh {
        pass: PassId,
        positions: Vec<Position>,
        skips_files: bool,
    },
    /// Step: find out whether these edits take something away from the target.
    LookUp {
        pass: PassId,
        positions: Vec<Position>,
    },
    /// Leave these rows to the second pass, and release their documents.
    Skip {
        pass: PassId,
        positions: Vec<Position>,
    },
    /// Step: pass these documents through the app's wrappers, stage them, and announce the result.
    /// `later_count` documents of the batch follow. With `covers_batch`, nothing precedes its end.
    Write {
        pass: PassId,
        positions: Vec<Position>,
        later_count: usize,
        covers_batch: bool,
    },
    /// The staged documents are sent, up to the one that `cause` names.
    EndUpload { pass: PassId, cause: Option<Cause> },
    /// Step: announce that the batch is over, and release its rows unless they are skipped. After a
    /// failure, some are `unsettled`. `awaits_query` gives the app's list time to show the others.
    FinishBatch {
        pass: PassId,
        unsettled: Vec<Position>,
        cause: Option<Cause>,
        awaits_query: bool,
    },
    /// Step: let the checkpoint cover the first `batch_count` batches of the first pass, as far as
    /// they are settled. Write it before the answer if it `is_awaited`.
    Checkpoint {
        pass: PassId,
        batch_count: u32,
        is_awaited: bool,
    },

    /// The second pass takes all rows that are skipped by now. Until then, the host may treat one as
    /// present if a later row has replaced it.
    BeginRound,
    /// Write the latest checkpoint in the background.
    SaveCheckpoint,
    /// Check in the background that the source still has its checkpoint.
    CheckSource,
    /// Announce that a live replication has nothing left to do.
    Idle,
    /// The second pass of a live replication has failed. The first continues, without checkpoints.
    AbandonSecondPass { cause: Cause },
    /// Abort all requests. The attempt is complete unless there is a `cause`.
    End { cause: Option<Cause> },
}
