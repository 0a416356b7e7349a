//! Tracks the progress of a request in flight.

use super::queue::Key;
use super::state::Selection;
use crate::link::UploadSample;
use crate::request::{Method, Request, RequestId};
use crate::time::{Duration, Timestamp};

#[derive(Debug)]
pub(super) struct InFlight {
    id: RequestId,
    method: Method,
    max_response_bytes: Option<u64>,
    keys: Vec<Key>,
    /// The entries that have no outcome yet.
    pending: Vec<Key>,
    /// The size of the items. It is 0 for documents with stubs, whose size is unknown.
    known_bytes: u64,
    received_bytes: u64,
    /// The part of `received_bytes` that belongs to items with an outcome.
    resolved_bytes: u64,
    is_cut_off: bool,
    sent_at: Timestamp,
    /// When the first and the latest chunk of the response have arrived.
    chunk_times: Option<(Timestamp, Timestamp)>,
}

impl InFlight {
    pub(super) fn new(request: &Request, selection: Selection, sent_at: Timestamp) -> Self {
        Self {
            id: request.id,
            method: request.method,
            max_response_bytes: request.max_response_bytes,
            pending: selection.keys.clone(),
            keys: selection.keys,
            known_bytes: selection.bytes,
            received_bytes: 0,
            resolved_bytes: 0,
            is_cut_off: false,
            sent_at,
            chunk_times: None,
        }
    }

    pub(super) fn id(&self) -> RequestId {
        self.id
    }

    pub(super) fn method(&self) -> Method {
        self.method
    }

    pub(super) fn item_count(&self) -> usize {
        self.keys.len()
    }

    pub(super) fn pending(&self) -> &[Key] {
        &self.pending
    }

    pub(super) fn known_bytes(&self) -> u64 {
        self.known_bytes
    }

    pub(super) fn sent_at(&self) -> Timestamp {
        self.sent_at
    }

    pub(super) fn elapsed(&self, now: Timestamp) -> Duration {
        now.saturating_duration_since(self.sent_at)
    }

    /// A local call reports progress when it begins, after any wait for its turn.
    pub(super) fn elapsed_since_progress(&self, now: Timestamp) -> Duration {
        let start = self
            .chunk_times
            .map_or(self.sent_at, |(first_at, _)| first_at);
        now.saturating_duration_since(start)
    }

    pub(super) fn is_receiving(&self) -> bool {
        self.chunk_times.is_some()
    }

    pub(super) fn has_outcomes(&self) -> bool {
        self.pending.len() < self.item_count()
    }

    /// Returns `true` if the host had reason to cut off the response.
    pub(super) fn was_cut_off(&self) -> bool {
        let limit = self.max_response_bytes;
        let has_reached_limit = limit.is_some_and(|limit| self.received_bytes >= limit);
        self.is_cut_off || (has_reached_limit && self.has_outcomes())
    }

    /// Returns `true` if the response has yet to be cut off, and would be at its size limit.
    pub(super) fn is_oversized(&self, bytes_per_doc: u64) -> bool {
        let limit = self.max_response_bytes;
        !self.is_cut_off && limit.is_some_and(|limit| self.expected_bytes(bytes_per_doc) > limit)
    }

    pub(super) fn mark_cut_off(&mut self) {
        self.is_cut_off = true;
    }

    /// Returns the expected size of the downloads that have no outcome yet.
    pub(super) fn expected_bytes(&self, bytes_per_doc: u64) -> u64 {
        let pending_count = self.pending.len() as u64;
        if self.method().is_read() {
            pending_count * bytes_per_doc
        } else {
            self.known_bytes * pending_count / self.item_count() as u64
        }
    }

    /// Returns the part of [`Self::expected_bytes`] that has yet to pass the link.
    pub(super) fn outstanding_bytes(&self, bytes_per_doc: u64) -> u64 {
        let arrived_bytes = self.received_bytes.saturating_sub(self.resolved_bytes);
        self.expected_bytes(bytes_per_doc)
            .saturating_sub(arrived_bytes)
    }

    /// Returns the size of the response so far, and the time from its first to its latest chunk.
    pub(super) fn download_sample(&self) -> Option<(u64, Duration)> {
        let (first_at, latest_at) = self.chunk_times?;
        Some((
            self.received_bytes,
            latest_at.saturating_duration_since(first_at),
        ))
    }

    pub(super) fn upload_sample(&self, now: Timestamp) -> UploadSample {
        UploadSample {
            bytes: self.known_bytes,
            item_count: self.item_count(),
            duration: self.elapsed(now),
        }
    }

    pub(super) fn record_chunk(&mut self, bytes: u64, now: Timestamp) {
        let first_at = self.chunk_times.map_or(now, |(first_at, _)| first_at);
        self.chunk_times = Some((first_at, now));
        self.received_bytes += bytes;
    }

    /// Records an outcome for the item at `position`. Returns its entry, unless it had one before.
    pub(super) fn resolve(&mut self, position: usize, bytes: u64) -> Option<Key> {
        let key = self.keys.get(position)?;
        let index = self.pending.iter().position(|other| other == key)?;
        self.resolved_bytes += bytes;
        Some(self.pending.remove(index))
    }
}
