//! What is taken, in the order wanted, and when it is worth that. Knows nothing of the
//! requests that brought it.

use super::Planner;
use super::wants::State;
use crate::error::Failure;

/// Entries that are worth a write, though more are to come: it goes on while the rest
/// arrives.
const WORTH: usize = 200;
/// The same of the very first: somebody waits to see anything.
const FIRST_WORTH: usize = 50;
/// On a slow line, what comes in this many ms is worth one.
const WORTH_MS: f64 = 500.0;

/// Entries that were taken.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Takes {
    /// How many, from the first that was not taken before.
    pub count: u32,
    /// Of them, those that the source has no more.
    pub gone: Vec<u32>,
    /// Of them, those that are left to the host's fallback.
    pub failed: Vec<u32>,
}

/// What came of asking for some.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Taken {
    /// Here they are.
    Some(Takes),
    /// Not yet.
    Pending,
    /// The source rejected the credentials.
    Failed(Failure),
}

impl Planner {
    /// The next entries, `most` at most; `all`: when they are all there, or as many as the
    /// memory holds. To be asked after [`poll_request`](Self::poll_request) had none.
    pub fn take(&mut self, most: usize, all: bool) -> Taken {
        let half = self.config.max_buffer_bytes / 2;
        let (mut count, mut bytes, mut full) = (0, 0, false);
        for (_, want) in self.wants.iter().take(most) {
            let own = if want.state == State::Ready {
                want.bytes
            } else {
                0
            };
            full = count > 0 && bytes + own > half;
            if full || !want.is_settled() {
                break;
            }
            count += 1;
            bytes += own;
        }
        let refusal = self.refusal.as_ref();
        if count == 0 {
            return refusal.cloned().map_or(Taken::Pending, Taken::Failed);
        }
        // Nothing more comes before some of it is taken, or not soon.
        let rests = self.flights.is_empty() && (!all || self.poll_timeout().is_none());
        let worth = !all && count >= self.worth();
        let whole = count == most.min(self.wants.iter().count());
        if !(full || rests || worth || whole || refusal.is_some()) {
            return Taken::Pending;
        }
        Taken::Some(self.pop(count))
    }

    fn pop(&mut self, count: usize) -> Takes {
        let mut takes = Takes::default();
        for (entry, want) in std::iter::from_fn(|| self.wants.pop()).take(count) {
            match want.state {
                State::Gone => takes.gone.push(entry),
                State::Failed => takes.failed.push(entry),
                _ => {}
            }
            takes.count += 1;
        }
        self.stats.gone += takes.gone.len() as u64;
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
        match self.line.is_slow() {
            true => worth.min(self.sizes.fitting(self.line.carries(WORTH_MS)).max(1)),
            false => worth,
        }
    }
}
