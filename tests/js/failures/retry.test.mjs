// Tests replications that restart after a failure because of `retry: true`. Changes that the failed
// attempt read but did not write must be replicated by the next attempt.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { getPouchVariants } from '../../support/parity.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { waitForEvent } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import { waitWhile } from '../../support/waiting.mjs';
import '../../support/virtual-time.mjs';

const { builtin, withWasm, withoutWasm } = getPouchVariants(9);
const LIVE_OPTIONS = { live: true, retry: true, back_off_function: () => 300 };
const TIMEOUT = { timeout: 30_000 };
const LONG_TIMEOUT = { timeout: 60_000 };

/**
 * Waits until a live replication reports that it is up to date, by pausing without an error.
 *
 * @param {import('node:events').EventEmitter} replication
 */
function waitUntilUpToDate(replication) {
  return waitForEvent(replication, 'paused', (error) => !error);
}

/**
 * Pulls 60 documents into a slow database. One `_changes` request fails while batches are queued.
 *
 * @param {import('node:test').TestContext} t
 * @param {any} PouchDB
 */
async function pullWithFailingFeed(t, PouchDB) {
  const { couch, url } = await setupServer(t, { docs: 60 });
  const db = createLocalDb(t, PouchDB);
  const { bulkDocs } = db;
  db.bulkDocs = async (...args) => {
    await sleep(60);
    return bulkDocs.apply(db, args);
  };
  couch.faults.add({
    when: { path: /_changes.*since=30/ },
    times: 1,
    action: faults.status(503),
  });

  const options = { batch_size: 10, retry: true, back_off_function: () => 500 };
  const result = await db.replicate.from(url, options);
  return { db, url, result };
}

for (const version of /** @type {const} */ ([9, 8, 7])) {
  test(
    `PouchDB ${version}: loses no queued batch if _changes fails during a write`,
    LONG_TIMEOUT,
    async (t) => {
      const { db, result } = await pullWithFailingFeed(t, getPouchVariants(version).withWasm);

      assert.deepEqual([result.status, (await db.info()).doc_count], ['complete', 60]);
    },
  );
}

test('baseline: the built-in replicator loses queued batches for good', TIMEOUT, async (t) => {
  const { db, url, result } = await pullWithFailingFeed(t, builtin);

  const nextResult = await db.replicate.from(url);

  assert.deepEqual([result.status, nextResult.status], ['complete', 'complete']);
  const { doc_count: docCount } = await db.info();
  assert.ok(docCount < 60, `${docCount} documents`);
});

test('catches up after a few documents were temporarily unreadable', LONG_TIMEOUT, async (t) => {
  // Whether a document could be skipped depends on where the new attempt starts, so two positions
  // in the feed are tested.
  for (const firstBusyIndex of [1300, 1900]) {
    const { database, url } = await setupServer(t, { docs: 2200 });
    const db = createLocalDb(t, withWasm);
    const busyIds = new Set(makeDocs(12, firstBusyIndex).map(({ _id }) => _id));
    database.isShardBusy = (id) => busyIds.has(id);

    const replication = db.replicate.from(url, LIVE_OPTIONS);
    const upToDate = waitUntilUpToDate(replication);
    await waitForEvent(replication, 'requestError');
    setTimeout(() => {
      database.isShardBusy = null;
    }, 500);
    await upToDate;
    replication.cancel();
    await replication;

    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  }
});

test('catches up after one write to the local database fails', TIMEOUT, async (t) => {
  const text = 'a'.repeat(1000);
  const { database, url } = await setupServer(t, {
    docs: makeDocs(3000).map((doc) => ({ ...doc, text })),
  });
  const db = createLocalDb(t, withWasm);
  const originalBulkDocs = db._bulkDocs;
  const failingWrite = 14;
  let writeCount = 0;
  db._bulkDocs = function (request, options, callback) {
    writeCount += 1;
    if (writeCount !== failingWrite) return originalBulkDocs.call(this, request, options, callback);
    // Fail late enough for the next batch to be dequeued in the meantime.
    const error = Object.assign(new Error('the quota is exceeded'), { status: 500 });
    setTimeout(() => callback(error), 100);
  };

  // The small buffer splits a page of changes into several batches that share one sequence.
  const replication = db.replicate.from(url, {
    ...LIVE_OPTIONS,
    batches_limit: 1,
    fastSync: { maxBufferBytes: 200_000 },
  });
  await waitUntilUpToDate(replication);
  replication.cancel();
  await replication;

  assert.ok(writeCount > failingWrite);
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
});

