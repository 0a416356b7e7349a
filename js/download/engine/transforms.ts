// Passes the engine's documents through the wrappers of `bulkGet`, such as those of transform-pouch.
import type { Method, PouchInstance } from '../../pouchdb/internals.js';
import { bulkGetWithHistories, isWrapped, withoutWrappers } from '../../pouchdb/wrappers.js';
import { docsOf } from '../../protocol/bulk-get.js';
import { revisionKey, revisionOf } from '../../protocol/revisions.js';
import type { Doc } from '../../protocol/types.js';

/** Returns the documents that the wrappers produce. */
export async function applyBulkGetWrappers(source: PouchInstance, docs: Doc[]): Promise<Doc[]> {
  if (docs.length === 0 || !isWrapped(source, 'bulkGet')) return docs;
  const query = { docs: docs.map(revisionOf), revs: true, latest: true };
  const docsByRevision = new Map(docs.map((doc) => [revisionKey(revisionOf(doc)), doc]));
  // A wrapper may change which revisions are requested.
  const respond: Method<'bulkGet'> = async (wrappedQuery) => {
    const found = wrappedQuery.docs.flatMap(
      ({ id, rev = '' }) => docsByRevision.get(revisionKey({ id, rev })) ?? [],
    );
    if (found.length < wrappedQuery.docs.length) {
      return withoutWrappers(source, 'bulkGet')(wrappedQuery);
    }
    return { results: found.map((doc) => ({ id: doc._id, docs: [{ ok: doc }] })) };
  };
  const results = await bulkGetWithHistories(source, query, respond);
  return results.flatMap((result) => docsOf(result.docs));
}
