// `diagnose` against servers with one thing wrong each: it is what is named first, and nothing else is.
// The thresholds themselves are held in diagnose-conclusions.test.mjs.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { diagnose } from '../../tools/doctor/index.js';
import {
  simulateCluster,
  makeEditedDocs,
  disableKeepAlive,
  addRateLimit,
  addSlowFilter,
  delayWrites,
  makeTombstones,
} from '../support/degraded-servers.mjs';
import { faults } from '../support/fake-couchdb/index.mjs';
import { loadFreshPouchDB, createLocalDb } from '../support/pouchdb.mjs';
import { makeDocs, makeReplicatedDoc, makeRev, setupServer } from '../support/fixtures.mjs';
import '../support/virtual-time.mjs';

const PouchDB = loadFreshPouchDB();

/**
 * @param {import('node:test').TestContext} t
 * @param {Parameters<typeof setupServer>[1] & { ail?: (couch: any) => void, slow?: number, options?: any }} [options]
 */
async function diagnosed(t, { ail, slow = 0, options = {}, docs = 400, ...server } = {}) {
  const { couch, database, url } = await setupServer(t, server);
  database.bulkDocs(typeof docs === 'number' ? makeDocs(docs) : docs, {
    new_edits: typeof docs === 'number',
  });
  ail?.(couch);
  const diagnosis = await diagnose(remote(url), {
    scratch: delayWrites(createLocalDb(t, PouchDB), slow),
    ...options,
  });
  return { diagnosis, couch, found: diagnosis.findings.map(({ id }) => id) };
}

/** @param {string} url */
const remote = (url) => new PouchDB(url, { skip_setup: true });

/** @type {Record<string, Parameters<typeof diagnosed>[1]>} */
const ailments = {
  nodes: { ail: (couch) => simulateCluster(couch, 60) },
  tombstones: { docs: [...makeTombstones(400), ...makeEditedDocs(20, 1)] },
  histories: {
    docs: makeEditedDocs(90, 120),
    ail: (couch) =>
      couch.faults.add({ when: { path: /revs=true/ }, times: Infinity, action: faults.delay(50) }),
  },
  filter: { ail: (couch) => addSlowFilter(couch, 2), options: { filter: 'app/mine' } },
  limit: { ail: (couch) => addRateLimit(couch, 4) },
  connections: { ail: disableKeepAlive, latency: 15, connectionLatency: true },
  distance: { latency: 70, connectionLatency: true },
  local: { slow: 6, docs: 100 },
};

for (const [id, ailment] of Object.entries(ailments)) {
  test(`names what is wrong: ${id}`, async (t) => {
    const { diagnosis, found } = await diagnosed(t, ailment);
    assert.deepEqual(found, [id], JSON.stringify(diagnosis, null, 1));
    assert.equal(diagnosis.summary, diagnosis.findings[0].text);
  });
}

test('a healthy one: nothing stands out, and nothing was written', async (t) => {
  const { diagnosis, couch, found } = await diagnosed(t, {});
  assert.deepEqual(found, [], JSON.stringify(diagnosis, null, 1));
  assert.match(diagnosis.summary, /^Nothing stands out/);
  assert.deepEqual(diagnosis.skipped, []);
  assert.equal(couch.countRequests(), diagnosis.requests);
  assert.ok(couch.countRequests() <= 60, String(couch.countRequests()));
  assert.equal(
    couch
      .findRequests()
      .every(({ method, url }) => method === 'GET' || /_bulk_get|_changes/.test(url)),
    true,
  );
});

test('a server without _bulk_get, and one whose feed fails', async (t) => {
  const refuse = (/** @type {RegExp} */ path) => (/** @type {any} */ couch) =>
    couch.faults.add({ when: { path }, times: Infinity, action: faults.status(405) });
  const { found } = await diagnosed(t, { ail: refuse(/_bulk_get/), latency: 15 });
  assert.deepEqual(found, ['single']);
  const { diagnosis } = await diagnosed(t, { ail: refuse(/_changes/) });
  assert.deepEqual(
    [diagnosis.summary, diagnosis.skipped],
    [
      'Not enough was measured to draw a conclusion.',
      ['the changes feed: the answer holds no rows (status 405)'],
    ],
  );
});

