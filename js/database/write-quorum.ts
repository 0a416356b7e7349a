// A cluster node that cannot reach the others still accepts writes, and then holds their only copy.
// It responds with 202 instead of 201, but in CouchDB 3.3 not to writes with `new_edits: false`.
// See https://docs.couchdb.org/en/stable/cluster/theory.html
import { isThrottled, mayBeOutage } from '../http/retry-policy.js';
import { withRetries } from '../http/retry.js';
import type { Database } from './database.js';
import type { HttpDatabase } from './http-database.js';

/** Deleting a `_local` document that does not exist needs a quorum, and changes nothing. */
const PROBE_BODY = JSON.stringify({ docs: [{ _id: '_local/fast-sync-quorum', _deleted: true }] });

/** Probes are sent in parallel, so that a load balancer spreads them over its nodes. */
const PROBES_PER_REPLICA = 2;

/**
 * Sends writes, and returns false if the status of one is 202. A server that rejects them does not
 * reveal a missing quorum.
 *
 * @param signal - Ends retries.
 * @throws if a request keeps failing in a way that may be temporary.
 */
export async function hasWriteQuorum(database: Database, signal: AbortSignal): Promise<boolean> {
  const server = database.server;
  if (!server) return true;
  const info = await server.info().catch(server.log.ignoreFailureOf('Counting the replicas'));
  const replicaCount = info?.cluster?.n ?? 1;
  const probeCount = replicaCount > 1 ? replicaCount * PROBES_PER_REPLICA : 1;
  const missesBefore = server.quorumMissCount;
  await Promise.all(Array.from({ length: probeCount }, () => probe(server, signal)));
  return server.quorumMissCount === missesBefore;
}

async function probe(database: HttpDatabase, signal: AbortSignal): Promise<void> {
  const { log, outages } = database;
  const request = { operation: 'Checking the write quorum' };
  const send = () => database.postJson('_bulk_docs', PROBE_BODY, request);
  try {
    await withRetries(send, { signal, log, outages });
  } catch (error) {
    if (mayBeOutage(error) || isThrottled(error)) throw error;
  }
}
