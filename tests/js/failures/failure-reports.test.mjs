// Tests requests that are being repeated: when the app is told, what a failure costs
// and how soon work resumes, compared with the built-in replicator. All times are virtual.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, makeFileDoc, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { waitFor, waitForEvent } from '../../support/record-events.mjs';
import { collectEvents } from '../../support/replication.mjs';
import { waitWhile } from '../../support/waiting.mjs';
import '../../support/virtual-time.mjs';

const { builtin, withWasm, withoutWasm } = getPouchVariants(9);
const TIMEOUT = { timeout: 120_000 };
const ROUTES = { withWasm, withoutWasm };
const LIVE = { live: true, retry: true };
const MAX_DELAY_MS = 5_000;

const MAINTENANCE = faults.status(503, { error: 'maintenance' }, { 'Retry-After': '30' });

/** PouchDB's own backoff is random. */
const backoff = (previousMs) => Math.min(previousMs * 2 || 1_000, 16_000);

/** Returns databases that have synced before, and have news for each other. */
async function setupSynced(t, PouchDB) {
  const server = await setupServer(t, { docs: 1, roundTripMs: 100 });
  const db = createLocalDb(t, PouchDB);
  await db.sync(server.url);
  server.database.bulkDocs(makeDocs(5, 100));
  await db.bulkDocs(makeDocs(5, 200));
  server.couch.clearLog();
  const isInSync = async () =>
    server.database.docs.size === 11 && (await db.info()).doc_count === 11;
  return { ...server, db, isInSync };
}

/** Starts a live sync while some requests fail for `durationMs`, and measures it. */
async function measureFailure(t, PouchDB, { path, action, durationMs, options = {} }) {
  const { couch, db, url, isInSync } = await setupSynced(t, PouchDB);
  const fault = couch.faults.add({ when: { path }, times: Infinity, action });
  const sync = db.sync(url, { ...LIVE, ...options });
  const pauses = [sync.push, sync.pull].map((direction) => collectEvents(direction, 'paused'));
  await waitFor(t, () => fault.hits > 0);
  await sleep(MAX_DELAY_MS);
  const isTold = pauses.flat().some(Boolean);
  await sleep(durationMs - MAX_DELAY_MS);
  const requestCount = couch.countRequests();
  fault.remove();
  const recoveredAt = performance.now();
  await waitWhile(async () => !(await isInSync()), 250);
  sync.cancel();
  await sync;
  return { isTold, requestCount, resumeMs: performance.now() - recoveredAt };
}

const FAILURES = {
  'all requests are reset': { path: /./, action: faults.resetBeforeHandling() },
  'all requests get a 429': { path: /./, action: faults.status(429) },
  'the feed gets a 500': { path: /_changes/, action: faults.status(500) },
  'diffs get a 500': { path: /_revs_diff/, action: faults.status(500) },
  'uploads get a 429': { path: /_bulk_docs/, action: faults.status(429) },
  'checkpoints are reset': { path: /_local/, action: faults.resetBeforeHandling() },
};

for (const [name, failure] of Object.entries(FAILURES)) {
  test(`does about as well as PouchDB while ${name}`, TIMEOUT, async (t) => {
    const scenario = { ...failure, durationMs: 40_000, options: { back_off_function: backoff } };
    const expected = await measureFailure(t, builtin, scenario);

    for (const PouchDB of Object.values(ROUTES)) {
      const { isTold, requestCount } = await measureFailure(t, PouchDB, scenario);

      assert.ok(isTold);
      const maxCount = expected.requestCount * 1.5 + 20;
      assert.ok(requestCount <= maxCount, `${requestCount}, not ${expected.requestCount} requests`);
    }
  });
}

