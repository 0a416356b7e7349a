//! A lane turns a queue of documents into requests of one kind, and returns them in their order.
//!
//! A pass has one for its diffs, one for its downloads, and one for each write. `downloads` and
//! `uploads` choose the next request, `responses` and `recovery` process its result, and `delivery`
//! hands on what is finished.

mod attachments;
mod delivery;
mod downloads;
mod fallback;
mod in_flight;
mod queue;
mod recovery;
mod responses;
mod state;
mod uploads;

pub(crate) use self::delivery::Delivery;
use self::in_flight::InFlight;
pub(crate) use self::queue::Verdict;
use self::queue::{Entry, Queue, State};
use self::recovery::Recovery;
use self::responses::ResponseHandler;
use self::state::LaneState;
pub(crate) use self::state::Selection;
use crate::context::Context;
use crate::error::Health;
use crate::link::{Link, SharedLink};
use crate::messages::Response;
use crate::request::{Item, Method, Request, RequestId, Side, Traffic};
use crate::settings::{BUILTIN_BATCH_SIZE, SourceTraits};
use crate::time::{Duration, Timestamp};
use crate::timeouts::Timeout;

/// Uploading this much in vain takes about one round trip on a slow uplink, as the diff would.
const MAX_UNCOMPARED_BYTES: u64 = 8_000;

/// What the first pass has in flight. Every lane considers that before it adds a request.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Load {
    diff_count: usize,
    download_count: usize,
    /// The bytes that have yet to pass the downlink.
    download_bytes: u64,
    has_uploads: bool,
}

#[derive(Debug)]
pub(crate) struct Lane {
    state: LaneState,
    link: SharedLink,
    recovery: Recovery,
    /// When the items that are finished will be delivered without the others.
    delivery_deadline: Option<Timestamp>,
}

impl Lane {
    pub(crate) fn new(traffic: Traffic, is_background: bool, context: &Context) -> Self {
        let state = LaneState {
            traffic,
            settings: context.settings,
            traits: SourceTraits::default(),
            is_background,
            queue: Queue::default(),
            in_flight: Vec::new(),
            has_sent: false,
            delivered_bytes: 0,
        };
        Self {
            link: context.link(state.side()),
            state,
            recovery: Recovery::default(),
            delivery_deadline: None,
        }
    }

    pub(crate) fn set_traits(&mut self, traits: SourceTraits) {
        self.state.traits = traits;
    }

    /// Appends an item that adds `bytes` to a request, or zero if it travels in a response.
    pub(crate) fn enqueue(&mut self, item: Item, method: Method, bytes: u64, now: Timestamp) {
        if self.state.queue.item_count() == 0 {
            self.recovery.reset_counts();
        }
        self.link.borrow_mut().forget_old_failures(now);
        self.state.queue.enqueue(item, method, bytes);
    }

    /// Keeps later items from sharing a request with earlier ones.
    pub(crate) fn start_section(&mut self) {
        self.state.queue.start_section();
    }

    /// Finishes an item of `selection` without a request. Its size counts for the item `carrier`.
    pub(crate) fn carry(&mut self, selection: &mut Selection, ordinal: u32, carrier: u32) {
        selection.keys.retain(|key| key.ordinal != ordinal);
        selection.bytes -= self.state.queue.carry(ordinal, carrier);
    }

    pub(crate) fn has_request(&self, id: RequestId) -> bool {
        let mut requests = self.state.in_flight.iter();
        requests.any(|request| request.id() == id)
    }

    pub(crate) fn handle(&mut self, id: RequestId, response: Response, context: &mut Context) {
        let mut handler = ResponseHandler {
            lane: &mut self.state,
            recovery: &mut self.recovery,
            link: &mut self.link.borrow_mut(),
            context,
        };
        handler.handle(id, response);
    }

    pub(crate) fn handle_probe(&mut self, side: Side, health: Health, context: &mut Context) {
        if side == self.state.side() {
            let link = &mut self.link.borrow_mut();
            self.recovery
                .handle_probe(&mut self.state, health, link, context);
        }
    }

    /// Returns the entries for the next request, if one may be sent now.
    pub(crate) fn select(&mut self, load: Load, context: &mut Context) -> Option<Selection> {
        if self.is_paused(context.now) {
            return None;
        }
        let link = &mut self.link.borrow_mut();
        fallback::replace_disabled_methods(&mut self.state, link, context.now);
        match self.state.traffic {
            Traffic::Downloads => downloads::select(&self.state, link, load, context.now),
            _ => uploads::select(&self.state, link, load, context.now),
        }
    }

