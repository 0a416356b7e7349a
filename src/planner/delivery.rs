//! What is taken, in the order wanted, and when it is worth that. Knows nothing of the
//! requests that brought it.

use super::Planner;
use super::queue::RevisionState;
use crate::error::FetchError;

/// Entries that are worth a write, though more are to come: it goes on while the rest
/// arrives.
const WORTH: usize = 200;
/// The same of the very first: somebody waits to see anything.
const FIRST_WORTH: usize = 50;
/// On a slow line, what comes in this many ms is worth one.
const WORTH_MS: f64 = 500.0;

/// Entries that were taken.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CompletedBatch {
    /// How many, from the first that was not taken before.
    pub count: u32,
    /// Of them, those that the source has no more.
    pub missing: Vec<u32>,
    /// Of them, those that are left to the host's fallback.
    pub failed: Vec<u32>,
}

/// What came of asking for some.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Taken {
    /// Here they are.
    Some(CompletedBatch),
    /// Not yet.
    Pending,
    /// The source rejected the credentials.
    Failed(FetchError),
}

impl Planner {
    /// The next entries, `most` at most; `all`: when they are all there, or as many as the
    /// memory holds. To be asked after [`poll_request`](Self::poll_request) had none.
    pub fn poll_batch(&mut self, most: usize, all: bool) -> Taken {
        let half = self.config.max_buffer_bytes / 2;
        let (mut count, mut bytes, mut full) = (0, 0, false);
        for (_, revision) in self.queue.iter().take(most) {
            let own = if revision.state == RevisionState::Ready {
                revision.bytes
            } else {
                0
            };
            full = count > 0 && bytes + own > half;
            if full || !revision.is_settled() {
                break;
            }
            count += 1;
            bytes += own;
        }
        let auth_error = self.auth_error.as_ref();
        if count == 0 {
            return auth_error.cloned().map_or(Taken::Pending, Taken::Failed);
        }
        // Nothing more comes before some of it is taken, or not soon.
        let rests = self.in_flight.is_empty() && (!all || self.poll_timeout().is_none());
        let worth = !all && count >= self.worth();
        let whole = count == most.min(self.queue.iter().count());
        if !(full || rests || worth || whole || auth_error.is_some()) {
            return Taken::Pending;
        }
        Taken::Some(self.pop(count))
    }

    fn pop(&mut self, count: usize) -> CompletedBatch {
        let mut takes = CompletedBatch::default();
        for (entry, revision) in std::iter::from_fn(|| self.queue.pop()).take(count) {
            match revision.state {
                RevisionState::Missing => takes.missing.push(entry),
                RevisionState::Failed => takes.failed.push(entry),
                _ => {}
            }
            takes.count += 1;
        }
        self.stats.missing += takes.missing.len() as u64;
        self.stats.taken += u64::from(takes.count);
        takes
    }

    /// How many are worth a write.
    fn worth(&self) -> usize {
        let worth = if self.stats.taken == 0 {
            FIRST_WORTH
        } else {
            WORTH
        };
        match self.bandwidth.is_slow() {
            true => worth.min(
                self.batch_sizer
                    .fitting(self.bandwidth.bytes_within(WORTH_MS))
                    .max(1),
            ),
            false => worth,
        }
    }
}
