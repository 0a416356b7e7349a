//! Chooses the number of rows to request from a server's feed.
//!
//! Pages grow while requests succeed. After failures they shrink, fall back to PouchDB's request,
//! and are then halved. So a feed only fails once the request that PouchDB would send has failed too.
//!
//! A server may search for a long time to fill a filtered page, and a proxy may hold back its rows
//! until then. So those pages start at PouchDB's size, and only grow as far as the search is fast.

use crate::error::{ErrorClass, Failure};
use crate::settings::{Predecessor, Settings, Task};
use crate::time::{Duration, Timestamp};

/// Rows of the first page. It is small, because nothing else can start before it.
const FIRST_PAGE_ROWS: usize = 1_000;

/// Rows of later pages. They are large, because each one costs a round trip.
const MAX_PAGE_ROWS: usize = 4_000;

/// Growth after each page. The second page already has the maximum size.
const GROWTH_FACTOR: usize = 4;

/// Growth after a fallback. It is slow, because the server or a proxy may have a limit.
const CAUTIOUS_GROWTH_FACTOR: f64 = 1.25;

/// The time that a filtered page should take. It is long enough to make up for its round trip.
const TARGET_FILTERED_DURATION: Duration = Duration::from_secs(3);

/// A network error may be a 429 without CORS headers, which smaller pages would make worse.
const TRIES_BEFORE_HALVING: u32 = 2;

/// A server that throttles gets more tries, because small pages mean more requests.
const THROTTLED_TRIES_BEFORE_FALLBACK: u32 = 5;

/// What the feeds of one database have shown. It outlives their attempts.
#[derive(Debug, Default)]
pub(crate) struct FeedHistory {
    /// The size that a failed request has left. It ends its attempt, so the next one starts here.
    pub(crate) size: Option<PageSizer>,
    /// How often PouchDB's page has timed out on a working server, since a page was fast.
    pub(crate) timeouts: u32,
    /// A long poll has timed out, so a proxy may be holding back its heartbeats.
    pub(crate) is_buffered: bool,
    pub(crate) avoids_large_pages_until: Option<Timestamp>,
}

/// A request for the feed that has failed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FailedPage {
    pub(crate) failure: Failure,
    pub(crate) rows: usize,
    /// PouchDB would have sent the same request.
    pub(crate) was_builtin: bool,
    /// The number of tries so far, including this one.
    pub(crate) tries: u32,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct PageSizer {
    pub(crate) rows: usize,
    /// Requests should only have the parameters that PouchDB sends.
    pub(crate) has_fallen_back: bool,
    max_rows: usize,
}

impl PageSizer {
    pub(crate) fn new(settings: &Settings, history: &mut FeedHistory) -> Self {
        match (history.size, settings.start.predecessor) {
            (Some(size), Predecessor::Stuck) => return size,
            (Some(size), Predecessor::Advanced) => {
                return Self {
                    max_rows: MAX_PAGE_ROWS,
                    ..size
                };
            }
            _ if settings.task == Task::Replicate => history.size = None,
            _ => {}
        }
        let rows = if settings.feed.is_filtered {
            settings.group_size()
        } else {
            settings.group_size().max(FIRST_PAGE_ROWS)
        };
        Self {
            rows,
            has_fallen_back: false,
            max_rows: MAX_PAGE_ROWS,
        }
    }

    /// A page that was not full does not show that the current size works.
    pub(crate) fn on_success(&mut self, was_full: bool, duration: Duration, settings: &Settings) {
        let is_filtered = settings.feed.is_filtered;
        if (self.has_fallen_back || is_filtered) && !was_full {
            return;
        }
        let mut factor = if is_filtered {
            TARGET_FILTERED_DURATION.div_duration_f64(duration)
        } else {
            GROWTH_FACTOR as f64
        };
        if self.has_fallen_back {
            factor = factor.min(CAUTIOUS_GROWTH_FACTOR);
        }
        let grown_rows = (self.rows as f64 * factor).ceil() as usize;
        self.rows = self.rows.max(grown_rows.min(self.max_rows));
    }

    /// Returns `true` if the next request falls back to PouchDB's.
    pub(crate) fn on_failure(&mut self, page: FailedPage, settings: &Settings) -> bool {
        let FailedPage { failure, tries, .. } = page;
        let builtin_rows = settings.builtin_read_size();
        let is_last = !failure.class.is_transient() || failure.backoff.is_some();
        let is_waited_out = failure.class == ErrorClass::Throttled
            && (page.was_builtin || (!is_last && tries < THROTTLED_TRIES_BEFORE_FALLBACK));
        let mut falls_back = false;
        if is_waited_out {
            // The size was not the cause.
        } else if page.was_builtin {
            if failure.class != ErrorClass::Network || tries >= TRIES_BEFORE_HALVING {
                self.rows = page.rows.div_ceil(2);
            }
        } else if tries == 1 && !is_last && failure.class != ErrorClass::Timeout {
            // One failure may be a closed connection, so it only undoes one step of growth.
            self.rows = page.rows.div_ceil(GROWTH_FACTOR).max(builtin_rows);
        } else {
            self.rows = self.rows.min(builtin_rows);
            self.has_fallen_back = true;
            falls_back = true;
        }
        if failure.may_be_outage() {
            self.max_rows = self.rows.max(builtin_rows);
        }
        falls_back
    }
}
