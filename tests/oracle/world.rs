//! The driver's loop, as in `src/wasm/driver.rs`, on a virtual clock, with what has to
//! be true at every moment.

use pouchdb_fast_sync::config::Config;
use pouchdb_fast_sync::planner::{Planner, Taken, Takes};
use pouchdb_fast_sync::request::{Answer, Request, RequestId};

use crate::rng::Rng;
use crate::server::{Fate, Server, Truth};

/// Far more than a run has.
const MOST_STEPS: usize = 100_000;

/// What a case is made of. Everything else follows from the seed.
#[derive(Clone, Debug)]
pub(crate) struct Scenario {
    pub(crate) seed: u64,
    pub(crate) entries: u32,
    /// Of a document.
    pub(crate) size: u64,
    /// How many are taken at once.
    pub(crate) count: usize,
    pub(crate) all: bool,
    pub(crate) server: Server,
    pub(crate) config: Config,
}

struct Flying {
    request: Request,
    fate: Fate,
    at: u64,
}

pub(crate) struct World {
    scenario: Scenario,
    rng: Rng,
    now: u64,
    /// Entries that were taken.
    taken: u32,
    failed: Vec<u32>,
}

impl World {
    pub(crate) fn new(scenario: Scenario) -> Self {
        let rng = Rng::new(scenario.seed);
        Self {
            rng,
            now: 0,
            taken: 0,
            failed: Vec::new(),
            scenario,
        }
    }

    fn truth(&self, entry: u32) -> Truth {
        self.scenario.server.truth(entry, self.scenario.seed)
    }

    /// Runs until everything was taken. With a healthy server, no entry is given up.
    pub(crate) fn complete(mut self) {
        let Scenario { server, config, .. } = &self.scenario;
        let accepts_all = server.bulk_get && server.bad == 0 && server.most_entries == usize::MAX;
        let calm = accepts_all && server.budget == 0 && config.single_until == 0;
        self.run();
        for entry in 0..self.scenario.entries {
            let bad = matches!(self.truth(entry), Truth::Bad | Truth::Unreadable);
            let failed = self.failed.contains(&entry);
            assert!(failed || !bad, "{entry} cannot be fetched");
            assert!(bad || !failed || !calm, "{entry} can be fetched");
        }
    }

    fn run(&mut self) {
        let mut planner = Planner::new(self.scenario.config.clone());
        let mut wanted = 0;
        let mut flying: Vec<Flying> = Vec::new();
        let mut state = vec![false; self.scenario.entries as usize];
        planner.handle_identity(self.scenario.server.couch);
        for _ in 0..MOST_STEPS {
            // More is wanted now and then.
            while wanted < self.scenario.entries && (wanted == self.taken || self.rng.percent(90)) {
                planner.want(1);
                wanted += 1;
            }
            loop {
                while let Some(request) = planner.poll_request(self.now) {
                    let flight = self.launch(request, &flying, &state);
                    flying.push(flight);
                    self.check_memory(&planner, &flying);
                }
                match planner.take(self.scenario.count, self.scenario.all) {
                    Taken::Pending => break,
                    Taken::Failed(failure) => panic!("{failure:?}"),
                    Taken::Some(takes) => {
                        assert!(takes.count > 0 && takes.count as usize <= self.scenario.count);
                        let next = self.taken + takes.count;
                        self.check_takes(next, &takes, &state);
                        self.failed.extend(takes.failed);
                        self.taken = next;
                    }
                }
            }
            if self.taken == self.scenario.entries {
                assert!(flying.is_empty());
                return;
            }
            if self.taken == wanted {
                continue;
            }
            self.wait(&mut planner, &mut flying, &mut state);
        }
        panic!("it never ends");
    }

    fn launch(&mut self, request: Request, flying: &[Flying], had: &[bool]) -> Flying {
        assert!(flying.len() < self.scenario.config.max_concurrency as usize);
        for &entry in &request.entries {
            let under_way = |each: &Flying| each.request.entries.contains(&entry);
            assert!(!flying.iter().any(under_way), "{entry} is asked for twice");
            assert!(!had[entry as usize], "{entry} is here");
        }
        let truths: Vec<_> = request
            .entries
            .iter()
            .map(|&entry| self.truth(entry))
            .collect();
        let fate = self.scenario.server.serve(&request, &truths, &mut self.rng);
        let latency = self.scenario.server.latency;
        let at = self.now + latency + self.rng.below(latency + 20);
        Flying { request, fate, at }
    }

    /// Beyond the bound only what is next, alone.
    fn check_memory(&self, planner: &Planner, flying: &[Flying]) {
        let bound = self.scenario.config.max_buffer_bytes;
        if planner.buffered() <= bound {
            return;
        }
        let next = |each: &Flying| each.request.entries.contains(&self.taken);
        assert!(
            flying.iter().any(next),
            "{} bytes, and nobody waits",
            planner.buffered()
        );
    }

    fn check_takes(&self, next: u32, takes: &Takes, had: &[bool]) {
        for entry in self.taken..next {
            let truth = self.truth(entry);
            let failed = takes.failed.contains(&entry);
            let is_gone = truth == Truth::Gone;
            assert_eq!(takes.gone.contains(&entry), is_gone && !failed);
            assert_eq!(
                had[entry as usize],
                !is_gone && !failed,
                "{entry}: {truth:?}"
            );
        }
    }

    /// The clock goes on to what happens next.
    fn wait(&mut self, planner: &mut Planner, flying: &mut Vec<Flying>, had: &mut [bool]) {
        let next = (0..flying.len())
            .filter(|&at| !matches!(flying[at].fate, Fate::Silence))
            .min_by_key(|&at| flying[at].at);
        let due = planner.poll_timeout();
        let arrives = next.map(|at| flying[at].at);
        assert!(due.is_some() || arrives.is_some(), "nothing to wait for");
        if arrives.is_none() || due.is_some_and(|due| Some(due) < arrives) {
            self.now = self.now.max(due.unwrap_or(0));
            for id in planner.handle_timeout(self.now) {
                flying.retain(|each| each.request.id != id);
            }
            return;
        }
        let flight = flying.remove(next.unwrap_or(0));
        self.now = self.now.max(flight.at);
        let Fate::Answers(answers, failure) = flight.fate else {
            return;
        };
        let id = flight.request.id;
        for (&entry, answer) in flight.request.entries.iter().zip(&answers) {
            let whole = !matches!(
                answer,
                Answer::Found {
                    attached: Some(1..)
                }
            );
            let found = matches!(answer, Answer::Found { .. });
            had[entry as usize] = found && whole && self.truth(entry) != Truth::Gone;
        }
        self.hand_in(planner, id, &answers);
        match failure {
            None => planner.handle_docs_end(id, self.now),
            Some(failure) => planner.handle_failure(id, failure, self.now),
        }
    }

    /// Sometimes in two parts.
    fn hand_in(&mut self, planner: &mut Planner, id: RequestId, answers: &[Answer]) {
        let first = match self.rng.percent(30) {
            true => self.rng.below(answers.len() as u64 + 1) as usize,
            false => answers.len(),
        };
        for part in [&answers[..first], &answers[first..]] {
            planner.handle_progress(id, part.len() as u64 * self.scenario.size, self.now);
            planner.handle_docs(id, part, self.now);
        }
    }
}