for (const [route, PouchDB] of Object.entries(ROUTES)) {
  describe(route, TIMEOUT, () => {
    for (const path of [/./, /_revs_diff/]) {
      test(`resumes soon after ${path} has failed for 20 s`, async (t) => {
        const scenario = { path, action: faults.status(500), durationMs: 20_000 };

        const { resumeMs } = await measureFailure(t, PouchDB, scenario);

        assert.ok(resumeMs <= MAX_DELAY_MS + 2_000, `${resumeMs} ms`);
      });
    }

    test('is not "offline" while only uploads get no response', async (t) => {
      const { couch, db, url } = await setupSynced(t, PouchDB);
      const action = faults.resetBeforeHandling();
      couch.faults.add({ when: { path: /_bulk_docs/ }, times: Infinity, action });
      const sync = db.sync(url, LIVE);
      await sleep(MAX_DELAY_MS);

      const statuses = collectEvents(sync, 'status');
      await sleep(20_000);
      const states = [sync.fastSync.status, ...statuses].map(({ state }) => state);
      sync.cancel();

      assert.ok(states.includes('error') && !states.includes('offline'), String(states));
    });

    test('waits for every response as long as `timeout` says', async (t) => {
      const { couch, db, url, isInSync } = await setupSynced(t, PouchDB);
      const path = /_changes|_bulk|_revs_diff/;
      couch.faults.add({ when: { path }, times: Infinity, action: faults.delay(90_000) });

      const sync = db.sync(url, { timeout: 600_000 });
      const pauses = collectEvents(sync, 'paused');
      await sync;

      assert.ok(await isInSync());
      assert.deepEqual(pauses.filter(Boolean), []);
    });

    test('emits no `error` after `cancel()`, although one was due', async (t) => {
      const { couch, database, db, url } = await setupSynced(t, PouchDB);
      const sync = db.sync(url, { live: true });
      const errors = collectEvents(sync, 'error');
      await waitForEvent(sync, 'paused');
      await sleep(MAX_DELAY_MS);
      couch.faults.add({ when: { path: /_local/ }, times: Infinity, action: faults.hang() });
      const feed = couch.faults.add({
        when: { path: /_changes/ },
        times: Infinity,
        action: faults.status(502),
      });
      database.put({ _id: 'news' });
      await waitFor(t, () => feed.hits > 0);
      await sleep(1_000);

      sync.cancel();
      const { pull } = await sync;

      assert.deepEqual([errors, pull.status], [[], 'cancelled']);
    });
  });
}

for (const retry of [true, false]) {
  test(`reports a maintenance page, and obeys it, with retry: ${retry}`, TIMEOUT, async (t) => {
    const { couch, database, db, url } = await setupSynced(t, withWasm);
    const pull = db.replicate.from(url, { live: true, retry });
    await waitForEvent(pull, 'paused');
    const pauses = collectEvents(pull, 'paused');
    const when = { path: /_changes/ };
    const fault = couch.faults.add({ when, times: Infinity, action: MAINTENANCE });
    database.put({ _id: 'news' });

    await sleep(MAX_DELAY_MS);
    assert.equal(pauses.at(-1)?.status, 503);
    assert.deepEqual(
      [pull.fastSync.status.state, pull.fastSync.status.error?.status],
      ['error', 503],
    );
    await sleep(80_000);
    assert.ok(fault.hits <= 5, `${fault.hits} requests`);
    fault.remove();
    await waitForEvent(pull, 'paused', (error) => !error);

    assert.deepEqual(
      [pull.fastSync.status.state, pull.fastSync.status.error],
      ['up-to-date', null],
    );
    pull.cancel();
  });
}

test('reports a failing document while those before it are uploaded', TIMEOUT, async (t) => {
  const { couch, db, url } = await setupSynced(t, withWasm);
  await db.put({ _id: 'refused' });
  const isRefused = ({ bodyJSON }) => bodyJSON?.docs?.some(({ _id }) => _id === 'refused');
  const refusal = couch.faults.add({
    when: isRefused,
    times: Infinity,
    action: faults.status(500),
  });
  couch.faults.add({ when: { path: /_bulk_docs/ }, times: Infinity, action: faults.delay(3_000) });
  const push = db.replicate.to(url, LIVE);

  await waitFor(t, () => refusal.hits > 0);
  await sleep(MAX_DELAY_MS);

  assert.equal(push.fastSync.status.error?.status, 500);
  push.cancel();
});

test('reports a failing document while the others are downloaded', TIMEOUT, async (t) => {
  const { couch, db, url, database } = await setupSynced(t, withWasm);
  database.bulkDocs([...makeDocs(20, 300), { _id: 'refused' }]);
  const isRefused = ({ url, bodyJSON }) =>
    url.includes('refused') || bodyJSON?.docs?.some(({ id }) => id === 'refused');
  const action = faults.status(500);
  const refusal = couch.faults.add({ when: isRefused, times: Infinity, action });
  const isOther = (request) => request.url.includes('_bulk_get') && !isRefused(request);
  couch.faults.add({ when: isOther, times: Infinity, action: faults.delay(1_500) });
  const pull = db.replicate.from(url, LIVE);
  t.after(() => pull.cancel());

  await waitFor(t, () => refusal.hits > 0);
  await sleep(MAX_DELAY_MS);

  assert.equal(pull.fastSync.status.error?.status, 500);
});

