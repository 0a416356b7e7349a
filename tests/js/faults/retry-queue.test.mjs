// What could not be had at first is not forgotten, whatever happens until it is tried again: each of
// these lost a document once.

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

const { withWasm, withoutWasm } = getPouchVariants(9);
const limit = { timeout: 60_000 };
const ID = 'note-00007';

/**
 * `_bulk_get` answers an error for one document.
 * @param {import('../../support/fake-couchdb/index.mjs').FakeCouchDB} couch
 * @param {(rev: string) => boolean} isBad
 * @param {() => any} [error]
 */
function failing(couch, isBad, error = () => ({ error: 'internal_server_error', reason: 'busy' })) {
  couch.faults.add({
    when: { path: /_bulk_get/ },
    times: Infinity,
    action: faults.mapJson((json, { bodyJSON }) => ({
      results: json.results.map((/** @type {any} */ result, /** @type {number} */ at) => {
        const { rev } = bodyJSON.docs[at];
        return result.id === ID && isBad(rev)
          ? { id: ID, docs: [{ error: { id: ID, rev, ...error() } }] }
          : result;
      }),
    })),
  });
}
const missing = () => ({ error: 'not_found', reason: 'missing' });

test('the server goes away while it is tried again', limit, async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 20 });
  let isBad = true;
  failing(couch, () => isBad);
  const db = createLocalDb(t, withWasm);
  const replication = db.replicate.from(url, { retry: true, back_off_function: () => 100 });
  await waitForEvent(replication, 'requestError');
  let isGone = false;
  database.onRequest = ({ url: asked }) => {
    if (isGone || !/_bulk_get/.test(asked)) return;
    isGone = true;
    couch.goOffline();
    isBad = false;
    database.bulkDocs(makeDocs(1, 100));
    setTimeout(() => couch.goOnline(), 300);
  };
  await replication;
  assert.ok(isGone);
  await db.replicate.from(url);
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
});

test('errors are no word that a revision is gone', limit, async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 20 });
  let attempt = 1;
  let end = Infinity;
  failing(
    couch,
    () => {
      if (attempt === 3) end = Math.min(end, performance.now() + 1000);
      return performance.now() < end;
    },
    () => (attempt < 3 ? { error: 'internal_server_error', reason: 'busy' } : missing()),
  );
  const db = createLocalDb(t, withWasm);
  await db.replicate
    .from(url, { retry: true, back_off_function: () => 50 })
    .on('requestError', () => {
      attempt += 1;
    });
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
});

test('it is edited again and again while a replica does not have it', limit, async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 20 });
  const db = createLocalDb(t, withWasm);
  const replication = db.replicate.from(url, { live: true, retry: true });
  await waitForEvent(replication, 'paused');
  const end = performance.now() + 1000;
  failing(couch, () => performance.now() < end, missing);
  for (let n = 0; n < 4; n += 1) {
    const arrived = couch.countRequests(/_bulk_get/);
    database.bulkDocs([{ _id: ID, _rev: database.leaves(ID)[0].rev, n }]);
    while (couch.countRequests(/_bulk_get/) === arrived) await sleep(10);
  }
  await waitForEvent(replication, 'change', ({ docs }) =>
    docs.some((/** @type {any} */ doc) => doc.n === 3),
  );
  replication.cancel();
  await replication;
});

test('both of its rows are in one batch', limit, async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 1050 });
  let pages = 0;
  database.onRequest = ({ url: asked }) => {
    if (/_changes/.test(asked) && (pages += 1) === 2)
      database.bulkDocs([{ _id: ID, _rev: database.leaves(ID)[0].rev, edited: true }]);
  };
  const end = performance.now() + 1500;
  failing(couch, (rev) => rev.startsWith('2-') && performance.now() < end, missing);
  const db = createLocalDb(t, withWasm);
  await db.replicate.from(url, { batch_size: 1200, selector: { _id: { $gt: null } } });
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
});

test('it is deleted before the next attempt', limit, async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 20 });
  let isBad = true;
  failing(couch, () => isBad);
  const db = createLocalDb(t, withWasm);
  await db.replicate
    .from(url, { retry: true, back_off_function: () => 50 })
    .on('requestError', () => {
      if (isBad) database.bulkDocs([{ _id: ID, _rev: database.leaves(ID)[0].rev, _deleted: true }]);
      isBad = false;
    });
  await assert.rejects(db.get(ID), { status: 404 });
});

test('its attachment is missing for a moment, without the engine', limit, async (t) => {
  const { couch, database, url } = await setupServer(t, { docs: 20 });
  const photo = { content_type: 'image/png', data: Buffer.alloc(3_000, 7).toString('base64') };
  database.bulkDocs([{ _id: 'photo', _attachments: { photo } }]);
  couch.faults.add({
    when: { method: 'GET', path: /\/db\/photo/ },
    times: 2,
    action: faults.status(404, missing()),
  });
  const db = createLocalDb(t, withoutWasm);
  await db.replicate.from(url);
  assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
});

test('others do not wait for it', limit, async (t) => {
  const { database, url } = await setupServer(t, { docs: 20 });
  database.isShardBusy = (id) => id === ID;
  const db = createLocalDb(t, withWasm);
  const replication = db.replicate.from(url, { live: true, retry: true });
  const error = await waitForEvent(replication, 'paused', Boolean);
  assert.match(error.message, new RegExp(ID));
  assert.equal((await db.info()).doc_count, 19);
  // The feed stays open beside it.
  const failed = waitForEvent(replication, 'requestError').then(() => 'failed');
  database.bulkDocs([{ _id: 'new' }]);
  assert.notEqual(await Promise.race([waitForEvent(replication, 'change'), failed]), 'failed');
  database.isShardBusy = null;
  await waitForEvent(replication, 'change', ({ docs }) =>
    docs.some((/** @type {any} */ { _id }) => _id === ID),
  );
  replication.cancel();
  await replication;
});

for (const [name, PouchDB] of Object.entries({ withWasm, withoutWasm })) {
  test(
    `a row with an older revision does not end the retries of a newer one, ${name}`,
    limit,
    async (t) => {
      const { couch, database, url } = await setupServer(t, { docs: 10 });
      const { rev: older } = database.leaves(ID)[0];
      database.put({ _id: ID, _rev: older, edited: true });
      database.put({ _id: 'last' });
      // A replica that lags repeats the earlier row.
      couch.faults.add({
        when: { path: /_changes/ },
        action: faults.mapJson((json) => ({
          ...json,
          results: [...json.results, { id: ID, seq: json.last_seq, changes: [{ rev: older }] }],
        })),
      });
      let isBad = true;
      failing(couch, (rev) => isBad && rev !== older);
      const db = createLocalDb(t, PouchDB);
      await db.replicate.from(url, { batch_size: 1 }).catch(() => {});
      isBad = false;
      await db.replicate.from(url);
      assertSameDatabase(takeServerSnapshot(database), await takeSnapshot(db));
    },
  );
}

test(
  'a failed upload is not retried once the document no longer matches the filter',
  limit,
  async (t) => {
    const { database, url } = await setupServer(t);
    database.isShardBusy = () => true;
    const db = createLocalDb(t, withWasm);
    const { rev } = await db.put({ _id: ID, shared: true });
    const push = db.replicate.to(url, { live: true, retry: true, selector: { shared: true } });
    await waitForEvent(push, 'paused', Boolean);
    await db.put({ _id: ID, _rev: rev });
    database.isShardBusy = null;
    await waitForEvent(push, 'paused', (error) => !error);
    assert.equal(database.docs.size, 0);
  },
);
