// One sentence about where a replication's time went.

/** Less time than this (ms) needs no explanation. */
const SHORT = 50;

/**
 * Waiting and writing overlap, so only the longer of the two is named, as a share of the whole. Requests overlap as well:
 * their sum may exceed it.
 * @param {{ docsWritten: number, ms: { total: number, feed: number, documents: number, diff: number, write: number } }} stats
 * @param {string} [nothing] what to say if there was nothing to do
 * @returns {string}
 */
export function explain(
  { docsWritten, ms: { total, feed, documents, diff, write } },
  nothing = 'There was nothing to replicate.',
) {
  if (total < SHORT) return docsWritten ? 'It was too short to explain.' : nothing;
  const waited = Math.min(total - Math.min(write, total), feed + documents + diff);
  const share = (/** @type {number} */ part) => `${Math.round((100 * part) / total)}%`;
  if (write >= waited && write > total / 4)
    return `${share(Math.min(write, total))} of the time was spent writing to the target.`;
  if (waited > total / 4) {
    const [most] = /** @type {[string, number][]} */ ([
      ['the server', documents],
      ['the changes feed', feed],
      ['revisions to be compared', diff],
    ]).sort((a, b) => b[1] - a[1]);
    return `${share(waited)} of the time was spent waiting for ${most[0]}.`;
  }
  return docsWritten
    ? 'Neither the server nor the target took most of the time: the replication was idle, or this process was busy with other things.'
    : nothing;
}
