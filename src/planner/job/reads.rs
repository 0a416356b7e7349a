//! Sizes and times the requests for documents. Unlike that of an attachment, the size of a document
//! is only an estimate until it has arrived.

use super::state::{Batch, JobState};
use crate::config::{BUILTIN_BATCH_SIZE, DownloadLimits, Kind, ReadSettings};
use crate::link::Link;
use crate::planner::messages::Command;
use crate::planner::queue::Entry;
use crate::request::Method;
use crate::time::Timestamp;

/// The size of a response with documents. It hides a round trip, and little is lost if it fails.
const MAX_READ_BYTES: u64 = 1_000_000;

/// The first request of a backlog is small, so that the app can show its documents early.
const FIRST_REQUEST_DOCS: usize = 50;

/// The bytes in flight until the bandwidth is known.
pub(super) const INITIAL_WINDOW_BYTES: u64 = 1_000_000;

/// The size of a document while nothing is known. The first request then fills the window.
const UNKNOWN_DOC_BYTES: u64 = INITIAL_WINDOW_BYTES / FIRST_REQUEST_DOCS as u64;

/// A larger size that the server reports is probably that of attachments.
const TYPICAL_DOC_BYTES: u64 = 2_000;

/// Bounds the responses that the server builds in vain if it is not.
const MAX_UNDERESTIMATE: u64 = 8;

/// What a response adds to the size that the server reports: the ID, revision and history.
const ROW_OVERHEAD_BYTES: u64 = 200;

/// A response may be this many times larger than expected. Cutting it off costs a connection.
const RESPONSE_SIZE_TOLERANCE: u64 = 2;

/// One response takes up at most the buffer size divided by this number, unless it has one item.
const RESPONSE_BUFFER_DIVISOR: u64 = 8;

/// A request follows the previous one no sooner than after the expected duration of that, divided
/// by this number. The delay is too short to limit the concurrency.
const STAGGER_DIVISOR: u32 = 8;

/// Divides the waiting revisions among the free slots, and returns the share of the first.
pub(super) fn select(
    job: &JobState,
    settings: &ReadSettings,
    first: &Entry,
    free_slots: usize,
    link: &Link,
) -> Batch {
    let kind = &job.config.kind;
    let candidates = job.queue.batch_candidates(first);
    let waiting_count = candidates.clone().count();
    let request_count = free_slots.min(waiting_count / BUILTIN_BATCH_SIZE).max(1);
    let mut doc_count = waiting_count.div_ceil(request_count);

    doc_count = doc_count.min(link.read_size.max_docs(
        link.latency.target_request_duration(),
        job.count_in_flight(Method::is_read),
    ));
    doc_count = kind.limit_docs(link.congestion(kind).limit_items(doc_count));
    if !settings.streams_responses {
        doc_count = doc_count.min(BUILTIN_BATCH_SIZE);
    }
    if job.request_count == 0 && waiting_count > BUILTIN_BATCH_SIZE {
        doc_count = doc_count.min(FIRST_REQUEST_DOCS);
    }
    // The reported size includes attachments, so it must not limit the request that measures.
    if link.read_size.bytes_per_doc().is_some() || !job.in_flight.is_empty() {
        let max_bytes = target_response_bytes(&settings.limits, link).min(MAX_READ_BYTES);
        doc_count = doc_count.min((max_bytes / bytes_per_doc(kind, link)) as usize);
    }
    let keys = candidates.take(doc_count.max(1)).map(|entry| entry.key);
    Batch {
        method: first.method,
        keys: keys.collect(),
        bytes: 0,
    }
}

/// Returns the expected size of a document with stubs.
pub(super) fn bytes_per_doc(kind: &Kind, link: &Link) -> u64 {
    let reported = kind.read_settings().and_then(reported_bytes_per_doc);
    link.read_size
        .bytes_per_doc()
        .or(reported)
        .unwrap_or(UNKNOWN_DOC_BYTES)
}

/// Guesses how much of the reported size is the document, if a wrong guess is harmless: it can be
/// cut off early, and fits into the buffer.
fn reported_bytes_per_doc(settings: &ReadSettings) -> Option<u64> {
    let reported_bytes = settings.reported_doc_bytes?;
    let has_room = settings.limits.max_buffer_bytes >= MAX_UNDERESTIMATE * INITIAL_WINDOW_BYTES;
    let doc_bytes = if settings.streams_results && has_room {
        reported_bytes
            .min(TYPICAL_DOC_BYTES)
            .max(reported_bytes / MAX_UNDERESTIMATE)
    } else {
        reported_bytes
    };
    Some(doc_bytes + ROW_OVERHEAD_BYTES)
}

/// Returns the size of one response that suits the link and the buffer.
pub(super) fn target_response_bytes(limits: &DownloadLimits, link: &Link) -> u64 {
    let link_bytes = link
        .bandwidth
        .bytes_within(link.latency.target_request_duration());
    link_bytes
        .unwrap_or(u64::MAX)
        .min(buffer_share_bytes(limits))
}

/// Returns the size at which the response should be cut off, if it has several documents.
pub(super) fn max_response_bytes(kind: &Kind, batch: &Batch, link: &Link) -> Option<u64> {
    let share_bytes = buffer_share_bytes(kind.download_limits()?);
    let expected_bytes = (batch.keys.len() as u64 * bytes_per_doc(kind, link))
        .min(MAX_READ_BYTES)
        .min(share_bytes);
    let can_cut_off = batch.method.is_read() && batch.keys.len() > 1;
    can_cut_off.then(|| (expected_bytes * RESPONSE_SIZE_TOLERANCE).max(share_bytes))
}

fn buffer_share_bytes(limits: &DownloadLimits) -> u64 {
    limits.max_buffer_bytes / RESPONSE_BUFFER_DIVISOR
}

/// Returns the time until which the latest request has the uplink to itself. Requests that start
/// together upload together and download together, which leaves each direction idle in turn.
pub(super) fn staggered_until(job: &JobState, link: &Link) -> Option<Timestamp> {
    let request = job.in_flight.last()?;
    if request.is_receiving() || !request.method().is_read() {
        return None;
    }
    let duration = link.read_size.expected_duration(request.item_count())?;
    Some(request.sent_at() + duration.min(link.latency.target_request_duration()) / STAGGER_DIVISOR)
}

/// If the documents are much larger than expected, leaves the link to the earliest of them.
pub(super) fn cut_off_oversized(job: &mut JobState, link: &Link) {
    let kind = &job.config.kind;
    if !kind
        .read_settings()
        .is_some_and(|settings| settings.streams_responses)
    {
        return;
    }
    let bytes_per_doc = bytes_per_doc(kind, link);
    let reads = job
        .in_flight
        .iter()
        .filter(|request| request.method().is_read());
    let earliest = reads
        .filter_map(|request| request.pending().first().copied())
        .min();
    for request in &mut job.in_flight {
        let is_later = request.pending().first().copied() > earliest;
        if is_later && request.is_oversized(bytes_per_doc) {
            request.mark_cut_off();
            job.commands.push_back(Command::CutOff(request.id()));
        }
    }
}
