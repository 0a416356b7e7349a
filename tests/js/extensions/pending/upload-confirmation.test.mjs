// Tests that `pendingUploads()` and `fastSync.status` count a document as uploaded only after the
// server has confirmed that it has the document.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { pendingUploads, verify } from '../../../../dist/index.js';
import { getPouchVariants } from '../../../support/parity.mjs';
import { backUpDatabase } from '../../../support/backup.mjs';
import { faults } from '../../../../tools/servers/fake-couchdb/index.mjs';
import { waitTurns } from '../../../support/event-loop.mjs';
import { waitForEvent } from '../../../support/record-events.mjs';
import { createLocalDb } from '../../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../../support/fixtures.mjs';
import '../../../support/virtual-time.mjs';
import { UNREACHABLE_URL, VALIDATION_DOC } from '../../../support/replication.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);
const TEST_OPTIONS = { timeout: 30_000 };
const LIVE_OPTIONS = { live: true, retry: true, back_off_function: () => 50 };

/**
 * Waits for the next "status" event with the state "up-to-date".
 *
 * @param {PouchDB.Replication.Sync<{}>} sync
 * @returns {Promise<import('../../../../dist/index.js').Status>}
 */
function waitUntilUpToDate(sync) {
  return waitForEvent(sync, 'status', ({ state }) => state === 'up-to-date');
}

/**
 * Adds a "status" listener, because the plugin only tracks the status if the app uses it.
 *
 * @template {import('node:events').EventEmitter} Replication
 * @param {Replication} replication
 */
function enableStatus(replication) {
  return replication.on('status', () => {});
}

/**
 * Tracks which `_local` documents the plugin writes, apart from checkpoints.
 *
 * @param {PouchDB.Database & { _putLocal: Function }} db
 * @returns {() => Promise<string>} A function that reads these documents as one JSON string.
 */
function watchMetadata(db) {
  const ids = new Set();
  const originalPutLocal = db._putLocal;
  db._putLocal = (doc, ...rest) => {
    if (doc._id.includes('fast-sync')) ids.add(doc._id);
    return originalPutLocal.call(db, doc, ...rest);
  };
  return async () => {
    const docs = await Promise.all([...ids].map((id) => db.get(id).catch(() => null)));
    return JSON.stringify(docs);
  };
}

/**
 * Makes adapter methods fail as they would on a full disk.
 *
 * @param {PouchDB.Database} db
 * @param {string[]} methods
 * @returns {() => void} A function that restores the methods.
 */
