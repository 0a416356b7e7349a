// Tests that a live sync uploads a note again which the server has lost right after its download. No
// request fails, and no checkpoint goes back, so only the push's diff of that note reveals the restore.

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import '../../support/virtual-time.mjs';

/** Longer than a sync and its repair take. */
const SETTLE_MS = 20_000;

/** Creates a server whose feed lists its two shards one after the other. */
async function setup(t, PouchDB, noteCount) {
  const { couch, database, url } = await setupServer(t, { q: 2, roundTripMs: 10 });
  const db = createLocalDb(t, PouchDB);
  const notes = makeDocs(noteCount);
  database.bulkDocs(notes);
  database.feedOrder = [];
  const newestOfFirstShard = notes.findLast(({ _id }) => database.shardOf(_id) === 0) ?? notes[0];

  async function assertRepaired(lostId, options = {}, laterNotes = []) {
    let wasLost = false;
    const action = faults.mapJson((body) => {
      if (wasLost || !body.results.some(({ id }) => id === lostId)) return body;
      wasLost = database.docs.delete(lostId);
      database.bulkDocs(laterNotes);
      return body;
    });
    couch.faults.add({ when: { path: /_bulk_get/ }, times: Infinity, action });
    const sync = db.sync(url, { live: true, retry: true, ...options });
    await sleep(SETTLE_MS);
    sync.cancel();
    await sync;
    assert.ok(wasLost);
    assert.ok(database.docs.has(lostId));
  }

  return { couch, database, db, url, notes, newestId: newestOfFirstShard._id, assertRepaired };
}

for (const [variant, PouchDB] of Object.entries(getPouchVariants(9))) {
  describe(variant, { timeout: 60_000 }, () => {
    test('repairs a note that many later writes follow', async (t) => {
      const { newestId, assertRepaired } = await setup(t, PouchDB, 420);
      await assertRepaired(newestId, { batch_size: 50 }, makeDocs(400, 5_000));
    });

    for (const checkpoint of [undefined, 'source', 'target', false]) {
      test(`repairs the first note of the feed, with checkpoint: ${checkpoint}`, async (t) => {
        const { notes, assertRepaired } = await setup(t, PouchDB, 420);
        await assertRepaired(notes[0]._id, { checkpoint });
      });
    }

    for (const isReopened of [false, true]) {
      test(`repairs a note despite an earlier purge, reopened: ${isReopened}`, async (t) => {
        const { couch, database, db, url, assertRepaired } = await setup(t, PouchDB, 10);
        const action = faults.mapJson((info) => ({ ...info, purge_seq: 1 }));
        couch.faults.add({ when: { path: /^\/db\/$/ }, times: Infinity, action });
        if (isReopened) await db.sync(url).then(() => db.sync(url));
        database.put({ _id: 'new' });
        await assertRepaired('new');
      });
    }

    for (const noteCount of [1, 10, 420]) {
      test(`repairs the newest note of a shard after a pull of ${noteCount}`, async (t) => {
        const { newestId, assertRepaired } = await setup(t, PouchDB, noteCount);
        await assertRepaired(newestId);
      });
    }
  });
}

describe('a lost note is also repaired', { timeout: 60_000 }, () => {
  const { withWasm } = getPouchVariants(9);

  test('if it was written before older ones', async (t) => {
    const { newestId, assertRepaired } = await setup(t, withWasm, 420);
    await assertRepaired(newestId, { fastSync: { first: { doc_ids: [newestId] } } });
  });

  test('if it was written before the feed responded, and the number of purges has risen', async (t) => {
    const { couch, database, newestId, assertRepaired } = await setup(t, withWasm, 10);
    const countPurges = () => (database.docs.has(newestId) ? 0 : 1);
    const action = faults.mapJson((info) => ({ ...info, purge_seq: countPurges() }));
    couch.faults.add({ when: { method: 'GET', path: /_changes/ }, action: faults.delay(1_000) });
    couch.faults.add({ when: { path: /^\/db\/$/ }, times: Infinity, action });
    await assertRepaired(newestId, { fastSync: { first: { doc_ids: [newestId] } } });
  });

  test('if another one was purged at the same time', async (t) => {
    const { database, db, notes, newestId, assertRepaired } = await setup(t, withWasm, 10);
    const feed = db.changes({ live: true }).once('change', () => database.purge(notes[0]._id));
    await assertRepaired(newestId);
    feed.cancel();
  });

  test('if another one was purged earlier in the same sync', async (t) => {
    const { database, notes, assertRepaired } = await setup(t, withWasm, 10);
    const repair = assertRepaired('new');
    await sleep(SETTLE_MS / 4);
    database.purge(notes[0]._id);
    database.put({ _id: 'new' });
    await repair;
  });

  test('if thousands of echoes follow it', async (t) => {
    const { newestId, assertRepaired } = await setup(t, withWasm, 9_000);
    await assertRepaired(newestId);
  });
});
