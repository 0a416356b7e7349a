// A server that is restored from a backup gets back what it lost, and checkpoints follow writes promptly.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { pendingUploads } from '../../../dist/index.js';
import { getPouchVariants } from '../../support/parity.mjs';
import { backUpDatabase } from '../../support/backup.mjs';
import { faults } from '../../support/fake-couchdb/index.mjs';
import { waitForEvent, waitFor } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import '../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);
const limit = { timeout: 30_000 };
const live = { live: true, retry: true, back_off_function: () => 50 };

/** @param {import('../../support/fake-couchdb/database.mjs').Database} database @returns {any[]} */
const checkpointsOf = (database) => [...database.localDocs.values()].map(({ body }) => body);

for (const [name, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  test(
    `a restore is detected while a failing document blocks the checkpoint, ${name}`,
    limit,
    async (t) => {
      const { database, url } = await setupServer(t);
      const db = createLocalDb(t, PouchDB);
      database.isShardBusy = (id) => id === 'blocked';
      const { rev } = await db.put({ _id: 'blocked' });
      const push = db.replicate.to(url, live);
      await waitForEvent(push, 'paused', Boolean);
      const restore = backUpDatabase(database);
      const before = JSON.stringify(checkpointsOf(database));
      await db.bulkDocs(makeDocs(20));
      await waitFor(
        t,
        () => database.docs.size === 20 && JSON.stringify(checkpointsOf(database)) !== before,
      );
      assert.equal(checkpointsOf(database)[0].last_seq, 0);
      restore();
      database.isShardBusy = null;
      await db.put({ _id: 'blocked', _rev: rev });
      await waitFor(t, () => database.docs.size === 21);
      await waitFor(t, async () => (await pendingUploads(db, url)).length === 0);
    },
  );

  for (const [backupAt, restoreAt] of [
    [1, 3],
    [2, 4],
    [3, 6],
  ]) {
    test(
      `a bulk push survives a backup before write ${backupAt} and a restore before write ${restoreAt}, ${name}`,
      limit,
      async (t) => {
        const { database, url } = await setupServer(t);
        const db = createLocalDb(t, PouchDB);
        await db.bulkDocs(makeDocs(60));
        let writes = 0;
        let restore = () => {};
        database.onRequest = ({ path }) => {
          if (!path.endsWith('_bulk_docs')) return;
          writes += 1;
          if (writes === backupAt) restore = backUpDatabase(database);
          if (writes === restoreAt) restore();
        };
        await db.replicate.to(url, { batch_size: 10 });
        assert.equal(database.docs.size, 60);
        assert.deepEqual(await pendingUploads(db, url), []);
      },
    );
  }

  test(
    `an idle sync detects a restore that only breaks the feed's connection, ${name}`,
    limit,
    async (t) => {
      const { couch, database, url } = await setupServer(t, { docs: 5 });
      const restore = backUpDatabase(database);
      const db = createLocalDb(t, PouchDB);
      await db.put({ _id: 'edit' });
      const sync = db.sync(url, live);
      await sleep(5000);
      assert.ok(database.get('edit'));
      restore();
      couch.goOffline();
      await couch.goOnline();
      await sleep(5000);
      assert.ok(database.get('edit'));
      sync.cancel();
      await sync;
    },
  );

  test(
    `lost uploads are pending if only the pull's checkpoint reveals a restore, ${name}`,
    limit,
    async (t) => {
      const { database, url } = await setupServer(t, { docs: 5 });
      const restore = backUpDatabase(database);
      const db = createLocalDb(t, PouchDB);
      await db.put({ _id: 'edit' });
      await db.replicate.to(url);
      const pushCheckpoints = structuredClone(database.localDocs);
      await db.replicate.from(url);
      restore();
      // As if the push had written its checkpoint just after the restore.
      database.localDocs = pushCheckpoints;
      await db.sync(url);
      assert.deepEqual(await pendingUploads(db, url), ['edit']);
    },
  );

  test(
    `a checkpoint whose connection is reset by a restore does not hide it, ${name}`,
    limit,
    async (t) => {
      const { couch, database, url } = await setupServer(t);
      const restore = backUpDatabase(database);
      const db = createLocalDb(t, PouchDB);
      await db.put({ _id: 'earlier' });
      await db.replicate.to(url);
      await db.put({ _id: 'later' });
      const when = (/** @type {any} */ { method }) => {
        if (method !== 'PUT' || fault.hits > 0) return false;
        restore();
        return true;
      };
      const fault = couch.faults.add({ when, action: faults.resetBeforeHandling() });
      await db.replicate.to(url);
      assert.deepEqual([...database.docs.keys()].sort(), ['earlier', 'later']);
    },
  );

  for (const options of [{ selector: { isMine: true } }, { checkpoint: false }]) {
    test(
      `a live pull with ${Object.keys(options)} gets changes whose sequences a restore reuses, ${name}`,
      limit,
      async (t) => {
        const { couch, database, url } = await setupServer(t, {
          docs: [{ _id: 'first', isMine: true }],
        });
        const reconnect = async () => {
          couch.goOffline();
          await couch.goOnline();
          await sleep(5000);
        };
        const db = createLocalDb(t, PouchDB);
        const pull = db.replicate.from(url, { ...live, ...options });
        await waitForEvent(pull, 'paused');
        const restore = backUpDatabase(database);
        const seqs = structuredClone(database.seqs);
        database.bulkDocs(makeDocs(20));
        await reconnect();
        restore();
        database.seqs = seqs;
        await reconnect();
        database.put({ _id: 'new', isMine: true });
        await sleep(5000);
        await db.get('new');
        pull.cancel();
        await pull;
      },
    );
  }

  test(
    `a checkpoint that is retried across a restore does not hide it, ${name}`,
    limit,
    async (t) => {
      const { couch, database, url } = await setupServer(t);
      const db = createLocalDb(t, PouchDB);
      await db.put({ _id: 'note' });
      const restore = backUpDatabase(database);
      const before = () => {
        restore();
        return { status: 503, headers: {}, body: '' };
      };
      couch.faults.add({
        when: { method: 'PUT', path: /_local/ },
        action: { name: 'restore', before },
      });
      await db.replicate.to(url);
      assert.ok(database.get('note'));
    },
  );

  test(
    `a pulled document that the server purges is not uploaded again, ${name}`,
    limit,
    async (t) => {
      const { database, url } = await setupServer(t);
      const db = createLocalDb(t, PouchDB);
      const sync = db.sync(url, live);
      await waitForEvent(sync, 'paused');
      database.put({ _id: 'private' });
      await waitFor(t, () => checkpointsOf(database).some(({ last_seq }) => last_seq === 1));
      sync.cancel();
      database.docs.delete('private');
      await db.sync(url);
      assert.equal(database.docs.size, 0);
    },
  );

  test(
    `an upload to an emptied server is not up to date until the rest has followed, ${name}`,
    limit,
    async (t) => {
      const { database, url } = await setupServer(t);
      const restore = backUpDatabase(database);
      const db = createLocalDb(t, PouchDB);
      await db.bulkDocs(makeDocs(20));
      const sync = db.sync(url, live);
      await waitForEvent(sync, 'status', ({ state }) => state === 'up-to-date');
      restore();
      const uploaded = waitForEvent(sync, 'change');
      await db.put({ _id: 'note' });
      await uploaded;
      await waitForEvent(sync, 'status', ({ state }) => state === 'up-to-date');
      assert.equal(database.docs.size, 21);
    },
  );

  test(
    `a pull that notices a restore makes the lost documents pending, ${name}`,
    limit,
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

  for (const cached of ['an old checkpoint', 'a 404']) {
    test(
      `a push completes although a cache always returns ${cached}, ${name}`,
      limit,
      async (t) => {
        const { couch, database, url } = await setupServer(t);
        const db = createLocalDb(t, PouchDB);
        await db.put({ _id: 'first' });
        await db.replicate.to(url);
        const action =
          cached === 'a 404'
            ? faults.status(404, { error: 'not_found', reason: 'missing' })
            : faults.status(200, checkpointsOf(database)[0]);
        couch.faults.add({ when: { method: 'GET', path: /_local/ }, times: Infinity, action });
        // With a replaced `put`, every batch gets a checkpoint.
        const { put } = db;
        db.put = (/** @type {any[]} */ ...args) => put.apply(db, args);
        await db.bulkDocs(makeDocs(50));
        await db.replicate.to(url, { batch_size: 10 });
        assert.equal(database.docs.size, 51);
      },
    );
  }

  test(`throttled checkpoint requests are retried, ${name}`, limit, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: 5 });
    for (const method of ['GET', 'PUT'])
      couch.faults.add({ when: { method, path: /_local/ }, times: 2, action: faults.html(503) });
    await createLocalDb(t, PouchDB).sync(url);
    assert.equal(database.localDocs.size, 2);
  });
}

