// Tests the "active", "paused" and error events of a live sync. "paused" without an error must mean
// that both directions have caught up, because apps hide their progress indicator on that event.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { getPouchVariants } from '../../support/parity.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { waitForEvent } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import '../../support/virtual-time.mjs';
import { reopenLocalDb } from '../../support/replication.mjs';
import { waitWhile } from '../../support/waiting.mjs';

const { withWasm } = getPouchVariants(9);
const LIVE_OPTIONS = { live: true, retry: true };

for (const roundTripMs of [0, 5, 40]) {
  test(`emits "paused" only after both directions have caught up (${roundTripMs} ms round trip)`, async (t) => {
    const { database, url } = await setupServer(t, { docs: 700, roundTripMs });
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs(makeDocs(3, 2000));

    const sync = db.sync(url, LIVE_OPTIONS);
    await waitForEvent(sync, 'paused');

    assert.deepEqual([(await db.info()).doc_count, database.docs.size], [703, 703]);
    sync.cancel();
    await sync;
  });
}

test('emits "active" with the direction for a later change, and then "paused" again', async (t) => {
  const { database, url } = await setupServer(t, { docs: 5 });
  const db = createLocalDb(t, withWasm);
  const sync = db.sync(url, LIVE_OPTIONS);
  await waitForEvent(sync, 'paused');

  const activeEvent = waitForEvent(sync, 'active');
  database.bulkDocs(makeDocs(1, 100));

  assert.deepEqual(await activeEvent, { direction: 'pull' });
  await waitForEvent(sync, 'paused');
  // This throws if the new document has not been written yet.
  await db.get('note-00100');
  sync.cancel();
  await sync;
});

test('emits "paused" with the error if one direction fails and the other has caught up', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 5 });
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(5, 100));
  couch.faults.add({ when: { path: /_bulk_docs/ }, times: Infinity, action: faults.status(500) });

  const sync = db.sync(url, { ...LIVE_OPTIONS, back_off_function: () => 10_000 });
  const error = await waitForEvent(sync, 'paused');

  assert.equal(error?.status, 500);
  sync.cancel();
  await sync;
});

test(
  'emits no errors if the checkpoint writes of two pushing tabs conflict',
  { timeout: 60_000 },
  async (t) => {
    const { couch, database, url } = await setupServer(t);
    // Unlike CouchDB, PouchDB Server rejects a `_local` document with an outdated `_rev`. Simulate
    // that by rejecting every second checkpoint write.
    let checkpointWriteCount = 0;
    couch.faults.add({
      when(request) {
        if (request.method !== 'PUT' || !/_local/.test(request.url)) return false;
        checkpointWriteCount += 1;
        return checkpointWriteCount % 2 === 0;
      },
      times: Infinity,
      action: faults.status(409, { error: 'conflict', reason: 'Document update conflict.' }),
    });
    const db = createLocalDb(t, withWasm);
    const otherTab = reopenLocalDb(withWasm, db);
    const pushes = [db, otherTab].map((tab) => tab.replicate.to(url, LIVE_OPTIONS));
    const errors = [];
    for (const push of pushes) {
      push.on('error', (error) => errors.push(error));
      push.on('requestError', (error) => errors.push(error));
    }

    for (let round = 0; round < 20; round += 1) {
      await db.bulkDocs(makeDocs(3, round * 10));
      await sleep(10);
    }
    await waitWhile(() => database.docs.size < 60, 10);
    for (const push of pushes) push.cancel();
    await Promise.all(pushes);

    assert.deepEqual(errors, []);
  },
);
