// Tests servers that are restored from a backup. The plugin must detect the restore, and either
// upload the lost documents again or list them in `pendingUploads()`. Detection relies on
// checkpoints being written promptly after documents, so that is tested here too.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { getPouchVariants } from '../../support/parity.mjs';
import { backUpDatabase } from '../../support/backup.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { waitForEvent, waitFor } from '../../support/record-events.mjs';
import { createLocalDb, hasExtensions, pendingUploads } from '../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { assertPending, waitUntilUpToDate } from '../../support/extensions.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);
const TIMEOUT = { timeout: 30_000 };
const LIVE_OPTIONS = { live: true, retry: true, back_off_function: () => 50 };
/** Virtual time in which a live replication can reconnect and catch up. */
const CATCH_UP_MS = 5000;

/**
 * Returns the checkpoint documents that are stored on the server.
 *
 * @param {import('../../../tools/servers/fake-couchdb/database.mjs').Database} database
 * @returns {{ last_seq?: string | number }[]}
 */
function getCheckpoints(database) {
  return [...database.localDocs.values()].map(({ body }) => body);
}

/** Answers all reads of checkpoints with the current one, as a cache would. */
function cacheCheckpoint(couch, database) {
  const action = faults.status(200, getCheckpoints(database)[0]);
  couch.faults.add({ when: { method: 'GET', path: /_local/ }, times: Infinity, action });
}

