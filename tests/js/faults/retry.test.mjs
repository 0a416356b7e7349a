// A replication that failed and tries again: what the failed attempt took and did not write
// must not count as done.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { getPouchVariants } from '../../support/parity.mjs';
import { faults } from '../../support/fake-couchdb/index.mjs';
import { waitForEvent } from '../../support/record-events.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot, takeSnapshot } from '../../support/snapshot.mjs';
import '../../support/virtual-time.mjs';

const { withWasm } = getPouchVariants(9);
const live = { live: true, retry: true, back_off_function: () => 300 };

/** It has brought everything, or says so. @param {any} replication */
const rests = (replication) => waitForEvent(replication, 'paused', (error) => !error);

for (const version of /** @type {const} */ ([9, 8, 7])) {
  // PouchDB's own loop leaves 40 of 60 here, and reports `complete`.
  test(
    `one 503 on the feed while a batch is written and another waits, PouchDB ${version}`,
    { timeout: 60_000 },
    async (t) => {
      const PouchDB = getPouchVariants(version).withWasm;
      const { couch, url } = await setupServer(t, { docs: 60 });
      const db = createLocalDb(t, PouchDB);
      const { bulkDocs } = db;
      db.bulkDocs = async (/** @type {any[]} */ ...args) => {
        await sleep(60);
        return bulkDocs.apply(db, args);
      };
      couch.faults.add({
        when: { path: /_changes.*since=30/ },
        times: 1,
        action: faults.status(503),
      });
      const options = { batch_size: 10, retry: true, back_off_function: () => 500 };
      const result = await db.replicate.from(url, options);
      assert.deepEqual([result.status, (await db.info()).doc_count], ['complete', 60]);
    },
  );
}

test('errors for a few documents, for a while', { timeout: 60_000 }, async (t) => {
  // It takes some luck to be at the wrong place when the new attempt begins.
  for (const from of [1300, 1900]) {
    const { database, url } = await setupServer(t, { docs: 2200 });
    const db = createLocalDb(t, withWasm);
    const busy = new Set(makeDocs(12, from).map(({ _id }) => _id));
    database.isShardBusy = (id) => busy.has(id);
    const replication = db.replicate.from(url, live);
    const resting = rests(replication);
    await waitForEvent(replication, 'requestError');
    setTimeout(() => {
      database.isShardBusy = null;
    }, 500);
    await resting;
    replication.cancel();
    await replication;
    assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
  }
});

test('a write of the local database that fails once', { timeout: 30_000 }, async (t) => {
  const text = 'a'.repeat(1000);
  const { database, url } = await setupServer(t, {
    docs: makeDocs(3000).map((note) => ({ ...note, text })),
  });
  const db = createLocalDb(t, withWasm);
  const { _bulkDocs: write } = db;
  let writes = 0;
  db._bulkDocs = function (
    /** @type {any} */ request,
    /** @type {any} */ options,
    /** @type {any} */ done,
  ) {
    writes += 1;
    if (writes !== 14) return write.call(this, request, options, done);
    // Slow enough for the next batch to be taken meanwhile.
    setTimeout(done, 100, Object.assign(new Error('the quota is exceeded'), { status: 500 }));
  };
  // Batches that are cut by their size have a sequence in common.
  const replication = db.replicate.from(url, {
    ...live,
    batches_limit: 1,
    fastSync: { maxBufferBytes: 200_000 },
  });
  await rests(replication);
  replication.cancel();
  await replication;
  assert.ok(writes > 14);
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
});

for (const [what, action] of /** @type {const} */ ([
  ['the attempts failed', faults.status(503)],
  ["a proxy answered in the server's place", faults.html(502)],
])) {
  test(`\`since: "now"\` counts though ${what} first`, { timeout: 30_000 }, async (t) => {
    const { couch, url } = await setupServer(t, { docs: 10 });
    const db = createLocalDb(t, withWasm);
    const away = couch.faults.add({ when: { path: /./ }, times: Infinity, action });
    const replication = db.replicate.from(url, { ...live, since: 'now' });
    await waitForEvent(replication, 'requestError');
    away.remove();
    await rests(replication);
    replication.cancel();
    await replication;
    assert.equal((await db.info()).doc_count, 0);
  });
}

test(
  'a rest is not cut short by what the failed attempt still hears',
  { timeout: 30_000 },
  async (t) => {
    const { couch, url } = await setupServer(t, { docs: 3000 });
    const db = createLocalDb(t, withWasm);
    const slow = couch.faults.add({
      when: { path: /_bulk_get/ },
      times: Infinity,
      action: faults.delay(200),
    });
    couch.faults.add({
      when: { method: 'PUT', path: /_local/ },
      times: Infinity,
      action: faults.status(500),
    });
    let ended = false;
    const replication = db.replicate.from(url, {
      retry: true,
      batch_size: 100,
      back_off_function: () => 600_000,
    });
    replication.then(() => {
      ended = true;
    });
    await waitForEvent(replication, 'requestError');
    slow.remove();
    const { length } = couch.findRequests(/_changes/);
    await sleep(500);
    assert.deepEqual([ended, couch.findRequests(/_changes/).length - length], [false, 0]);
    replication.cancel();
    await replication;
  },
);

for (const [whose, action] of /** @type {const} */ ([
  ["a proxy's page with a 401", faults.html(401)],
  ["a proxy's page with a 403", faults.html(403)],
  ["a gateway's JSON with a 401", faults.status(401, { message: 'The token has expired' })],
])) {
  test(`${whose} does not end what tries again`, { timeout: 30_000 }, async (t) => {
    const { couch, database, url } = await setupServer(t);
    const db = createLocalDb(t, withWasm);
    const away = couch.faults.add({ when: { path: /./ }, times: Infinity, action });
    await db.bulkDocs(makeDocs(10));
    const sync = db.sync(url, { ...live, back_off_function: () => 50 });
    await waitForEvent(sync.push, 'requestError');
    away.remove();
    database.bulkDocs(makeDocs(10, 100));
    while (database.docs.size < 20 || (await db.info()).doc_count < 20) await sleep(10);
    sync.cancel();
    await sync;
  });
}
