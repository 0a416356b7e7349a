//! Runs one attempt after the other, as `js/replication/replicator.ts` does.

use pouchdb_fast_sync::attempt::Attempt;
use pouchdb_fast_sync::link::SharedLink;
use pouchdb_fast_sync::messages::Cause;
use pouchdb_fast_sync::settings::{Care, Predecessor, Settings};

use crate::host::Host;
use crate::rng::Rng;
use crate::rules::Rules;
use crate::scenario::{Change, Scenario};

const BACKOFF_MS: u64 = 3_000;

/// The attempts without faults and without progress after which a replication gives up.
const MAX_FUTILE_ATTEMPTS: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// A live attempt is cancelled once it is idle after the last change.
    Complete,
    /// An item in the cause is a place in the feed.
    Failed(Cause),
    Cancelled,
}

/// What outlives an attempt.
pub(crate) struct Replication<'a> {
    pub(crate) scenario: &'a Scenario,
    pub(crate) rules: Rules<'a>,
    pub(crate) rng: Rng,
    pub(crate) now_ms: u64,
    pub(crate) settings: Settings,
    links: [SharedLink; 2],
}

impl<'a> Replication<'a> {
    pub(crate) fn new(scenario: &'a Scenario) -> Self {
        Self {
            scenario,
            rules: Rules::new(scenario),
            rng: Rng::new(!scenario.seed),
            now_ms: 0,
            settings: scenario.settings,
            links: Default::default(),
        }
    }

    /// Returns how the last attempt has ended.
    pub(crate) fn run(&mut self) -> Ending {
        let mut futile_count = 0;
        loop {
            let (since, is_healthy) = (
                self.rules.checkpoint,
                self.now_ms >= self.scenario.faults.end_ms,
            );
            let ending = self.run_attempt();
            let has_advanced = self.rules.checkpoint > since;
            futile_count = if is_healthy && !has_advanced {
                futile_count + 1
            } else {
                0
            };
            if ending == Ending::Complete || futile_count == MAX_FUTILE_ATTEMPTS {
                return ending;
            }
            self.now_ms += BACKOFF_MS;
            let start = &mut self.settings.start;
            start.has_run_before = true;
            start.is_retry = ending != Ending::Cancelled;
            (start.care, start.predecessor) = match (start.is_retry, has_advanced) {
                (false, _) => (Care::None, Predecessor::None),
                (true, true) => (Care::UntilWritten, Predecessor::Advanced),
                (true, false) => (Care::UntilWritten, Predecessor::Stuck),
            };
        }
    }

    pub(crate) fn run_attempt(&mut self) -> Ending {
        let start = &mut self.settings.start;
        start.is_at_zero = self.rules.checkpoint == 0;
        // An empty target has no file that an edit could remove.
        let has_edits = self
            .scenario
            .docs
            .iter()
            .any(|doc| doc.change == Change::FileRemoval);
        start.is_target_empty = self.rules.is_target_empty() && !has_edits;
        start.is_target_new = start.is_target_empty;
        let [source, target] = self.links.clone();
        let attempt = Attempt::new(self.settings, source, target, self.rng.next_below(1 << 32));
        Host::new(self, attempt).run()
    }
}
