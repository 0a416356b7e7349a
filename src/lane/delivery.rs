//! Hands on finished items in their order, in parts that are worth a write to the target.

use super::Lane;
use super::attachments::LARGE_ATTACHMENT_BYTES;
use super::queue::{Entry, State, Verdict};
use crate::request::{Item, Traffic};
use crate::time::Timestamp;
use crate::timeouts::MAX_WRITE_DELAY;

/// This many items do not wait for the others. A pass only asks when it has nothing to write.
const MIN_PART_ITEMS: usize = 50;

#[derive(Debug)]
pub(crate) enum Delivery {
    /// The next items need no further request. Only the last one may have failed.
    Items(Vec<Verdict>),
    /// The lane has failed as a whole, with the latest error of this item.
    Failure(Item),
}

impl Lane {
    /// Frees the buffer of the previous delivery.
    pub(crate) fn release(&mut self) {
        self.state.delivered_bytes = 0;
    }

    /// Call this if no request can be sent. `waits_for_all` waits for `max_items`, or for half of
    /// the buffer.
    pub(crate) fn deliver(
        &mut self,
        max_items: usize,
        waits_for_all: bool,
        now: Timestamp,
    ) -> Option<Delivery> {
        let in_flight = &self.state.in_flight;
        // The attempt may end after a delivery, and the link would not learn of this success.
        if in_flight
            .iter()
            .any(|request| request.pending().is_empty() && !request.is_receiving())
        {
            return None;
        }
        let (count, blocker) = self.count_deliverable(max_items);
        let fatal_item = self.recovery.fatal_item();
        if count == 0 {
            // The documents that are on their way are valid, whatever has happened to later ones.
            let is_arriving = blocker.is_some_and(|entry| entry.state == State::InFlight);
            return fatal_item.filter(|_| !is_arriving).map(Delivery::Failure);
        }
        let is_buffer_full = in_flight.is_empty() && !self.is_paused(now);
        let cannot_grow = is_buffer_full || fatal_item.is_some();
        let should_pass = |blocker| self.should_pass(blocker, count, waits_for_all, now);
        if !cannot_grow && !blocker.is_none_or(should_pass) {
            if !waits_for_all {
                self.delivery_deadline.get_or_insert(now + MAX_WRITE_DELAY);
            }
            return None;
        }
        self.delivery_deadline = None;
        let (verdicts, bytes) = self.state.queue.dequeue(count);
        self.state.delivered_bytes = bytes;
        Some(Delivery::Items(verdicts))
    }

    /// Returns the number of items that could be delivered now, and the unfinished entry that
    /// limits it. There is none if the part is full.
    fn count_deliverable(&self, max_items: usize) -> (usize, Option<&Entry>) {
        let queue = &self.state.queue;
        // The other half of the buffer holds what is downloaded while the host writes this part.
        let max_bytes = match self.state.traffic {
            Traffic::Downloads => self.state.settings.download_buffer_bytes() / 2,
            Traffic::Diffs | Traffic::Writes => u64::MAX,
        };
        let mut total_bytes = 0;
        for entry in queue.iter() {
            let count = queue.count_before(entry);
            total_bytes += entry.held_bytes;
            let is_full = count == max_items || (count > 0 && total_bytes > max_bytes);
            if is_full || queue.is_behind_failure(entry) {
                return (count, None);
            }
            // The host still needs the error of the item that has ended the lane.
            if entry.state != State::Finished || self.recovery.fatal_item() == Some(entry.item) {
                return (count, Some(entry));
            }
        }
        (queue.item_count(), None)
    }

    /// Returns `true` if the `count` items before `blocker` should be delivered without it.
    fn should_pass(
        &self,
        blocker: &Entry,
        count: usize,
        waits_for_all: bool,
        now: Timestamp,
    ) -> bool {
        if blocker.method.is_get() && blocker.bytes >= LARGE_ATTACHMENT_BYTES {
            return true;
        }
        // The host only reports a response in parts if it is slow.
        let is_in_slow_response = self.state.in_flight.iter().any(|request| {
            request.has_outcomes() && request.pending().first() == Some(&blocker.key)
        });
        let is_overdue = self.delivery_deadline.is_some_and(|time| time <= now);
        !waits_for_all && (count >= MIN_PART_ITEMS || is_in_slow_response || is_overdue)
    }
}