test('a proxy that answers in place of the server is no healthy one, and one that would not wait shows a slow filter', async (t) => {
  const instead =
    (/** @type {RegExp} */ path, /** @type {any} */ action) => (/** @type {any} */ couch) =>
      couch.faults.add({ when: { path }, times: Infinity, action });
  const { diagnosis } = await diagnosed(t, { ail: instead(/_bulk_get/, faults.html(200)) });
  assert.deepEqual(
    [diagnosis.prediction, diagnosis.skipped],
    [null, ['documents: the answer holds none (status 200)']],
  );
  const gaveUp = {
    name: 'gave up',
    before: () => sleep(1000, { status: 504, headers: {}, body: 'Gateway Timeout' }),
  };
  const { found } = await diagnosed(t, {
    ail: instead(/filter=/, gaveUp),
    options: { filter: 'app/mine' },
  });
  assert.ok(found.includes('filter'), found.join());
});

test('large documents are not fetched again and again', async (t) => {
  const { couch } = await diagnosed(t, {
    docs: [{ _id: 'large', text: 'x'.repeat(5e6) }].map((doc) =>
      makeReplicatedDoc(doc._id, [makeRev(1, 'a')], doc),
    ),
  });
  assert.equal(couch.peakConcurrency(/_bulk_get/), 1);
});

test('an empty database', async (t) => {
  const { diagnosis, couch } = await diagnosed(t, { docs: 0 });
  assert.equal(diagnosis.summary, 'The database is empty: there is nothing to sync.');
  assert.equal(couch.countRequests(), 1);
});

test('what cannot be diagnosed is told in one sentence, after one request', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 1, users: { admin: 'secret' } });
  const wrong = url.replace('//', '//admin:wrong@');
  /** @type {[string, RegExp, string][]} */
  const cases = [
    [wrong, /^http:\S+\/db does not accept this user and password \(401\)\.$/, 'unauthorized'],
    [
      couch.dbUrl('none', { user: 'admin' }),
      /^There is no database at http:\S+\/none \(404\)\.$/,
      'not_found',
    ],
    [
      'http://127.0.0.1:1/db',
      /^http:\S+\/db cannot be reached: the connection was refused\.$/,
      'unreachable',
    ],
  ];
  for (const [at, message, code] of cases) {
    couch.clearLog();
    await assert.rejects(diagnose(remote(at)), { message, code });
    assert.ok(couch.countRequests() <= 1);
  }
  couch.clearLog();
  // A handle that sets its database up by itself asks once, too.
  await assert.rejects(diagnose(new PouchDB(wrong)), { code: 'unauthorized' });
  assert.equal(couch.countRequests(), 1);
  couch.faults.add({ when: () => true, action: faults.html(200) });
  await assert.rejects(diagnose(remote(url)), {
    message: /does not respond like a CouchDB database/,
    code: 'not_couchdb',
  });
  await assert.rejects(diagnose(createLocalDb(t, PouchDB)), TypeError);
  const admin = remote(couch.dbUrl('db', { user: 'admin' }));
  await assert.rejects(diagnose(admin, { filter: 'app/none' }), {
    message: /^The server rejected the filter \(404\): /,
    code: 'filter',
  });
});

test('stopped: it concludes from what it has', async (t) => {
  const stop = new AbortController();
  /** @type {string[]} */
  const steps = [];
  const progress = (/** @type {any} */ { doing }) => {
    steps.push(doing);
    if (doing === 'documents') stop.abort();
  };
  const { diagnosis, couch } = await diagnosed(t, {
    docs: makeTombstones(300),
    options: { signal: stop.signal, progress },
  });
  assert.deepEqual(steps, ['the network', 'the changes feed', 'documents']);
  assert.equal(diagnosis.findings[0].id, 'tombstones');
  assert.equal(diagnosis.prediction, null);
  assert.equal(diagnosis.skipped.length, 1);
  assert.equal(couch.countRequests(/_bulk_get/), 0);
});
