//! Which entries go into the next request, together: the first that waits, and those
//! behind it that can be asked for in the same way, as many as are worth it and fit
//! into the memory.

use super::Planner;
use super::queue::FetchMode;

/// How many bytes a stream of attachments aims at; a document is never divided.
const STREAM_BYTES: u64 = 4_000_000;
/// Most documents of a stream.
const STREAM_DOCS: usize = 200;

impl Planner {
    /// The entries, and the bytes that they are expected to have.
    pub(super) fn next_batch(&self, room: usize, now: u64) -> Option<(Vec<u32>, u64)> {
        let due = self
            .queue
            .iter()
            .filter(|(_, revision)| revision.is_due(now));
        let (start, first) = due.clone().next()?;
        let alike = due.filter(|(_, revision)| revision.is_like(first));
        let (worth, aim) = match first.depth {
            FetchMode::WithAttachments => (
                STREAM_DOCS,
                STREAM_BYTES.min(self.batch_sizer.bandwidth as u64),
            ),
            _ => (
                self.batch_sizer.slice(alike.clone().count(), room),
                u64::MAX,
            ),
        };
        let mut most = worth.min(self.batch_sizer.most(self.in_flight.len()));
        // Leaves that answer for another revision can only be told apart alone.
        if first.by_leaves {
            most = 1;
        }
        // Nothing can be taken before it came.
        let is_next = self.queue.iter().next().map(|(entry, _)| entry) == Some(start);
        let spare = self.spare(is_next);
        let (mut revisions, mut bytes) = (Vec::new(), 0);
        for (entry, revision) in alike {
            let known = (revision.bytes > 0).then_some(revision.bytes);
            let sum = bytes + known.unwrap_or_else(|| self.batch_sizer.estimate(1));
            let fits = match revisions.is_empty() {
                true => sum <= spare || is_next && spare > 0,
                false => sum <= spare.min(aim),
            };
            if !fits || revisions.len() >= most {
                break;
            }
            revisions.push(entry);
            bytes = sum;
        }
        (!revisions.is_empty()).then_some((revisions, bytes))
    }

    /// Room in the memory. Where documents behind it have filled that, what is next in line
    /// comes all the same, with those that follow: not one at a time.
    fn spare(&self, is_next: bool) -> u64 {
        let bound = self.config.max_buffer_bytes;
        let spare = bound.saturating_sub(self.buffered_bytes());
        match spare < bound / 4 {
            true if self.in_flight.is_empty() && is_next => bound / 2,
            true => 0,
            false => spare,
        }
    }
}
