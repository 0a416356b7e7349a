// Tests `pendingUploads()` against the server's actual content. It must list every local edit that
// the server lacks, and must never list a document that was only pulled.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { pendingUploads } from '../../../../dist/index.js';
import { getPouchVariants } from '../../../support/parity.mjs';
import { faults } from '../../../../tools/servers/fake-couchdb/index.mjs';
import { operationsArbitrary, applyEdit, wrapServerDatabase } from '../../../support/clients.mjs';
import { countTurns, waitTurns } from '../../../support/event-loop.mjs';
import { waitForEvent } from '../../../support/record-events.mjs';
import { withServers } from '../../../support/database-pairs.mjs';
import { propertySettings } from '../../../support/property-settings.mjs';
import { createLocalDb } from '../../../support/pouchdb.mjs';
import { makeDocs, makeReplicatedDoc, makeRev, setupServer } from '../../../support/fixtures.mjs';
import '../../../support/virtual-time.mjs';
import {
  UNREACHABLE_URL,
  VALIDATION_DOC,
  findIdsMissingOnServer,
  recreateServerDatabase,
  reopenLocalDb,
  startReplication,
} from '../../../support/replication.mjs';
import { waitWhile } from '../../../support/waiting.mjs';

/** @typedef {import('../../../support/replication.mjs').FakeCouchDB} FakeCouchDB */

/**
 * @typedef {object} ReplicationPlan
 * @property {'sync' | 'push' | 'pull'} direction
 * @property {'none' | 'cancel' | 'failure'} interruption
 * @property {number} interruptAfter - The number of requests before a failure. A cancellation
 *   happens after five times as many event loop turns.
 * @property {boolean} reopenAfterwards
 * @property {number | undefined} batchSize
 */

/**
 * @typedef {object} Scenario
 * @property {import('../../../support/clients.mjs').Operation[]} operations
 * @property {ReplicationPlan[]} plans - A `sync` operation uses the plan with the same index.
 */

const { withWasm, withoutWasm } = getPouchVariants(9);
const MAX_OPERATIONS = 30;

const scenarioArbitrary = fc.record({
  operations: operationsArbitrary({ minLength: 1, maxLength: MAX_OPERATIONS }),
  plans: fc.array(
    fc.record({
      direction: fc.constantFrom('sync', 'push', 'pull'),
      interruption: fc.constantFrom('none', 'none', 'none', 'cancel', 'cancel', 'failure'),
      interruptAfter: fc.nat(12),
      reopenAfterwards: fc.boolean(),
      batchSize: fc.constantFrom(undefined, 1, 3),
    }),
    { minLength: MAX_OPERATIONS, maxLength: MAX_OPERATIONS },
  ),
});

/**
 * Runs a replication, which may be cancelled or fail.
 *
 * @param {PouchDB.Database} db
 * @param {FakeCouchDB} couch
 * @param {ReplicationPlan} plan
 * @returns {Promise<boolean>} Whether a push completed.
 */
async function runReplication(db, couch, { direction, interruption, interruptAfter, batchSize }) {
  if (interruption === 'failure') {
    couch.faults.add({
      when: () => true,
      after: interruptAfter,
      times: Infinity,
      action: faults.status(500),
    });
  }
  const replication = startReplication(direction, db, couch.dbUrl('db'), { batch_size: batchSize });
  if (interruption === 'cancel') waitTurns(interruptAfter * 5).then(() => replication.cancel());
  const result = await replication.catch(() => null);
  couch.faults.clear();

  if (direction === 'pull') return false;
  const pushResult = direction === 'sync' ? result?.push : result;
  return pushResult?.status === 'complete';
}

/**
 * Applies the operations of a scenario, and checks `pendingUploads()` after each one.
 *
 * @param {typeof withWasm} PouchDB
 * @param {FakeCouchDB} couch
 * @param {Scenario} scenario
 */
async function runScenario(PouchDB, couch, { operations, plans }) {
  const database = couch.db('db');
  const url = couch.dbUrl('db');
  const cleanups = [];
  let db = createLocalDb({ after: (cleanup) => cleanups.push(cleanup) }, PouchDB);
  const idsEditedSinceLastPush = new Set();

  try {
    for (const [index, operation] of operations.entries()) {
      if (operation.kind === 'sync') {
        const plan = plans[index];
        const pushCompleted = await runReplication(db, couch, plan);
        if (pushCompleted) idsEditedSinceLastPush.clear();
        if (plan.reopenAfterwards) db = reopenLocalDb(PouchDB, db);
      } else if (operation.location === 'server') {
        await applyEdit(wrapServerDatabase(database), operation);
      } else {
        await applyEdit(db, operation);
        idsEditedSinceLastPush.add(operation.id);
      }

      const pendingIds = await pendingUploads(db, url);
      const missingIds = await findIdsMissingOnServer(db, database);
      assert.deepEqual(
        missingIds.filter((id) => !pendingIds.includes(id)),
        [],
        'every document that the server lacks is pending',
      );
      assert.deepEqual(
        pendingIds.filter((id) => !idsEditedSinceLastPush.has(id)),
        [],
        'only documents that were edited since the last completed push are pending',
      );
    }

    await db.sync(url);
    assert.deepEqual(await pendingUploads(db, url), []);
  } finally {
    for (const cleanup of cleanups) await cleanup();
  }
}

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  test(
    `pendingUploads() stays correct through random edits, failures and restarts (${variant})`,
    { timeout: 120_000 },
    async () => {
      const property = fc.property(scenarioArbitrary, (scenario) =>
        withServers([[]], ([couch]) => runScenario(PouchDB, couch, scenario)),
      );
      await fc.assert(property, { ...propertySettings(5), endOnFailure: true });
    },
  );
}

