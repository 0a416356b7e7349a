// Passes the engine's documents through the wrappers of `bulkGet`, such as those of transform-pouch.
import { revisionError } from '../../errors.js';
import type { Method, PouchInstance } from '../../pouchdb/internals.js';
import { bulkGetWithHistories, isWrapped, withoutWrappers } from '../../pouchdb/wrappers.js';
import { docsOf, matchByDocument } from '../../protocol/bulk-get.js';
import { revisionKey, revisionOf } from '../../protocol/revisions.js';
import type { Doc } from '../../protocol/types.js';
import type { StubResult } from '../types.js';

export type WrapperResult = Pick<StubResult, 'docs' | 'failed'>;

/** Returns the documents that the wrappers produce, and the errors that they report instead. */
export async function applyBulkGetWrappers(
  source: PouchInstance,
  docs: Doc[],
): Promise<WrapperResult> {
  if (docs.length === 0 || !isWrapped(source, 'bulkGet')) return { docs, failed: [] };
  const revisions = docs.map(revisionOf);
  const query = { docs: [...revisions], revs: true, latest: true };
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
  const outcomeOf = matchByDocument(results, revisions);
  const failed = revisions.flatMap((revision) => {
    const outcome = outcomeOf(revision);
    return outcome.type === 'error'
      ? { revision, error: revisionError(revision, outcome.error) }
      : [];
  });
  return { docs: results.flatMap((result) => docsOf(result.docs)), failed };
}
