// Tests servers whose answers are out of date, because a cluster node lags, has restarted or is cut
// off, and servers that purge documents. What the plugin concludes from
// such an answer must not outlast the next healthy sync.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { backUpDatabase } from '../../support/backup.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { faults, StaleNode } from '../../../tools/servers/fake-couchdb/index.mjs';
import { waitFor, waitForEvent } from '../../support/record-events.mjs';
import { createLocalDb, hasExtensions, verify } from '../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { setupSyncedDevice } from '../../support/synced-device.mjs';
import { assertPending } from '../../support/extensions.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);
const TIMEOUT = { timeout: 30_000 };
const LIVE = { live: true, retry: true, back_off_function: () => 50 };

/**
 * Purges documents as soon as they are uploaded, as a worker that processes jobs does.
 *
 * @param {any} couch
 * @param {import('../../../tools/servers/fake-couchdb/database.mjs').Database} database
 * @returns {string[]} Receives the ID of each delivery.
 */
function purgeEachUpload(couch, database) {
  const deliveredIds = [];
  const purge = (response, { bodyJSON }) => {
    for (const { _id } of bodyJSON.docs) {
      deliveredIds.push(_id);
      database.purge(_id);
    }
    return response;
  };
  const action = { name: 'purge', after: purge };
  couch.faults.add({ when: { path: /_bulk_docs/ }, times: Infinity, action });
  return deliveredIds;
}

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  // On the plain route, a failed request ends the attempt, as with the built-in replicator.
  const retry = PouchDB === withoutWasm;

  for (const staleness of /** @type {const} */ (['lagging', 'restarted'])) {
    test(`${variant}: a ${staleness} node leaves nothing pending`, TIMEOUT, async (t) => {
      const device = await setupSyncedDevice(t, PouchDB);
      const { couch, database, db, url, options } = device;
      database.staleNode = new StaleNode(database, staleness);

      for (let round = 1; round <= 3; round++) {
        await db.bulkDocs(makeDocs(5, round * 100));
        database.bulkDocs(makeDocs(5, round * 1000));
        couch.faults.add({ when: { method: 'PUT', path: /_local/ }, action: faults.html(502) });
        await db.sync(url, { ...options, retry });
      }

      assert.equal(database.docs.size, 50);
      // A checkpoint that has gone back cannot be told from a restore.
      if (staleness === 'lagging') assert.equal(device.hasDiscardedRecords(), false);
      database.staleNode = null;
      const { push } = await db.sync(url);
      assert.equal(push.docs_written, 0);
      await assertPending(db, url, []);
    });
  }

  test(`${variant}: uploads once to a server that purges each upload`, TIMEOUT, async (t) => {
    const { couch, database, url } = await setupServer(t);
    const deliveredIds = purgeEachUpload(couch, database);
    const db = createLocalDb(t, PouchDB);

    for (let round = 0; round < 3; round++) {
      await db.bulkDocs(makeDocs(60, round * 100));
      await db.replicate.to(url, { batch_size: 20 });
    }
    await db.sync(url);

    assert.equal(deliveredIds.length, 180);
    await assertPending(db, url, []);
  });

  test(
    `${variant}: a failure only repeats the purged uploads since the checkpoint`,
    TIMEOUT,
    async (t) => {
      const { couch, database, url } = await setupServer(t);
      couch.faults.add({ when: { path: /_bulk_docs/ }, after: 2, action: faults.html(502) });
      const deliveredIds = purgeEachUpload(couch, database);
      const db = createLocalDb(t, PouchDB);
      await db.put({ _id: 'earlier' });
      await db.replicate.to(url);
      await db.bulkDocs(makeDocs(60));

      await db.replicate.to(url, { batch_size: 20, retry });

      const deliveriesById = Map.groupBy(deliveredIds, (id) => id);
      assert.equal(deliveriesById.size, 61);
      assert.equal(deliveriesById.get('earlier').length, 1);
      assert.ok(deliveriesById.values().every(({ length }) => length <= 2));
      await assertPending(db, url, []);
    },
  );

  test(
    `${variant}: an upload to a cut-off node is pending until it rejoins`,
    TIMEOUT,
    async (t) => {
      const { database, db, url } = await setupSyncedDevice(t, PouchDB);
      database.staleNode = new StaleNode(database, 'cutOff');
      await db.put({ _id: 'single-copy' });

      for (let round = 0; round < 2; round++) {
        await db.sync(url);
        await assertPending(db, url, ['single-copy']);
      }
      // Only the upload records show that the node has accepted it without a quorum.
      if (hasExtensions) assert.deepEqual((await verify(db, url)).missingOnRemote, ['single-copy']);

      database.staleNode = null;
      await db.sync(url);
      await assertPending(db, url, []);
    },
  );
}

test('uploads once to a purging server that hides its database information', TIMEOUT, async (t) => {
  const { couch, database, url } = await setupServer(t);
  const action = faults.status(403, { error: 'forbidden', reason: 'not allowed' });
  couch.faults.add({ when: { path: /^\/db\/$/ }, times: Infinity, action });
  const deliveredIds = purgeEachUpload(couch, database);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(300));

  await db.replicate.to(new withWasm(url, { skip_setup: true }), { batch_size: 10 });

  assert.equal(deliveredIds.length, 300);
});

