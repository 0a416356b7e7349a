// Tests that a sync with the plugin compares, once, what the built-in replicator has synced before.
// No test here observes the status.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { pendingUploads } from '../../../../dist/index.js';
import { faults } from '../../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../../../support/fixtures.mjs';
import { getPouchVariants } from '../../../support/parity.mjs';
import { createLocalDb } from '../../../support/pouchdb.mjs';
import { waitFor, waitForEvent } from '../../../support/record-events.mjs';
import { startReplication, VALIDATION_DOC } from '../../../support/replication.mjs';
import '../../../support/virtual-time.mjs';

const { withWasm, withoutWasm } = getPouchVariants(9);
const FILTERS = {
  'without a filter': {},
  'with a filter': { filter: (doc) => !doc.isPrivate },
};
const COMPARISON = { path: /_revs_diff/ };

/** The built-in replicator has pulled and pushed notes, and was denied a note and an index. */
async function setUp(t, PouchDB, options = {}) {
  const users = { admin: 'secret', member: 'secret' };
  const docs = [VALIDATION_DOC, ...makeDocs(20)];
  const server = await setupServer(t, { users, docs, roundTripMs: 100 });
  server.database.setSecurity({ members: { names: ['member'] } });
  const url = Object.assign(new URL(server.url), { username: 'member', password: 'secret' }).href;
  const db = createLocalDb(t, PouchDB);
  await db.bulkDocs([
    ...makeDocs(20, 20),
    { _id: 'denied', bad: true },
    { _id: 'private', isPrivate: true },
    { _id: '_design/index' },
  ]);
  // The second push passes what the first sync has pulled.
  await db.sync(url, { ...options, fastSync: false });
  await db.sync(url, { ...options, fastSync: false });
  server.couch.clearLog();
  return { ...server, url, db };
}

for (const [variant, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  for (const [filterName, options] of Object.entries(FILTERS)) {
    for (const direction of /** @type {const} */ (['sync', 'push'])) {
      for (const live of [false, true]) {
        const kind = `${live ? 'live' : 'one-shot'} ${direction} ${filterName}`;
        test(`after a ${kind}, only the denied note is pending (${variant})`, async (t) => {
          const { db, url } = await setUp(t, PouchDB, options);

          const replication = startReplication(direction, db, url, { ...options, live });
          await (live ? waitForEvent(replication, 'paused') : replication);

          assert.deepEqual(await replication.fastSync.pendingUploads(), ['denied']);
          assert.deepEqual(await pendingUploads(db, url, options), ['denied']);
          replication.cancel();
        });
      }
    }
  }

  test(`what the plugin uploads itself is not compared again (${variant})`, async (t) => {
    const { couch, db, url } = await setUp(t, PouchDB);
    await db.put({ _id: 'own' });
    couch.clearLog();

    await db.replicate.to(url);

    const diffs = couch.findRequests(/_revs_diff|_bulk_docs/);
    const laterDiffs = diffs.slice(diffs.findIndex(({ path }) => path.endsWith('_bulk_docs')) + 1);
    assert.ok(laterDiffs.length > 0);
    assert.ok(laterDiffs.every(({ bodyJSON }) => !('own' in bodyJSON)));
    assert.deepEqual(await pendingUploads(db, url), ['denied']);
  });

  test(`a push does not compare what \`since\` skips (${variant})`, async (t) => {
    const { couch, db, url } = await setUp(t, PouchDB);
    couch.clearLog();

    await db.replicate.to(url, { since: 'now' });

    assert.equal(couch.countRequests(/_revs_diff/), 0);
  });

  test(`later syncs compare nothing again (${variant})`, async (t) => {
    const { couch, db, url } = await setUp(t, PouchDB);
    await db.put({ ...(await db.get('denied')), bad: false });
    await db.sync(url);
    couch.clearLog();

    await db.sync(url);

    assert.equal(couch.countRequests(/_revs_diff/), 0);
    assert.deepEqual(await pendingUploads(db, url), []);
  });
}

test('the next sync repeats a comparison that has failed', async (t) => {
  const { couch, db, url } = await setUp(t, withWasm);
  couch.faults.add({ when: COMPARISON, times: Infinity, action: faults.status(500) });
  await db.sync(url);
  assert.equal((await pendingUploads(db, url)).length, 44);

  couch.faults.clear();
  await db.sync(url);

  assert.deepEqual(await pendingUploads(db, url), ['denied']);
});

test('a silent server delays neither an upload nor pendingUploads() for long', async (t) => {
  const { couch, database, db, url } = await setUp(t, withWasm);
  couch.faults.add({ when: COMPARISON, action: faults.delay(20_000) });
  const sync = db.sync(url, { live: true });
  await waitForEvent(sync, 'paused');

  assert.equal((await pendingUploads(db, url)).length, 44);
  await db.put({ _id: 'new' });
  await waitFor(t, () => database.get('new'));
  assert.ok((await pendingUploads(db, url)).includes('note-00000'));

  await sleep(30_000);
  assert.deepEqual(await pendingUploads(db, url), ['denied']);
  sync.cancel();
});

test('an index that was denied between two syncs with the plugin is not pending', async (t) => {
  const { db, url } = await setUp(t, withWasm);
  await db.sync(url);
  await db.bulkDocs([{ _id: '_design/other' }, { _id: 'later' }]);
  await db.sync(url, { fastSync: false });

  await db.sync(url);

  assert.deepEqual(await pendingUploads(db, url), ['denied']);
});