function simulateFullDisk(db, methods) {
  const originalMethods = Object.fromEntries(methods.map((method) => [method, db[method]]));
  for (const method of methods) {
    db[method] = (...args) => {
      const callback = args.at(-1);
      callback(new Error('No space left on device'));
    };
  }
  return () => Object.assign(db, originalMethods);
}

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  test(`keeps a document pending if \`since\` skips it (${variant})`, TEST_OPTIONS, async (t) => {
    const { url } = await setupServer(t);
    const db = createLocalDb(t, PouchDB);
    await db.put({ _id: 'skipped' });

    const sync = db.sync(url, { ...LIVE_OPTIONS, since: 'now' });
    assert.equal((await waitUntilUpToDate(sync)).pendingUploads, 1);

    await db.put({ _id: 'later' });
    await waitUntilUpToDate(sync);
    assert.deepEqual(await pendingUploads(db, url), ['skipped']);
  });

  test(`confirms the built-in replicator's uploads once (${variant})`, TEST_OPTIONS, async (t) => {
    const { couch, url } = await setupServer(t, { docs: [VALIDATION_DOC] });
    const db = createLocalDb(t, PouchDB);
    await db.replicate.from(url);
    await db.bulkDocs([{ _id: 'accepted' }, { _id: 'rejected', bad: true }]);
    await db.sync(url, { fastSync: false });

    await db.sync(url);
    assert.deepEqual(await pendingUploads(db, url), ['rejected']);

    couch.clearLog();
    await enableStatus(db.sync(url));
    const comparedIds = couch
      .findRequests(/_revs_diff/)
      .flatMap(({ bodyJSON }) => Object.keys(bodyJSON));
    assert.deepEqual(comparedIds, ['rejected'], 'only the pending document is compared again');
  });

  test(
    `remembers a rejected revision until the server accepts a descendant (${variant})`,
    TEST_OPTIONS,
    async (t) => {
      const { database, url } = await setupServer(t, { docs: [VALIDATION_DOC] });
      const db = createLocalDb(t, PouchDB);
      const readMetadata = watchMetadata(db);
      const { rev: rejectedRev } = await db.put({ _id: 'note', bad: true });
      await db.sync(url);

      // A second upload that fails for another reason must not clear the rejection.
      database.isShardBusy = () => true;
      await assert.rejects(db.replicate.to(url, { doc_ids: ['note'] }).then());
      database.isShardBusy = null;
      await db.sync(url);
      assert.deepEqual(await pendingUploads(db, url), ['note']);
      assert.ok((await readMetadata()).includes(rejectedRev));

      await db.put({ _id: 'note', _rev: rejectedRev });
      await db.sync(url);
      assert.ok(!(await readMetadata()).includes(rejectedRev));
      assert.deepEqual(await pendingUploads(db, url), []);
    },
  );

  test(
    `marks an uploaded document as pending if the server later rejects it (${variant})`,
    TEST_OPTIONS,
    async (t) => {
      const { database, url } = await setupServer(t);
      const db = createLocalDb(t, PouchDB);
      await db.put({ _id: 'note', bad: true });
      await db.replicate.to(url);
      database.docs.delete('note');
      database.put(VALIDATION_DOC);

      await db.replicate.to(url, { checkpoint: false });

      assert.deepEqual(await pendingUploads(db, url), ['note']);
    },
  );

  test(
    `a one-shot sync is not "up-to-date" if an edit happens after its push (${variant})`,
    TEST_OPTIONS,
    async (t) => {
      const { couch, url } = await setupServer(t, { docs: 5 });
      const db = createLocalDb(t, PouchDB);
      const reportedStates = new Set();
      const sync = db.sync(url).on('status', ({ state }) => reportedStates.add(state));
      couch.faults.add({
        when: { path: /_bulk_get/ },
        action: {
          name: 'edit after the push',
          async before() {
            await sync.push;
            await db.put({ _id: 'late' });
          },
        },
      });

      await sync;

      assert.ok(!reportedStates.has('up-to-date'));
      const { status } = sync.fastSync;
      assert.deepEqual([status.state, status.pendingUploads], ['stopped', null]);
      assert.deepEqual(await sync.fastSync.pendingUploads(), ['late']);
    },
  );

  test(
    `reports "syncing" while an upload has no response (${variant})`,
    TEST_OPTIONS,
    async (t) => {
      const { couch, url } = await setupServer(t);
      couch.faults.add({ when: { path: /_bulk_docs/ }, times: Infinity, action: faults.hang() });
      const db = createLocalDb(t, PouchDB);
      const sync = db.sync(url, LIVE_OPTIONS);
      await waitUntilUpToDate(sync);

      const statusAfterEdit = waitForEvent(sync, 'status', (status) => status.pendingUploads === 1);
      await db.put({ _id: 'note' });

      assert.equal((await statusAfterEdit).state, 'syncing');
    },
  );

  test(
    `listeners that throw affect neither the sync nor other listeners (${variant})`,
    TEST_OPTIONS,
    async (t) => {
      const consoleError = t.mock.method(console, 'error', () => {});
      const { url } = await setupServer(t, { docs: [VALIDATION_DOC, ...makeDocs(3)] });
      const db = createLocalDb(t, PouchDB);
      await db.put({ _id: 'note', bad: true });
      const eventNames = [
        'active',
        'change',
        'checkpoint',
        'complete',
        'denied',
        'paused',
        'status',
      ];
      const receivedEvents = new Set();

      const sync = db.sync(url);
      for (const emitter of [sync, sync.push, sync.pull]) {
        for (const eventName of eventNames) {
          emitter.on(eventName, () => {
            throw new Error(eventName);
          });
          emitter.on(eventName, () => receivedEvents.add(eventName));
        }
      }
      const counting = waitUntilUpToDate(sync);
      const { pull } = await sync;

      assert.equal(pull.docs_written, 4);
      assert.deepEqual([...receivedEvents].sort(), eventNames);
      assert.equal((await counting).pendingUploads, 1);
      assert.ok(consoleError.mock.callCount() >= eventNames.length);
    },
  );

  test(
    `a read-only user gets no error for documents that the built-in replicator pulled (${variant})`,
    TEST_OPTIONS,
    async (t) => {
      const { couch, database, url } = await setupServer(t, { docs: 1 });
      const db = createLocalDb(t, PouchDB);
      await db.sync(url);
      await db.sync(url);
      database.put({ _id: 'new' });
      await db.replicate.from(url, { fastSync: false });
      couch.faults.add({
        when: { path: /_bulk_docs/ },
        times: Infinity,
        action: faults.status(401, { error: 'unauthorized', reason: 'read only' }),
      });

      const { push } = await db.sync(url);

      assert.deepEqual([push.status, push.doc_write_failures], ['complete', 0]);
    },
  );
}

