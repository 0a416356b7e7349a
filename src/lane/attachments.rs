//! Chooses how to download the attachments of a revision.
//!
//! `_bulk_get` saves a GET for each attachment. But it repeats the document, its JSON form holds
//! the data uncompressed and in base64, and it uses few connections. A slow response does not show
//! whether the link or each connection is limited, so `_bulk_get` has to win in both cases.

use super::state::LaneState;
use crate::link::Link;
use crate::request::{Method, Stubs};
use crate::settings::{DEFAULT_CONCURRENCY, Limits};
use crate::time::{Duration, Timestamp};

/// Above this size, a request of its own adds little to the transfer of an attachment.
pub(super) const LARGE_ATTACHMENT_BYTES: u64 = 256 * 1024;

/// A larger document is not worth decoding from base64.
const MAX_INLINE_BYTES: f64 = 64_000.0;

/// The headers of a GET and of its response.
const GET_HEADER_BYTES: f64 = 600.0;

/// The time that the client and the server spend on a GET.
const GET_PROCESSING_TIME: Duration = Duration::from_millis(2);

/// Text typically loses this share of its size when it is compressed.
const COMPRESSION_SAVING: f64 = 2.0 / 3.0;

/// A document is cheap to repeat up to this size for each attachment.
const MAX_REPEATED_BYTES: u64 = 2_000;

/// It is also cheap to repeat if its attachments are this many times larger.
const MIN_ATTACHMENT_TO_DOC_RATIO: u64 = 8;

/// Returns `preferred` or the first of its fallbacks that is available and pays off.
pub(super) fn choose_method(
    preferred: Method,
    stubs: &Stubs,
    lane: &LaneState,
    link: &Link,
    now: Timestamp,
) -> Method {
    let Some(fallback) = preferred.fallback() else {
        return Method::Attachment;
    };
    let is_available = stubs.allows_bulk
        && link.methods.is_available(Method::ReadLatest, now)
        && link.methods.is_available(preferred, now);
    let response_bytes = match preferred {
        Method::MultipartAttachments => {
            multipart_bytes(stubs).filter(|_| lane.traits.allows_multipart)
        }
        _ => inline_bytes(stubs),
    };
    let pays_off = |bytes| beats_gets(bytes, stubs, &lane.settings.limits, link);
    if is_available && response_bytes.is_some_and(pays_off) {
        preferred
    } else {
        choose_method(fallback, stubs, lane, link, now)
    }
}

/// Returns the size of the document in a multipart response, unless it is unsuitable.
fn multipart_bytes(stubs: &Stubs) -> Option<f64> {
    let count = stubs.sizes.len() as u64;
    let data_bytes = data_bytes(stubs);
    let max_doc_bytes = (count * MAX_REPEATED_BYTES).max(data_bytes / MIN_ATTACHMENT_TO_DOC_RATIO);
    let is_suitable =
        data_bytes <= count * LARGE_ATTACHMENT_BYTES && stubs.doc_bytes <= max_doc_bytes;
    is_suitable.then(|| stubs.doc_bytes as f64 + stored_bytes(stubs))
}

/// The same for a JSON response.
fn inline_bytes(stubs: &Stubs) -> Option<f64> {
    let bytes = stubs.doc_bytes as f64 + data_bytes(stubs) as f64 * 4.0 / 3.0;
    let is_cheap_to_repeat = multipart_bytes(stubs).is_some();
    (is_cheap_to_repeat && bytes <= MAX_INLINE_BYTES).then_some(bytes)
}

fn data_bytes(stubs: &Stubs) -> u64 {
    stubs.sizes.iter().sum()
}

fn stored_bytes(stubs: &Stubs) -> f64 {
    data_bytes(stubs) as f64 - stubs.compressible_bytes as f64 * COMPRESSION_SAVING
}

fn beats_gets(bulk_bytes: f64, stubs: &Stubs, limits: &Limits, link: &Link) -> bool {
    let Some(rate) = link.bandwidth.connection_rate() else {
        return true;
    };
    let get_count = stubs.sizes.len() as f64;
    let get_bytes = stored_bytes(stubs) + get_count * GET_HEADER_BYTES;
    let get_connections = f64::from(limits.concurrency.unwrap_or(limits.connections));
    let bulk_connections = f64::from(limits.concurrency.unwrap_or(DEFAULT_CONCURRENCY));

    let extra_on_shared_link = bulk_bytes - get_bytes;
    let extra_per_connection = bulk_bytes / bulk_connections - get_bytes / get_connections;
    let extra_bytes = extra_on_shared_link.max(extra_per_connection);
    let time_per_get = GET_PROCESSING_TIME + link.round_trip.mul_f64(1.0 / get_connections);
    extra_bytes <= rate.bytes_within(time_per_get.mul_f64(get_count)) as f64
}
