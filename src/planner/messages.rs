//! What the host and the planner tell each other.

use crate::error::{Failure, Health};
use crate::request::{ItemIndex, Method, Outcome, Request, RequestId};

/// What the host reports about a job. Events about an ended request or a closed job are ignored.
#[derive(Clone, Debug)]
pub enum Event {
    /// These items get the next [indices](ItemIndex).
    ///
    /// Each number is the bytes that an item adds to a request or a response. An upload counts its
    /// attachments as base64, and a revision to download counts as zero.
    Enqueued(Vec<u64>),
    /// The host has released the previous delivery, and waits for the next one.
    Awaited {
        /// The most items to deliver.
        max_items: u32,
        /// Wait for that many items, or for half of the buffer. Otherwise, or if one of them has
        /// failed, items are delivered as soon as they are worth a write.
        waits_for_all: bool,
    },
    /// A part of a download has arrived.
    Progress {
        /// The download.
        request: RequestId,
        /// The size of the part.
        bytes: u64,
    },
    /// Some items have an outcome. It stays valid if the request fails later.
    Results {
        /// The request that holds the items.
        request: RequestId,
        /// In any order.
        outcomes: Vec<(ItemIndex, Outcome)>,
        /// For documents with stubs, the size of this part of the response.
        bytes: u64,
    },
    /// A request has ended. It counts as failed if an item has no outcome.
    Ended {
        /// That request.
        request: RequestId,
        /// `None` after a success.
        failure: Option<Failure>,
    },
    /// The answer to [`Command::Probe`].
    Probed(Health),
}

/// What the host has to do for a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Send this request, and report when it has [ended](Event::Ended).
    Send(Request),
    /// Stop reading this response, report its complete results, and fail the request. That does not
    /// count as a failure.
    CutOff(RequestId),
    /// Send a small request without items, which tells an outage from a problem with the items.
    Probe,
    /// Log that this method is avoided for a while.
    Disable(Method),
    /// This item keeps failing on its own. It will be delivered, and its latest error applies. No
    /// later item is requested until the host awaits another delivery after that.
    FailItem(ItemIndex),
    /// The answer to [`Event::Awaited`]: the next items need no further request.
    Deliver {
        /// At least 1.
        count: u32,
    },
    /// The other answer to [`Event::Awaited`]: the job has failed, and should be closed.
    Fail {
        /// The item whose latest error has ended the job.
        cause: ItemIndex,
    },
}
