//! Decides about the requests for the feed: pages until it has caught up, and then long polls.
//!
//! The first page is small. It delivers the first rows early, and shows how many follow. From
//! CouchDB, a backlog is then read in large pages. If one of those fails, ordinary ones take over.
//!
//! A long poll can die without being closed, for example if a phone changes networks. If it fails in
//! any way, a poll follows, which the server responds to at once. The feed only fails if that does.

use crate::context::Context;
use crate::error::{ErrorClass, Failure, Health};
use crate::link::{FailedPage, PageSizer, SharedLink};
use crate::messages::{Instruction, Listing, PageEnd};
use crate::request::{PageKind, PageRequest, Side};
use crate::retry_policy::repeat_delay;
use crate::settings::{BUILTIN_BATCH_SIZE, Settings, SourceTraits};
use crate::time::{Duration, Timestamp};
use crate::timeouts::{LONG_POLL_INTERVAL, Timeout};

/// A page with documents aims at the buffer size divided by this number. It is cut off at twice
/// that size, which is also the size of a large page.
const PAGE_BUFFER_DIVISOR: u64 = 8;

/// The size of a row without a sequence, with one leaf and a UUID for its ID, rounded up.
const TYPICAL_ROW_BYTES: u64 = 128;

/// In a cluster, sequences are most of the cost of a page. A truncated one continues at its last.
const DEFAULT_SEQ_INTERVAL: usize = 250;

/// How long large pages are avoided after one has failed. One failure in that time is cheap.
const LARGE_PAGE_PAUSE: Duration = Duration::from_secs(10 * 60);

/// A pull requests its first documents once this many rows have arrived, at the cost of an extra
/// batch. A feed that PouchDB would replicate in one batch is not divided.
const EARLY_ROWS: usize = BUILTIN_BATCH_SIZE + 1;

const UNAUTHORIZED: u16 = 401;

#[derive(Clone, Copy, Debug)]
struct Sent {
    kind: PageKind,
    limit: usize,
    /// The limit before it was aligned with the batches.
    rows: usize,
    at: Timestamp,
    has_listed: bool,
}

#[derive(Clone, Copy, Debug)]
enum State {
    Ready,
    Reading(Sent),
    /// PouchDB's page has timed out, and a probe shows whether the server is only slow.
    Probing(Sent, Failure),
    Failed,
}

#[derive(Debug)]
pub(super) struct Feed {
    link: SharedLink,
    state: State,
    sizer: PageSizer,
    traits: SourceTraits,
    /// The rows so far, before the filter. Batches are counted from the first one.
    scanned_count: usize,
    /// The size of the latest rows, if they include documents.
    bytes_per_row: Option<u64>,
    pending: Option<usize>,
    has_reached_end: bool,
    /// All rows so far are from one complete page that has started at sequence 0.
    may_repeat_start: bool,
    /// The next request takes the place of a long poll.
    needs_poll: bool,
    long_poll_at: Timestamp,
    /// The latest request has failed.
    is_interrupted: bool,
    /// The failed tries of the next request.
    failures: u32,
    not_before: Option<Timestamp>,
}

impl Feed {
    pub(super) fn new(context: &Context) -> Self {
        let link = context.link(Side::Source);
        let sizer = PageSizer::new(&context.settings, &mut link.borrow_mut().feed);
        Self {
            link,
            state: State::Ready,
            sizer,
            traits: SourceTraits::default(),
            scanned_count: 0,
            bytes_per_row: None,
            pending: None,
            has_reached_end: false,
            may_repeat_start: context.settings.start.is_at_zero,
            needs_poll: false,
            long_poll_at: context.now,
            is_interrupted: false,
            failures: 0,
            not_before: None,
        }
    }

    pub(super) fn has_reached_end(&self) -> bool {
        self.has_reached_end
    }

    pub(super) fn has_failed(&self) -> bool {
        matches!(self.state, State::Failed)
    }

    /// Returns `true` if a request has failed, and another one is still to take its place.
    pub(super) fn is_recovering(&self) -> bool {
        self.is_interrupted && !self.has_failed()
    }

    pub(super) fn is_reading(&self) -> bool {
        matches!(self.state, State::Reading(_))
    }

    /// Returns the number of changes that follow the listed ones, if that is known.
    pub(super) fn pending(&self) -> Option<usize> {
        self.pending
    }

    pub(super) fn deadline(&self) -> Option<Timestamp> {
        self.not_before
    }

    pub(super) fn pause_until(&mut self, time: Timestamp) {
        self.not_before = self.not_before.max(Some(time));
    }

    /// Ends the pause between two long polls.
    pub(super) fn wake(&mut self) {
        if self.failures == 0 {
            self.not_before = None;
        }
    }

