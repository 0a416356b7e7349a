//! What leaves, and when: requests under way, whether another may leave now, and the
//! time at which to look again.

use super::Planner;
use super::wants::{Depth, State};
use crate::error::{Failure, FailureKind};
use crate::request::{Params, Request, RequestId};

/// A request aims at what the line carries in this many ms.
const REQUEST_MS: f64 = 1_000.0;
/// Another follows when what is on its way is no more than the line carries in this many:
/// earlier, it would only share the line, and documents would come in another order.
const ON_THE_WAY_MS: f64 = 400.0;

/// A request on its way.
#[derive(Debug)]
pub(super) struct Flight {
    pub(super) id: RequestId,
    /// Those that have not come.
    pub(super) entries: Vec<u32>,
    /// It was aborted for lack of a response, and is in its grace period.
    pub(super) timed_out: bool,
    pub(super) params: Params,
    /// Of those that have not come, as expected.
    pub(super) bytes: u64,
    /// Documents that came before the answer's end, and their bytes.
    pub(super) came: (usize, u64),
    /// Bytes whose documents have not been handed in.
    pub(super) received: u64,
    pub(super) sent_at: u64,
    pub(super) seen_at: u64,
    /// How long it may be silent.
    patience: u64,
    /// Its answer is being received.
    pub(super) begun: bool,
    /// The host has not sent it yet, so it cannot time out.
    queued: bool,
}

impl Flight {
    fn deadline(&self) -> Option<u64> {
        (!self.queued).then_some(self.seen_at + self.patience)
    }
}

impl Planner {
    /// A request entered or left the host's queue. Its timeout is suspended while it is
    /// queued, and then starts again.
    pub fn handle_queued(&mut self, id: RequestId, queued: bool, now: u64) {
        if let Some(flight) = self.flight(id) {
            flight.queued = queued;
            flight.seen_at = now;
        }
    }

    /// The time that [`poll_timeout`](Self::poll_timeout) named has come. Answers the
    /// requests to abort.
    pub fn handle_timeout(&mut self, now: u64) -> Vec<RequestId> {
        let late = self
            .flights
            .iter()
            .filter(|each| each.deadline().is_some_and(|due| due <= now));
        let late: Vec<_> = late.map(|flight| flight.id).collect();
        let grace_ms = self.config.abort_grace_ms;
        for &id in &late {
            let awaits_response =
                |flight: &&mut Flight| grace_ms > 0 && !flight.begun && !flight.timed_out;
            if let Some(flight) = self.flight(id).filter(awaits_response) {
                flight.timed_out = true;
                flight.patience += grace_ms;
                continue;
            }
            let failure = Failure::new(FailureKind::Stalled, "no answer in time");
            self.handle_failure(id, failure, now);
        }
        late
    }

    /// When [`handle_timeout`](Self::handle_timeout) is to be called, should
    /// nothing else happen before.
    pub fn poll_timeout(&self) -> Option<u64> {
        let waiting = self.wants.iter().map(|(_, want)| want);
        waiting
            .filter(|want| want.state == State::Waiting && want.not_before > self.polled_at)
            .map(|want| want.not_before)
            .chain(self.pace.hold_until(self.polled_at))
            .chain(self.flights.iter().filter_map(Flight::deadline))
            .min()
    }

    /// The next request, if one may leave now.
    pub fn poll_request(&mut self, now: u64) -> Option<Request> {
        self.polled_at = now;
        let couch = self.couch?;
        if self.refusal.is_some() {
            return None;
        }
        self.give_up_exhausted(now);
        let room = self.pace.room(self.flights.len(), now);
        if room == 0 {
            return None;
        }
        let enough = self.line.carries(ON_THE_WAY_MS);
        if !self.flights.is_empty() && self.coming() as f64 >= enough {
            return None;
        }
        self.sizes.line = self.line.carries(REQUEST_MS);
        let (entries, bytes) = self.next_slice(room, now)?;
        let first = &self.wants[entries[0]];
        let latest = first.depth == Depth::Latest || first.by_leaves;
        let attachments = first.depth == Depth::Attached;
        let piecewise = self.streams.are_refused(now);
        let params = Params {
            latest,
            one_replica: couch && !latest,
            attachments,
            piecewise: attachments && piecewise,
        };
        Some(self.launch(entries, params, bytes, now))
    }

    /// Bytes of documents read ahead, in flight included (those as expected).
    pub fn buffered(&self) -> u64 {
        self.wants.ready_bytes + self.coming()
    }

    /// Bytes of documents in flight, as expected.
    fn coming(&self) -> u64 {
        self.flights.iter().map(|flight| flight.bytes).sum()
    }

    fn launch(&mut self, entries: Vec<u32>, params: Params, bytes: u64, now: u64) -> Request {
        let id = RequestId(self.next_request);
        self.next_request += 1;
        self.pace.sent(now);
        for &entry in &entries {
            self.wants[entry].state = State::Asked;
        }
        self.flights.push(Flight {
            id,
            entries: entries.clone(),
            timed_out: false,
            params,
            bytes,
            came: (0, 0),
            received: 0,
            sent_at: now,
            seen_at: now,
            patience: self.config.stall_ms,
            begun: false,
            queued: false,
        });
        Request {
            id,
            entries,
            params,
        }
    }

    pub(super) fn flight(&mut self, id: RequestId) -> Option<&mut Flight> {
        self.flights.iter_mut().find(|flight| flight.id == id)
    }

    pub(super) fn land(&mut self, id: RequestId, now: u64) -> Option<Flight> {
        let at = self.flights.iter().position(|flight| flight.id == id)?;
        let flight = self.flights.remove(at);
        if !self.flights.iter().any(|flight| flight.begun) {
            self.line.rests();
        }
        self.stats.docs_ms += now.saturating_sub(flight.sent_at);
        Some(flight)
    }
}
