//! One job: a queue of items, their requests in flight, and their retries.

// Methods of `Job`, grouped by topic.
mod delivery;
mod downloads;
mod recovery;
mod responses;
mod uploads;

use std::collections::VecDeque;
use std::time::Duration;

use self::delivery::Waiter;
use self::recovery::Recovery;
use super::in_flight::InFlight;
use super::jitter::Jitter;
use super::queue::{Key, Queue, State};
use super::{Command, Event};
use crate::config::{BUILTIN_BATCH_SIZE, JobConfig, Kind};
use crate::link::Link;
use crate::request::{Method, Request, RequestId};
use crate::time::Timestamp;

/// Parallel POSTs. Two keep the uplink and the downlink busy, while two wait for the server. More
/// would risk a lockout: CouchDB 3.5 locks an account after five failed logins.
pub(super) const DEFAULT_CONCURRENCY: u32 = 4;

/// The slowest transfer (64 kbit/s) that timeouts allow for if progress cannot be observed.
const MIN_BYTES_PER_MS: u64 = 8;

/// Extends the timeout of single items after one has timed out. It may be a very large document.
const EXTENDED_TIMEOUT_FACTOR: u32 = 8;

/// What the jobs with normal priority have in flight.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Load {
    diff_count: usize,
    download_count: usize,
    has_uploads: bool,
    /// The bytes that have yet to pass the downlink.
    download_bytes: u64,
}

/// The entries for one request.
struct Batch {
    method: Method,
    /// At least one.
    keys: Vec<Key>,
    /// See [`InFlight::known_bytes`].
    bytes: u64,
}

#[derive(Debug)]
pub(super) struct Job {
    config: JobConfig,
    queue: Queue,
    in_flight: Vec<InFlight>,
    request_count: u32,
    /// Commands that events have caused. They precede the next request.
    commands: VecDeque<Command>,
    waiter: Option<Waiter>,
    /// The size of the latest delivery, until the host asks for the next one.
    delivered_bytes: u64,
    recovery: Recovery,
}

impl Job {
    pub(super) fn new(config: JobConfig, jitter: Jitter) -> Self {
        Self {
            config,
            queue: Queue::default(),
            in_flight: Vec::new(),
            request_count: 0,
            commands: VecDeque::new(),
            waiter: None,
            delivered_bytes: 0,
            recovery: Recovery::new(jitter),
        }
    }

    pub(super) fn handle(&mut self, event: Event, link: &mut Link, now: Timestamp) {
        match event {
            Event::Enqueued(sizes) => {
                link.forget_old_failures(now);
                link.congestion(self.config.kind)
                    .failed_items()
                    .on_enqueued(now);
                self.enqueue(sizes);
            }
            Event::Awaited {
                max_items,
                waits_for_all,
            } => {
                self.delivered_bytes = 0;
                self.waiter = Some(Waiter::new(max_items, waits_for_all));
            }
            Event::Progress { request, bytes } => self.handle_progress(request, bytes, link, now),
            Event::Results {
                request,
                outcomes,
                bytes,
            } => self.handle_results(request, outcomes, bytes, link, now),
            Event::Ended { request, failure } => self.handle_end(request, failure, link, now),
            Event::Probed(health) => self.handle_probe(health, link, now),
        }
    }

    pub(super) fn poll(&mut self, link: &mut Link, load: Load, now: Timestamp) -> Option<Command> {
        if let Some(command) = self.commands.pop_front() {
            return Some(command);
        }
        let is_paused = self.recovery.is_paused(now) || link.throttle.blocked_until(now).is_some();
        let batch = match self.config.kind {
            _ if is_paused => None,
            Kind::Read | Kind::Attachment => self.next_download(link, load, now),
            Kind::Diff | Kind::Write | Kind::Check => self.next_upload(link, load, now),
        };
        match batch {
            Some(batch) => Some(Command::Send(self.start_request(batch, link, now))),
            None => self.poll_delivery(is_paused, now),
        }
    }

