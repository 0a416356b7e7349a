// Finds out whether a server has a write quorum again, so that its confirmations can be recorded.
import type { RemoteDatabase } from '../../databases/database.ts';
import { isThrottled, mayBeOutage } from '../../http/error-classes.ts';

/** Deleting a `_local` document that does not exist needs a quorum, and changes nothing. */
const PROBE_DOCS = [{ _id: '_local/fast-sync-quorum', _deleted: true }];

/** Probes are sent in parallel, so that a load balancer spreads them over its nodes. */
const PROBES_PER_REPLICA = 2;

/**
 * Sends writes, and returns false if the status of one is 202. A server that rejects them does not
 * reveal a missing quorum.
 *
 * A cluster node that cannot reach the others still accepts writes, and then holds their only copy.
 * It responds with 202 instead of 201, but in CouchDB 3.3 not to writes with `new_edits: false`.
 * See https://docs.couchdb.org/en/stable/cluster/theory.html
 *
 * @param signal - Ends retries.
 * @throws if a request keeps failing in a way that may be temporary.
 */
export async function hasWriteQuorum(
  database: RemoteDatabase,
  signal: AbortSignal,
): Promise<boolean> {
  const info = await database.info().catch(database.log.ignoreFailureOf('Counting the replicas'));
  const replicaCount = info?.cluster?.n ?? 1;
  const probeCount = replicaCount > 1 ? replicaCount * PROBES_PER_REPLICA : 1;
  const missesBefore = database.quorumMissCount;
  await Promise.all(Array.from({ length: probeCount }, () => probe(database, signal)));
  return database.quorumMissCount === missesBefore;
}

async function probe(database: RemoteDatabase, signal: AbortSignal): Promise<void> {
  const send = () => database.probeQuorum(PROBE_DOCS);
  try {
    await database.withRepeats(send, { kind: 'upload', signal });
  } catch (error) {
    if (mayBeOutage(error) || isThrottled(error)) throw error;
  }
}
