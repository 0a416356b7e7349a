// Simulates common causes of slow replication, for the tests and benchmarks of `diagnose`. Each
// function introduces one problem on the fake server, in a local database or in the documents.

import { setTimeout as sleep } from 'node:timers/promises';
import { faults } from '../../tools/servers/fake-couchdb/index.mjs';
import { decodeSeq } from '../../tools/servers/fake-couchdb/seq.mjs';
import { makeReplicatedDoc, makeRev } from './fixtures.mjs';

/** @import { FakeCouchDB } from '../../tools/servers/fake-couchdb/index.mjs' */

/**
 * Simulates a cluster with latency between its nodes, by delaying the requests to `db` that involve
 * more than one node. A quorum read waits for a second node, and `latest=true` waits for all.
 *
 * @param {FakeCouchDB} couch
 * @param {number} nodeLatencyMs
 */
export function simulateCluster(couch, nodeLatencyMs) {
  couch.db('db').onRequest = async ({ method, path, query }) => {
    const needsQuorum = path.endsWith('/_bulk_get')
      ? query.r !== '1' || query.latest === 'true'
      : path.includes('/_local/');
    const isDocumentWrite = method === 'PUT' && path !== '/db';
    if (needsQuorum || isDocumentWrite) await sleep(nodeLatencyMs);
  };
}

/**
 * Makes `db` report three replicas, as a database in a cluster does.
 *
 * @param {FakeCouchDB} couch
 */
export function reportReplicas(couch) {
  couch.db('db').replicaCount = 3;
}

/**
 * Simulates a load balancer that sends requests for the feed to three distant nodes in turn. A
 * request that continues from a sequence is only fast on the first of them.
 *
 * @param {FakeCouchDB} couch
 * @param {number} msPerRow What a row costs on the other two.
 */
export function simulateRoundRobin(couch, msPerRow) {
  reportReplicas(couch);
  let requestCount = 0;
  couch.db('db').onRequest = async ({ path, query }) => {
    if (!path.endsWith('/_changes')) return;
    const isOtherNode = requestCount++ % 3 > 0;
    const hasSequence = (query.since ?? '0') !== '0';
    if (isOtherNode && hasSequence) await sleep(Number(query.limit) * msPerRow);
  };
}

/**
 * Adds the filter functions `app/all` and `app/mine` to `db`, and delays filtered `_changes`
 * requests by the time that a slow function would take.
 *
 * @param {FakeCouchDB} couch
 * @param {number} msPerDoc
 */
export function addSlowFilter(couch, msPerDoc) {
  const db = couch.db('db');
  db.bulkDocs([
    {
      _id: '_design/app',
      filters: { mine: 'function (doc) { return doc.mine; }', all: 'function () { return true; }' },
    },
  ]);
  db.onRequest = async ({ path, query }) => {
    if (!path.endsWith('/_changes') || !query.filter) return;
    const since = decodeSeq(query.since ?? '0', db.uuid, db.seqs.length);
    const changeCount = [...db.docs.values()].filter(({ seq, shard }) => seq > since[shard]).length;
    // `app/all` stops after `limit` documents. `app/mine` matches none, so it scans the entire
    // feed.
    const scannedCount =
      query.filter === 'app/all' ? Math.min(Number(query.limit), changeCount) : changeCount;
    await sleep(msPerDoc * scannedCount);
  };
}

/**
 * Limits the rate of `_bulk_get` requests. Requests over the limit are rejected with 429.
 *
 * @param {FakeCouchDB} couch
 * @param {number} maxRequestsPerSecond
 */
export function addRateLimit(couch, maxRequestsPerSecond) {
  /** @type {number[]} */
  let recentRequestTimes = [];
  couch.faults.add({
    times: Infinity,
    when: ({ path }) => {
      if (!path.endsWith('/_bulk_get')) return false;
      const now = performance.now();
      recentRequestTimes = recentRequestTimes.filter((time) => now - time < 1000);
      if (recentRequestTimes.length >= maxRequestsPerSecond) return true;
      recentRequestTimes.push(now);
      return false;
    },
    action: faults.status(
      429,
      { error: 'too_many_requests', reason: 'injected' },
      { 'Retry-After': '1' },
    ),
  });
}

/**
 * Makes the server close the connection after every response.
 *
 * @param {FakeCouchDB} couch
 */
export function disableKeepAlive(couch) {
  couch.faults.add({
    times: Infinity,
    when: () => true,
    action: { name: 'close', after: (response) => ({ ...response, close: true }) },
  });
}

/**
 * Slows down `bulkDocs()` on a local database.
 *
 * @param {any} db A PouchDB instance. It is modified and returned.
 * @param {number} msPerDoc
 */
export function delayWrites(db, msPerDoc) {
  const { bulkDocs } = db;
  db.bulkDocs = async (request, ...otherArgs) => {
    const docs = request.docs ?? request;
    await sleep(msPerDoc * docs.length);
    return bulkDocs.call(db, request, ...otherArgs);
  };
  return db;
}

/**
 * Returns documents with revision histories, for writing with `new_edits: false`.
 *
 * @param {number} count
 * @param {number} revisionsPerDoc
 */
export function makeEditedDocs(count, revisionsPerDoc) {
  return Array.from({ length: count }, (_, index) =>
    makeReplicatedDoc(`edited-${index}`, makeHistory(revisionsPerDoc, index), {
      text: 'edited text',
    }),
  );
}

/**
 * Returns deleted documents, for writing with `new_edits: false`.
 *
 * @param {number} count
 */
export function makeTombstones(count) {
  return Array.from({ length: count }, (_, index) =>
    makeReplicatedDoc(`deleted-${index}`, makeHistory(2, index), { _deleted: true }),
  );
}

/**
 * Returns a linear history of revisions, newest first.
 *
 * @param {number} length
 * @param {number} seed
 */
function makeHistory(length, seed) {
  return Array.from({ length }, (_, index) => makeRev(length - index, String(seed)));
}