    /// Sends the next request if one may be sent. A local source is asked for `local_rows`.
    pub(super) fn read(&mut self, local_rows: usize, is_busy: bool, context: &mut Context) {
        let Context { settings, now, .. } = *context;
        let is_over = self.has_reached_end && !settings.is_live;
        if is_over || !matches!(self.state, State::Ready) || self.not_before > Some(now) {
            return;
        }
        let kind = self.next_kind(&settings, now);
        let is_large = matches!(kind, PageKind::LargePage | PageKind::RepeatedStart);
        let rows = match kind {
            _ if settings.is_source_local => local_rows,
            _ if is_large => large_page_rows(&settings),
            _ => self.page_rows(&settings),
        };
        let (limit, seq_interval) = self.align(kind, rows, &settings);
        let history = &self.link.borrow().feed;
        let is_long_poll = kind == PageKind::LongPoll;
        let timeouts = history.timeouts;
        let timeout = if is_long_poll {
            self.long_poll_at = now;
            Timeout::LongPoll.duration(&settings)
        } else {
            Timeout::Page { timeouts }.duration(&settings)
        };
        let page = PageRequest {
            kind,
            limit,
            seq_interval,
            early_rows: (settings.is_target_local && self.scanned_count == 0).then_some(EARLY_ROWS),
            max_bytes: (is_large || settings.feed.has_docs).then(|| 2 * page_bytes(&settings)),
            timeout,
            server_timeout: (is_long_poll && history.is_buffered).then(|| timeout * 4 / 5),
            has_uncovered_changes: is_busy,
        };
        self.state = State::Reading(Sent {
            kind,
            limit,
            rows,
            at: now,
            has_listed: false,
        });
        context.emit(Instruction::ReadChanges { page });
    }

    fn next_kind(&self, settings: &Settings, now: Timestamp) -> PageKind {
        if self.has_reached_end {
            return if self.needs_poll {
                PageKind::Poll
            } else {
                PageKind::LongPoll
            };
        }
        if self.sizer.has_fallen_back {
            return PageKind::BuiltinPage;
        }
        let (pending, rows) = (self.pending.unwrap_or(0), self.page_rows(settings));
        // Without streaming, a large page would show no progress, and could not be cut off.
        let allows_large = self.has_cheap_rows(settings)
            && self.traits.streams_responses
            && self.failures == 0
            && large_page_rows(settings) > rows
            && self.link.borrow().feed.avoids_large_pages_until <= Some(now);
        if allows_large && pending > 0 && self.may_repeat_start && !self.traits.has_one_replica {
            PageKind::RepeatedStart
        } else if allows_large && pending > rows {
            PageKind::LargePage
        } else {
            PageKind::Page
        }
    }

    /// A filtered page, or one that may be cut off after any row, needs the sequence of every row.
    fn has_cheap_rows(&self, settings: &Settings) -> bool {
        self.traits.is_couchdb && !settings.feed.is_filtered && !settings.feed.has_docs
    }

    /// Returns the size of an ordinary page. With documents, it has to fit into memory.
    fn page_rows(&self, settings: &Settings) -> usize {
        if !settings.feed.has_docs {
            return self.sizer.rows;
        }
        let builtin_rows = settings.builtin_read_size();
        let fitting_rows = self.bytes_per_row.map_or(builtin_rows, |bytes| {
            ((page_bytes(settings) + bytes / 2) / bytes).max(1) as usize
        });
        let can_cut_off = self.traits.streams_responses && !self.traits.has_opaque_fetch;
        let own_limit = if can_cut_off {
            usize::MAX
        } else {
            builtin_rows
        };
        let limit = settings.limits.batch_size.unwrap_or(own_limit);
        self.sizer.rows.min(fitting_rows).min(limit)
    }

    /// Returns the limit and the `seq_interval`. The last row of each batch needs a sequence, and
    /// CouchDB computes one whenever the rows left until the limit are a multiple of the interval
    /// (`fabric_view_changes`).
    fn align(&self, kind: PageKind, rows: usize, settings: &Settings) -> (usize, Option<usize>) {
        let interval = settings.limits.batch_size.unwrap_or(DEFAULT_SEQ_INTERVAL);
        let earlier_rows = match kind {
            _ if !self.has_cheap_rows(settings) || !(2..=rows).contains(&interval) => None,
            PageKind::Page | PageKind::LargePage => Some(self.scanned_count),
            PageKind::RepeatedStart => Some(0),
            PageKind::BuiltinPage | PageKind::LongPoll | PageKind::Poll => None,
        };
        earlier_rows.map_or((rows, None), |earlier| {
            let limit = rows - rows % interval + interval - 1 - earlier % interval;
            (limit, Some(interval))
        })
    }

    pub(super) fn handle_listing(&mut self, listing: &Listing) {
        let count = listing.scanned_count;
        if let State::Reading(sent) = &mut self.state {
            self.may_repeat_start &= sent.has_listed || self.scanned_count == 0;
            sent.has_listed |= count > 0;
        }
        self.scanned_count += count;
        self.pending = listing.pending;
        if count > 0 && listing.bytes > 0 {
            self.bytes_per_row = Some(listing.bytes.div_ceil(count as u64));
        }
    }

    pub(super) fn handle_end(&mut self, result: Result<PageEnd, Failure>, context: &mut Context) {
        let State::Reading(sent) = self.state else {
            return;
        };
        self.state = State::Ready;
        self.is_interrupted = result.is_err();
        self.may_repeat_start &= sent.kind != PageKind::RepeatedStart;
        match result {
            Ok(end) => self.handle_success(sent, end, context),
            Err(failure) => self.handle_failure(sent, failure, context),
        }
    }

