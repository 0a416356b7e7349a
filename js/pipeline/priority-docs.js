// `first`: a few documents before all others, for a device that has none yet. Somebody who opens a
// note app there wants to see what was edited last, and not wait for the rest.
import { asRows, changesOptions, entriesOf, filterOf, path, request } from '../protocol/changes.js';
import { Documents } from '../fetcher/document-fetcher.js';
import { allOf } from './diff-shortcuts.js';

/** @typedef {{ limit?: number, doc_ids?: string[], selector?: any }} First */

/**
 * Fetches and writes them. The checkpoint is not moved by them.
 * @param {import('./pipeline.js').Place} place
 * @param {{ target: import('./writer.js').Target, reads: import('../http/adaptive-batcher.js').Divider }} parts
 * @param {First} first
 * @param {AbortSignal} signal
 * @param {(rows: any[]) => Promise<any>} confirm notes that the server has these, before they are written
 * @returns {Promise<Set<string>>} the revisions that were written, as `id rev`
 */
export async function fetchFirst(place, { target, reads }, { limit, ...filter }, signal, confirm) {
  const { doc_ids, selector } = filter;
  const remote = /** @type {import('../database/http-database.js').Remote} */ (place.source);
  const own = { ...changesOptions(place.options), heartbeat: undefined };
  // A server takes one filter, and what the replication leaves out must not come this way.
  const isFiltered = request(own).filtered;
  if (!remote.isUnmodified('changes') || (isFiltered && (doc_ids || selector))) return new Set();
  // Nobody waits for deletions: they come with all others.
  const living = { selector: { ...selector, _deleted: { $exists: false } } };
  /** @param {any} by @param {number} [most] */
  const read = async (by, most) => {
    const { query, body } = request({ ...own, ...by });
    // Backwards from the newest change. The shards of a database are mixed as they come.
    const feed = most ? path(`${query}&descending=true`, 0, most, 0) : path(query, 0, 1_000_000, 0);
    const raw = {
      accept: 'application/json',
      ...(body !== null && { 'content-type': 'application/json' }),
    };
    const how = { doing: 'Reading the changes', what: 'feed' };
    const { results } = await remote.request(
      feed,
      { raw, ...(body !== null && { method: 'POST', body }) },
      how,
    );
    return results
      .filter(filterOf(place.options))
      .filter((/** @type {any} */ { deleted }) => !deleted);
  };
  const found = await read(doc_ids ? { doc_ids } : isFiltered ? {} : living, limit);
  // A selector leaves out the other leaves of a document.
  const rows = selector
    ? await read({ doc_ids: found.map((/** @type {any} */ { id }) => id) })
    : found;
  if (signal.aborted) return new Set();
  const documents = new Documents(place, reads, { targetEmpty: true });
  signal.addEventListener('abort', () => documents.stop());
  const written = new Set();
  const noted = confirm(rows);
  try {
    const asked = await documents.want(entriesOf(allOf(rows)));
    await noted;
    while (asked.left > 0 && !signal.aborted) {
      const { docs } = await documents.take(asked, false);
      // The source may have sent later revisions than its feed named.
      await confirm(asRows(docs));
      const { docs: done, results: refused } = await target.write(docs, {
        signal,
        complete: async () => false,
      });
      if (refused.length === 0) for (const { _id, _rev } of done) written.add(`${_id} ${_rev}`);
    }
  } finally {
    documents.stop();
  }
  return written;
}