/** Writes seven documents to the source of a live replication, until it distrusts its reads. */
async function editWithStaleReads(source, couch, database) {
  await source.put({ _id: 'first' });
  await sleep(CATCH_UP_MS);
  cacheCheckpoint(couch, database);
  for (const doc of makeDocs(6)) {
    await source.put(doc);
    await sleep(CATCH_UP_MS);
  }
}

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  // On the plain route, a failed request ends the attempt, as with the built-in replicator.
  const retry = PouchDB === withoutWasm;

  test(
    `${variant}: detects a restore while a failing document blocks the checkpoint`,
    TIMEOUT,
    async (t) => {
      const { database, url } = await setupServer(t);
      const db = createLocalDb(t, PouchDB);
      database.isShardBusy = (id) => id === 'blocked';
      const { rev } = await db.put({ _id: 'blocked' });
      const push = db.replicate.to(url, LIVE_OPTIONS);
      await waitForEvent(push, 'paused', (error) => Boolean(error));
      const restore = backUpDatabase(database);

      // Later uploads must change the checkpoint document, although `last_seq` cannot advance.
      const checkpointsAtBackup = JSON.stringify(getCheckpoints(database));
      const hasCheckpointChanged = () =>
        JSON.stringify(getCheckpoints(database)) !== checkpointsAtBackup;
      await db.bulkDocs(makeDocs(20));
      await waitFor(t, () => database.docs.size === 20 && hasCheckpointChanged());
      assert.equal(getCheckpoints(database)[0].last_seq, 0);

      restore();
      database.isShardBusy = null;
      await db.put({ _id: 'blocked', _rev: rev });

      await waitFor(t, () => database.docs.size === 21);
      if (hasExtensions) await waitFor(t, async () => (await pendingUploads(db, url)).length === 0);
    },
  );

  for (const [backupBatch, restoreBatch] of [
    [1, 3],
    [2, 4],
    [3, 6],
  ]) {
    test(
      `${variant}: completes a push with a backup before batch ${backupBatch} and a restore before batch ${restoreBatch}`,
      TIMEOUT,
      async (t) => {
        const { database, url } = await setupServer(t);
        const db = createLocalDb(t, PouchDB);
        await db.bulkDocs(makeDocs(60));
        let batchNumber = 0;
        let restore = () => {};
        database.onRequest = ({ path }) => {
          if (!path.endsWith('_bulk_docs')) return;
          batchNumber += 1;
          if (batchNumber === backupBatch) restore = backUpDatabase(database);
          if (batchNumber === restoreBatch) restore();
        };

        await db.replicate.to(url, { batch_size: 10 });

        assert.equal(database.docs.size, 60);
        await assertPending(db, url, []);
      },
    );
  }

  for (const purgeTime of ['before', 'during']) {
    for (const roundTripMs of [0, 50]) {
      test(
        `${variant}: detects a restore that interrupts an upload, with a purge ${purgeTime} the push (${roundTripMs} ms)`,
        TIMEOUT,
        async (t) => {
          const { couch, database, url } = await setupServer(t, { docs: 1, roundTripMs });
          if (purgeTime === 'before') database.purge('note-00000');
          const db = createLocalDb(t, PouchDB);
          await db.bulkDocs(makeDocs(60, 100));
          let restore;
          database.onRequest = ({ path }) => {
            if (restore || !path.endsWith('_bulk_docs')) return;
            database.purge('note-00000');
            restore = backUpDatabase(database);
          };
          const reset = faults.resetBeforeHandling();
          const before = (entry, signal) => {
            restore();
            return reset.before(entry, signal);
          };
          const action = { ...reset, before };
          couch.faults.add({ when: { path: /_bulk_docs/ }, after: 2, action });

          await db.replicate.to(url, { batch_size: 10, retry });

          assert.equal(database.docs.size, 60);
        },
      );
    }
  }

  test(
    `${variant}: an idle sync detects a restore when its changes feed reconnects`,
    TIMEOUT,
    async (t) => {
      const { couch, database, url } = await setupServer(t, { docs: 5 });
      const restore = backUpDatabase(database);
      const db = createLocalDb(t, PouchDB);
      await db.put({ _id: 'local-doc' });
      const sync = db.sync(url, LIVE_OPTIONS);
      await sleep(CATCH_UP_MS);
      assert.ok(database.get('local-doc'));

      restore();
      couch.goOffline();
      await couch.goOnline();
      await sleep(CATCH_UP_MS);

      assert.ok(database.get('local-doc'));
      sync.cancel();
      await sync;
    },
  );

  test(
    `${variant}: detects a restore that resets the connection of a checkpoint write`,
    TIMEOUT,
    async (t) => {
      const { couch, database, url } = await setupServer(t);
      const restore = backUpDatabase(database);
      const db = createLocalDb(t, PouchDB);
      await db.put({ _id: 'earlier' });
      await db.replicate.to(url);
      await db.put({ _id: 'later' });
      // The condition restores the backup at the first PUT, which is the checkpoint write.
      const fault = couch.faults.add({
        when: ({ method }) => {
          if (method !== 'PUT' || fault.hits > 0) return false;
          restore();
          return true;
        },
        action: faults.resetBeforeHandling(),
      });

      await db.replicate.to(url, { retry });

      assert.deepEqual([...database.docs.keys()].sort(), ['earlier', 'later']);
    },
  );

  for (const [description, options] of Object.entries({
    'with a selector': { selector: { selected: true } },
    'without checkpoints': { checkpoint: false },
  })) {
    test(
      `${variant}: a live pull ${description} receives changes whose sequences a restore reuses`,
      TIMEOUT,
      async (t) => {
        const { couch, database, url } = await setupServer(t, {
          docs: [{ _id: 'first', selected: true }],
        });
        const restartServer = async () => {
          couch.goOffline();
          await couch.goOnline();
          await sleep(CATCH_UP_MS);
        };
        const db = createLocalDb(t, PouchDB);
        const pull = db.replicate.from(url, { ...LIVE_OPTIONS, ...options });
        await waitForEvent(pull, 'paused');
        const restore = backUpDatabase(database);
        const seqsAtBackup = structuredClone(database.seqs);
        database.bulkDocs(makeDocs(20));
        await restartServer();

        // After the restore, the next document gets a sequence that the pull has already passed.
        restore();
        database.seqs = seqsAtBackup;
        await restartServer();
        database.put({ _id: 'new', selected: true });
        await sleep(CATCH_UP_MS);

        // Rejects if the document was not pulled.
        await db.get('new');
        pull.cancel();
        await pull;
      },
    );
  }

  test(
    `${variant}: detects a restore between a checkpoint write and its retry`,
    TIMEOUT,
    async (t) => {
      const { couch, database, url } = await setupServer(t);
      const db = createLocalDb(t, PouchDB);
      await db.put({ _id: 'note' });
      const restore = backUpDatabase(database);
      const restoreAndFail = () => {
        restore();
        return { status: 503, headers: {}, body: '' };
      };
      couch.faults.add({
        when: { method: 'PUT', path: /_local/ },
        action: { name: 'restore', before: restoreAndFail },
      });

      await db.replicate.to(url, { retry });

      assert.ok(database.get('note'));
    },
  );

  test(
    `${variant}: does not upload a pulled document that the server has purged`,
    TIMEOUT,
    async (t) => {
      const { database, url } = await setupServer(t);
      const db = createLocalDb(t, PouchDB);
      const sync = db.sync(url, LIVE_OPTIONS);
      await waitForEvent(sync, 'paused');
      database.put({ _id: 'purged' });
      // Wait until the push checkpoint has advanced past the pulled document, which has local
      // sequence 1.
      await waitFor(t, () => getCheckpoints(database).some(({ last_seq }) => last_seq === 1));
      sync.cancel();

      database.docs.delete('purged');
      await db.sync(url);

      assert.equal(database.docs.size, 0);
    },
  );

  test(
    `${variant}: reports "up-to-date" only after all lost documents are uploaded again`,
    TIMEOUT,
    async (t) => {
      const { database, url } = await setupServer(t);
      const restore = backUpDatabase(database);
      const db = createLocalDb(t, PouchDB);
      await db.bulkDocs(makeDocs(20));
      const sync = db.sync(url, LIVE_OPTIONS);
      await waitUntilUpToDate(sync);

      restore();
      const noteUploaded = waitForEvent(sync, 'change');
      await db.put({ _id: 'note' });
      await noteUploaded;
      await waitUntilUpToDate(sync);

      assert.equal(database.docs.size, 21);
    },
  );

  // A stale HTTP cache makes every checkpoint read look like another restore.
  for (const cachedResponse of ['an old checkpoint', 'a 404']) {
    test(
      `${variant}: completes a push if a cache always returns ${cachedResponse}`,
      TIMEOUT,
      async (t) => {
        const { couch, database, url } = await setupServer(t);
        const db = createLocalDb(t, PouchDB);
        await db.put({ _id: 'first' });
        await db.replicate.to(url);
        const action =
          cachedResponse === 'a 404'
            ? faults.status(404, { error: 'not_found', reason: 'missing' })
            : faults.status(200, getCheckpoints(database)[0]);
        couch.faults.add({ when: { method: 'GET', path: /_local/ }, times: Infinity, action });
        // If the application wraps `put`, the plugin writes a checkpoint after every batch.
        const { put } = db;
        db.put = (...args) => put.apply(db, args);
        await db.bulkDocs(makeDocs(50));

        await db.replicate.to(url, { batch_size: 10 });

        assert.equal(database.docs.size, 51);
      },
    );
  }
}

