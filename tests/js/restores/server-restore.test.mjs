// Tests servers that are restored from a backup. The plugin must detect the restore, and either
// upload the lost documents again or list them in `pendingUploads()`. Detection relies on
// checkpoints being written promptly after documents, so that is tested here too.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { pendingUploads } from '../../../dist/index.js';
import { getPouchVariants } from '../../support/parity.mjs';
import { backUpDatabase } from '../../support/backup.mjs';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { waitForEvent, waitFor } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, makeReplicatedDoc, makeRev, setupServer } from '../../support/fixtures.mjs';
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

/**
 * Returns a fault action that handles the request at once, but delays the body of its response.
 *
 * @param {number} delayMs
 * @returns {import('../../../tools/servers/fake-couchdb/faults.mjs').Action}
 */
function delayResponseBody(delayMs) {
  return {
    name: 'delayed body',
    after: (response) => ({
      ...response,
      async stream(write) {
        await sleep(delayMs);
        write(JSON.stringify(response.body));
      },
    }),
  };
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
      await waitFor(t, async () => (await pendingUploads(db, url)).length === 0);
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
        assert.deepEqual(await pendingUploads(db, url), []);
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
    `${variant}: lists lost uploads as pending if only the pull checkpoint reveals a restore`,
    TIMEOUT,
    async (t) => {
      const { database, url } = await setupServer(t, { docs: 5 });
      const restore = backUpDatabase(database);
      const db = createLocalDb(t, PouchDB);
      await db.put({ _id: 'local-doc' });
      await db.replicate.to(url);
      const pushCheckpoints = structuredClone(database.localDocs);
      await db.replicate.from(url);

      restore();
      // Simulate a push that wrote its checkpoint just after the restore.
      database.localDocs = pushCheckpoints;
      await db.sync(url);

      assert.deepEqual(await pendingUploads(db, url), ['local-doc']);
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
      await waitForEvent(sync, 'status', ({ state }) => state === 'up-to-date');

      restore();
      const noteUploaded = waitForEvent(sync, 'change');
      await db.put({ _id: 'note' });
      await noteUploaded;
      await waitForEvent(sync, 'status', ({ state }) => state === 'up-to-date');

      assert.equal(database.docs.size, 21);
    },
  );

  test(
    `${variant}: lists lost documents as pending after a pull detects a restore`,
    TIMEOUT,
    async (t) => {
      const { database, url } = await setupServer(t);
      const restore = backUpDatabase(database);
      database.put({ _id: 'lost' });
      const db = createLocalDb(t, PouchDB);
      await db.replicate.from(url);

      restore();
      await db.replicate.from(url);

      assert.deepEqual(await pendingUploads(db, url), ['lost']);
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
    const hasUploadedAll = ({ state }) =>
      state === 'up-to-date' && database.docs.size === 5 + round;
    await waitForEvent(push, 'status', hasUploadedAll);
    restore();
    await db.post({});
  }

  await waitFor(t, () => database.docs.size === 9);
});

test(
  'lists a denied document as pending again if a restore undoes its resend',
  TIMEOUT,
  async (t) => {
    const { database, url } = await setupServer(t);
    const designDoc = database.put({
      _id: '_design/check',
      validate_doc_update: 'function (doc) { if (doc.invalid) throw { forbidden: "invalid" }; }',
    });
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs([{ _id: 'denied', invalid: true }, { _id: 'accepted' }]);
    await db.replicate.to(url, { fastSync: false });

    // Remove the validation function, take the backup, and then resend the denied document.
    database.put({ _id: designDoc.id, _rev: designDoc.rev, _deleted: true });
    const restore = backUpDatabase(database);
    await db.replicate.to(url, { doc_ids: ['denied'] });
    await db.put({ _id: 'later' });
    // A `status` listener makes the plugin work out which uploads are pending.
    await db.replicate.to(url).on('status', () => {});

    restore();
    await db.replicate.to(url);

    assert.deepEqual(await pendingUploads(db, url), ['denied']);
  },
);

