//! Selects the next download: the first entry that waits, and as many later ones with the same
//! method as the link and the buffer allow. `link/download_size.rs` chooses how many.
//!
//! Parallel responses share the bandwidth, so a later request delays the one that the next write
//! waits for. It is therefore only sent if the link has spare capacity, or if PouchDB would have it
//! in flight too: one `_bulk_get`, and all attachments of the next 100 documents.

use super::Load;
use super::queue::Entry;
use super::state::{LaneState, Selection};
use crate::context::Context;
use crate::link::{Demand, Link};
use crate::messages::Instruction;
use crate::request::{Method, Traffic};
use crate::settings::{BUILTIN_BATCH_SIZE, DEFAULT_CONCURRENCY};
use crate::time::Timestamp;

/// Without `_bulk_get`, PouchDB sends six parallel GETs for every 50 documents of its batch.
const DOCS_PER_SINGLE_READ: usize = 8;

/// The second pass uses the platform's connections divided by this number. The others stay free
/// for the feed, an upload of a file, and edits.
const BACKGROUND_DIVISOR: u32 = 2;

/// A request follows the previous one no sooner than after the expected duration of that, divided
/// by this number. The delay is too short to limit the concurrency.
const STAGGER_DIVISOR: u32 = 8;

pub(super) fn select(
    lane: &LaneState,
    link: &Link,
    load: Load,
    now: Timestamp,
) -> Option<Selection> {
    if lane.is_local() {
        return select_local(lane, link, Method::LocalAttachments)
            .or_else(|| select_local(lane, link, Method::LocalRead));
    }
    let first = lane.queue.waiting().next()?;
    let free_slots = free_slots(lane, link, first.method);
    let is_staggered =
        first.method.is_read() && staggered_until(lane, link).is_some_and(|until| now < until);
    if free_slots == 0 || is_staggered || !has_bandwidth_for(lane, link, first, load) {
        return None;
    }
    fill(lane, link, first, free_slots)
}

/// A local database gets one call for documents and one for attachments at a time.
fn select_local(lane: &LaneState, link: &Link, method: Method) -> Option<Selection> {
    if lane.count_in_flight(|other| other == method) > 0 {
        return None;
    }
    let first = lane.queue.waiting().find(|entry| entry.method == method)?;
    fill(lane, link, first, 1)
}

/// Returns `first` with the entries that share its request, if the buffer has room for them.
fn fill(lane: &LaneState, link: &Link, first: &Entry, free_slots: usize) -> Option<Selection> {
    let sizer = lane.sizer(link);
    let candidates = lane.queue.candidates(first);
    let (max_docs, max_bytes) = match first.method {
        method if method.is_get() => (1, 0),
        Method::LocalRead => (sizer.docs_per_local_read(!lane.has_sent), u64::MAX),
        method if method.is_read() => {
            let demand = Demand {
                waiting_docs: candidates.count(),
                free_slots,
                reads_in_flight: lane.count_in_flight(Method::is_read),
                is_first_request: !lane.has_sent,
            };
            (sizer.docs_per_read(demand), u64::MAX)
        }
        method => {
            let waiting_bytes = candidates.map(|entry| entry.bytes).sum();
            sizer.attachment_limits(method, waiting_bytes, free_slots)
        }
    };
    let fits = |count, bytes| count <= max_docs && bytes <= max_bytes;
    let selection = Selection::new(first, &lane.queue, &fits);

    let bytes_per_doc = sizer.bytes_per_doc();
    let in_flight = lane.in_flight.iter();
    let used_bytes = lane.delivered_bytes
        + lane.queue.held_bytes()
        + in_flight
            .map(|request| request.expected_bytes(bytes_per_doc))
            .sum::<u64>();
    let expected_bytes = if first.method.is_read() {
        selection.keys.len() as u64 * bytes_per_doc
    } else {
        selection.bytes
    };
    // Later items may have filled the buffer, and cannot be delivered before the first one.
    let has_room = lane.queue.count_before(first) == 0
        || used_bytes + expected_bytes <= lane.settings.download_buffer_bytes();
    has_room.then_some(selection)
}

fn free_slots(lane: &LaneState, link: &Link, method: Method) -> usize {
    let limits = &lane.settings.limits;
    let app_limit = limits.concurrency.map(|limit| limit as usize);
    let method_limit = app_limit.unwrap_or(match method {
        Method::Attachment => BUILTIN_BATCH_SIZE,
        Method::ReadSingle => {
            let doc_count = lane.settings.group_size().max(BUILTIN_BATCH_SIZE);
            (doc_count / DOCS_PER_SINGLE_READ).min(limits.connections as usize)
        }
        _ => DEFAULT_CONCURRENCY as usize,
    });
    let similar_count = lane.count_in_flight(|other| other.is_get() == method.is_get());
    let total_limit = link
        .congestion(Traffic::Downloads)
        .limit_requests(app_limit.unwrap_or(usize::MAX));
    let total_slots = total_limit.saturating_sub(lane.in_flight.len());
    method_limit.saturating_sub(similar_count).min(total_slots)
}

fn has_bandwidth_for(lane: &LaneState, link: &Link, first: &Entry, load: Load) -> bool {
    let connections = lane.settings.limits.connections;
    if lane.is_background {
        // One request always runs, so that steady edits cannot starve the files.
        let spare_connections = (connections / BACKGROUND_DIVISOR) as usize;
        let is_link_spare = load.download_count == 0 && lane.in_flight.len() < spare_connections;
        return is_link_spare || lane.in_flight.is_empty();
    }
    if load.download_bytes < lane.sizer(link).window_bytes() {
        return true;
    }
    if lane.queue.count_before(first) >= BUILTIN_BATCH_SIZE {
        return false;
    }
    if first.method.is_read() {
        lane.count_in_flight(Method::is_read) == 0
    } else {
        lane.in_flight.len() < connections as usize
    }
}

/// Returns the time until which the latest request has the uplink to itself. Requests that start
/// together upload together and download together, which leaves each direction idle in turn.
pub(super) fn staggered_until(lane: &LaneState, link: &Link) -> Option<Timestamp> {
    let request = lane.in_flight.last()?;
    if request.is_receiving() || !request.method().is_read() {
        return None;
    }
    let duration = link.reads.expected_duration(request.item_count())?;
    Some(request.sent_at() + duration.min(link.latency.target_request_duration()) / STAGGER_DIVISOR)
}

/// If the documents are much larger than expected, leaves the link to the earliest of them.
pub(super) fn cut_off_oversized(lane: &mut LaneState, link: &Link, context: &mut Context) {
    if !lane.traits.streams_responses {
        return;
    }
    let bytes_per_doc = lane.sizer(link).bytes_per_doc();
    let earliest = lane
        .in_flight
        .iter()
        .filter(|request| request.method().is_read())
        .filter_map(|request| request.pending().first().copied())
        .min();
    for request in &mut lane.in_flight {
        let is_later = request.pending().first().copied() > earliest;
        if is_later && request.is_oversized(bytes_per_doc) {
            request.mark_cut_off();
            context.emit(Instruction::CutOff { id: request.id() });
        }
    }
}
