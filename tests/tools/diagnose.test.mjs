// Tests `diagnose()` against fake servers. The thresholds are tested in findings.test.mjs.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { startLink } from '../../tools/servers/link.mjs';
import { diagnose } from '../../tools/doctor/index.js';
import {
  addRateLimit,
  addSlowFilter,
  delayWrites,
  disableKeepAlive,
  makeEditedDocs,
  makeTombstones,
  reportReplicas,
  simulateCluster,
  simulateRoundRobin,
} from '../support/degraded-servers.mjs';
import { faults } from '../../tools/servers/fake-couchdb/index.mjs';
import {
  makeDocs,
  makeFileDoc,
  makeReplicatedDoc,
  makeRev,
  setupServer,
} from '../support/fixtures.mjs';
import { createLocalDb, loadFreshPouchDB } from '../support/pouchdb.mjs';
import '../support/virtual-time.mjs';

const PouchDB = loadFreshPouchDB();

/**
 * Options for `setupServer`, plus:
 *
 * - `degrade`: adds a problem to the server.
 * - `writeDelayMs`: slows down the local database, per document.
 * - `options`: passed to `diagnose()`.
 *
 * @typedef {Parameters<typeof setupServer>[1] & {
 *   degrade?: (couch: any) => void,
 *   writeDelayMs?: number,
 *   options?: import('../../tools/doctor/index.js').DiagnoseOptions,
 * }} Scenario
 */

/**
 * Starts a server and diagnoses its database.
 *
 * @param {import('node:test').TestContext} t
 * @param {Scenario} [scenario]
 */
async function runDiagnosis(t, scenario = {}) {
  const {
    degrade,
    writeDelayMs = 0,
    options,
    docs = 400,
    roundTripMs,
    ...serverOptions
  } = scenario;
  const { couch, database } = await setupServer(t, serverOptions);
  const link = await startLink(couch, { roundTripMs }, { hasHandshake: true });
  t.after(link.close);
  const url = `http://127.0.0.1:${link.port}/${database.name}`;
  if (typeof docs === 'number') database.bulkDocs(makeDocs(docs), { new_edits: true });
  else database.bulkDocs(docs, { new_edits: false });
  degrade?.(couch);
  const scratch = delayWrites(createLocalDb(t, PouchDB), writeDelayMs);
  const diagnosis = await diagnose(openRemote(url), { scratch, ...options });
  return { diagnosis, couch, findingIds: diagnosis.findings.map(({ id }) => id) };
}

/** @param {string} url */
function openRemote(url) {
  return new PouchDB(url, { skip_setup: true });
}

/**
 * Returns a `degrade` function that applies a fault to every matching request.
 *
 * @param {RegExp} path
 * @param {object} action
 */
function faultOn(path, action) {
  return (couch) => couch.faults.add({ when: { path }, times: Infinity, action });
}

/** @type {Record<string, Scenario>} */
const SCENARIOS_BY_FINDING = {
  nodes: { degrade: (couch) => simulateCluster(couch, 60) },
  balancer: { degrade: (couch) => simulateRoundRobin(couch, 17) },
  tombstones: { docs: [...makeTombstones(400), ...makeEditedDocs(20, 1)] },
  histories: { docs: makeEditedDocs(90, 120), degrade: faultOn(/revs=true/, faults.delay(50)) },
  filter: { degrade: (couch) => addSlowFilter(couch, 2), options: { filter: 'app/mine' } },
  limit: { degrade: (couch) => addRateLimit(couch, 4) },
  connections: { degrade: disableKeepAlive, roundTripMs: 15 },
  distance: { roundTripMs: 70 },
  local: { writeDelayMs: 6, docs: 100 },
};

for (const [id, scenario] of Object.entries(SCENARIOS_BY_FINDING)) {
  test(`reports only the "${id}" finding for a setup with that problem`, async (t) => {
    const { diagnosis, findingIds } = await runDiagnosis(t, scenario);
    assert.deepEqual(findingIds, [id], JSON.stringify(diagnosis, null, 1));
    assert.equal(diagnosis.summary, diagnosis.findings[0].text);
  });
}

