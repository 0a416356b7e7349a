//! Documents that came: what is measured, ready, or asked for another way.

use super::Planner;
use super::wants::{Depth, State};
use crate::error::{Failure, FailureKind};
use crate::request::{Answer, RequestId};

impl Planner {
    /// Answers came for as many entries, in the order asked. Others may follow.
    pub fn handle_docs(&mut self, id: RequestId, answers: &[Answer], now: u64) {
        let Some(flight) = self.flight(id) else {
            return;
        };
        let all = flight.entries.len();
        let rest = flight.entries.split_off(answers.len().min(all));
        flight.bytes = flight.bytes * rest.len() as u64 / all.max(1) as u64;
        let entries = std::mem::replace(&mut flight.entries, rest);
        let bytes = std::mem::take(&mut flight.received);
        let is_found = |answer: &&Answer| matches!(answer, Answer::Found { .. });
        let found = answers.iter().filter(is_found).count();
        flight.came.0 += found;
        flight.came.1 += bytes;
        if entries.is_empty() {
            return;
        }
        if found > 0 {
            self.answered_at = now;
            self.consecutive_failures = 0;
        }
        self.reseed();
        let each = bytes / found.max(1) as u64;
        for (entry, &answer) in entries.into_iter().zip(answers) {
            self.answer(entry, answer, each, now);
        }
        self.stats.peak_buffer_bytes = self.stats.peak_buffer_bytes.max(self.buffered());
    }

    /// An answer ended.
    pub fn handle_docs_end(&mut self, id: RequestId, now: u64) {
        if self
            .flight(id)
            .is_some_and(|flight| !flight.entries.is_empty())
        {
            let failure = Failure::new(FailureKind::BadShape, "fewer results than asked for");
            return self.handle_failure(id, failure, now);
        }
        let Some(flight) = self.land(id, now) else {
            return;
        };
        self.pace.succeeded();
        self.sizes.grow();
        let (docs, bytes) = flight.came;
        if flight.params.is_stream() && docs > 0 {
            self.streams.worked();
        }
        // A stream's documents were sized before it was asked for.
        if !flight.params.attachments {
            let took = now.saturating_sub(flight.sent_at);
            self.sizes.measured(docs, bytes, took);
        }
    }

    fn answer(&mut self, entry: u32, answer: Answer, bytes: u64, now: u64) {
        let want = &mut self.wants[entry];
        want.state = State::Waiting;
        match answer {
            Answer::Found {
                attached: Some(left_out),
            } if want.depth != Depth::Attached => {
                want.by_leaves = want.depth == Depth::Latest;
                want.depth = Depth::Attached;
                want.bytes = bytes + left_out;
            }
            Answer::Found { .. } => {
                let bytes = bytes.max(want.bytes);
                self.wants.ready(entry, bytes);
            }
            Answer::Missing if want.depth == Depth::Latest => want.state = State::Gone,
            Answer::Missing => {
                // The document came, its stream does not: do not ask for both in turns forever.
                if want.depth == Depth::Attached {
                    want.tries += 1;
                }
                want.depth = Depth::Latest;
            }
            Answer::Attachment => want.state = State::Failed,
            Answer::Error => {
                want.tries += 1;
                let tries = want.tries;
                self.wants[entry].not_before = now + self.wait(tries);
            }
        }
    }
}