for (const options of [{ checkpoint: 'source' }, { since: 'now' }]) {
  test(
    `a push with ${JSON.stringify(options)} detects a restore to an empty database`,
    TIMEOUT,
    async (t) => {
      const { database, url } = await setupServer(t);
      const restore = backUpDatabase(database);
      const db = createLocalDb(t, withWasm);
      await db.put({ _id: 'note' });
      await db.replicate.to(url);

      restore();
      await db.replicate.to(url, options);

      assert.deepEqual(await pendingUploads(db, url), ['note']);
    },
  );
}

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
  'does not record an upload that is confirmed while a restore is being handled',
  TIMEOUT,
  async (t) => {
    const { couch, database, url } = await setupServer(t);
    const restore = backUpDatabase(database);
    const db = createLocalDb(t, withWasm);
    await db.put({ _id: 'first' });
    const push = db.replicate.to(url, LIVE_OPTIONS);
    await waitForEvent(push, 'paused');
    await sleep(CATCH_UP_MS);

    // Delay the read before the next checkpoint write. It detects the restore after two seconds.
    const checkpointRead = couch.faults.add({
      when: { method: 'GET', path: /_local/ },
      action: faults.delay(2000),
    });
    await db.put({ _id: 'second' });
    await waitFor(t, () => checkpointRead.hits > 0);

    // Upload a document just before the restore. The response arrives after three seconds.
    couch.faults.add({ when: { path: /_bulk_docs/ }, action: delayResponseBody(3000) });
    await db.put({ _id: 'lost' });
    await waitFor(t, () => database.docs.has('lost'));
    restore();

    // The plugin handles a restore by discarding its local upload records. Make that take until
    // after the response has arrived.
    const { _putLocal: putLocal } = db;
    db._putLocal = (...args) => {
      db._putLocal = putLocal;
      setTimeout(() => putLocal.apply(db, args), 2000);
    };
    // Block the next attempt, which would upload the document again.
    const nextAttempt = couch.faults.add({
      when: { path: /_bulk_docs/ },
      times: Infinity,
      action: faults.hang(),
    });
    await waitFor(t, () => nextAttempt.hits > 0);
    await sleep(CATCH_UP_MS);

    assert.deepEqual(await pendingUploads(db, url), ['first', 'second', 'lost']);
    push.cancel();
  },
);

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

