//! A CouchDB as far as the planner can tell, and the way to it.

use pouchdb_fast_sync::error::{Failure, FailureKind};
use pouchdb_fast_sync::request::{Answer, Request};

use crate::rng::Rng;

/// How the server behaves.
#[derive(Clone, Debug)]
pub(crate) struct Server {
    pub(crate) couch: bool,
    pub(crate) bulk_get: bool,
    /// It streams attachments.
    pub(crate) multipart: bool,
    /// A request for more is too large.
    pub(crate) most_entries: usize,
    /// ms, one way.
    pub(crate) latency: u64,
    /// So many entries spoil every request that they are in.
    pub(crate) bad: u64,
    /// Percent of documents with attachments.
    pub(crate) attached: u64,
    /// Percent of requests that fail, and how many at most.
    pub(crate) trouble: u64,
    pub(crate) budget: u64,
}

/// What becomes of a request.
#[derive(Debug)]
pub(crate) enum Fate {
    /// All answers, or those that came before the failure.
    Answers(Vec<Answer>, Option<Failure>),
    /// Nothing, ever.
    Silence,
}

/// What a revision turns out to be; of each the same in every run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Truth {
    Plain,
    Attached,
    /// Known by its leaves only.
    Updated,
    Gone,
    /// The server refuses whatever names it.
    Bad,
    /// It answers with an error, and to the others well.
    Unreadable,
}

impl Server {
    pub(crate) fn truth(&self, entry: u32, seed: u64) -> Truth {
        let mut rng = Rng::new(seed ^ u64::from(entry) << 20);
        match rng.below(100) {
            _ if u64::from(entry) * 7 % 97 < self.bad => Truth::Bad,
            0..2 => Truth::Gone,
            2..5 => Truth::Updated,
            5 if self.bad > 0 => Truth::Unreadable,
            at if at + 6 < self.attached => Truth::Attached,
            _ => Truth::Plain,
        }
    }

    /// `truths`: of the entries of the request.
    pub(crate) fn serve(&mut self, request: &Request, truths: &[Truth], rng: &mut Rng) -> Fate {
        let params = &request.params;
        if !self.bulk_get {
            return failed(status(404));
        }
        if params.is_stream() && !self.multipart {
            return failed(status(406));
        }
        if truths.len() > self.most_entries {
            return failed(status(413));
        }
        if truths.contains(&Truth::Bad) {
            return failed(status(*rng.pick(&[400, 403, 502, 500])));
        }
        let mut answers: Vec<_> = truths
            .iter()
            .map(|truth| match truth {
                Truth::Gone => Answer::Missing,
                Truth::Updated if !params.latest => Answer::Missing,
                Truth::Attached => Answer::Found {
                    attached: Some(if params.attachments { 0 } else { 5_000 }),
                },
                Truth::Unreadable | Truth::Bad => Answer::Error,
                Truth::Plain | Truth::Updated => Answer::Found { attached: None },
            })
            .collect();
        if self.budget == 0 || !rng.percent(self.trouble) {
            return Fate::Answers(answers, None);
        }
        self.budget -= 1;
        match rng.below(8) {
            0 => return Fate::Silence,
            1 => return failed(status(*rng.pick(&[500, 502, 503, 429]))),
            2 | 3 => return failed(Failure::new(FailureKind::Network, "reset")),
            4 => return failed(Failure::new(FailureKind::BadJson, "a page")),
            5 if params.attachments && !answers.is_empty() => {
                let at = rng.below(answers.len() as u64) as usize;
                answers[at] = Answer::Attachment;
                return Fate::Answers(answers, None);
            }
            _ => {}
        }
        answers.truncate(rng.below(answers.len() as u64 + 1) as usize);
        let kind = *rng.pick(&[FailureKind::Network, FailureKind::Attachment]);
        Fate::Answers(answers, Some(Failure::new(kind, "broke off")))
    }
}

fn failed(failure: Failure) -> Fate {
    Fate::Answers(Vec::new(), Some(failure))
}

fn status(status: u16) -> Failure {
    Failure {
        status,
        ..Failure::new(FailureKind::Status, "no")
    }
}
