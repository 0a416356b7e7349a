// `revsLimit`: shorter histories. PouchDB takes 10 ms to merge a document with 1,000 revisions, and
// next to nothing for 20 of them.
import { ancestorsOf } from '../attachments/resolver.js';
import { readRevisionTree } from '../protocol/revisions.js';

/**
 * Cuts the histories of documents to their newest revisions. The newest one that the target holds
 * stays in any case: without it, the document would become a conflict of itself.
 * @param {any} handle of the target
 * @param {any[]} docs
 * @param {number} limit revisions
 */
export async function cutHistories(handle, docs, limit) {
  await Promise.all(
    docs.map(async (doc) => {
      const { ids } = doc._revisions;
      if (ids.length <= limit) return;
      const held = await readRevisionTree(handle, doc._id);
      const newest = ancestorsOf(doc).findIndex((rev) => held.has(rev));
      doc._revisions = { ...doc._revisions, ids: ids.slice(0, Math.max(limit, newest + 1)) };
    }),
  );
}
