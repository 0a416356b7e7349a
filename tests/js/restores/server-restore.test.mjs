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
const UNAVAILABLE = { status: 503, headers: {}, body: '' };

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
    `${variant}: detects a restore while a failing document holds up a push`,
    TIMEOUT,
    async (t) => {
      const { database, url } = await setupServer(t);
      const db = createLocalDb(t, PouchDB);
      database.isShardBusy = (id) => id === 'blocked';
      const restore = backUpDatabase(database);
      await db.bulkDocs(makeDocs(20));
      await db.put({ _id: 'blocked' });
      const push = db.replicate.to(url, LIVE_OPTIONS);
      await waitForEvent(push, 'paused', (error) => Boolean(error));
      await sleep(CATCH_UP_MS);
      assert.equal(database.docs.size, 20);

      restore();
      database.isShardBusy = null;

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
      `${variant}: completes a push with a backup before batch ${backupBatch} and a restore that interrupts batch ${restoreBatch}`,
      TIMEOUT,
      async (t) => {
        const { couch, database, url } = await setupServer(t);
        const db = createLocalDb(t, PouchDB);
        await db.bulkDocs(makeDocs(60));
        let batchNumber = 0;
        let restore = () => {};
        const before = () => {
          batchNumber += 1;
          if (batchNumber === backupBatch) restore = backUpDatabase(database);
          if (batchNumber !== restoreBatch) return undefined;
          restore();
          return UNAVAILABLE;
        };
        const action = { name: 'back up and restore', before };
        couch.faults.add({ when: { path: /_bulk_docs/ }, times: Infinity, action });

        await db.replicate.to(url, { batch_size: 10, retry });

        assert.equal(database.docs.size, 60);
        await assertPending(db, url, []);
      },
    );
  }

  for (const roundTripMs of [0, 50]) {
    test(
      `${variant}: detects a restore that resets an upload (${roundTripMs} ms)`,
      TIMEOUT,
      async (t) => {
        const { couch, database, url } = await setupServer(t, { roundTripMs });
        const db = createLocalDb(t, PouchDB);
        await db.bulkDocs(makeDocs(60));
        const restore = backUpDatabase(database);
        const reset = faults.resetBeforeHandling();
        const before = (entry, signal) => {
          restore();
          return reset.before(entry, signal);
        };
        couch.faults.add({ when: { path: /_bulk_docs/ }, after: 2, action: { ...reset, before } });

        await db.replicate.to(url, { batch_size: 10, retry });

        assert.equal(database.docs.size, 60);
      },
    );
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
        return UNAVAILABLE;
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
  const { couch, database, url } = await setupServer(t);
  const restore = backUpDatabase(database);
  database.bulkDocs(makeDocs(30));
  const db = createLocalDb(t, withWasm);
  await db.replicate.from(url);
  await db.put({ _id: 'new' });
  const before = () => {
    restore();
    return UNAVAILABLE;
  };
  couch.faults.add({ when: { path: /_bulk_docs/ }, action: { name: 'restore', before } });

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
    return UNAVAILABLE;
  };
  couch.faults.add({
    when: ({ path }) => path.endsWith('_bulk_docs') && database.docs.size > 200,
    action: { name: 'restore', before: restoreAndReject },
  });

  await db.replicate.to(url, { batch_size: 10 });

  assert.equal(database.docs.size, 301);
});

test('a pull with stale reads detects a restore that interrupts its feed', TIMEOUT, async (t) => {
  const { couch, database, url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  const { docs, localDocs, seqs } = database.copy();
  const pull = db.replicate.from(url, LIVE_OPTIONS);
  await editWithStaleReads(database, couch, database);
  couch.faults.clear();

  couch.goOffline();
  Object.assign(database, { docs, localDocs, seqs });
  database.put({ _id: 'reuses-sequence' });
  await couch.goOnline();
  await sleep(CATCH_UP_MS);
  pull.cancel();

  await db.get('reuses-sequence');
});

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  test(`${variant}: the next sync uploads what a restore has removed after a push`, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: 1 });
    const restore = backUpDatabase(database);
    const db = createLocalDb(t, PouchDB);
    await db.bulkDocs([{ _id: 'shared' }, { _id: 'private' }]);
    couch.faults.add({ when: { path: /_changes/ }, times: Infinity, action: faults.status(500) });
    const options = { retry: true, push: { doc_ids: ['shared'] } };
    const sync = db.sync(url, options);
    await Promise.all([sync.push, waitForEvent(sync.pull, 'requestError')]);
    restore();
    couch.faults.clear();
    await sync;

    await db.sync(url, options);

    assert.deepEqual([database.docs.has('shared'), database.docs.has('private')], [true, false]);
    await assertPending(db, url, [], options.push);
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
