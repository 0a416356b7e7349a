// Tests that the next healthy sync corrects what a stale node has made of the pending uploads.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { verify } from '../../../../dist/index.js';
import { getPouchVariants } from '../../../support/parity.mjs';
import { faults, StaleNode } from '../../../../tools/servers/fake-couchdb/index.mjs';
import { waitForEvent } from '../../../support/record-events.mjs';
import { makeDocs } from '../../../support/fixtures.mjs';
import { setupSyncedDevice } from '../../../support/synced-device.mjs';
import '../../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);
const TIMEOUT = { timeout: 30_000 };
const LIVE = { live: true, retry: true, back_off_function: () => 50 };

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  test(`${variant}: the next sync undoes what a cut-off node has caused`, TIMEOUT, async (t) => {
    const device = await setupSyncedDevice(t, PouchDB);
    const { couch, database, db, url, options, listPending } = device;
    const cutOffNode = new StaleNode(database, 'cutOff', ({ method }) => method !== 'PUT');
    await db.bulkDocs(makeDocs(50, 100));
    await db.sync(url);
    database.staleNode = cutOffNode;
    couch.faults.add({ when: { path: /_bulk_docs/ }, times: Infinity, action: faults.html(502) });
    await assert.rejects(db.sync(url, options).then());
    assert.ok(device.hasDiscardedRecords());

    database.staleNode = null;
    couch.faults.clear();
    await db.sync(url);

    assert.deepEqual(await listPending(), []);
  });

  test(`${variant}: the next sync corrects a stale comparison`, TIMEOUT, async (t) => {
    const { database, db, url, listPending } = await setupSyncedDevice(t, PouchDB);
    const laggingNode = new StaleNode(database, 'lagging');
    await db.put({ _id: 'uploaded' });
    await db.sync(url);
    database.staleNode = laggingNode;
    await verify(db, url);
    assert.deepEqual(await listPending(), ['uploaded']);

    database.staleNode = null;
    await db.replicate.to(url);

    assert.deepEqual(await listPending(), []);
  });

  test(`${variant}: a live sync compares missing documents only once`, TIMEOUT, async (t) => {
    const { couch, database, db, url, listPending } = await setupSyncedDevice(t, PouchDB);
    const laggingNode = new StaleNode(database, 'lagging');
    await db.put({ _id: 'uploaded' });
    await db.sync(url);
    // The pull would confirm the document too, so let it pass the change.
    await db.sync(url);
    database.staleNode = laggingNode;
    await verify(db, url);
    couch.clearLog();

    const sync = db.sync(url, LIVE);
    await sleep(60_000);
    await db.put({ _id: 'edit' });
    await sleep(60_000);
    sync.cancel();

    const diffs = couch.findRequests(/_revs_diff/);
    assert.equal(diffs.filter(({ bodyJSON }) => 'uploaded' in bodyJSON).length, 1);
    assert.ok((await listPending()).includes('uploaded'));
    database.staleNode = null;
    await db.sync(url);
    assert.deepEqual(await listPending(), []);
  });
}

test('a live sync keeps an upload pending while its response is 202', TIMEOUT, async (t) => {
  const { couch, db, url } = await setupSyncedDevice(t, withWasm);
  const action = { name: 'accepted', after: (response) => ({ ...response, status: 202 }) };
  const fault = couch.faults.add({ when: { path: /_bulk_docs/ }, times: Infinity, action });
  const sync = db.sync(url, LIVE);

  await db.put({ _id: 'single-copy' });
  await waitForEvent(sync, 'status', ({ state }) => state === 'up-to-date');
  await sleep(60_000);
  assert.equal(sync.fastSync.status.pendingUploads, 1);

  fault.remove();
  await waitForEvent(sync, 'status', (status) => status.pendingUploads === 0);
  sync.cancel();
});
