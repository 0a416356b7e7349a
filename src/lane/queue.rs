//! The queue of a lane, which tracks each item from enqueueing to delivery.
//!
//! An item is one entry. If its attachments need a GET each, they become further entries right
//! behind it, so they are requested before any later item.

use std::collections::VecDeque;
use std::ops::Index;

use crate::request::{Item, Method, Stubs};

/// A failed request is split into this many parts. That isolates one of 1,000 items in five rounds.
pub(super) const SPLIT_PARTS: usize = 4;

/// Identifies an entry. The queue is sorted by it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    /// The position of the item among all that the lane has had.
    pub(super) ordinal: u32,
    pub(super) attachment: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Waiting,
    InFlight,
    Finished,
}

/// What has become of an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The target has it, or the host has downloaded it.
    Done,
    /// The target lacks it.
    Lacking,
    /// Its attachments were left for the second pass.
    LargeFile,
    /// It keeps failing on its own, or the source reports it as missing.
    Failed,
}

/// Only the queue can change an entry.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) key: Key,
    pub(super) item: Item,
    pub(super) state: State,
    pub(super) method: Method,
    /// What the entry adds to a request or a response, or zero if that is unknown.
    pub(super) bytes: u64,
    /// Set while the method is one for attachments in bulk.
    pub(super) stubs: Option<Box<Stubs>>,
    /// The size of what the host has downloaded for this entry.
    pub(super) held_bytes: u64,
    /// The failed requests since the entry was split off or changed its method.
    pub(super) failures: u32,
    verdict: Verdict,
    /// The furthest that an interrupted download of this attachment has got.
    pub(super) kept_bytes: u64,
    /// Entries only share a request if they are in the same section.
    section: u32,
}

impl Entry {
    fn new(key: Key, item: Item, method: Method, bytes: u64) -> Self {
        Self {
            key,
            item,
            state: State::Waiting,
            method,
            bytes,
            stubs: None,
            held_bytes: 0,
            failures: 0,
            verdict: Verdict::Done,
            kept_bytes: 0,
            section: 0,
        }
    }
}

/// Methods that take a [`Key`] panic if that entry is not in the queue. The entries of a request in
/// flight always are, because they cannot be delivered without an outcome.
#[derive(Debug, Default)]
pub(super) struct Queue {
    entries: VecDeque<Entry>,
    /// The position of the first waiting entry, or the length if there is none. Each chunk of a
    /// response asks for that entry, and thousands of others may precede it.
    first_waiting: usize,
    enqueued_count: u32,
    /// The section of the next item.
    section: u32,
    section_count: u32,
    held_bytes: u64,
    /// The ordinal of the first item that has failed. No later one is requested.
    failed_ordinal: Option<u32>,
}

impl Queue {
    pub(super) fn enqueue(&mut self, item: Item, method: Method, bytes: u64) {
        let key = Key {
            ordinal: self.enqueued_count,
            attachment: None,
        };
        self.enqueued_count += 1;
        self.entries.push_back(Entry {
            section: self.section,
            ..Entry::new(key, item, method, bytes)
        });
    }

    pub(super) fn start_section(&mut self) {
        self.section_count += 1;
        self.section = self.section_count;
    }

    /// Removes the first `count` items. Returns their verdicts, and the size of their downloads.
    pub(super) fn dequeue(&mut self, count: usize) -> (Vec<Verdict>, u64) {
        let end = self.front_ordinal() + count as u32;
        let (mut verdicts, mut bytes) = (Vec::new(), 0);
        while let Some(entry) = self.entries.pop_front_if(|entry| entry.key.ordinal < end) {
            if entry.key.attachment.is_none() {
                verdicts.push(entry.verdict);
            }
            bytes += entry.held_bytes;
            self.first_waiting -= 1;
        }
        self.held_bytes -= bytes;
        (verdicts, bytes)
    }

    fn front_ordinal(&self) -> u32 {
        self.entries
            .front()
            .map_or(self.enqueued_count, |entry| entry.key.ordinal)
    }

    pub(super) fn item_count(&self) -> usize {
        (self.enqueued_count - self.front_ordinal()) as usize
    }

    /// Returns the number of items that have to be delivered before this entry.
    pub(super) fn count_before(&self, entry: &Entry) -> usize {
        (entry.key.ordinal - self.front_ordinal()) as usize
    }

    pub(super) fn is_behind_failure(&self, entry: &Entry) -> bool {
        self.failed_ordinal
            .is_some_and(|failed| entry.key.ordinal > failed)
    }

