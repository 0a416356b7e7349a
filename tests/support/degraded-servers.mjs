// Servers and databases with one thing wrong each, for the tests of `diagnose`. What is wrong is a delay, a refusal or
// a closed connection around the scripted server's own answers.

import { setTimeout as sleep } from 'node:timers/promises';
import { faults } from './fake-couchdb/index.mjs';
import { decodeSeq } from './fake-couchdb/seq.mjs';
import { makeReplicatedDoc, makeRev } from './fixtures.mjs';

/** @typedef {import('./fake-couchdb/index.mjs').FakeCouchDB} FakeCouchDB */

/**
 * Nodes that are apart: a read of a quorum waits for another one, and `latest=true` for all.
 * @param {FakeCouchDB} couch @param {number} apart ms between two nodes
 */
export function simulateCluster(couch, apart) {
  couch.db('db').onRequest = async ({ method, path, query }) => {
    const isQuorum = path.endsWith('/_bulk_get')
      ? query.r !== '1' || query.latest === 'true'
      : /\/_local\//.test(path);
    if (isQuorum || (method === 'PUT' && path !== '/db')) await sleep(apart);
  };
}

/** A filter function that takes its time for every document. @param {FakeCouchDB} couch @param {number} each ms */
export function addSlowFilter(couch, each) {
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
    const left = [...db.docs.values()].filter(({ seq, shard }) => seq > since[shard]).length;
    // `all` has its page full with the first that it looks at; `mine` lets nothing pass.
    await sleep(each * (query.filter === 'app/all' ? Math.min(Number(query.limit), left) : left));
  };
}

/** At most so many `_bulk_get` in a second; the others are answered 429. @param {FakeCouchDB} couch @param {number} perSecond */
export function addRateLimit(couch, perSecond) {
  /** @type {number[]} */
  let served = [];
  couch.faults.add({
    times: Infinity,
    when: ({ path }) => {
      if (!path.endsWith('/_bulk_get')) return false;
      const now = performance.now();
      served = served.filter((at) => now - at < 1000);
      if (served.length >= perSecond) return true;
      served.push(now);
      return false;
    },
    action: faults.status(
      429,
      { error: 'too_many_requests', reason: 'injected' },
      { 'Retry-After': '1' },
    ),
  });
}

/** Every answer is the last of its connection. @param {FakeCouchDB} couch */
export function disableKeepAlive(couch) {
  couch.faults.add({
    times: Infinity,
    when: () => true,
    action: { name: 'close', after: (answer) => ({ ...answer, close: true }) },
  });
}

/** A local database that takes its time. @param {any} db @param {number} each ms a document */
export function delayWrites(db, each) {
  const { bulkDocs } = db;
  db.bulkDocs = async (/** @type {any} */ docs, /** @type {any[]} */ ...rest) => {
    await sleep(each * (docs.docs ?? docs).length);
    return bulkDocs.call(db, docs, ...rest);
  };
  return db;
}

/** Documents that were edited that often. @param {number} count @param {number} revisions */
export function makeEditedDocs(count, revisions) {
  return Array.from({ length: count }, (_, at) =>
    makeReplicatedDoc(
      `edited-${at}`,
      Array.from({ length: revisions }, (_revision, back) => makeRev(revisions - back, `${at}`)),
      { text: 'much edited' },
    ),
  );
}

/** @param {number} count */
export function makeTombstones(count) {
  return Array.from({ length: count }, (_, at) =>
    makeReplicatedDoc(`gone-${at}`, [makeRev(2, `${at}`), makeRev(1, `${at}`)], { _deleted: true }),
  );
}
