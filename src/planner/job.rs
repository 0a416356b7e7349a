//! One job: a queue of items, their requests in flight, and their retries.
//!
//! This module passes each event to the part that processes it. `downloads` and `uploads` choose
//! the next request, `responses` and `recovery` process its result, and `delivery` ends an item.

mod delivery;
mod downloads;
mod fallback;
mod reads;
mod recovery;
mod responses;
mod state;
mod uploads;

use std::time::Duration;

use self::delivery::Delivery;
use self::downloads::DownloadSelector;
use self::recovery::Recovery;
use self::responses::ResponseHandler;
use self::state::{Batch, JobState};
use super::in_flight::InFlight;
use super::jitter::Jitter;
use super::load::Load;
use super::messages::{Command, Event};
use super::queue::{Entry, State};
use crate::config::{BUILTIN_BATCH_SIZE, JobConfig, Kind, Priority};
use crate::link::Link;
use crate::request::{Method, Request, RequestId};
use crate::time::{Rate, Timestamp};

/// The slowest transfer (64 kbit/s) that timeouts allow for if progress cannot be observed.
const MIN_RATE: Rate = Rate::from_bytes_per_sec(8_000.0);

/// Extends the timeout of single items after one has timed out. It may be a very large document.
const EXTENDED_TIMEOUT_FACTOR: u32 = 8;

#[derive(Debug)]
pub(super) struct Job {
    state: JobState,
    delivery: Delivery,
    recovery: Recovery,
}

impl Job {
    pub(super) fn new(config: JobConfig, jitter: Jitter) -> Self {
        Self {
            state: JobState::new(config),
            delivery: Delivery::default(),
            recovery: Recovery::new(jitter),
        }
    }

    pub(super) fn handle(&mut self, event: Event, link: &mut Link, now: Timestamp) {
        let mut responses = ResponseHandler {
            job: &mut self.state,
            recovery: &mut self.recovery,
            link,
            now,
        };
        match event {
            Event::Enqueued(sizes) => self.enqueue(sizes, link, now),
            Event::Awaited {
                max_items,
                waits_for_all,
            } => {
                self.state.queue.pass_delivered_failure();
                self.delivery.await_next(max_items, waits_for_all);
            }
            Event::Progress { request, bytes } => responses.handle_progress(request, bytes),
            Event::Results {
                request,
                outcomes,
                bytes,
            } => responses.handle_results(request, outcomes, bytes),
            Event::Ended { request, failure } => responses.handle_end(request, failure),
            Event::Probed(health) => self
                .recovery
                .handle_probe(&mut self.state, health, link, now),
        }
    }

    pub(super) fn poll(&mut self, link: &mut Link, load: Load, now: Timestamp) -> Option<Command> {
        if let Some(command) = self.state.commands.pop_front() {
            return Some(command);
        }
        let is_paused = self.recovery.is_paused(now) || self.throttled_until(link, now).is_some();
        if !is_paused && let Some(batch) = self.next_batch(link, load, now) {
            return Some(Command::Send(self.start_request(batch, link, now)));
        }
        let fatal_item = self.recovery.fatal_item();
        self.delivery
            .poll(&mut self.state, fatal_item, is_paused, now)
    }

    /// Returns the next time after `now` at which [`Self::poll`] may have a command.
    pub(super) fn timeout(&self, link: &Link, now: Timestamp) -> Option<Timestamp> {
        if self.state.queue.item_count() == 0 {
            return None;
        }
        let deadlines = [
            self.recovery.retry_at(),
            self.throttled_until(link, now),
            reads::staggered_until(&self.state, link),
            self.delivery.deadline(),
        ];
        deadlines
            .into_iter()
            .flatten()
            .filter(|&deadline| deadline > now)
            .min()
    }

    pub(super) fn add_load(&self, load: &mut Load, link: &Link) {
        let kind = &self.state.config.kind;
        if kind.priority() == Priority::Low {
            return;
        }
        if matches!(kind, Kind::Write(_)) && self.recovery.fatal_item().is_none() {
            load.has_uploads |= self
                .state
                .queue
                .iter()
                .any(|entry| entry.state != State::Finished);
        }
        for request in &self.state.in_flight {
            if request.method() == Method::Diff {
                load.diff_count += 1;
            } else if request.method().is_download() {
                load.download_count += 1;
                load.download_bytes += request.outstanding_bytes(reads::bytes_per_doc(kind, link));
            }
        }
    }

    pub(super) fn is_receiving(&self) -> bool {
        self.state.in_flight.iter().any(InFlight::is_receiving)
    }