test(
  'detects a restore after failed checkpoints have caused several restarts',
  TIMEOUT,
  async (t) => {
    const { couch, database, db, url } = await setupSyncedDevice(t, withWasm);
    database.purge('note-00000');
    const push = db.replicate.to(url, LIVE);
    await waitForEvent(push, 'paused');

    // The checkpoint after each upload fails. A worker purges the jobs, and a restore loses the note.
    const ids = ['job-1', 'job-2', 'job-3', 'note'];
    let restore;
    const before = async () => {
      // After a slow upload, the checkpoint is read again.
      await sleep(1000);
      restore = backUpDatabase(database);
    };
    const after = (response, { bodyJSON }) => {
      couch.faults.add({ when: { path: /_local/ }, action: faults.html(502) });
      for (const { _id } of bodyJSON.docs) {
        if (_id === 'note') restore();
        else database.purge(_id);
      }
      if (ids.length > 0) void db.put({ _id: ids.shift() });
      return response;
    };
    const action = { name: 'purge or restore', before, after };
    couch.faults.add({ when: { path: /_bulk_docs/ }, times: ids.length, action });
    await db.put({ _id: ids.shift() });
    await sleep(60_000);
    push.cancel();
    await db.replicate.to(url);

    assert.ok(database.docs.has('note'));
  },
);

/**
 * How a node is cut off before or during the `verify()` of a logout.
 *
 * @type {Record<string, (device: any) => Promise<void>>}
 */
const LOGOUTS_DURING_PARTITION = {
  async 'the repair uploads to it'({ database }) {
    database.staleNode = new StaleNode(database, 'cutOff');
  },
  async 'a push without checkpoints has uploaded to it'({ database, db, url }) {
    database.staleNode = new StaleNode(database, 'cutOff');
    await db.replicate.to(url, { checkpoint: false });
  },
  async 'it gets every third request'({ database }) {
    let requestCount = 0;
    database.replicaCount = 3;
    database.staleNode = new StaleNode(database, 'cutOff', () => ++requestCount % 3 === 0);
  },
  async 'the partition starts during the repair'({ database }) {
    database.onRequest = ({ path }) => {
      if (path.endsWith('_revs_diff')) database.staleNode ??= new StaleNode(database, 'cutOff');
    };
  },
};

for (const [description, prepare] of Object.entries(LOGOUTS_DURING_PARTITION)) {
  test(`a repair does not rely on a cut-off node if ${description}`, TIMEOUT, async (t) => {
    const device = await setupSyncedDevice(t, withWasm);
    const { database, db, url, listPending } = device;
    await db.put({ _id: 'single-copy' });
    await prepare(device);

    const repair = () => verify(db, new withWasm(url), { repair: true, push: {}, pull: {} });
    const during = await repair();
    assert.ok(during.missingOnRemote.includes('single-copy'));
    if (hasExtensions) assert.ok((await listPending()).includes('single-copy'));

    database.onRequest = null;
    database.staleNode = null;
    assert.deepEqual((await repair()).missingOnRemote, []);
    await assertPending(db, url, []);
    assert.ok(!database.localDocs.has('_local/fast-sync-quorum'));
  });
}

test('a live sync checkpoints a pulled document without a delay', TIMEOUT, async (t) => {
  const { database, db, url } = await setupSyncedDevice(t, withWasm);
  const sync = db.sync(url, LIVE);
  await waitForEvent(sync, 'paused');

  for (const [index, id] of ['first', 'second'].entries()) {
    const checkpointed = waitFor(t, () =>
      [...database.localDocs.values()].some(({ body }) => body.last_seq === 21 + index),
    );
    database.put({ _id: id });
    // Virtual time only passes when nothing else is left to do.
    const timer = sleep(150, 'a timer came first');
    assert.equal(await Promise.race([checkpointed, timer]), undefined);
  }
  sync.cancel();
});

test('the revisions of a checkpoint on the server are in text order', TIMEOUT, async (t) => {
  const { database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  const revs = [];

  for (let round = 0; round < 12; round++) {
    await db.post({});
    await db.replicate.to(url);
    const [checkpointId] = database.localDocs.keys();
    revs.push(database.get(checkpointId)._rev);
  }

  assert.deepEqual(revs, revs.toSorted());
});

test('writes checkpoints to a server that only accepts the stored revision', TIMEOUT, async (t) => {
  const { couch, database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  const conflict = couch.faults.add({
    when: ({ method, bodyJSON }) =>
      method === 'PUT' && bodyJSON._rev !== database.get(bodyJSON._id)?._rev,
    times: Infinity,
    action: faults.status(409, { error: 'conflict', reason: 'Document update conflict.' }),
  });

  for (let round = 0; round < 12; round++) {
    await db.post({});
    await db.replicate.to(url);
  }

  const [checkpoint] = database.localDocs.values();
  assert.equal(checkpoint.body.last_seq, 12);
  assert.equal(conflict.hits, 1);
});
