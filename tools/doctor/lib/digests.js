// What a database holds, in a line for each document: all leaves, deleted ones too,
// with body, history and attachments. Equal lines are equal documents.
import { createHash } from 'node:crypto';

/** So many are read at once. */
const AT_ONCE = 50;

/** @param {any} db @param {AbortSignal} signal @returns {Promise<Map<string, string>>} by id */
export async function digests(db, signal) {
  const { results } = await db.changes({ style: 'all_docs' });
  /** @type {Map<string, string>} */
  const found = new Map();
  for (let at = 0; at < results.length; at += AT_ONCE) {
    signal.throwIfAborted();
    await Promise.all(
      results.slice(at, at + AT_ONCE).map(async (/** @type {any} */ { id, changes }) => {
        const revs = changes.map((/** @type {any} */ { rev }) => rev);
        const leaves = await db.get(id, {
          open_revs: [...revs].sort(),
          revs: true,
          attachments: true,
        });
        // The first in the feed is the winner.
        found.set(
          id,
          createHash('sha256')
            .update(JSON.stringify([revs[0], leaves], sorted))
            .digest('base64'),
        );
      }),
    );
  }
  return found;
}

/** The order of an object's fields is not kept everywhere. @param {string} _key @param {any} value */
function sorted(_key, value) {
  if (value === null || typeof value !== 'object' || Array.isArray(value)) return value;
  return Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)));
}