    /// Marks the entries as in flight, and returns their request.
    pub(crate) fn start(&mut self, selection: Selection, context: &mut Context) -> Request {
        let link = &mut self.link.borrow_mut();
        let Selection { method, keys, .. } = &selection;
        let lane = &self.state;
        // An attachment that one replica lacks gets a GET, which waits for a quorum.
        let may_ask_one_replica = lane.traits.is_couchdb
            && link
                .methods
                .is_available(Method::ReadOneReplica, context.now);
        let can_cut_off = method.is_read() && keys.len() > 1;
        let request = Request {
            id: context.next_request_id(),
            method: *method,
            items: keys.iter().map(|&key| lane.queue[key].item).collect(),
            attachment: keys[0].attachment,
            single_replica: *method == Method::ReadOneReplica
                || (method.is_bulk_attachments() && may_ask_one_replica),
            timeout: self.timeout_for(&selection, link),
            max_response_bytes: can_cut_off
                .then(|| lane.sizer(link).max_response_bytes(keys.len())),
            max_upload_bytes: (*method == Method::AssumeEdits).then_some(MAX_UNCOMPARED_BYTES),
        };
        if lane.uses_network(*method) {
            link.throttle(lane.traffic).on_sent(context.now);
        }
        for &key in keys {
            self.state.queue.set_state(key, State::InFlight);
        }
        self.state.has_sent = true;
        let in_flight = InFlight::new(&request, selection, context.now);
        self.state.in_flight.push(in_flight);
        request
    }

    /// Returns the times at which the lane may have something to do without an event.
    pub(crate) fn deadlines(&self, now: Timestamp) -> [Option<Timestamp>; 4] {
        if self.state.queue.item_count() == 0 {
            return [None; 4];
        }
        [
            self.recovery.retry_at(),
            self.throttled_until(now),
            downloads::staggered_until(&self.state, &self.link.borrow()),
            self.delivery_deadline,
        ]
    }

    pub(crate) fn add_load(&self, load: &mut Load) {
        let lane = &self.state;
        if lane.traffic == Traffic::Writes && self.recovery.fatal_item().is_none() {
            load.has_uploads |= lane
                .queue
                .iter()
                .any(|entry| entry.state != State::Finished);
        }
        let bytes_per_doc = lane.sizer(&self.link.borrow()).bytes_per_doc();
        for request in &lane.in_flight {
            if request.method() == Method::Diff {
                load.diff_count += 1;
            } else if lane.traffic == Traffic::Downloads {
                load.download_count += 1;
                load.download_bytes += request.outstanding_bytes(bytes_per_doc);
            }
        }
    }

    pub(crate) fn is_receiving(&self) -> bool {
        self.state.in_flight.iter().any(InFlight::is_receiving)
    }

    /// Returns `true` if the lane must not send a request, because of earlier failures.
    fn is_paused(&self, now: Timestamp) -> bool {
        self.recovery.is_paused(now) || self.throttled_until(now).is_some()
    }

    fn throttled_until(&self, now: Timestamp) -> Option<Timestamp> {
        let mut link = self.link.borrow_mut();
        link.throttle(self.state.traffic).blocked_until(now)
    }

    /// Several items are split after a timeout. A single one cannot be, so it gets more time.
    fn timeout_for(&self, selection: &Selection, link: &Link) -> Duration {
        let Selection { method, keys, .. } = selection;
        let blind = |timeouts| Timeout::Blind {
            bytes: selection.bytes,
            timeouts,
        };
        let Entry {
            failures,
            kept_bytes,
            ..
        } = self.state.queue[keys[0]];
        let congestion = link.congestion(self.state.traffic);
        let timeout = match method {
            // The uplink may have become slower, and PouchDB would not abort an upload of this size.
            Method::Write if (2..=BUILTIN_BATCH_SIZE).contains(&keys.len()) => blind(0),
            _ if keys.len() > 1 || method.is_bulk_attachments() => Timeout::Ordinary,
            // Only a `fetch` that buffers responses hides the progress of a download.
            Method::Attachment if failures == 0 || kept_bytes > 0 => Timeout::Ordinary,
            Method::Attachment => blind(0),
            _ if congestion.has_item_timed_out() => blind(u32::MAX),
            _ => blind(failures),
        };
        timeout.duration(&self.state.settings)
    }
}