test('retries checkpoint reads and writes after a 503', TIMEOUT, async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 5 });
  for (const method of ['GET', 'PUT']) {
    couch.faults.add({ when: { method, path: /_local/ }, times: 2, action: faults.html(503) });
  }

  await createLocalDb(t, withWasm).sync(url);

  assert.equal(database.localDocs.size, 2);
});

test('does not mistake repeated restores for a stale HTTP cache', TIMEOUT, async (t) => {
  const { database, url } = await setupServer(t);
  const restore = backUpDatabase(database);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(5));
  const push = db.replicate.to(url, LIVE_OPTIONS);

  for (let round = 0; round < 4; round++) {
    await waitUntilUpToDate(push, () => database.docs.size === 5 + round);
    restore();
    await db.post({});
  }

  await waitFor(t, () => database.docs.size === 9);
});

test('uploads documents that a restore removes after _revs_diff found them', TIMEOUT, async (t) => {
  const { database, url } = await setupServer(t);
  const restore = backUpDatabase(database);
  database.bulkDocs(makeDocs(30));
  const db = createLocalDb(t, withWasm);
  await db.replicate.from(url);
  await db.put({ _id: 'new' });
  database.onRequest = ({ path }) => {
    if (!path.endsWith('_bulk_docs')) return;
    database.onRequest = null;
    restore();
  };

  await db.replicate.to(url);

  assert.equal(database.docs.size, 31);
});

