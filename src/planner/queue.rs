//! The queue of revisions, which tracks each one from enqueueing to delivery.

use std::collections::VecDeque;
use std::num::NonZeroU64;
use std::ops::Index;

use crate::request::RevisionIndex;
use crate::time::Timestamp;

/// Number of failed attempts after which a revision is left to the host's fallback. It is low
/// because the fallback has retries of its own.
const MAX_FAILED_ATTEMPTS: u8 = 3;

/// Number of throttled attempts after which a revision is left to the host's fallback. It is
/// higher than [`MAX_FAILED_ATTEMPTS`] because the server would throttle the fallback too.
const MAX_THROTTLED_ATTEMPTS: u8 = 5;

/// How a revision is requested next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FetchMode {
    /// Request exactly this revision, from any replica. Every revision starts in this mode.
    Exact,
    /// The revision was missing, so request its leaves from a quorum. A CouchDB replica may lag
    /// behind, and a revision may have been updated and compacted since `_changes` listed it.
    Latest,
    /// The host holds the document with stubs, so request the data of its attachments.
    WithAttachments,
}

/// The progress of a revision through the planner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RevisionState {
    /// Waiting to be included in a request.
    Waiting,
    /// Included in a request that has not returned a result for it yet.
    InFlight,
    /// The host holds the document, and no further request is sent for it.
    Ready,
    /// The source has neither the revision nor a leaf that descends from it.
    Missing,
    /// The planner has given up, and the host's fallback must fetch the revision.
    Failed,
}

/// How a failed attempt counts toward a revision's retry limits.
#[derive(Clone, Copy, Debug)]
pub(super) enum AttemptFailure {
    /// Counts toward [`MAX_FAILED_ATTEMPTS`].
    Transient,
    /// Counts toward [`MAX_THROTTLED_ATTEMPTS`].
    Throttled,
    /// Rules out any further attempt.
    Permanent,
}

/// A revision that has not been delivered yet.
#[derive(Debug)]
pub(super) struct QueuedRevision {
    state: RevisionState,
    mode: FetchMode,
    /// Size of what the host holds for this revision.
    held_bytes: u64,
    /// Size of the document including its attachments, once a response with stubs has revealed it.
    expected_bytes: Option<NonZeroU64>,
    failed_attempts: u8,
    throttled_attempts: u8,
    has_permanent_error: bool,
    /// End of the backoff after the latest failed attempt.
    retry_at: Option<Timestamp>,
}

impl QueuedRevision {
    fn new() -> Self {
        Self {
            state: RevisionState::Waiting,
            mode: FetchMode::Exact,
            held_bytes: 0,
            expected_bytes: None,
            failed_attempts: 0,
            throttled_attempts: 0,
            has_permanent_error: false,
            retry_at: None,
        }
    }

    pub(super) fn state(&self) -> RevisionState {
        self.state
    }

    pub(super) fn mode(&self) -> FetchMode {
        self.mode
    }

    pub(super) fn held_bytes(&self) -> u64 {
        self.held_bytes
    }

    pub(super) fn expected_bytes(&self) -> Option<u64> {
        self.expected_bytes.map(NonZeroU64::get)
    }

    pub(super) fn failed_attempts(&self) -> u8 {
        self.failed_attempts
    }

    /// Returns `true` if the revision is waiting for a request and is not backing off.
    pub(super) fn is_due(&self, now: Timestamp) -> bool {
        self.state == RevisionState::Waiting && self.retry_at.is_none_or(|retry_at| retry_at <= now)
    }

    /// Returns `true` if the revision must not be requested again.
    pub(super) fn has_exhausted_retries(&self) -> bool {
        self.has_permanent_error
            || self.failed_attempts >= MAX_FAILED_ATTEMPTS
            || self.throttled_attempts >= MAX_THROTTLED_ATTEMPTS
    }
}

/// The revisions that have not been delivered yet, in enqueue order.
///
/// Methods that take a [`RevisionIndex`] panic if that revision is not in the queue. The revisions
/// of a request in flight always are, because they cannot be delivered without a result.
#[derive(Debug, Default)]
pub(super) struct RevisionQueue {
    revisions: VecDeque<QueuedRevision>,
    /// Index of the first element of `revisions`.
    front_index: RevisionIndex,
    /// Total size of what the host holds for `revisions`.
    held_bytes: u64,
}

impl RevisionQueue {
    pub(super) fn enqueue(&mut self, count: u32) {
        for _ in 0..count {
            self.revisions.push_back(QueuedRevision::new());
        }
    }

    /// Removes the first revision, and returns its index and final state.
    pub(super) fn dequeue(&mut self) -> Option<(RevisionIndex, RevisionState)> {
        let revision = self.revisions.pop_front()?;
        self.held_bytes -= revision.held_bytes;
        let index = self.front_index;
        self.front_index += 1;
        Some((index, revision.state))
    }