test('counts the five seconds from a failure of `GET /`', TIMEOUT, async (t) => {
  const { couch, url } = await setupServer(t, { docs: 1 });
  const when = (request) => request.url !== '/db/';
  couch.faults.add({ when, times: Infinity, action: MAINTENANCE });
  const pull = createLocalDb(t, withWasm).replicate.from(url, { since: 0 });

  await sleep(MAX_DELAY_MS);

  assert.equal(pull.fastSync.status.error?.status, 503);
  pull.cancel();
});

test('counts the five seconds from a failure of the first page of the feed', TIMEOUT, async (t) => {
  const { couch, url } = await setupServer(t, { docs: 5, roundTripMs: 600 });
  const action = faults.resetBeforeHandling();
  const fault = couch.faults.add({ when: { path: /_changes/ }, times: Infinity, action });
  const pull = createLocalDb(t, withWasm).replicate.from(url.replace('//', '//anna:secret@'), LIVE);
  t.after(() => pull.cancel());
  const pauses = collectEvents(pull, 'paused');

  await waitFor(t, () => fault.hits > 0);
  await sleep(MAX_DELAY_MS);

  assert.ok(pauses.some(Boolean));
});

test('counts the five seconds from the first 429 of a live feed', TIMEOUT, async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 5, roundTripMs: 20 });
  const pull = createLocalDb(t, withWasm).replicate.from(url, LIVE);
  t.after(() => pull.cancel());
  await waitForEvent(pull, 'paused');
  const pauses = collectEvents(pull, 'paused');
  const action = faults.status(429);
  const fault = couch.faults.add({ when: { path: /_changes/ }, times: Infinity, action });
  database.put({ _id: 'news' });

  await waitFor(t, () => fault.hits > 0);
  await sleep(MAX_DELAY_MS);

  assert.ok(pauses.some(Boolean));
});

/** Requests that only fail once others of their replication have succeeded. */
const LATER_REQUESTS = {
  'a later page of the feed': ({ path, query }) => path.endsWith('_changes') && query.since !== '0',
  'a download': { path: /_bulk_get|open_revs/ },
  'an attachment': { path: /photo|attachments=true/ },
  'a checkpoint': { method: 'PUT', path: /_local/ },
};

for (const [name, when] of Object.entries(LATER_REQUESTS)) {
  for (const action of [faults.status(500), faults.resetBeforeHandling()]) {
    test(`reports within five seconds that ${name} fails (${action.name})`, TIMEOUT, async (t) => {
      const docs = [makeFileDoc('photo', 400_000), ...makeDocs(20)];
      const { couch, url } = await setupServer(t, { docs, roundTripMs: 100 });
      const fault = couch.faults.add({ when, times: Infinity, action });
      const pull = createLocalDb(t, withWasm).replicate.from(url, LIVE);
      t.after(() => pull.cancel());
      const pauses = collectEvents(pull, 'paused');

      await waitFor(t, () => fault.hits > 0);
      await sleep(MAX_DELAY_MS);

      assert.ok(pauses.some(Boolean));
    });
  }
}

test('says nothing of a failure that a quick retry ends', TIMEOUT, async (t) => {
  const { couch, db, url } = await setupSynced(t, withWasm);
  for (const path of [/_changes/, /_bulk_docs/, /_bulk_get/])
    couch.faults.add({ when: { path }, action: faults.status(503) });
  const sync = db.sync(url, LIVE);
  const statuses = collectEvents(sync, 'status');

  await sleep(20_000);
  sync.cancel();

  assert.ok(statuses.every(({ error }) => !error));
});

test('downloads no files while the checkpoints cannot be read', TIMEOUT, async (t) => {
  const { couch, database, db, url } = await setupSynced(t, withWasm);
  database.bulkDocs([makeFileDoc('photo', 400_000)]);
  couch.faults.add({ when: { path: /_local/ }, times: Infinity, action: faults.status(500) });

  await assert.rejects(db.replicate.from(url), { status: 500 });

  assert.equal(couch.countRequests(/photo|attachments=true/), 0);
});