test(
  'uploads documents that a restore removes just after a live sync pulled them',
  TIMEOUT,
  async (t) => {
    const { couch, database, url } = await setupServer(t);
    const sync = createLocalDb(t, withWasm).sync(url, LIVE_OPTIONS);
    await waitForEvent(sync, 'paused');
    const restore = backUpDatabase(database);
    // Restore the backup once the server has read the documents for its response.
    couch.faults.add({
      when: { path: /_bulk_get/ },
      action: faults.mapJson((json) => {
        restore();
        return json;
      }),
    });

    database.bulkDocs(makeDocs(30));
    await waitForEvent(sync, 'change');

    await waitFor(t, () => database.docs.size === 30);
  },
);

test("retries a background checkpoint write after a proxy's 403 page", TIMEOUT, async (t) => {
  const { couch, database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  // No batch waits for the checkpoint after a change that is filtered out.
  const push = db.replicate.to(url, { live: true, filter: () => false });
  await waitForEvent(push, 'paused');
  // A proxy may respond like this when a client exceeds its connection limit.
  couch.faults.add({ when: { method: 'PUT', path: /_local/ }, action: faults.html(403) });

  await db.put({ _id: 'note' });

  await waitFor(t, () => getCheckpoints(database)[0]?.last_seq === 1);
});

test(
  'a PouchDB instance does not recreate a deleted database that it has pushed to',
  TIMEOUT,
  async (t) => {
    const { url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    await db.put({ _id: 'note' });
    // After the first push, the plugin has cached the server's ID when `remote` is first used.
    await db.replicate.to(url);
    const remote = new withWasm(url);
    await db.replicate.to(remote);

    await fetch(url, { method: 'DELETE' });

    await assert.rejects(db.replicate.to(remote).then(), { status: 404 });
    assert.equal((await fetch(url)).status, 404);
  },
);

for (const [description, options, failingRequest] of /** @type {const} */ ([
  ['its first checkpoint', {}, { method: 'PUT', path: /_local/ }],
  ['its checkpoint for `since: now`', { since: 'now' }, { method: 'PUT', path: /_local/ }],
  ['its first download', {}, { path: /_bulk_get/ }],
])) {
  test(`detects a restore while a pull retries ${description}`, TIMEOUT, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: 2 });
    const restore = backUpDatabase(database);
    const seqsAtBackup = [...database.seqs];
    database.bulkDocs(makeDocs(10, 100));
    const db = createLocalDb(t, withWasm);
    const restoreAndReject = () => {
      restore();
      database.seqs = seqsAtBackup;
      return { status: 503, headers: {}, body: { error: 'unavailable' } };
    };
    couch.faults.add({
      when: failingRequest,
      action: { name: 'restore', before: restoreAndReject },
    });
    await db.replicate.from(url, options);

    database.bulkDocs([{ _id: 'after-restore' }]);
    await db.replicate.from(url);

    assert.equal((await db.get('after-restore'))._id, 'after-restore');
  });
}

