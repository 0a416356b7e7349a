// Implements the `revsLimit` option. PouchDB takes about 10 ms to merge a history of 1,000
// revisions, and less than 1 ms for one of 20.
import type { PouchDatabase } from '../database/pouch-database.js';
import { historyOf } from '../protocol/revisions.js';
import type { Doc } from '../protocol/types.js';

/**
 * Shortens each history to its newest `limit` revisions, in place. A history always keeps the
 * newest revision that the target has, because the document would otherwise conflict with its own
 * ancestor.
 */
export async function stemRevisions(
  target: PouchDatabase,
  docs: Doc[],
  limit: number,
): Promise<void> {
  await Promise.all(
    docs.map(async (doc) => {
      const revisions = doc._revisions;
      if (!revisions || revisions.ids.length <= limit) return;
      const targetRevisions = await target.readRevisionTree(doc._id);
      const sharedIndex = historyOf(doc).findIndex((rev) => targetRevisions.has(rev));
      doc._revisions = {
        ...revisions,
        ids: revisions.ids.slice(0, Math.max(limit, sharedIndex + 1)),
      };
    }),
  );
}