/**
 * Returns the finding about the attachments of a database that has one file of each size.
 *
 * @param {import('node:test').TestContext} t
 * @param {number[]} byteLengths
 */
async function diagnoseFiles(t, byteLengths) {
  const files = byteLengths.map((byteLength, index) => makeFileDoc(`file-${index}`, byteLength));
  const { database, url } = await setupServer(t);
  database.bulkDocs(files);
  const { findings } = await diagnose(openRemote(url));
  return findings.find(({ id }) => id === 'attachments');
}

test('advises filesLast only for attachments that it would defer', async (t) => {
  const large = await diagnoseFiles(t, Array(20).fill(256 * 1024));
  assert.match(large.advice, /filesLast/);

  const small = await diagnoseFiles(t, Array(20).fill(256 * 1024 - 1));
  assert.doesNotMatch(small.advice, /filesLast/);
});

test('advises filesLast for a few photos among many thumbnails', async (t) => {
  const finding = await diagnoseFiles(t, [2_000_000, 2_000_000, ...Array(98).fill(10_000)]);
  assert.equal(finding.text, '99% of the data is attachments, with an average size of 50 kB.');
  assert.match(finding.advice, /filesLast/);
});

test('finds nothing on a healthy server, and writes nothing to it', async (t) => {
  const { diagnosis, couch, findingIds } = await runDiagnosis(t);
  assert.deepEqual(findingIds, [], JSON.stringify(diagnosis, null, 1));
  assert.match(diagnosis.summary, /^No problems found/);
  assert.deepEqual(diagnosis.skipped, []);
  assert.equal(couch.countRequests(), diagnosis.requests);
  assert.ok(couch.countRequests() <= 60, String(couch.countRequests()));
  const isRead = ({ method, url }) => method === 'GET' || /_bulk_get|_changes/.test(url);
  assert.ok(couch.findRequests().every(isRead));
});

test('finds nothing in a cluster whose later pages are as fast as the first', async (t) => {
  const { diagnosis, couch, findingIds } = await runDiagnosis(t, { degrade: reportReplicas });
  assert.deepEqual(findingIds, [], JSON.stringify(diagnosis, null, 1));
  assert.ok(couch.countRequests(/_changes.*since=/) > 0);
});

test('reports a server that rejects _bulk_get', async (t) => {
  const degrade = faultOn(/_bulk_get/, faults.status(405));
  const { findingIds } = await runDiagnosis(t, { degrade, roundTripMs: 15 });
  assert.deepEqual(findingIds, ['single']);
});

test('draws no conclusion if the changes feed fails', async (t) => {
  const { diagnosis } = await runDiagnosis(t, { degrade: faultOn(/_changes/, faults.status(405)) });
  assert.equal(diagnosis.summary, 'Not enough was measured to draw a conclusion.');
  assert.deepEqual(diagnosis.skipped, [
    'the changes feed: the response contains no rows (status 405)',
  ]);
});

test('makes no prediction if a proxy responds to _bulk_get with HTML', async (t) => {
  const { diagnosis } = await runDiagnosis(t, { degrade: faultOn(/_bulk_get/, faults.html(200)) });
  assert.equal(diagnosis.prediction, null);
  assert.deepEqual(diagnosis.skipped, [
    'documents: the response contains no documents (status 200)',
  ]);
});

test('treats a gateway timeout on a filtered feed as a slow filter', async (t) => {
  const gatewayTimeout = {
    name: 'gateway timeout',
    before: () => sleep(1000, { status: 504, headers: {}, body: 'Gateway Timeout' }),
  };
  const { findingIds } = await runDiagnosis(t, {
    degrade: faultOn(/filter=/, gatewayTimeout),
    options: { filter: 'app/mine' },
  });
  assert.ok(findingIds.includes('filter'), findingIds.join());
});