for (const direction of ['push', 'pull']) {
  test(`a live ${direction} detects a restore that follows stale reads`, TIMEOUT, async (t) => {
    const { couch, database, url } = await setupServer(t);
    const restore = backUpDatabase(database);
    const db = createLocalDb(t, withWasm);
    const source = direction === 'push' ? db : database;
    const replication = db.replicate[direction === 'push' ? 'to' : 'from'](url, LIVE_OPTIONS);
    await editWithStaleReads(source, couch, database);
    couch.faults.clear();

    restore();
    couch.goOffline();
    await couch.goOnline();
    couch.faults.add({ when: { path: /_bulk_docs/ }, action: faults.html(503) });
    await db.put({ _id: 'last' });
    await sleep(CATCH_UP_MS);

    assert.equal(database.docs.size, direction === 'push' ? 8 : 0);
    if (hasExtensions) {
      const pendingIds = await pendingUploads(db, url);
      assert.equal(pendingIds.length, direction === 'push' ? 0 : 8);
    }
    replication.cancel();
  });
}

test('detects a restore during a backlog while checkpoint reads are cached', TIMEOUT, async (t) => {
  const { couch, database, url } = await setupServer(t);
  const restore = backUpDatabase(database);
  const db = createLocalDb(t, withWasm);
  await db.put({ _id: 'first' });
  await db.replicate.to(url);
  cacheCheckpoint(couch, database);
  await db.bulkDocs(makeDocs(300));
  // If the application wraps `put`, the plugin writes a checkpoint after every batch.
  const { put } = db;
  db.put = (...args) => put.apply(db, args);
  const restoreAndReject = () => {
    restore();
    couch.faults.clear();
    return { status: 503, headers: {}, body: '' };
  };
  couch.faults.add({
    when: ({ path }) => path.endsWith('_bulk_docs') && database.docs.size > 200,
    action: { name: 'restore', before: restoreAndReject },
  });

  await db.replicate.to(url, { batch_size: 10 });

  assert.equal(database.docs.size, 301);
});