test('restarts are bounded', limit, async (t) => {
  const { url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.put({ _id: 'note' });
  const remote = new withWasm(url);
  // An error of this name restarts the attempt.
  remote.revsDiff = async () => {
    throw Object.assign(new Error('again'), { name: 'Trap' });
  };
  await assert.rejects(db.replicate.to(remote).then(), { code: 'fast_sync_restarts' });
});

test('repeated restores are not mistaken for a cache', limit, async (t) => {
  const { database, url } = await setupServer(t);
  const restore = backUpDatabase(database);
  const db = createLocalDb(t, withWasm);
  await db.bulkDocs(makeDocs(5));
  const push = db.replicate.to(url, live);
  for (let round = 0; round < 4; round++) {
    await waitForEvent(
      push,
      'status',
      ({ state }) => state === 'up-to-date' && database.docs.size === 5 + round,
    );
    restore();
    await db.post({});
  }
  await waitFor(t, () => database.docs.size === 9);
});

test(
  'a restore that undoes the resend of a denied document makes it pending again',
  limit,
  async (t) => {
    const { database, url } = await setupServer(t);
    const rule = database.put({
      _id: '_design/check',
      validate_doc_update: 'function (doc) { if (doc.bad) throw { forbidden: "no" }; }',
    });
    const db = createLocalDb(t, withWasm);
    await db.bulkDocs([{ _id: 'denied', bad: true }, { _id: 'accepted' }]);
    await db.replicate.to(url, { fastSync: false });
    database.put({ _id: rule.id, _rev: rule.rev, _deleted: true });
    const restore = backUpDatabase(database);
    await db.replicate.to(url, { doc_ids: ['denied'] });
    await db.put({ _id: 'later' });
    await db.replicate.to(url).on('status', () => {});
    restore();
    await db.replicate.to(url);
    assert.deepEqual(await pendingUploads(db, url), ['denied']);
  },
);

for (const options of [{ checkpoint: 'source' }, { since: 'now' }]) {
  test(`a push with ${JSON.stringify(options)} notices an emptied server`, limit, async (t) => {
    const { database, url } = await setupServer(t);
    const restore = backUpDatabase(database);
    const db = createLocalDb(t, withWasm);
    await db.put({ _id: 'note' });
    await db.replicate.to(url);
    restore();
    await db.replicate.to(url, options);
    assert.deepEqual(await pendingUploads(db, url), ['note']);
  });
}

test('a restore after the diff does not lose what the diff found present', limit, async (t) => {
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

test('a restore right after a live pull gets the pulled documents back', limit, async (t) => {
  const { couch, database, url } = await setupServer(t);
  const sync = createLocalDb(t, withWasm).sync(url, live);
  await waitForEvent(sync, 'paused');
  const restore = backUpDatabase(database);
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
});

test(
  "a background checkpoint that a proxy's connection limit rejects is retried",
  limit,
  async (t) => {
    const { couch, database, url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    const push = db.replicate.to(url, { live: true });
    await waitForEvent(push, 'paused');
    couch.faults.add({ when: { method: 'PUT', path: /_local/ }, action: faults.html(403) });
    await db.put({ _id: 'note' });
    await waitFor(t, () => checkpointsOf(database)[0]?.last_seq === 1);
  },
);

test(
  'an upload that is confirmed while a restore is being handled is not recorded',
  limit,
  async (t) => {
    const { couch, database, url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    const restore = backUpDatabase(database);
    const push = db.replicate.to(url, live);
    await waitForEvent(push, 'paused');
    const { tracker } = push.run;
    const { id, rev } = await db.put({ _id: 'note' });
    await waitFor(t, () => checkpointsOf(database)[0]?.last_seq === 1);
    restore();
    const hasRestarted = () => push.run.machine.attempt > 1;
    couch.faults.add({ when: hasRestarted, times: Infinity, action: faults.hang() });
    await db.put({ _id: 'later' });
    await waitFor(t, hasRestarted);
    await tracker.recordArrivals([{ id, seq: 1, changes: [{ rev }] }], []);
    assert.ok((await pendingUploads(db, url)).includes('note'));
  },
);

test('a handle that has pushed to a known database does not create it again', limit, async (t) => {
  const { url } = await setupServer(t);
  const db = createLocalDb(t, withWasm);
  await db.put({ _id: 'note' });
  await db.replicate.to(url);
  const remote = new withWasm(url);
  await db.replicate.to(remote);
  await fetch(url, { method: 'DELETE' });
  await assert.rejects(db.replicate.to(remote).then(), { status: 404 });
  assert.equal((await fetch(url)).status, 404);
});
