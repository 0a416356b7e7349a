// PouchDB's requests have no timeout, and cannot be aborted. An app recovers from one that hangs by
// cancelling the replication and starting another, which must also work on the plain route.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { createLocalDb, createPouchVariants } from '../../support/pouchdb.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

const { withoutWasm } = createPouchVariants();

/** In virtual time, a replication that has not ended by then never will. */
const PATIENCE_MS = 60_000;

function ends(replication) {
  return Promise.race([replication.then(() => true), sleep(PATIENCE_MS, false)]);
}

/** Returns `false` if the sync has too few requests for that one to hang. */
async function recoverFromHang(t, requestIndex) {
  const { couch, database, url } = await setupServer(t, { docs: 3, roundTripMs: 50 });
  const db = createLocalDb(t, withoutWasm);
  await db.bulkDocs(makeDocs(3, 100));
  // The upload records lack these documents, so the sync also sends the requests that repair them.
  await db.replicate.to(url, { fastSync: false });
  await db.bulkDocs(makeDocs(3, 200));
  const hang = couch.faults.add({ when: {}, after: requestIndex, action: faults.hang() });
  const sync = db.sync(url).on('status', () => {});
  await ends(sync);
  if (hang.hits === 0) return false;
  const { method, path } = couch.log.find(({ fault }) => fault);
  const request = `request ${requestIndex} (${method} ${path})`;

  sync.cancel();

  assert.ok(await ends(sync), `cancel() should not wait for ${request}`);
  assert.ok(await ends(db.sync(url)), `the next sync should not wait for ${request}`);
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  return true;
}

test('a sync can be cancelled and repeated, whichever of its requests hangs', async (t) => {
  let requestIndex = 0;
  while (await recoverFromHang(t, requestIndex)) requestIndex += 1;

  assert.ok(requestIndex > 0);
});

test('a checkpoint that was given up is not written after a late response', async (t) => {
  const { couch, url } = await setupServer(t, { roundTripMs: 50 });
  const db = createLocalDb(t, withoutWasm);
  await db.bulkDocs(makeDocs(3));
  const push = db.replicate.to(url, { live: true });
  await sleep(PATIENCE_MS);
  const when = { method: 'GET', path: /_local/ };
  const delay = couch.faults.add({ when, action: faults.delay(2 * PATIENCE_MS) });
  couch.clearLog();
  await db.put({ _id: 'edited' });
  await sleep(PATIENCE_MS);

  push.cancel();
  await sleep(2 * PATIENCE_MS);

  assert.equal(delay.hits, 1);
  assert.equal(couch.countRequests(/^PUT .*_local/), 0);
});

test('a download that hangs is not given up after `stallTimeout`', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 3 });
  couch.faults.add({ when: { path: /_bulk_get/ }, action: faults.hang() });
  const db = createLocalDb(t, withoutWasm);

  const pull = db.replicate.from(url, { fastSync: { stallTimeout: 1000 } });

  assert.equal(await ends(pull), false);
  pull.cancel();
});