test('a pull with stale reads detects a restore just before its checkpoint', TIMEOUT, async (t) => {
  const { couch, database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  const pull = db.replicate.from(url, LIVE_OPTIONS);
  await editWithStaleReads(database, couch, database);
  const { docs, localDocs, seqs } = database.copy();
  pull.once('change', () => {
    Object.assign(database, { docs, localDocs, seqs });
    database.put({ _id: 'reuses-sequence' });
  });

  database.bulkDocs(makeDocs(20, 100));
  await sleep(CATCH_UP_MS);
  pull.cancel();

  await db.get('reuses-sequence');
});

test('stale reads and a failed request do not bring back a purged document', TIMEOUT, async (t) => {
  const { couch, database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  const push = db.replicate.to(url, LIVE_OPTIONS);
  await editWithStaleReads(db, couch, database);
  database.purge('note-00003');

  couch.faults.add({ when: { path: /_bulk_docs/ }, action: faults.html(502) });
  await db.put({ _id: 'last' });
  await sleep(CATCH_UP_MS);

  assert.ok(database.docs.has('last'));
  assert.ok(!database.docs.has('note-00003'));
  push.cancel();
});

/** Starts a one-shot sync, and restores the server after the push, while the pull keeps failing. */
async function restoreAfterPush(t, PouchDB) {
  const server = await setupServer(t, { docs: 1 });
  const restore = backUpDatabase(server.database);
  const db = createLocalDb(t, PouchDB);
  await db.bulkDocs([{ _id: 'shared' }, { _id: 'private' }]);
  const action = faults.status(500);
  server.couch.faults.add({ when: { path: /_changes/ }, times: Infinity, action });
  const sync = db.sync(server.url, { retry: true, push: { doc_ids: ['shared'] } });
  await Promise.all([sync.push, waitForEvent(sync.pull, 'requestError')]);
  restore();
  server.couch.faults.clear();
  return { ...server, sync };
}

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  for (const failureCount of [0, 5]) {
    test(`${variant}: a sync repeats its completed push, with ${failureCount} failed uploads`, async (t) => {
      const { couch, database, sync } = await restoreAfterPush(t, PouchDB);
      const action = faults.status(500);
      couch.faults.add({ when: { path: /_bulk_docs/ }, times: failureCount, action });
      const events = [];
      sync.on('change', ({ direction }) => events.push(direction));
      sync.on('status', ({ state, pendingUploads }) => {
        if (state === 'up-to-date') events.push(`${state} ${pendingUploads}`);
      });

      await sync;

      assert.deepEqual([database.docs.has('shared'), database.docs.has('private')], [true, false]);
      const statuses = hasExtensions ? ['up-to-date 0', 'up-to-date null'] : [];
      assert.deepEqual(events, ['pull', 'push', ...statuses]);
    });
  }

  test(`${variant}: a sync pauses only after its repeated push`, async (t) => {
    const { database, sync } = await restoreAfterPush(t, PouchDB);

    await waitForEvent(sync.pull, 'paused', (error) => !error);

    assert.ok(database.docs.has('shared'));
    await sync;
  });

  test(`${variant}: a sync completes if it cannot check its push after a retry`, async (t) => {
    const { couch, url } = await setupServer(t, { docs: 1 });
    const db = createLocalDb(t, PouchDB);
    await db.put({ _id: 'mine' });
    couch.faults.add({ when: { path: /_changes/ }, times: Infinity, action: faults.status(500) });
    const sync = db.sync(url, { retry: true });
    await Promise.all([sync.push, waitForEvent(sync.pull, 'requestError')]);
    const [{ path }] = couch.findRequests(/^PUT .*_local/);
    couch.faults.clear();
    const when = (request) => request.path === path;
    const failure = couch.faults.add({ when, times: Infinity, action: faults.status(503) });

    const { pull } = await sync;

    assert.equal(pull.status, 'complete');
    assert.equal(failure.hits, 1);
  });

  test(`${variant}: a sync reports the denials of its repeated push`, async (t) => {
    const { couch, sync } = await restoreAfterPush(t, PouchDB);
    const action = faults.status(201, [{ id: 'shared', error: 'forbidden', reason: 'read-only' }]);
    couch.faults.add({ when: { path: /_bulk_docs/ }, times: Infinity, action });
    const denials = [];

    await sync.on('denied', ({ direction, doc }) => denials.push([direction, doc.id]));

    assert.deepEqual(denials, [['push', 'shared']]);
  });

  test(`${variant}: cancelling a sync stops its repeated push`, async (t) => {
    const { couch, database, sync } = await restoreAfterPush(t, PouchDB);
    await waitForEvent(sync.pull, 'change');
    const action = { name: 'cancel', before: () => sync.cancel() };
    couch.faults.add({ when: { path: /_revs_diff/ }, action });

    const { pull } = await sync;
    await sleep(CATCH_UP_MS);

    assert.equal(pull.status, 'cancelled');
    if (hasExtensions) assert.equal(sync.fastSync.status.state, 'stopped');
    assert.equal(database.docs.has('shared'), false);
  });
}

test("a restore does not make a sync with `since: 'now'` skip a later edit", async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 1 });
  const restore = backUpDatabase(database);
  const db = createLocalDb(t, withWasm);
  await db.put({ _id: 'earlier' });
  await db.sync(url);
  couch.faults.add({ when: { path: /_changes/ }, times: Infinity, action: faults.status(500) });
  const sync = db.sync(url, { retry: true, push: { since: 'now' } });
  await Promise.all([sync.push, waitForEvent(sync.pull, 'requestError')]);
  await db.put({ _id: 'later' });
  restore();
  couch.faults.clear();
  await sync;

  await db.sync(url);

  assert.ok(database.docs.has('later'));
});
