//! The revisions that are wanted, in order, from the moment they were named until
//! they are taken. Knows sizes and times, and no requests.

use std::collections::VecDeque;
use std::ops::{Index, IndexMut};

/// What an entry is asked for next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FetchMode {
    /// The revision itself, from any replica.
    Plain,
    /// It answered "missing": its leaves, from a quorum. CouchDB's replicas may
    /// lag, and a revision updated and compacted since the feed was read lives
    /// on in its leaves only.
    Latest,
    /// The document came without the bytes of its attachments: now with them.
    WithAttachments,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RevisionState {
    /// For a request.
    Waiting,
    InFlight,
    Ready,
    /// The server has it no more, and no leaf below it.
    Missing,
    /// Left to the host's fallback.
    Failed,
}

#[derive(Debug)]
pub(super) struct QueuedRevision {
    pub(super) state: RevisionState,
    pub(super) depth: FetchMode,
    /// Its leaves answered for it, and are to answer again.
    pub(super) by_leaves: bool,
    /// Of what came, or is expected with its attachments; 0 where nothing is known.
    pub(super) bytes: u64,
    pub(super) tries: u8,
    /// Tries that the server throttled. They do not count as `tries`.
    pub(super) throttled: u8,
    /// When it may be asked for again.
    pub(super) not_before: u64,
}

impl QueuedRevision {
    pub(super) fn is_settled(&self) -> bool {
        !matches!(self.state, RevisionState::Waiting | RevisionState::InFlight)
    }

    pub(super) fn is_due(&self, now: u64) -> bool {
        self.state == RevisionState::Waiting && self.not_before <= now
    }

    /// One request can ask for both.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        self.depth == other.depth && self.by_leaves == other.by_leaves
    }
}

/// Those that were not taken, under their numbers.
#[derive(Debug, Default)]
pub(super) struct RevisionQueue {
    /// The number of the first.
    first: u32,
    all: VecDeque<QueuedRevision>,
    /// Of documents that are here.
    pub(super) ready_bytes: u64,
}

impl RevisionQueue {
    pub(super) fn push(&mut self) {
        self.all.push_back(QueuedRevision {
            state: RevisionState::Waiting,
            depth: FetchMode::Plain,
            by_leaves: false,
            bytes: 0,
            tries: 0,
            throttled: 0,
            not_before: 0,
        });
    }

    /// In order, each with its number.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u32, &QueuedRevision)> + Clone {
        (self.first..).zip(&self.all)
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut QueuedRevision> {
        self.all.iter_mut()
    }

    /// Takes the first one.
    pub(super) fn pop(&mut self) -> Option<(u32, QueuedRevision)> {
        let revision = self.all.pop_front()?;
        if revision.state == RevisionState::Ready {
            self.ready_bytes -= revision.bytes;
        }
        self.first += 1;
        Some((self.first - 1, revision))
    }

    /// Its documents are here.
    pub(super) fn ready(&mut self, entry: u32, bytes: u64) {
        self.ready_bytes += bytes;
        let revision = &mut self[entry];
        revision.bytes = bytes;
        revision.state = RevisionState::Ready;
    }
}

/// An entry that is in a request cannot be taken, so its number is there.
impl Index<u32> for RevisionQueue {
    type Output = QueuedRevision;

    fn index(&self, entry: u32) -> &QueuedRevision {
        &self.all[(entry - self.first) as usize]
    }
}

impl IndexMut<u32> for RevisionQueue {
    fn index_mut(&mut self, entry: u32) -> &mut QueuedRevision {
        &mut self.all[(entry - self.first) as usize]
    }
}
