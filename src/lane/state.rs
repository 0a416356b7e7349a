//! The state that all parts of a lane work on.

use super::in_flight::InFlight;
use super::queue::{Entry, Key, Queue};
use crate::link::{DownloadSizer, Link};
use crate::request::{Method, Side, Traffic};
use crate::settings::{Settings, SourceTraits};

#[derive(Debug)]
pub(super) struct LaneState {
    pub(super) traffic: Traffic,
    pub(super) settings: Settings,
    /// Only known to a lane for downloads from a server.
    pub(super) traits: SourceTraits,
    /// The lane belongs to the second pass, which leaves the link to the first, and skips nothing.
    pub(super) is_background: bool,
    pub(super) queue: Queue,
    pub(super) in_flight: Vec<InFlight>,
    pub(super) has_sent: bool,
    /// The part of the buffer that is being written.
    pub(super) delivered_bytes: u64,
}

impl LaneState {
    pub(super) fn side(&self) -> Side {
        match self.traffic {
            Traffic::Downloads => Side::Source,
            Traffic::Diffs | Traffic::Writes => Side::Target,
        }
    }

    pub(super) fn is_local(&self) -> bool {
        match self.side() {
            Side::Source => self.settings.is_source_local,
            Side::Target => self.settings.is_target_local,
        }
    }

    /// Returns `false` for a call that stays on this device, and so says nothing about a link.
    pub(super) fn uses_network(&self, method: Method) -> bool {
        !self.is_local() && !method.is_assumption()
    }

    pub(super) fn sizer<'a>(&'a self, link: &'a Link) -> DownloadSizer<'a> {
        DownloadSizer {
            link,
            settings: &self.settings,
            traits: &self.traits,
        }
    }

    pub(super) fn count_in_flight(&self, matches: impl Fn(Method) -> bool) -> usize {
        self.in_flight
            .iter()
            .filter(|request| matches(request.method()))
            .count()
    }
}

/// The entries for one request.
#[derive(Debug)]
pub(crate) struct Selection {
    pub(super) method: Method,
    /// At least one.
    pub(super) keys: Vec<Key>,
    /// See [`InFlight::known_bytes`].
    pub(super) bytes: u64,
}

impl Selection {
    /// Takes the first of `entries`, and the next ones while `fits(count, bytes)` holds with them.
    pub(super) fn new(
        first: &Entry,
        queue: &Queue,
        fits: &dyn Fn(usize, u64) -> bool,
    ) -> Selection {
        let mut selection = Self {
            method: first.method,
            keys: vec![first.key],
            bytes: first.bytes,
        };
        for entry in queue.candidates(first).skip(1) {
            if !fits(selection.keys.len() + 1, selection.bytes + entry.bytes) {
                break;
            }
            selection.keys.push(entry.key);
            selection.bytes += entry.bytes;
        }
        selection
    }

    /// Returns the positions of the items among all that their lane has had.
    pub(crate) fn ordinals(&self) -> impl DoubleEndedIterator<Item = u32> {
        self.keys.iter().map(|key| key.ordinal)
    }
}