    fn throttled_until(&self, link: &Link, now: Timestamp) -> Option<Timestamp> {
        link.throttle(&self.state.config.kind)?.blocked_until(now)
    }

    fn enqueue(&mut self, sizes: Vec<u64>, link: &mut Link, now: Timestamp) {
        let kind = &self.state.config.kind;
        link.forget_old_failures(now);
        let method = match kind {
            Kind::Diff => Method::Diff,
            Kind::Read(settings) if settings.is_couchdb => Method::ReadOneReplica,
            Kind::Read(_) => Method::ReadLatest,
            Kind::Attachment(_) => Method::Attachment,
            Kind::Write(_) => Method::Write,
            Kind::PostOnce => Method::PostOnce,
            Kind::Single => Method::Single,
        };
        if self.state.queue.item_count() == 0 {
            self.recovery.reset_counts();
        }
        for size in sizes {
            self.state.queue.enqueue(method, size);
        }
    }

    /// Returns the entries for the next request, if one may be sent now.
    fn next_batch(&mut self, link: &mut Link, load: Load, now: Timestamp) -> Option<Batch> {
        fallback::replace_disabled_methods(&mut self.state, link, now);
        let job = &self.state;
        if let Some(limits) = job.config.kind.download_limits() {
            let delivered_bytes = self.delivery.delivered_bytes();
            let selector = DownloadSelector {
                job,
                limits,
                link,
                delivered_bytes,
            };
            return selector.select(load, now);
        }
        let first = job.queue.waiting().next()?;
        if !uploads::has_free_slot(job, link, load) {
            return None;
        }
        if let Some(sizer) = link.upload_size_mut(&job.config.kind) {
            sizer.refresh(job.config.round_trip, now);
        }
        Some(uploads::select(job, first, link))
    }

    fn start_request(&mut self, batch: Batch, link: &mut Link, now: Timestamp) -> Request {
        let kind = &self.state.config.kind;
        let is_couchdb = kind
            .read_settings()
            .is_some_and(|settings| settings.is_couchdb);
        // An attachment that one replica lacks gets a GET, which waits for a quorum.
        let may_ask_one_replica =
            is_couchdb && link.methods.is_available(Method::ReadOneReplica, now);
        let request = Request {
            id: RequestId(self.state.request_count),
            method: batch.method,
            items: batch.keys.iter().map(|key| key.item).collect(),
            attachment: batch.keys[0].attachment,
            single_replica: batch.method == Method::ReadOneReplica
                || (batch.method.is_bulk_attachments() && may_ask_one_replica),
            timeout: self.timeout_for(&batch, link),
            max_response_bytes: reads::max_response_bytes(kind, &batch, link),
        };
        self.state.request_count += 1;
        if let Some(throttle) = link.throttle_mut(kind) {
            throttle.on_sent(now);
        }
        for &key in &batch.keys {
            self.state.queue.set_state(key, State::InFlight);
        }
        self.state
            .in_flight
            .push(InFlight::new(request.clone(), batch.keys, batch.bytes, now));
        request
    }

    /// Several items are split after a timeout. A single one cannot be, so it gets more time.
    fn timeout_for(&self, batch: &Batch, link: &Link) -> Duration {
        let stall_timeout = self.state.config.stall_timeout;
        let slowest_transfer = stall_timeout + MIN_RATE.duration_of(batch.bytes);
        if batch.keys.len() > 1 || batch.method.is_bulk_attachments() {
            // The uplink may have become slower, and PouchDB would not abort an upload of this size.
            let is_builtin_upload =
                batch.method == Method::Write && batch.keys.len() <= BUILTIN_BATCH_SIZE;
            return if is_builtin_upload {
                slowest_transfer
            } else {
                stall_timeout
            };
        }
        let Entry {
            failures,
            kept_bytes,
            ..
        } = self.state.queue[batch.keys[0]];
        let has_shown_progress = kept_bytes > 0;
        let congestion = link.congestion(&self.state.config.kind);
        match batch.method {
            // Only a `fetch` that buffers responses hides the progress of a download.
            Method::Attachment if failures == 0 || has_shown_progress => stall_timeout,
            Method::Attachment | Method::PostOnce => slowest_transfer,
            _ if congestion.has_item_timed_out() => slowest_transfer * EXTENDED_TIMEOUT_FACTOR,
            _ => slowest_transfer * 2_u32.saturating_pow(failures).min(EXTENDED_TIMEOUT_FACTOR),
        }
    }
}