for (const [failure, action] of Object.entries({
  'a 503': faults.status(503),
  "a proxy's 502 page": faults.html(502),
})) {
  test(
    `applies \`since: "now"\` if the first attempt fails with ${failure}`,
    TIMEOUT,
    async (t) => {
      const { couch, url } = await setupServer(t, { docs: 10 });
      const db = createLocalDb(t, withWasm);
      const outage = couch.faults.add({ when: { path: /./ }, times: Infinity, action });

      const replication = db.replicate.from(url, { ...LIVE_OPTIONS, since: 'now' });
      await waitForEvent(replication, 'requestError');
      outage.remove();
      await waitUntilUpToDate(replication);
      replication.cancel();
      await replication;

      assert.equal((await db.info()).doc_count, 0);
    },
  );
}

test(
  'does not end the backoff early if the failed attempt gets a late response',
  TIMEOUT,
  async (t) => {
    const { couch, url } = await setupServer(t, { docs: 3000 });
    const db = createLocalDb(t, withWasm);
    const bulkGetDelay = couch.faults.add({
      when: { path: /_bulk_get/ },
      times: Infinity,
      action: faults.delay(200),
    });
    couch.faults.add({
      when: { method: 'PUT', path: /_local/ },
      times: Infinity,
      action: faults.status(500),
    });
    let hasEnded = false;
    const replication = db.replicate.from(url, {
      retry: true,
      batch_size: 100,
      back_off_function: () => 600_000,
    });
    replication.then(() => {
      hasEnded = true;
    });
    await waitForEvent(replication, 'requestError');

    bulkGetDelay.remove();
    const changesRequestsBefore = couch.countRequests(/_changes/);
    await sleep(500);

    const newChangesRequests = couch.countRequests(/_changes/) - changesRequestsBefore;
    assert.deepEqual({ hasEnded, newChangesRequests }, { hasEnded: false, newChangesRequests: 0 });
    replication.cancel();
    await replication;
  },
);

for (const [failure, action] of Object.entries({
  "a proxy's 401 page": faults.html(401),
  "a proxy's 403 page": faults.html(403),
  "a gateway's 401 with a JSON body": faults.status(401, { message: 'The token has expired' }),
})) {
  test(`keeps retrying after ${failure}`, TIMEOUT, async (t) => {
    const { couch, database, url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    const outage = couch.faults.add({ when: { path: /./ }, times: Infinity, action });
    await db.bulkDocs(makeDocs(10));

    const sync = db.sync(url, { ...LIVE_OPTIONS, back_off_function: () => 50 });
    await waitForEvent(sync.push, 'requestError');
    outage.remove();
    database.bulkDocs(makeDocs(10, 100));

    await waitWhile(async () => database.docs.size < 20 || (await db.info()).doc_count < 20, 10);
    sync.cancel();
    await sync;
  });
}

test('the backoff grows even if the first delay is a millisecond', TIMEOUT, async (t) => {
  const { url } = await setupServer(t);
  // The planned route would wait between its own retries.
  const db = createLocalDb(t, withoutWasm);
  const remote = new withoutWasm(url, { fetch: async () => Response.json({}, { status: 500 }) });
  t.mock.method(Math, 'random', () => 0.0005);
  let failureCount = 0;

  const pull = db.replicate.from(remote, { retry: true });
  pull.on('requestError', () => (failureCount += 1));
  await sleep(1000);
  pull.cancel();

  assert.ok(failureCount > 1 && failureCount < 50, `${failureCount} attempts`);
});
