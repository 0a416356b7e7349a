// Tests that a replication has finished writing to the local database when it emits its last event.
// An app may then delete the database, also from another tab.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { waitFor, waitForEvent } from '../../support/record-events.mjs';
import '../../support/virtual-time.mjs';
import { collectEvents, startReplication } from '../../support/replication.mjs';

const { withWasm } = getPouchVariants(9);

const BATCH_SIZE = 5;

const WRITE_DURATION_MS = 20;

/** Longer than any request of a replication that has ended may take. */
const SETTLE_MS = 30_000;

/** Slows the adapter's writes down, and returns an array that receives those that have finished. */
async function recordWrites(db) {
  await db.info();
  const writes = [];
  for (const method of ['_bulkDocs', '_putLocal', '_removeLocal']) {
    const write = db[method];
    db[method] = async (...args) => {
      await sleep(WRITE_DURATION_MS);
      writes.push(args[0]._id ?? 'documents');
      write.apply(db, args);
    };
  }
  return writes;
}

/** Returns the writes that finish after the replication has ended. */
async function listLateWrites(replication, writes) {
  await replication.catch(() => {});
  const earlierCount = writes.length;
  await sleep(SETTLE_MS);
  return writes.slice(earlierCount);
}

async function setup(t, direction, options) {
  const { couch, url } = await setupServer(t, { docs: 3 * BATCH_SIZE });
  const when = { path: /_local|_revs_diff|_bulk_docs/ };
  const latency = couch.faults.add({ when, times: Infinity, action: faults.delay(30) });
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(3 * BATCH_SIZE, 100));
  const writes = await recordWrites(db);
  const replication = startReplication(direction, db, url, { batch_size: BATCH_SIZE, ...options });
  // An observed status is saved in the local database.
  replication.on('status', () => {});
  return { couch, db, latency, writes, replication };
}

for (const direction of /** @type {const} */ (['push', 'pull', 'sync'])) {
  test(`a ${direction} writes nothing after it has completed`, async (t) => {
    const { writes, replication } = await setup(t, direction);

    assert.deepEqual(await listLateWrites(replication, writes), []);
  });

  test(`a ${direction} writes nothing after it was cancelled at any moment`, async (t) => {
    for (let delayMs = 0; delayMs < 1_000; delayMs += 35) {
      const { writes, replication } = await setup(t, direction, { live: true });
      await sleep(delayMs);

      replication.cancel();

      assert.deepEqual(await listLateWrites(replication, writes), [], `after ${delayMs} ms`);
    }
  });

  test(`a cancelled ${direction} completes while its final checkpoint waits for the server`, async (t) => {
    const { couch, latency, writes, replication } = await setup(t, direction, { live: true });
    await waitForEvent(replication, 'change');
    await waitForEvent(replication, 'change');
    let releaseRequests = () => {};
    const released = new Promise((resolve) => {
      releaseRequests = () => resolve(undefined);
    });
    latency.remove();
    const action = { name: 'hold', before: () => released };
    couch.faults.add({ when: { path: /_local/ }, times: Infinity, action });

    replication.cancel();
    await replication;
    releaseRequests();

    assert.deepEqual(await listLateWrites(replication, writes), []);
  });
}

test('a push writes nothing after it has failed', async (t) => {
  const { couch, latency, writes, replication } = await setup(t, 'push');
  latency.remove();

  const when = { path: /_bulk_docs/ };
  couch.faults.add({ when, after: 1, times: Infinity, action: faults.status(401) });

  assert.deepEqual(await listLateWrites(replication, writes), []);
  await assert.rejects(replication, { status: 401 });
});

test('cancel() completes an idle replication at once', async (t) => {
  const { replication } = await setup(t, 'pull', { live: true });
  await waitFor(t, () => replication.fastSync.status.state === 'up-to-date');
  await sleep(1_000);
  const results = collectEvents(replication, 'complete');

  replication.cancel();

  assert.equal(results.length, 1);
});

test('cancel() does not wait for the delayed checkpoint of an idle replication', async (t) => {
  const filter = ({ _id }) => _id !== 'draft';
  const { db, writes, replication } = await setup(t, 'push', { live: true, filter });
  await sleep(SETTLE_MS);
  await db.put({ _id: 'draft' });
  await sleep(150);
  const results = collectEvents(replication, 'complete');

  replication.cancel();

  assert.equal(results.length, 1);
  assert.deepEqual(await listLateWrites(replication, writes), []);
});

test('the promise resolves if all listeners are removed right after cancel()', async (t) => {
  const { replication } = await setup(t, 'push', { live: true });
  await waitForEvent(replication, 'change');
  await waitForEvent(replication, 'change');

  replication.cancel();
  replication.removeAllListeners();

  const resolving = replication.then(() => true);
  assert.ok(await Promise.race([resolving, sleep(SETTLE_MS, false)]));
});