test('lists all documents as pending before the first sync, including deleted ones', async (t) => {
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(2));
  await db.remove(await db.get('note-00001'));

  assert.deepEqual(await pendingUploads(db, UNREACHABLE_URL), ['note-00000', 'note-00001']);
});

test('lists pending documents after a restart without contacting the server', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 20 });
  const db = createLocalDb(t, withWasm);
  await db.put({ _id: 'synced' });
  await db.sync(url);
  await db.put({ _id: 'unsynced-1' });
  const requestCountBefore = couch.countRequests();

  const reopenedDb = reopenLocalDb(withWasm, db);
  assert.deepEqual(await pendingUploads(reopenedDb, url), ['unsynced-1']);
  assert.equal(couch.countRequests(), requestCountBefore, 'no request is sent');

  await couch.stop();
  await reopenedDb.put({ _id: 'unsynced-2' });
  assert.deepEqual(await pendingUploads(reopenedDb, url), ['unsynced-1', 'unsynced-2']);
});

test('lists only local edits as pending while another tab runs the first pull', async (t) => {
  const minScanCount = 3;
  const { couch, url } = await setupServer(t, { docs: 2_200 });
  const db = createLocalDb(t, withWasm);
  await db.put({ _id: 'local-doc' });
  const otherTab = reopenLocalDb(withWasm, db);
  let scanCount = 0;
  // Block the pull until enough calls of `pendingUploads()` have overlapped with it.
  couch.faults.add({
    when: { path: /_bulk_get/ },
    after: 1,
    action: {
      name: 'wait for scans',
      async before() {
        while (scanCount < minScanCount && !t.signal.aborted) await waitTurns(1);
      },
    },
  });

  let isPullComplete = false;
  db.replicate.from(url, { batch_size: 200 }).then(() => {
    isPullComplete = true;
  });

  while (!isPullComplete) {
    assert.deepEqual(await pendingUploads(otherTab, url), ['local-doc']);
    scanCount += 1;
  }
  assert.ok(scanCount >= minScanCount, `${scanCount} scans`);
});

test('does not list documents that the `first` option pulled as pending', async (t) => {
  const { url } = await setupServer(t, { docs: 50 });
  const db = createLocalDb(t, withWasm);

  const pull = db.replicate.from(url, { fastSync: { first: { limit: 20 } } });
  const { ids } = await waitForEvent(pull, 'first');
  assert.equal(ids.length, 20);
  assert.deepEqual(await pendingUploads(db, url), []);

  await pull;
  assert.deepEqual(await pendingUploads(db, url), []);
});

test('keeps a rejected document pending until the server accepts a new revision', async (t) => {
  const { database, url } = await setupServer(t, { docs: [VALIDATION_DOC] });
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs([{ _id: 'a' }, { _id: 'b', bad: true }, { _id: 'c' }]);

  await db.sync(url, { fastSync: {} });
  assert.deepEqual(await pendingUploads(db, url), ['b']);
  await db.sync(url);
  assert.deepEqual(await pendingUploads(db, new withWasm(url, { skip_setup: true })), ['b']);

  await db.put({ ...(await db.get('b')), bad: false });
  assert.deepEqual(await pendingUploads(db, url), ['b']);
  await db.sync(url);
  assert.deepEqual(await pendingUploads(db, url), []);
  assert.ok(database.get('b'));
});

test('lists all documents as pending until a recreated server database has them again', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 5 });
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(5, 100));
  await db.sync(url);
  await db.sync(url);
  assert.deepEqual(await pendingUploads(db, url), []);

  recreateServerDatabase(couch);
  const uploadFault = couch.faults.add({
    when: { path: /_bulk_docs/ },
    times: Infinity,
    action: faults.status(500),
  });
  await assert.rejects(db.replicate.to(url).then());
  assert.equal((await pendingUploads(db, url)).length, 10);
  assert.equal((await pendingUploads(reopenLocalDb(withWasm, db), url)).length, 10);

  uploadFault.remove();
  await db.replicate.to(url);
  assert.deepEqual(await pendingUploads(db, url), []);
});

