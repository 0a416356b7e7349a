// A cluster node that cannot reach the others still accepts writes, and then holds their only copy.
// It responds with 202 instead of 201, but in CouchDB 3.3 not to writes with `new_edits: false`.
// See https://docs.couchdb.org/en/stable/cluster/theory.html
import { isThrottled, mayBeOutage } from '../http/retry-policy.js';
import { withRetries } from '../http/retry.js';
import type { Database } from './database.js';

/** Deleting a `_local` document that does not exist needs a quorum, and changes nothing. */
const PROBE_BODY = JSON.stringify({ docs: [{ _id: '_local/fast-sync-quorum', _deleted: true }] });

/** Returns the number of responses with status 202 so far. */
export function countQuorumMisses(database: Database): number {
  return database.isHttp ? database.quorumMissCount : 0;
}

/**
 * Sends a write, and returns false if its status is 202. A server that rejects the request does not
 * reveal a missing quorum.
 *
 * @param signal - Ends retries.
 * @throws if the request keeps failing in a way that may be temporary.
 */
export async function hasWriteQuorum(database: Database, signal: AbortSignal): Promise<boolean> {
  if (!database.isHttp) return true;
  const missesBefore = database.quorumMissCount;
  const request = { operation: 'Checking the write quorum', kind: 'other' } as const;
  await withRetries(() => database.postJson('_bulk_docs', PROBE_BODY, request), {
    signal,
    log: database.log,
    outages: database.outages,
  }).catch((error: unknown) => {
    if (mayBeOutage(error) || isThrottled(error)) throw error;
  });
  return database.quorumMissCount === missesBefore;
}
