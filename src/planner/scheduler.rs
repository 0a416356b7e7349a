//! What leaves, and when: requests under way, whether another may leave now, and the
//! time at which to look again.

use super::Planner;
use super::queue::{FetchMode, RevisionState};
use crate::error::{FetchError, FetchErrorKind};
use crate::request::{BulkGetParams, Request, RequestId};

/// A request aims at what the line carries in this many ms.
const REQUEST_MS: f64 = 1_000.0;
/// Another follows when what is on its way is no more than the line carries in this many:
/// earlier, it would only share the line, and documents would come in another order.
const ON_THE_WAY_MS: f64 = 400.0;

/// A request on its way.
#[derive(Debug)]
pub(super) struct InFlightRequest {
    pub(super) id: RequestId,
    /// Those that have not come.
    pub(super) revisions: Vec<u32>,
    /// It was aborted for lack of a response, and is in its grace period.
    pub(super) timed_out: bool,
    pub(super) params: BulkGetParams,
    /// Of those that have not come, as expected.
    pub(super) bytes: u64,
    /// Documents that came before the answer's end, and their bytes.
    pub(super) came: (usize, u64),
    /// Bytes whose documents have not been handed in.
    pub(super) received: u64,
    pub(super) sent_at: u64,
    pub(super) seen_at: u64,
    /// How long it may be silent.
    timeout: u64,
    /// Its answer is being received.
    pub(super) begun: bool,
    /// The host has not sent it yet, so it cannot time out.
    queued: bool,
}

impl InFlightRequest {
    fn deadline(&self) -> Option<u64> {
        (!self.queued).then_some(self.seen_at + self.timeout)
    }
}

impl Planner {
    /// A request entered or left the host's queue. Its timeout is suspended while it is
    /// queued, and then starts again.
    pub fn handle_queued(&mut self, id: RequestId, queued: bool, now: u64) {
        if let Some(request) = self.request(id) {
            request.queued = queued;
            request.seen_at = now;
        }
    }

    /// The time that [`poll_timeout`](Self::poll_timeout) named has come. Answers the
    /// requests to abort.
    pub fn handle_timeout(&mut self, now: u64) -> Vec<RequestId> {
        let late = self
            .in_flight
            .iter()
            .filter(|each| each.deadline().is_some_and(|due| due <= now));
        let late: Vec<_> = late.map(|request| request.id).collect();
        let grace_ms = self.config.abort_grace_ms;
        for &id in &late {
            let awaits_response = |request: &&mut InFlightRequest| {
                grace_ms > 0 && !request.begun && !request.timed_out
            };
            if let Some(request) = self.request(id).filter(awaits_response) {
                request.timed_out = true;
                request.timeout += grace_ms;
                continue;
            }
            let error = FetchError::new(FetchErrorKind::Stalled, "no answer in time");
            self.handle_failure(id, error, now);
        }
        late
    }

    /// When [`handle_timeout`](Self::handle_timeout) is to be called, should
    /// nothing else happen before.
    pub fn poll_timeout(&self) -> Option<u64> {
        let waiting = self.queue.iter().map(|(_, revision)| revision);
        waiting
            .filter(|revision| {
                revision.state == RevisionState::Waiting && revision.not_before > self.polled_at
            })
            .map(|revision| revision.not_before)
            .chain(self.congestion.hold_until(self.polled_at))
            .chain(self.in_flight.iter().filter_map(InFlightRequest::deadline))
            .min()
    }

    /// The next request, if one may leave now.
    pub fn poll_request(&mut self, now: u64) -> Option<Request> {
        self.polled_at = now;
        let couch = self.couch?;
        if self.auth_error.is_some() {
            return None;
        }
        self.give_up_exhausted(now);
        let room = self.congestion.room(self.in_flight.len(), now);
        if room == 0 {
            return None;
        }
        let enough = self.bandwidth.bytes_within(ON_THE_WAY_MS);
        if !self.in_flight.is_empty() && self.coming() as f64 >= enough {
            return None;
        }
        self.batch_sizer.bandwidth = self.bandwidth.bytes_within(REQUEST_MS);
        let (revisions, bytes) = self.next_batch(room, now)?;
        let first = &self.queue[revisions[0]];
        let latest = first.depth == FetchMode::Latest || first.by_leaves;
        let attachments = first.depth == FetchMode::WithAttachments;
        let piecewise = self.multipart.are_refused(now);
        let params = BulkGetParams {
            latest,
            single_replica: couch && !latest,
            attachments,
            piecewise: attachments && piecewise,
        };
        Some(self.launch(revisions, params, bytes, now))
    }

    /// Bytes of documents read ahead, in flight included (those as expected).
    pub fn buffered_bytes(&self) -> u64 {
        self.queue.ready_bytes + self.coming()
    }

    /// Bytes of documents in flight, as expected.
    fn coming(&self) -> u64 {
        self.in_flight.iter().map(|request| request.bytes).sum()
    }

    fn launch(
        &mut self,
        revisions: Vec<u32>,
        params: BulkGetParams,
        bytes: u64,
        now: u64,
    ) -> Request {
        let id = RequestId(self.next_request);
        self.next_request += 1;
        self.congestion.sent(now);
        for &entry in &revisions {
            self.queue[entry].state = RevisionState::InFlight;
        }
        self.in_flight.push(InFlightRequest {
            id,
            revisions: revisions.clone(),
            timed_out: false,
            params,
            bytes,
            came: (0, 0),
            received: 0,
            sent_at: now,
            seen_at: now,
            timeout: self.config.stall_ms,
            begun: false,
            queued: false,
        });
        Request {
            id,
            revisions,
            params,
        }
    }

    pub(super) fn request(&mut self, id: RequestId) -> Option<&mut InFlightRequest> {
        self.in_flight.iter_mut().find(|request| request.id == id)
    }

    pub(super) fn land(&mut self, id: RequestId, now: u64) -> Option<InFlightRequest> {
        let at = self.in_flight.iter().position(|request| request.id == id)?;
        let request = self.in_flight.remove(at);
        if !self.in_flight.iter().any(|request| request.begun) {
            self.bandwidth.rests();
        }
        self.stats.docs_ms += now.saturating_sub(request.sent_at);
        Some(request)
    }
}