    /// Returns the total size of the downloads that await delivery.
    pub(super) fn held_bytes(&self) -> u64 {
        self.held_bytes
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Entry> + Clone {
        self.entries.iter()
    }

    pub(super) fn waiting(&self) -> impl Iterator<Item = &Entry> + Clone {
        self.entries
            .range(self.first_waiting..)
            .take_while(|entry| !self.is_behind_failure(entry))
            .filter(|entry| entry.state == State::Waiting)
    }

    /// Returns `first`, which must be the first waiting entry with its method, and those that can
    /// share its request.
    pub(super) fn candidates<'a>(
        &'a self,
        first: &'a Entry,
    ) -> impl Iterator<Item = &'a Entry> + Clone {
        self.waiting()
            .filter(|entry| entry.method == first.method)
            .take_while(|entry| entry.section == first.section)
    }

    pub(super) fn set_state(&mut self, key: Key, state: State) {
        let position = self.position_of(key);
        self.entries[position].state = state;
        if state == State::Waiting || position == self.first_waiting {
            self.find_first_waiting(position);
        }
    }

    /// Queues the rest of an attachment, and forgets its failures.
    pub(super) fn resume(&mut self, key: Key, kept_bytes: u64) {
        self.entry_mut(key).kept_bytes = kept_bytes;
        self.requeue(key, 0);
    }

    pub(super) fn finish(&mut self, key: Key, verdict: Verdict) {
        self.set_state(key, State::Finished);
        let entry = self.entry_mut(key);
        if entry.verdict != Verdict::Failed {
            entry.verdict = verdict;
        }
    }

    /// Sends no further request for any part of this entry's item, or for a later item.
    pub(super) fn abandon(&mut self, key: Key) {
        let Key { ordinal, .. } = key;
        self.failed_ordinal = Some(
            self.failed_ordinal
                .map_or(ordinal, |other| other.min(ordinal)),
        );
        let entries = self.entries.iter_mut();
        for entry in entries.filter(|entry| entry.key.ordinal == ordinal) {
            entry.verdict = Verdict::Failed;
            if entry.state == State::Waiting || entry.key == key {
                entry.state = State::Finished;
            }
        }
        self.find_first_waiting(self.first_waiting);
    }

    /// Finishes an item, and moves its size to the item `carrier`. Returns that size.
    pub(super) fn carry(&mut self, ordinal: u32, carrier: u32) -> u64 {
        let key_of = |ordinal| Key {
            ordinal,
            attachment: None,
        };
        let bytes = self[key_of(ordinal)].bytes;
        self.finish(key_of(ordinal), Verdict::Done);
        self.entry_mut(key_of(carrier)).bytes += bytes;
        bytes
    }

    pub(super) fn add_held_bytes(&mut self, key: Key, bytes: u64) {
        self.entry_mut(key).held_bytes += bytes;
        self.held_bytes += bytes;
    }

    /// Makes an entry wait for another request with the same method.
    pub(super) fn requeue(&mut self, key: Key, failures: u32) {
        // Another attachment of the item may have failed meanwhile.
        let state = if self[key].verdict == Verdict::Failed {
            State::Finished
        } else {
            State::Waiting
        };
        self.set_state(key, state);
        self.entry_mut(key).failures = failures;
    }

    /// Makes an entry wait for a request with another method.
    pub(super) fn requeue_as(&mut self, key: Key, method: Method) {
        self.requeue(key, 0);
        let entry = self.entry_mut(key);
        entry.method = method;
        // A diff stays within its batch.
        if method != Method::Diff {
            entry.section = 0;
        }
    }

    /// Makes entries wait for [`SPLIT_PARTS`] separate requests.
    pub(super) fn split(&mut self, keys: &[Key]) {
        for part in keys.chunks(keys.len().div_ceil(SPLIT_PARTS).max(1)) {
            self.section_count += 1;
            for &key in part {
                self.requeue(key, 0);
                self.entry_mut(key).section = self.section_count;
            }
        }
    }

    /// Makes a revision wait for the data of its attachments.
    pub(super) fn request_attachments(&mut self, key: Key, method: Method, stubs: Stubs) {
        if !method.is_get() {
            self.requeue_as(key, method);
            let entry = self.entry_mut(key);
            entry.bytes = stubs.doc_bytes + stubs.sizes.iter().sum::<u64>();
            entry.stubs = Some(Box::new(stubs));
            return;
        }
        self.set_state(key, State::Finished);
        let item = self[key].item;
        let first_position = self.position_of(key) + 1;
        for (offset, &bytes) in stubs.sizes.iter().enumerate() {
            let key = Key {
                attachment: Some(offset as u32),
                ..key
            };
            self.entries.insert(
                first_position + offset,
                Entry::new(key, item, method, bytes),
            );
        }
        self.find_first_waiting(first_position);
    }

    /// Call this after the entries from `changed_position` on have changed.
    fn find_first_waiting(&mut self, changed_position: usize) {
        let start = self.first_waiting.min(changed_position);
        let others = self
            .entries
            .range(start..)
            .take_while(|entry| entry.state != State::Waiting);
        self.first_waiting = start + others.count();
    }

    fn position_of(&self, key: Key) -> usize {
        let position = self.entries.partition_point(|entry| entry.key < key);
        assert!(self.entries[position].key == key);
        position
    }

    fn entry_mut(&mut self, key: Key) -> &mut Entry {
        let position = self.position_of(key);
        &mut self.entries[position]
    }
}

impl Index<Key> for Queue {
    type Output = Entry;

    fn index(&self, key: Key) -> &Entry {
        &self.entries[self.position_of(key)]
    }
}