test('does not fetch large documents concurrently', async (t) => {
  const body = { _id: 'large', text: 'x'.repeat(5e6) };
  const docs = [makeReplicatedDoc(body._id, [makeRev(1, 'a')], body)];
  const { couch } = await runDiagnosis(t, { docs });
  assert.equal(couch.peakConcurrency(/_bulk_get/), 1);
});

test('stops after one request if the database is empty', async (t) => {
  const { diagnosis, couch } = await runDiagnosis(t, { docs: 0 });
  assert.equal(diagnosis.summary, 'The database is empty: there is nothing to sync.');
  assert.equal(couch.countRequests(), 1);
});

test('rejects with a clear error if the database cannot be diagnosed', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 1, users: { admin: 'secret' } });
  const wrongPasswordUrl = url.replace('//', '//admin:wrong@');
  const cases = [
    {
      dbUrl: wrongPasswordUrl,
      message: /^http:\S+\/db does not accept this user and password \(401\)\.$/,
      code: 'unauthorized',
    },
    {
      dbUrl: couch.dbUrl('none', { user: 'admin' }),
      message: /^There is no database at http:\S+\/none \(404\)\.$/,
      code: 'not_found',
    },
    {
      dbUrl: 'http://127.0.0.1:1/db',
      message: /^http:\S+\/db cannot be reached: the connection was refused\.$/,
      code: 'unreachable',
    },
  ];
  for (const { dbUrl, message, code } of cases) {
    couch.clearLog();
    await assert.rejects(diagnose(openRemote(dbUrl)), { message, code });
    assert.ok(couch.countRequests() <= 1);
  }

  // A wrong password is also sent only once without `skip_setup`.
  couch.clearLog();
  await assert.rejects(diagnose(new PouchDB(wrongPasswordUrl)), { code: 'unauthorized' });
  assert.equal(couch.countRequests(), 1);

  couch.faults.add({ when: () => true, action: faults.html(200) });
  await assert.rejects(diagnose(openRemote(url)), {
    message: /does not respond like a CouchDB database/,
    code: 'not_couchdb',
  });

  await assert.rejects(diagnose(createLocalDb(t, PouchDB)), TypeError);

  const db = openRemote(couch.dbUrl('db', { user: 'admin' }));
  await assert.rejects(diagnose(db, { filter: 'app/none' }), {
    message: /^The server rejected the filter \(404\): /,
    code: 'filter',
  });
});

test('tells a locked account from a missing permission', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 1 });
  const cases = [
    {
      reason: 'Account is temporarily locked due to multiple authentication failures',
      expected: { code: 'locked', status: 403, message: /has locked this account.*five minutes/ },
    },
    {
      reason: 'You are not allowed to access this db.',
      expected: { code: 'forbidden', status: 403, message: /not allowed to read/ },
    },
  ];
  for (const { reason, expected } of cases) {
    for (const skip_setup of [true, false]) {
      const body = { error: 'forbidden', reason };
      couch.clearLog();
      couch.faults.add({ when: () => true, action: faults.status(403, body) });
      await assert.rejects(diagnose(new PouchDB(url, { skip_setup })), expected);
      assert.equal(couch.countRequests(), 1);
    }
  }
});

test('returns a partial result when aborted', async (t) => {
  const controller = new AbortController();
  const stepNames = [];
  const progress = ({ doing }) => {
    stepNames.push(doing);
    if (doing === 'documents') controller.abort();
  };
  const { diagnosis, couch } = await runDiagnosis(t, {
    docs: makeTombstones(300),
    options: { signal: controller.signal, progress },
  });
  assert.deepEqual(stepNames, ['the network', 'the changes feed', 'documents']);
  assert.equal(diagnosis.findings[0].id, 'tombstones');
  assert.equal(diagnosis.prediction, null);
  assert.equal(diagnosis.skipped.length, 1);
  assert.equal(couch.countRequests(/_bulk_get/), 0);
});