test('keeps only the failed document pending after a partly failed push', async (t) => {
  const { database, url } = await setupServer(t);
  database.isShardBusy = (id) => id === 'note-00003';
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(10));

  await assert.rejects(db.replicate.to(url).then());

  assert.deepEqual(await pendingUploads(db, url), ['note-00003']);
});

test('pendingUploads() applies the same filter options as a push', async (t) => {
  const { url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  const options = { selector: { shared: true } };
  await db.bulkDocs([{ _id: 'a', shared: true }, { _id: 'b' }]);
  assert.deepEqual(await pendingUploads(db, url, options), ['a']);

  await db.replicate.to(url, options);

  const filtered = await pendingUploads(db, url, options);
  const unfiltered = await pendingUploads(db, url);
  assert.deepEqual({ filtered, unfiltered }, { filtered: [], unfiltered: ['b'] });
});

test('pendingUploads() lists an edited document that gets another leaf during the call', async (t) => {
  const stepCount = 8;
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(1_100));
  await db.put({ _id: 'zz' });
  const turnsPerScan = await countTurns(pendingUploads(db, UNREACHABLE_URL));

  // Write a leaf as a pull would, at evenly spaced points during the scan of the changes feed.
  for (let step = 0; step < stepCount; step += 1) {
    const scan = pendingUploads(db, UNREACHABLE_URL);
    await waitTurns((turnsPerScan * step) / stepCount);
    await db.bulkDocs([makeReplicatedDoc('zz', [makeRev(1, `${step}`)])], { new_edits: false });
    assert.ok((await scan).includes('zz'));
  }
});

test('does not list a pulled revision as pending if it is newer than the feed reported (withoutWasm)', async (t) => {
  const { database, url } = await setupServer(t, { docs: 3 });
  let wasEdited = false;
  database.onRequest = (request) => {
    if (wasEdited || !/_bulk_get/.test(request.url)) return;
    wasEdited = true;
    const [{ rev }] = database.leaves('note-00001');
    database.bulkDocs([{ _id: 'note-00001', _rev: rev, edited: true }]);
  };
  const db = createLocalDb(t, withoutWasm);

  await db.replicate.from(url);

  assert.deepEqual(await pendingUploads(db, url), []);
});

test(
  'lists all documents as pending if a sync starts offline and then finds a reinstalled server',
  { timeout: 30_000 },
  async (t) => {
    const { couch, url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs(makeDocs(5));
    await db.sync(url);

    // During an outage, the server gets an empty database and a new UUID.
    const outage = couch.faults.add({
      when: () => true,
      times: Infinity,
      action: faults.resetBeforeHandling(),
    });
    couch.databases.delete('db');
    couch.db('db').created += 100;
    couch.uuid = 'f'.repeat(32);
    const reopenedDb = reopenLocalDb(withWasm, db);
    const sync = reopenedDb.sync(url, { live: true, retry: true, back_off_function: () => 50 });
    await waitForEvent(sync, 'paused');

    // Uploads keep failing, so that the documents stay pending. The test times out if they are not.
    couch.faults.add({ when: { path: /_bulk_docs/ }, times: Infinity, action: faults.status(500) });
    outage.remove();
    await waitWhile(async () => (await pendingUploads(reopenedDb, url)).length < 5, 20);
    sync.cancel();
    await sync;
  },
);

test('keeps a document pending if the server rejects one leaf and accepts another', async (t) => {
  const { url } = await setupServer(t, { docs: [VALIDATION_DOC] });
  const db = createLocalDb(t, withWasm);
  // The large attachment forces the two leaves into separate requests.
  const data = Buffer.alloc(6_000_000, 'x').toString('base64');
  const rejectedLeaf = makeReplicatedDoc('b', [makeRev(2, 'z'), makeRev(1, 'z')], {
    bad: true,
    _attachments: { a: { content_type: 'text/plain', data } },
  });
  const acceptedLeaf = makeReplicatedDoc('b', [makeRev(1, 'y')]);
  await db.bulkDocs([rejectedLeaf, acceptedLeaf], { new_edits: false });

  await db.sync(url);

  assert.deepEqual(await pendingUploads(db, url), ['b']);
});

test('keeps a rejected document pending if the app has overridden put()', async (t) => {
  const { url } = await setupServer(t, { docs: [VALIDATION_DOC] });
  const db = createLocalDb(t, withWasm);
  const originalPut = db.put;
  db.put = (doc, ...rest) => originalPut.call(db, { ...doc, edited: 1 }, ...rest);
  await db.put({ _id: 'b', bad: true });

  await db.sync(url);

  assert.deepEqual(await pendingUploads(db, url), ['b']);
});