    /// Returns the next time after `now` at which [`Self::poll`] may have a command.
    pub(super) fn timeout(&self, link: &Link, now: Timestamp) -> Option<Timestamp> {
        if self.queue.item_count() == 0 {
            return None;
        }
        let deadlines = [
            self.recovery.retry_at(),
            link.throttle.blocked_until(now),
            self.staggered_until(link),
            self.waiter.and_then(Waiter::deadline),
        ];
        deadlines
            .into_iter()
            .flatten()
            .filter(|&deadline| deadline > now)
            .min()
    }

    pub(super) fn add_load(&self, load: &mut Load, link: &Link) {
        if self.config.is_low_priority {
            return;
        }
        if self.config.kind == Kind::Write && self.recovery.fatal_item().is_none() {
            load.has_uploads |= self
                .queue
                .iter()
                .any(|entry| entry.state != State::Finished);
        }
        for request in &self.in_flight {
            if request.method() == Method::Diff {
                load.diff_count += 1;
            } else if request.method().is_download() {
                load.download_count += 1;
                load.download_bytes += request.outstanding_bytes(self.bytes_per_doc(link));
            }
        }
    }

    pub(super) fn is_receiving(&self) -> bool {
        self.in_flight.iter().any(InFlight::is_receiving)
    }

    fn enqueue(&mut self, sizes: Vec<u64>) {
        let method = match self.config.kind {
            Kind::Diff => Method::Diff,
            Kind::Read if self.config.is_couchdb => Method::ReadOneReplica,
            Kind::Read => Method::ReadLatest,
            Kind::Attachment => Method::Attachment,
            Kind::Write => Method::Write,
            Kind::Check => Method::Check,
        };
        if self.queue.item_count() == 0 {
            self.recovery.reset_counts();
        }
        for size in sizes {
            self.queue.enqueue(method, size);
        }
    }

    fn start_request(&mut self, batch: Batch, link: &mut Link, now: Timestamp) -> Request {
        // An attachment that one replica lacks gets a GET, which waits for a quorum.
        let has_one_replica =
            self.config.is_couchdb && link.features.is_available(Method::ReadOneReplica, now);
        let request = Request {
            id: RequestId(self.request_count),
            method: batch.method,
            items: batch.keys.iter().map(|key| key.item).collect(),
            attachment: batch.keys[0].attachment,
            single_replica: batch.method == Method::ReadOneReplica
                || (batch.method.is_bulk_attachments() && has_one_replica),
            timeout: self.timeout_for(&batch, link),
            max_response_bytes: self.max_response_bytes(&batch, link),
        };
        self.request_count += 1;
        link.throttle.on_sent(now);
        for &key in &batch.keys {
            self.queue.set_state(key, State::InFlight);
        }
        self.in_flight
            .push(InFlight::new(request.clone(), batch.keys, batch.bytes, now));
        request
    }

    /// Several items are split after a timeout. A single one cannot be, so it gets more time.
    fn timeout_for(&self, batch: &Batch, link: &mut Link) -> Duration {
        let JobConfig {
            kind,
            stall_timeout,
            ..
        } = self.config;
        let slowest_transfer =
            stall_timeout + Duration::from_millis(batch.bytes / MIN_BYTES_PER_MS);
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
        let failures = self.queue[batch.keys[0]].failures;
        let has_shown_progress = self.queue[batch.keys[0]].kept_bytes > 0;
        match batch.method {
            // Only a `fetch` that buffers responses hides the progress of a download.
            Method::Attachment if failures == 0 || has_shown_progress => stall_timeout,
            Method::Attachment | Method::Check => slowest_transfer,
            _ if link.congestion(kind).has_item_timed_out() => {
                slowest_transfer * EXTENDED_TIMEOUT_FACTOR
            }
            _ => slowest_transfer * 2_u32.saturating_pow(failures).min(EXTENDED_TIMEOUT_FACTOR),
        }
    }
}
