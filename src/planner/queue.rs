//! The queue of a job, which tracks each item from enqueueing to delivery.
//!
//! An item is one entry. If its attachments need a GET each, they become further entries right
//! behind it, so they are requested before any later item.

use std::collections::VecDeque;
use std::ops::Index;

use crate::request::{ItemIndex, Method, Stubs};

/// A failed request is split into this many parts. That isolates one of 1,000 items in five rounds.
pub(super) const SPLIT_PARTS: usize = 4;

/// Identifies an entry. The queue is sorted by it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) item: ItemIndex,
    pub(super) attachment: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Waiting,
    InFlight,
    Finished,
}

/// Only the queue can change an entry.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) key: Key,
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
    /// Set once the item has used up its tries.
    pub(super) is_abandoned: bool,
    /// The furthest that an interrupted download of this attachment has got.
    pub(super) kept_bytes: u64,
    /// Entries only share a request if they are in the same group.
    group: u32,
}

impl Entry {
    fn new(key: Key, method: Method, bytes: u64) -> Self {
        Self {
            key,
            state: State::Waiting,
            method,
            bytes,
            stubs: None,
            held_bytes: 0,
            failures: 0,
            is_abandoned: false,
            kept_bytes: 0,
            group: 0,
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
    group_count: u32,
    held_bytes: u64,
    /// The first abandoned item. No later one is requested.
    failed_item: Option<ItemIndex>,
}

impl Queue {
    pub(super) fn enqueue(&mut self, method: Method, bytes: u64) {
        let key = Key {
            item: self.enqueued_count,
            attachment: None,
        };
        self.enqueued_count += 1;
        self.entries.push_back(Entry::new(key, method, bytes));
    }

    /// Removes the first `count` items, and returns the size of their downloads.
    pub(super) fn dequeue(&mut self, count: u32) -> u64 {
        let end = self.front_item() + count;
        let entry_count = self.entries.partition_point(|entry| entry.key.item < end);
        let bytes = self
            .entries
            .drain(..entry_count)
            .map(|entry| entry.held_bytes)
            .sum();
        self.held_bytes -= bytes;
        self.find_first_waiting(self.first_waiting.saturating_sub(entry_count));
        bytes
    }

    /// Returns the index of the next item to deliver.
    pub(super) fn front_item(&self) -> ItemIndex {
        self.entries
            .front()
            .map_or(self.enqueued_count, |entry| entry.key.item)
    }

    pub(super) fn item_count(&self) -> u32 {
        self.enqueued_count - self.front_item()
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
            .take_while(|entry| self.failed_item.is_none_or(|item| entry.key.item < item))
            .filter(|entry| entry.state == State::Waiting)
    }

    /// Returns `first`, which must be the first waiting entry, and those that can share its request.
    pub(super) fn batch_candidates<'a>(
        &'a self,
        first: &'a Entry,
    ) -> impl Iterator<Item = &'a Entry> + Clone {
        self.waiting()
            .filter(|entry| entry.method == first.method)
            .take_while(|entry| entry.group == first.group)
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

    /// Lets later items follow an abandoned one, if that has been delivered.
    pub(super) fn pass_delivered_failure(&mut self) {
        if self.failed_item.is_some() {
            let abandoned = self.entries.iter().find(|entry| entry.is_abandoned);
            self.failed_item = abandoned.map(|entry| entry.key.item);
        }
    }

    /// Sends no further request for any part of an item, or for a later one.
    pub(super) fn abandon(&mut self, item: ItemIndex) {
        self.failed_item = Some(self.failed_item.map_or(item, |failed| failed.min(item)));
        let entries = self.entries.iter_mut();
        for entry in entries.filter(|entry| entry.key.item == item) {
            entry.is_abandoned = true;
            if entry.state == State::Waiting {
                entry.state = State::Finished;
            }
        }
        self.find_first_waiting(self.first_waiting);
    }

    pub(super) fn add_held_bytes(&mut self, key: Key, bytes: u64) {
        self.entry_mut(key).held_bytes += bytes;
        self.held_bytes += bytes;
    }

    /// Makes an entry wait for another request with the same method.
    pub(super) fn requeue(&mut self, key: Key, failures: u32) {
        // Another attachment of the item may have failed meanwhile.
        let state = if self[key].is_abandoned {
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
        entry.group = 0;
    }

    /// Makes entries wait for [`SPLIT_PARTS`] separate requests.
    pub(super) fn split(&mut self, keys: &[Key]) {
        for part in keys.chunks(keys.len().div_ceil(SPLIT_PARTS).max(1)) {
            self.group_count += 1;
            for &key in part {
                self.requeue(key, 0);
                self.entry_mut(key).group = self.group_count;
            }
        }
    }

    /// Makes a revision wait for the data of its attachments.
    pub(super) fn request_attachments(&mut self, key: Key, method: Method, stubs: Stubs) {
        if method.is_bulk_attachments() {
            self.requeue_as(key, method);
            let entry = self.entry_mut(key);
            entry.bytes = stubs.doc_bytes + stubs.sizes.iter().sum::<u64>();
            entry.stubs = Some(Box::new(stubs));
            return;
        }
        self.set_state(key, State::Finished);
        let first_position = self.position_of(key) + 1;
        for (offset, &bytes) in stubs.sizes.iter().enumerate() {
            let key = Key {
                attachment: Some(offset as u32),
                ..key
            };
            self.entries
                .insert(first_position + offset, Entry::new(key, method, bytes));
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
