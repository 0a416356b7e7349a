// Implements `fastSync.explain()`, which says in one sentence where a replication's time went.
import type { Stats } from '../public-types.js';

/** A replication that is shorter than this has no meaningful bottleneck. */
const MIN_EXPLAINED_MS = 50;

/** A stage is only named if it took more than this share of the time. */
const MIN_SHARE = 0.25;

/**
 * Waiting and writing overlap, so only the longer of the two is named.
 *
 * @param emptyMessage - Is returned if there was nothing to replicate.
 */
export function explain(
  { docsWritten, ms }: Pick<Stats, 'docsWritten' | 'ms'>,
  emptyMessage = 'There was nothing to replicate.',
): string {
  if (ms.total < MIN_EXPLAINED_MS)
    return docsWritten ? 'It was too short to explain.' : emptyMessage;
  const writeMs = Math.min(ms.write, ms.total);
  // Requests overlap each other too, so their sum can exceed the total.
  const waitMs = Math.min(ms.total - writeMs, ms.feed + ms.documents + ms.diff);
  const percentOf = (partMs: number) => `${Math.round((100 * partMs) / ms.total)}%`;

  if (writeMs >= waitMs && writeMs > ms.total * MIN_SHARE) {
    return `${percentOf(writeMs)} of the time was spent writing to the target.`;
  }
  if (waitMs > ms.total * MIN_SHARE) {
    return `${percentOf(waitMs)} of the time was spent waiting for ${longestWait(ms)}.`;
  }
  if (!docsWritten) return emptyMessage;
  return (
    'Neither the server nor the target took most of the time: the replication was idle, ' +
    'or this process was busy with other things.'
  );
}

function longestWait({ documents, feed, diff }: Stats['ms']): string {
  if (documents >= feed && documents >= diff) return 'the server';
  return feed >= diff ? 'the changes feed' : 'revisions to be compared';
}
