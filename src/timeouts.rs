//! How long a request may stay silent, and how long an attempt waits between its steps. The delays
//! after a failure are part of `retry_policy`.

use crate::settings::{FeedSettings, Settings};
use crate::time::{Duration, Rate};

/// The delay of a checkpoint in a backlog, and the minimum time between two. Each costs up to four
/// requests, and a short transfer would have to wait for them before it writes its last one.
pub(crate) const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(1);

/// The delay after the backlog. It lets the changes of one write share a checkpoint.
pub(crate) const LIVE_CHECKPOINT_DELAY: Duration = Duration::from_millis(200);

/// How long a few documents wait for others, so that the app sees progress on a slow link.
pub(crate) const MAX_WRITE_DELAY: Duration = Duration::from_millis(300);

/// How long the request that only confirms the end of the feed lets downloads take the connections.
pub(crate) const DOWNLOAD_HEAD_START: Duration = Duration::from_millis(1);

/// The minimum time between two long polls, in case the server ends each one immediately.
pub(crate) const LONG_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The slowest transfer (64 kbit/s) that timeouts allow for if progress cannot be observed.
const MIN_RATE: Rate = Rate::from_bytes_per_sec(8_000.0);

/// The shortest timeout of a long poll, in case the app has chosen very frequent heartbeats.
const MIN_LONG_POLL: Duration = Duration::from_secs(10);

/// CouchDB ends a long poll without heartbeats after this time, unless `timeout` is set.
const COUCHDB_LONG_POLL: Duration = Duration::from_secs(60);

/// A request, as far as its timeout depends on it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Timeout {
    /// It shows its progress, or can be split if it takes too long.
    Ordinary,
    /// It transfers `bytes` without showing progress, and has timed out `timeouts` times.
    Blind { bytes: u64, timeouts: u32 },
    /// A page of the feed, from a server that has needed longer `timeouts` times.
    Page { timeouts: u32 },
    /// A request that waits for changes.
    LongPoll,
}

impl Timeout {
    /// Returns how long the request may go without receiving data.
    pub(crate) fn duration(self, settings: &Settings) -> Duration {
        let stall = settings.limits.stall_timeout;
        let FeedSettings {
            is_filtered,
            heartbeat,
            server_timeout,
            ..
        } = settings.feed;
        match self {
            Self::Ordinary => stall,
            Self::Blind { bytes, timeouts } => {
                (stall + MIN_RATE.duration_of(bytes)) * (1 << timeouts.min(3))
            }
            // A filtered feed sends nothing while no document matches.
            Self::Page { timeouts } if is_filtered => stall * (15 << timeouts.min(4)),
            Self::Page { timeouts } => stall * (1 << timeouts.min(4)),
            Self::LongPoll => match heartbeat {
                // One heartbeat may be lost.
                Some(interval) => (interval * 5 / 2).max(MIN_LONG_POLL),
                None => server_timeout.unwrap_or(COUCHDB_LONG_POLL) + MIN_LONG_POLL,
            },
        }
    }
}