for (const [description, fastSync] of Object.entries({
  'the feed': {},
  'the `first` option': { first: { doc_ids: ['note'] } },
})) {
  test(
    `lists a revision as pending that a restore removed after ${description} had found it`,
    TIMEOUT,
    async (t) => {
      const { database, url } = await setupServer(t);
      const restore = backUpDatabase(database);
      const { rev } = database.put({ _id: 'note' });
      database.onRequest = ({ path }) => {
        if (path.endsWith('_bulk_get')) restore();
      };
      const db = createLocalDb(t, withoutWasm);
      const pull = db.replicate.from(url, { ...LIVE_OPTIONS, fastSync });
      await sleep(CATCH_UP_MS);
      pull.cancel();

      // The same revision arrives from another database.
      await db.bulkDocs([{ _id: 'note', _rev: rev }], { new_edits: false });

      assert.deepEqual(await pendingUploads(db, url), ['note']);
    },
  );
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

    const pendingIds = await pendingUploads(db, url);
    assert.deepEqual(
      { uploaded: database.docs.size, pending: pendingIds.length },
      direction === 'push' ? { uploaded: 8, pending: 0 } : { uploaded: 0, pending: 8 },
    );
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

/** Makes the next `bulkDocs` of a replication return the result of `write`, and store nothing. */
function replaceNextWrite(db, write) {
  const { bulkDocs } = db;
  db.bulkDocs = function (request, ...rest) {
    if (request.new_edits !== false) return bulkDocs.call(this, request, ...rest);
    db.bulkDocs = bulkDocs;
    return write(request.docs);
  };
}

for (const [outcome, write] of Object.entries({
  failed: () => Promise.reject(new Error('The disk is full')),
  'was denied': async (docs) =>
    docs.map(({ _id, _rev }) => ({ id: _id, rev: _rev, error: true, name: 'forbidden' })),
})) {
  for (const [direction, replicate] of Object.entries({
    pull: (db, url) => db.replicate.from(url),
    push: (db, url) => db.replicate.to(url),
    sync: (db, url) => db.sync(url),
  })) {
    test(`a ${direction} notices the loss of a revision whose write ${outcome}`, async (t) => {
      const { database, url } = await setupServer(t);
      const db = createLocalDb(t, withoutWasm);
      database.put({ _id: 'earlier' });
      await db.sync(url);
      await db.sync(url);
      const restore = backUpDatabase(database);
      const { rev } = database.put({ _id: 'note' });
      replaceNextWrite(db, write);
      await Promise.allSettled([db.replicate.from(url)]);
      await assert.rejects(db.get('note'), { status: 404 });

      restore();
      await replicate(db, url);
      // The same revision arrives from another database.
      await db.bulkDocs([{ _id: 'note', _rev: rev }], { new_edits: false });

      const pendingIds = await pendingUploads(db, url);
      assert.ok(pendingIds.includes('note'));
    });
  }
}

test('a pulled revision that both sides have pruned is not taken for a restore', async (t) => {
  const { database, url } = await setupServer(t, { docs: 3 });
  const db = createLocalDb(t, withoutWasm);
  let { rev } = database.put({ _id: 'note' });
  await db.replicate.from(url);
  // Together, these edits exceed the default `revs_limit` of 1,000.
  for (const editCount of [600, 600]) {
    for (let edit = 0; edit < editCount; edit++) rev = database.put({ _id: 'note', _rev: rev }).rev;
    await db.replicate.from(url);
  }

  // A replication without a checkpoint starts with a restore check.
  await db.replicate.from(url, { doc_ids: ['note'] });

  assert.deepEqual(await pendingUploads(db, url), []);
});

test('a pulled revision that local edits have replaced is not taken for a restore', async (t) => {
  const { database, url } = await setupServer(t, { docs: 3 });
  const db = createLocalDb(t, withoutWasm);
  const { rev } = database.put({ _id: 'note' });
  await db.replicate.from(url);
  const revs = [rev];
  // Together, these edits exceed the default `revs_limit` of 1,000.
  for (const editCount of [600, 600]) {
    for (let edit = 0; edit < editCount; edit++) revs.unshift(makeRev(revs.length + 1, 'edit'));
    await db.bulkDocs([makeReplicatedDoc('note', revs)], { new_edits: false });
    await db.replicate.to(url);
  }

  await db.replicate.from(url, { doc_ids: ['note'] });

  assert.deepEqual(await pendingUploads(db, url), []);
});

test('the loss of an unwritten conflict below a pruned history is noticed', async (t) => {
  const { database, url } = await setupServer(t);
  const db = createLocalDb(t, withoutWasm);
  const winner = makeReplicatedDoc('note', [makeRev(9, 'winner')]);
  await db.bulkDocs([winner], { new_edits: false });
  await db.sync(url);
  await db.sync(url);
  const restore = backUpDatabase(database);
  const conflict = makeReplicatedDoc('note', [makeRev(2, 'conflict'), makeRev(1, 'root')]);
  // The backup shares the document's revision tree, so the conflict goes into a new one.
  database.docs.delete('note');
  await new withoutWasm(url).bulkDocs([winner, conflict], { new_edits: false });
  replaceNextWrite(db, () => Promise.reject(new Error('The disk is full')));
  await assert.rejects(db.replicate.from(url));

  restore();
  await db.replicate.from(url);
  // The same revision arrives from another database.
  await db.bulkDocs([conflict], { new_edits: false });

  assert.deepEqual(await pendingUploads(db, url), ['note']);
});

test('the loss of an unwritten revision is noticed if a later one was written', async (t) => {
  const { database, url } = await setupServer(t, { docs: 1 });
  const db = createLocalDb(t, withoutWasm);
  await db.sync(url);
  await db.sync(url);
  const restore = backUpDatabase(database);
  const { rev } = database.put({ _id: 'note' });
  database.put({ _id: 'written' });
  replaceNextWrite(db, async (docs) => {
    await db.bulkDocs({ docs: docs.slice(1), new_edits: false });
    throw new Error('The disk is full');
  });
  await assert.rejects(db.replicate.from(url));

  restore();
  await db.replicate.from(url);
  // The same revision arrives from another database.
  await db.bulkDocs([{ _id: 'note', _rev: rev }], { new_edits: false });

  const pendingIds = await pendingUploads(db, url);
  assert.ok(pendingIds.includes('note'));
});

test('an unwritten revision is no longer looked up after 20 later ones', async (t) => {
  const { couch, database, url } = await setupServer(t);
  const db = createLocalDb(t, withoutWasm);
  database.put({ _id: 'note' });
  replaceNextWrite(db, async () => [{ id: 'note', error: true, name: 'forbidden' }]);
  await db.replicate.from(url);
  for (const doc of makeDocs(20)) {
    database.put(doc);
    await db.replicate.from(url);
  }
  const lookupCount = couch.countRequests(/_revs_diff/);

  await db.replicate.from(url);

  assert.ok(lookupCount > 0);
  assert.equal(couch.countRequests(/_revs_diff/), lookupCount);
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
      assert.deepEqual(events, ['pull', 'push', 'up-to-date 0', 'up-to-date null']);
    });
  }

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
    await waitForEvent(sync.pull, 'paused', (error) => !error);
    const action = { name: 'cancel', before: () => sync.cancel() };
    couch.faults.add({ when: { path: /_local/ }, action });

    const { pull } = await sync;
    await sleep(CATCH_UP_MS);

    assert.equal(pull.status, 'cancelled');
    assert.equal(sync.fastSync.status.state, 'stopped');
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