    fn handle_success(&mut self, sent: Sent, end: PageEnd, context: &Context) {
        let Context { settings, now, .. } = context;
        let history = &mut self.link.borrow_mut().feed;
        if now.saturating_duration_since(sent.at) < settings.limits.stall_timeout / 2 {
            history.timeouts = 0;
        }
        self.traits = end.traits;
        self.failures = 0;
        self.needs_poll = false;
        let started_at = match sent.kind {
            // A large page never ends the feed. Writing its rows takes a while, and PouchDB would
            // deliver the changes that are made in that time.
            PageKind::LargePage | PageKind::RepeatedStart => {
                self.pending = self.pending.filter(|_| end.row_count > 0);
                return;
            }
            PageKind::Page | PageKind::BuiltinPage => {
                // Some servers always report that nothing is pending.
                let is_short = end.row_count < sent.limit;
                self.has_reached_end = end.row_count == 0 || (end.is_last && is_short);
                sent.at
            }
            PageKind::LongPoll | PageKind::Poll => {
                history.is_buffered &= !end.was_streamed;
                if end.row_count == 0 && *now < self.long_poll_at + LONG_POLL_INTERVAL {
                    self.not_before = Some(*now + LONG_POLL_INTERVAL);
                }
                self.long_poll_at
            }
        };
        let duration = now.saturating_duration_since(started_at);
        self.sizer
            .on_success(end.row_count >= sent.rows, duration, settings);
        if let Some(size) = &mut history.size {
            *size = self.sizer;
        }
    }

    fn handle_failure(&mut self, sent: Sent, failure: Failure, context: &mut Context) {
        // A large page would be truncated too.
        self.may_repeat_start &= !sent.has_listed;
        let is_timeout = failure.class == ErrorClass::Timeout;
        match sent.kind {
            _ if failure.class == ErrorClass::Fatal => self.state = State::Failed,
            // Any other request would count as another failed login.
            _ if failure.status == Some(UNAUTHORIZED) => self.repeat(sent, failure, context),
            PageKind::LargePage | PageKind::RepeatedStart => {
                let history = &mut self.link.borrow_mut().feed;
                history.avoids_large_pages_until = Some(context.now + LARGE_PAGE_PAUSE);
            }
            PageKind::LongPoll => {
                self.link.borrow_mut().feed.is_buffered |= is_timeout;
                self.needs_poll = true;
            }
            // PouchDB has no timeout, so it would have waited for a server that is only slow.
            PageKind::BuiltinPage if is_timeout && self.was_builtin(sent, &context.settings) => {
                self.state = State::Probing(sent, failure);
                return context.emit(Instruction::Probe { side: Side::Source });
            }
            _ => return self.shrink(sent, failure, context),
        }
        // Another request takes its place, which counts against the same limit.
        if failure.class == ErrorClass::Throttled {
            self.repeat(sent, failure, context);
        }
    }

    pub(super) fn handle_probe(&mut self, health: Health, context: &mut Context) {
        let State::Probing(sent, failure) = self.state else {
            return;
        };
        self.state = State::Ready;
        if health == Health::Responding {
            self.link.borrow_mut().feed.timeouts += 1;
            self.shrink(sent, failure, context);
        } else {
            self.repeat(sent, failure, context);
        }
    }

    /// A poll has no parameter that PouchDB's live feed lacks.
    fn was_builtin(&self, sent: Sent, settings: &Settings) -> bool {
        sent.kind != PageKind::Page && sent.rows <= settings.builtin_read_size()
    }

    /// The rows of a truncated response are kept, so the next request is a new one.
    fn shrink(&mut self, sent: Sent, failure: Failure, context: &mut Context) {
        let page = FailedPage {
            failure,
            rows: sent.rows,
            was_builtin: self.was_builtin(sent, &context.settings),
            tries: self.failures + 1,
        };
        let falls_back = self.sizer.on_failure(page, &context.settings);
        self.link.borrow_mut().feed.size = Some(self.sizer);
        if (falls_back || sent.has_listed) && failure.retry_after.is_none() {
            self.failures = 0;
        } else {
            self.repeat(sent, failure, context);
        }
    }

    fn repeat(&mut self, sent: Sent, failure: Failure, context: &mut Context) {
        self.failures += 1;
        let elapsed = context.now.saturating_duration_since(sent.at);
        match repeat_delay(failure, self.failures, elapsed, context.jitter.draw()) {
            Some(delay) => self.not_before = Some(context.now + delay),
            None => self.state = State::Failed,
        }
    }
}

fn page_bytes(settings: &Settings) -> u64 {
    settings.limits.max_buffer_bytes / PAGE_BUFFER_DIVISOR
}

fn large_page_rows(settings: &Settings) -> usize {
    (2 * page_bytes(settings) / TYPICAL_ROW_BYTES).min(u32::MAX.into()) as usize
}
