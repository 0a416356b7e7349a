//! Delivers finished items in order, in batches that are worth a write to the target.

use std::time::Duration;

use super::state::JobState;
use crate::planner::attachments::LARGE_ATTACHMENT_BYTES;
use crate::planner::messages::Command;
use crate::planner::queue::{Entry, State};
use crate::request::ItemIndex;
use crate::time::Timestamp;

/// This many items do not wait for the others. The host only asks when it has nothing to write.
const MIN_BATCH_ITEMS: u32 = 50;

/// Fewer items wait this long for others, so that the app sees progress on a slow link.
const MAX_DELIVERY_DELAY: Duration = Duration::from_millis(300);

/// The host's request for the next delivery.
#[derive(Clone, Copy, Debug)]
struct Waiter {
    max_items: u32,
    waits_for_all: bool,
    /// When the items that are finished will be delivered without the others.
    deadline: Option<Timestamp>,
}

#[derive(Debug, Default)]
pub(super) struct Delivery {
    waiter: Option<Waiter>,
    delivered_bytes: u64,
}

impl Delivery {
    /// Releases the previous delivery.
    pub(super) fn await_next(&mut self, max_items: u32, waits_for_all: bool) {
        self.delivered_bytes = 0;
        self.waiter = Some(Waiter {
            max_items,
            waits_for_all,
            deadline: None,
        });
    }

    /// Returns the size of the latest delivery, until the host asks for the next one.
    pub(super) fn delivered_bytes(&self) -> u64 {
        self.delivered_bytes
    }

    pub(super) fn deadline(&self) -> Option<Timestamp> {
        self.waiter?.deadline
    }

    /// Call this if no request can be sent. `is_paused` says whether time alone may change that.
    pub(super) fn poll(
        &mut self,
        job: &mut JobState,
        fatal_item: Option<ItemIndex>,
        is_paused: bool,
        now: Timestamp,
    ) -> Option<Command> {
        let waiter = self.waiter?;
        // The host may close the job after a delivery, and the link would not learn of this success.
        if job
            .in_flight
            .iter()
            .any(|request| request.pending().is_empty() && !request.is_receiving())
        {
            return None;
        }
        let (count, blocker) = count_deliverable(job, fatal_item, waiter.max_items);
        if count == 0 {
            // The documents that are on their way are valid, whatever has happened to later ones.
            if blocker.is_some_and(|entry| entry.state == State::InFlight) {
                return None;
            }
            let cause = fatal_item?;
            self.waiter = None;
            return Some(Command::Fail { cause });
        }

        let is_buffer_full = job.in_flight.is_empty() && !is_paused;
        let cannot_grow = is_buffer_full || fatal_item.is_some();
        let is_ready = cannot_grow
            || blocker.is_none_or(|blocker| should_pass(job, blocker, count, waiter, now));
        if !is_ready {
            let deadline = waiter.deadline.or(Some(now + MAX_DELIVERY_DELAY));
            self.waiter = Some(Waiter { deadline, ..waiter });
            return None;
        }
        self.waiter = None;
        self.delivered_bytes = job.queue.dequeue(count);
        Some(Command::Deliver { count })
    }
}

/// Returns the number of items that could be delivered now, and the unfinished entry that
/// limits it. There is none if the batch is full.
fn count_deliverable(
    job: &JobState,
    fatal_item: Option<ItemIndex>,
    max_items: u32,
) -> (u32, Option<&Entry>) {
    // The other half of the buffer holds what is prefetched while the host writes this batch.
    let limits = job.config.kind.download_limits();
    let max_bytes = limits.map_or(u64::MAX, |limits| limits.max_buffer_bytes / 2);
    let front_item = job.queue.front_item();
    let mut total_bytes = 0;
    for entry in job.queue.iter() {
        let count = entry.key.item - front_item;
        total_bytes += entry.held_bytes;
        if count == max_items || (count > 0 && total_bytes > max_bytes) {
            return (count, None);
        }
        // The host still needs the error of the item that has ended the job.
        let is_fatal = fatal_item == Some(entry.key.item);
        if entry.state != State::Finished || is_fatal {
            return (count, Some(entry));
        }
    }
    (job.queue.item_count(), None)
}

/// Returns `true` if the `count` items before `blocker` should be delivered without it.
fn should_pass(
    job: &JobState,
    blocker: &Entry,
    count: u32,
    waiter: Waiter,
    now: Timestamp,
) -> bool {
    if blocker.method.is_get() && blocker.bytes >= LARGE_ATTACHMENT_BYTES {
        return true;
    }
    // The app only hears of a failed download once that is delivered.
    let mut finished = job.queue.iter().take_while(|entry| entry.key < blocker.key);
    if waiter.waits_for_all && !finished.any(|entry| entry.is_abandoned) {
        return false;
    }
    // The host only reports a response in parts if it is slow.
    let is_in_slow_response = job
        .in_flight
        .iter()
        .any(|request| request.has_outcomes() && request.pending().first() == Some(&blocker.key));
    let is_overdue = waiter.deadline.is_some_and(|deadline| deadline <= now);
    count >= MIN_BATCH_ITEMS || is_in_slow_response || is_overdue
}
