// Tests live syncs that run for an hour of virtual time. They must send few requests while idle,
// and must not leak timers or memory during repeated network failures.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { getPouchVariants } from '../../support/parity.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { waitFor } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import { countTimers } from '../../support/virtual-time.mjs';

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc');
const { builtin, withWasm } = getPouchVariants(9);

function measureHeapBytes() {
  collectGarbage();
  return process.memoryUsage().heapUsed;
}

/**
 * Starts a live sync, waits until it is idle, and clears the server's request log.
 *
 * @param {import('node:test').TestContext} t
 * @param {typeof withWasm} PouchDB
 */
async function startIdleSync(t, PouchDB) {
  const { couch, database, url } = await setupServer(t, { docs: 20 });
  const db = createLocalDb(t, PouchDB);
  const sync = db.sync(url, { live: true, retry: true });
  await waitFor(t, async () => (await db.info()).doc_count === 20);
  // Wait until the last checkpoint has been written.
  await sleep(6 * MINUTE_MS);
  couch.clearLog();
  return { couch, database, db, sync };
}

/** @param {PouchDB.Replication.Sync<{}>} sync */
async function stopSync(sync) {
  sync.cancel();
  await sync;
}

test(
  'sends no more requests in an idle hour than the built-in replicator',
  { timeout: 60_000 },
  async (t) => {
    const requestCounts = {};
    for (const [variant, PouchDB] of Object.entries({ builtin, withWasm })) {
      await t.test(variant, async (subtest) => {
        const { couch, sync } = await startIdleSync(subtest, PouchDB);
        await sleep(HOUR_MS);
        requestCounts[variant] = couch.countRequests();
        await stopSync(sync);
      });
    }

    assert.ok(
      requestCounts.withWasm <= requestCounts.builtin,
      `request counts: ${JSON.stringify(requestCounts)}`,
    );
  },
);

test(
  'replicates everything through 20 outages without leaking timers or memory',
  { timeout: 120_000 },
  async (t) => {
    const { couch, database, db, sync } = await startIdleSync(t, withWasm);
    const outageActions = [
      faults.hang(),
      faults.resetBeforeHandling(),
      faults.status(503),
      faults.html(),
      faults.truncate(10),
    ];
    const timerCounts = [];
    const earlyHeapBytes = [];
    const lateHeapBytes = [];
    let requestCount = 0;

    for (let round = 0; round < 20; round += 1) {
      const action = outageActions[round % outageActions.length];
      const outage = couch.faults.add({ when: () => true, times: Infinity, action });
      database.bulkDocs([{ _id: `server-${round}` }]);
      await db.put({ _id: `client-${round}` });
      await sleep(MINUTE_MS);

      outage.remove();
      await waitFor(
        t,
        async () =>
          database.docs.size === (await db.info()).doc_count &&
          database.docs.has(`client-${round}`),
      );
      await sleep(MINUTE_MS);

      timerCounts.push(countTimers());
      requestCount += couch.countRequests();
      couch.clearLog();
      if (round === 7 || round === 9) earlyHeapBytes.push(measureHeapBytes());
      if (round === 17 || round === 19) lateHeapBytes.push(measureHeapBytes());
    }

    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
    assert.ok(
      Math.max(...timerCounts.slice(10)) <= Math.max(...timerCounts.slice(0, 10)),
      `timers after each round: ${timerCounts}`,
    );
    assert.ok(requestCount < 2_000, `${requestCount} requests`);
    // The new documents and JIT-compiled code account for a few hundred kB.
    const heapGrowthBytes = Math.min(...lateHeapBytes) - Math.min(...earlyHeapBytes);
    assert.ok(heapGrowthBytes < 2e6, `the heap grew by ${heapGrowthBytes} bytes`);
    await stopSync(sync);
  },
);

test('a document that keeps failing costs at most twice the requests of PouchDB', async (t) => {
  async function countRequests(PouchDB) {
    const { couch, database, db, sync } = await startIdleSync(t, PouchDB);
    const when = faults.requestContains('unreadable');
    const fault = couch.faults.add({ when, times: Infinity, action: faults.status(500) });
    database.bulkDocs([{ _id: 'unreadable' }, { _id: 'new' }]);
    await sleep(3 * MINUTE_MS);
    const requestCount = couch.countRequests();

    fault.remove();
    await waitFor(t, async () => (await db.info()).doc_count === 22);
    await stopSync(sync);
    return requestCount;
  }

  const [expected, actual] = [await countRequests(builtin), await countRequests(withWasm)];

  assert.ok(actual <= 2 * expected, `${actual} requests, and ${expected} with PouchDB`);
});

test('releases the memory of cancelled replications', { timeout: 60_000 }, async (t) => {
  const { couch, url } = await setupServer(t, { docs: 500 });

  /** @param {number} count */
  async function runCancelledPulls(count) {
    for (let index = 0; index < count; index += 1) {
      const db = new withWasm(`cancelled-${index}`, { adapter: 'memory' });
      // Cancelling after the first small batch leaves many prefetched documents unused.
      const replication = db.replicate.from(url, { batch_size: 10 });
      replication.once('change', () => replication.cancel());
      await replication;
      await db.destroy();
    }
    couch.clearLog();
    // A replication stays referenced for a few seconds, because it may still write a checkpoint.
    await sleep(MINUTE_MS);
  }

  await runCancelledPulls(10);
  const heapBytesBefore = measureHeapBytes();
  await runCancelledPulls(20);
  const heapGrowthBytes = measureHeapBytes() - heapBytesBefore;

  assert.ok(heapGrowthBytes < 3e6, `the heap grew by ${heapGrowthBytes} bytes`);
});