    pub(super) fn len(&self) -> usize {
        self.revisions.len()
    }

    /// Returns the index of the next revision to deliver, which is also the number of revisions
    /// delivered so far.
    pub(super) fn front_index(&self) -> RevisionIndex {
        self.front_index
    }

    /// Returns the total size of the documents that await delivery.
    pub(super) fn held_bytes(&self) -> u64 {
        self.held_bytes
    }

    /// Iterates over the revisions and their indices, from the front.
    pub(super) fn iter(&self) -> impl Iterator<Item = (RevisionIndex, &QueuedRevision)> + Clone {
        (self.front_index..).zip(&self.revisions)
    }

    /// Returns the earliest time after `time` at which the backoff of a waiting revision ends.
    pub(super) fn next_retry_after(&self, time: Timestamp) -> Option<Timestamp> {
        self.revisions
            .iter()
            .filter(|revision| revision.state == RevisionState::Waiting)
            .filter_map(|revision| revision.retry_at)
            .filter(|&retry_at| retry_at > time)
            .min()
    }

    pub(super) fn mark_in_flight(&mut self, index: RevisionIndex) {
        self.revision_mut(index).state = RevisionState::InFlight;
    }

    /// Marks a revision as fetched. `received_bytes` is its average share of the response, so the
    /// size that its attachment stubs declared is used instead if that is larger.
    pub(super) fn mark_ready(&mut self, index: RevisionIndex, received_bytes: u64) {
        let revision = self.revision_mut(index);
        let bytes = received_bytes.max(revision.expected_bytes().unwrap_or(0));
        revision.state = RevisionState::Ready;
        self.set_held_bytes(index, bytes);
    }

    pub(super) fn mark_missing(&mut self, index: RevisionIndex) {
        self.revision_mut(index).state = RevisionState::Missing;
    }

    /// Sends no further request for the revisions that are due at `now` and match `predicate`. They
    /// fail, unless the host already holds their documents with stubs.
    pub(super) fn give_up_due_revisions(
        &mut self,
        now: Timestamp,
        predicate: impl Fn(&QueuedRevision) -> bool,
    ) {
        for revision in &mut self.revisions {
            if revision.is_due(now) && predicate(revision) {
                revision.state = match revision.mode {
                    FetchMode::WithAttachments => RevisionState::Ready,
                    FetchMode::Exact | FetchMode::Latest => RevisionState::Failed,
                };
            }
        }
    }

    /// Makes a revision wait for another request, without counting a failed attempt.
    pub(super) fn requeue(&mut self, index: RevisionIndex) {
        self.revision_mut(index).state = RevisionState::Waiting;
    }

    /// Requeues a revision in [`FetchMode::Latest`].
    pub(super) fn requeue_as_latest(&mut self, index: RevisionIndex) {
        let revision = self.revision_mut(index);
        revision.state = RevisionState::Waiting;
        revision.mode = FetchMode::Latest;
    }

    /// Requeues a revision in [`FetchMode::WithAttachments`].
    pub(super) fn requeue_with_attachments(
        &mut self,
        index: RevisionIndex,
        doc_bytes: u64,
        attachment_bytes: u64,
    ) {
        let revision = self.revision_mut(index);
        revision.state = RevisionState::Waiting;
        revision.mode = FetchMode::WithAttachments;
        revision.expected_bytes = NonZeroU64::new(doc_bytes.saturating_add(attachment_bytes));
        self.set_held_bytes(index, doc_bytes);
    }

    /// Counts a failed attempt, and requeues the revision so that it is due at `retry_at`.
    pub(super) fn requeue_after_failure(
        &mut self,
        index: RevisionIndex,
        failure: AttemptFailure,
        retry_at: Timestamp,
    ) {
        let revision = self.revision_mut(index);
        match failure {
            AttemptFailure::Transient => revision.failed_attempts += 1,
            AttemptFailure::Throttled => revision.throttled_attempts += 1,
            AttemptFailure::Permanent => revision.has_permanent_error = true,
        }
        revision.state = RevisionState::Waiting;
        revision.retry_at = Some(retry_at);
    }

    fn set_held_bytes(&mut self, index: RevisionIndex, bytes: u64) {
        self.held_bytes -= self[index].held_bytes;
        self.held_bytes += bytes;
        self.revision_mut(index).held_bytes = bytes;
    }

    fn revision_mut(&mut self, index: RevisionIndex) -> &mut QueuedRevision {
        &mut self.revisions[(index - self.front_index) as usize]
    }
}

impl Index<RevisionIndex> for RevisionQueue {
    type Output = QueuedRevision;

    fn index(&self, index: RevisionIndex) -> &QueuedRevision {
        &self.revisions[(index - self.front_index) as usize]
    }
}
