//! Documents that came: what is measured, ready, or asked for another way.

use super::Planner;
use super::queue::{FetchMode, RevisionState};
use crate::error::{FetchError, FetchErrorKind};
use crate::request::{RequestId, RevisionResult};

impl Planner {
    /// Answers came for as many entries, in the order asked. Others may follow.
    pub fn handle_results(&mut self, id: RequestId, answers: &[RevisionResult], now: u64) {
        let Some(request) = self.request(id) else {
            return;
        };
        let all = request.revisions.len();
        let rest = request.revisions.split_off(answers.len().min(all));
        request.bytes = request.bytes * rest.len() as u64 / all.max(1) as u64;
        let revisions = std::mem::replace(&mut request.revisions, rest);
        let bytes = std::mem::take(&mut request.received);
        let is_found = |answer: &&RevisionResult| matches!(answer, RevisionResult::Found { .. });
        let found = answers.iter().filter(is_found).count();
        request.came.0 += found;
        request.came.1 += bytes;
        if revisions.is_empty() {
            return;
        }
        if found > 0 {
            self.answered_at = now;
            self.consecutive_failures = 0;
        }
        self.reseed();
        let each = bytes / found.max(1) as u64;
        for (entry, &answer) in revisions.into_iter().zip(answers) {
            self.answer(entry, answer, each, now);
        }
        self.stats.peak_buffer_bytes = self.stats.peak_buffer_bytes.max(self.buffered_bytes());
    }

    /// An answer ended.
    pub fn handle_response_end(&mut self, id: RequestId, now: u64) {
        if self
            .request(id)
            .is_some_and(|request| !request.revisions.is_empty())
        {
            let error = FetchError::new(FetchErrorKind::BadShape, "fewer results than asked for");
            return self.handle_failure(id, error, now);
        }
        let Some(request) = self.land(id, now) else {
            return;
        };
        self.congestion.on_success();
        self.batch_sizer.grow();
        let (docs, bytes) = request.came;
        if request.params.is_multipart() && docs > 0 {
            self.multipart.worked();
        }
        // A stream's documents were sized before it was asked for.
        if !request.params.attachments {
            let took = now.saturating_sub(request.sent_at);
            self.batch_sizer.measured(docs, bytes, took);
        }
    }

    fn answer(&mut self, entry: u32, answer: RevisionResult, bytes: u64, now: u64) {
        let revision = &mut self.queue[entry];
        revision.state = RevisionState::Waiting;
        match answer {
            RevisionResult::Found {
                attached: Some(left_out),
            } if revision.depth != FetchMode::WithAttachments => {
                revision.by_leaves = revision.depth == FetchMode::Latest;
                revision.depth = FetchMode::WithAttachments;
                revision.bytes = bytes + left_out;
            }
            RevisionResult::Found { .. } => {
                let bytes = bytes.max(revision.bytes);
                self.queue.ready(entry, bytes);
            }
            RevisionResult::Missing if revision.depth == FetchMode::Latest => {
                revision.state = RevisionState::Missing
            }
            RevisionResult::Missing => {
                // The document came, its stream does not: do not ask for both in turns forever.
                if revision.depth == FetchMode::WithAttachments {
                    revision.tries += 1;
                }
                revision.depth = FetchMode::Latest;
            }
            RevisionResult::Attachment => revision.state = RevisionState::Failed,
            RevisionResult::Error => {
                revision.tries += 1;
                let tries = revision.tries;
                self.queue[entry].not_before = now + self.wait(tries);
            }
        }
    }
}