test('the status counts an edit while a one-shot push is stalled', TEST_OPTIONS, async (t) => {
  const { couch, url } = await setupServer(t);
  couch.faults.add({ when: { path: /_bulk_docs/ }, times: Infinity, action: faults.hang() });
  const db = createLocalDb(t, withWasm);
  await db.put({ _id: 'first' });
  const push = db.replicate.to(url);
  await waitForEvent(
    push,
    'status',
    (status) => status.state === 'syncing' && status.pendingUploads === 1,
  );
  await sleep(1000);

  await db.put({ _id: 'second' });
  await sleep(1000);

  assert.equal(push.fastSync.status.pendingUploads, 2);
  push.cancel();
  await push;
});

test('the status counts an edit while a download is stalled', TEST_OPTIONS, async (t) => {
  const { couch, url } = await setupServer(t, { docs: 1000 });
  couch.faults.add({
    when: { path: /_bulk_get/ },
    after: 1,
    times: Infinity,
    action: faults.hang(),
  });
  couch.faults.add({ when: { path: /_bulk_docs/ }, times: Infinity, action: faults.hang() });
  const db = createLocalDb(t, withWasm);
  const sync = db.sync(url, {
    ...LIVE_OPTIONS,
    batch_size: 100,
    fastSync: { stallTimeout: 60_000 },
  });
  await waitForEvent(sync, 'status', ({ done }) => done > 0);
  await sleep(1000);

  await db.put({ _id: 'edit' });
  await sleep(1000);

  const { status } = sync.fastSync;
  assert.deepEqual([status.state, status.pendingUploads], ['syncing', 1]);
  sync.cancel();
  await sync;
});

test(
  'closing the database does not change the status of a completed sync',
  TEST_OPTIONS,
  async (t) => {
    const { url } = await setupServer(t, { docs: 5 });
    const db = createLocalDb(t, withWasm);
    await db.put({ _id: 'edit' });
    const sync = enableStatus(db.sync(url));
    await sync;

    await db.close();
    await sleep(30_000);

    const { status } = sync.fastSync;
    assert.deepEqual([status.state, status.pendingUploads], ['up-to-date', null]);
  },
);

test('a status listener that is added late receives the pending count', TEST_OPTIONS, async (t) => {
  const { url } = await setupServer(t, { docs: 3 });
  const sync = createLocalDb(t, withWasm).sync(url, LIVE_OPTIONS);
  await waitForEvent(sync, 'paused');

  const status = await waitUntilUpToDate(sync);

  assert.equal(status.pendingUploads, 0);
});

test(
  'tracks uploads separately for similar database names and for different `prefix` options',
  TEST_OPTIONS,
  async (t) => {
    const docCount = 2_100;
    const sourceServer = await setupServer(t, { docs: docCount });
    const otherServer = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    const source = new withWasm('db', { prefix: sourceServer.couch.url });
    const sameNameOnOtherServer = new withWasm('db', { prefix: otherServer.couch.url });
    const similarUrl = `${sourceServer.url}-0`;

    await db.replicate.from(source);
    await db.replicate.from(similarUrl);

    assert.equal((await pendingUploads(db, similarUrl)).length, docCount);
    assert.equal((await pendingUploads(db, sameNameOnOtherServer)).length, docCount);
    assert.deepEqual(await pendingUploads(db, sourceServer.url), []);
  },
);

test('the stored metadata stays small with many documents and filters', TEST_OPTIONS, async (t) => {
  const { url } = await setupServer(t, { docs: 3_000 });
  const db = createLocalDb(t, withWasm);
  const readMetadata = watchMetadata(db);

  await db.sync(url);
  await db.sync(url);
  for (const { _id } of makeDocs(30)) {
    await enableStatus(db.replicate.from(url, { doc_ids: [_id], checkpoint: false }));
  }

  const metadata = await readMetadata();
  assert.ok(metadata.length < 10_000, `${metadata.length} bytes of metadata`);
  // The status document keeps the `done` value of at most 20 replications.
  assert.equal(metadata.match(/"done"/g)?.length, 20);
});

for (const workload of ['adding documents', 'editing one document']) {
  test(`pendingUploads() finishes while the app keeps ${workload}`, TEST_OPTIONS, async (t) => {
    const db = createLocalDb(t, withWasm);
    let note = await db.put({ _id: 'note' });
    let isWriting = true;
    async function writeContinuously() {
      while (isWriting) {
        if (workload === 'adding documents') await db.post({});
        else note = await db.put({ _id: 'note', _rev: note.rev });
      }
    }
    const writer = writeContinuously();
    while ((await db.info()).update_seq <= 3) await waitTurns(1);

    const pendingIds = await pendingUploads(db, UNREACHABLE_URL);
    isWriting = false;
    await writer;

    assert.ok(pendingIds.includes('note'));
  });
}

test('pendingUploads() reads a long changes feed in pages', TEST_OPTIONS, async (t) => {
  const changeCount = 150_000;
  const db = createLocalDb(t, withWasm);
  db.info = async () => ({ update_seq: changeCount });
  db.changes = async ({ since, limit }) => {
    assert.ok(limit <= 1_000);
    const rowCount = Math.min(limit, changeCount - since);
    const seqs = Array.from({ length: rowCount }, (_, index) => since + index + 1);
    return { results: seqs.map((seq) => ({ id: `note-${seq}`, seq, changes: [{ rev: '1-a' }] })) };
  };

  const pendingIds = await pendingUploads(db, UNREACHABLE_URL);

  assert.equal(pendingIds.length, changeCount);
});

test('keeps a document pending if an overridden bulkDocs() drops it', TEST_OPTIONS, async (t) => {
  const { url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.put({ _id: 'draft' });
  const remote = new withWasm(url);
  remote.bulkDocs = async () => [];

  await db.replicate.to(remote);

  assert.deepEqual(await pendingUploads(db, url), ['draft']);
});

for (const failingMethods of [['_putLocal'], ['_putLocal', '_removeLocal']]) {
  for (const detectedBy of ['a push', 'verify()']) {
    test(
      `keeps a document pending if ${detectedBy} detects its loss while the disk is full (failing: ${failingMethods.join(', ')})`,
      TEST_OPTIONS,
      async (t) => {
        const { database, url } = await setupServer(t);
        const db = createLocalDb(t, withWasm);
        const restoreBackup = backUpDatabase(database);
        await db.put({ _id: 'note', bad: true });
        await db.replicate.to(url);
        // The server loses the document, and rejects it from now on.
        restoreBackup();
        database.put(VALIDATION_DOC);

        const freeDiskSpace = simulateFullDisk(db, failingMethods);
        if (detectedBy === 'a push') await assert.rejects(db.replicate.to(url).then());
        else await verify(db, url);
        assert.deepEqual(await pendingUploads(db, url), ['note']);

        freeDiskSpace();
        await db.put({ _id: 'later' });
        await db.replicate.to(url);
        assert.deepEqual(await pendingUploads(db, url), ['note']);
      },
    );
  }
}

test(
  'does not mistake the text after an "@" in a URL path for the host',
  TEST_OPTIONS,
  async (t) => {
    const { url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    await db.put({ _id: 'note' });
    await db.replicate.to(url);

    // This URL ends like the synced one, but its host is `gateway.invalid`.
    const gatewayUrl = url.replace('://', '://anna:secret@gateway.invalid/anna@');

    assert.deepEqual(await pendingUploads(db, gatewayUrl), ['note']);
  },
);
