// In a browser that is too old for it, the plugin leaves PouchDB unchanged. Its functions either do
// what PouchDB does, or reject.
//
// These tests run in real time, because the virtual clock needs the function that they remove.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setupServer } from '../../support/fixtures.mjs';
import { createLocalDb, loadFreshPlugin, loadFreshPouchDB } from '../../support/pouchdb.mjs';

/** @import { TestContext } from 'node:test' */

/**
 * Removes the function by which the plugin recognizes a supported browser, until the test ends.
 *
 * @param {TestContext} t
 */
function imitateOlderBrowser(t) {
  const descriptor = Object.getOwnPropertyDescriptor(Object, 'hasOwn') ?? {};
  Reflect.deleteProperty(Object, 'hasOwn');
  t.after(() => Object.defineProperty(Object, 'hasOwn', descriptor));
}

/** @param {any} PouchDB */
function describeConstructor(PouchDB) {
  return {
    statics: Object.getOwnPropertyDescriptors(PouchDB),
    prototype: Object.getOwnPropertyDescriptors(PouchDB.prototype),
    adapters: { ...PouchDB.adapters },
    listenerCount: PouchDB.listenerCount('created'),
  };
}

test('warns once, and leaves PouchDB unchanged', (t) => {
  const PouchDB = loadFreshPouchDB();
  const original = describeConstructor(PouchDB);
  const warn = t.mock.method(console, 'warn', () => {});
  imitateOlderBrowser(t);
  const fastSync = loadFreshPlugin();

  PouchDB.plugin(fastSync);
  PouchDB.plugin(fastSync.with({ concurrency: 2, first: { limit: 1 } }));

  assert.deepEqual(describeConstructor(PouchDB), original);
  assert.equal(warn.mock.callCount(), 1);
  assert.match(warn.mock.calls[0].arguments[0], /too old/);
});

for (const moment of ['before', 'after']) {
  test(`syncs with the built-in replicator if a built-in is removed ${moment} the installation`, async (t) => {
    const { database, url } = await setupServer(t, { docs: 3 });
    const PouchDB = loadFreshPouchDB();
    const warn = t.mock.method(console, 'warn', () => {});
    if (moment === 'before') imitateOlderBrowser(t);
    PouchDB.plugin(loadFreshPlugin());
    if (moment === 'after') imitateOlderBrowser(t);
    const db = createLocalDb(t, PouchDB);
    await db.put({ _id: 'local' });

    const sync = db.sync(url, { fastSync: { filesLast: true, logger: console } });
    await sync;

    assert.equal(sync.fastSync, undefined);
    assert.deepEqual([(await db.info()).doc_count, database.docs.size], [4, 4]);
    assert.equal(warn.mock.callCount(), 1);
  });
}

test('claims nothing about the data, and leaves bulkGet() to PouchDB', async (t) => {
  const { url } = await setupServer(t, { docs: 1 });
  const PouchDB = loadFreshPouchDB();
  imitateOlderBrowser(t);
  const { bulkGet, getDocs, pendingUploads, verify } = loadFreshPlugin();
  const db = createLocalDb(t, PouchDB);
  await db.put({ _id: 'local' });
  const remote = new PouchDB(url);
  const query = { docs: [{ id: 'note-00000' }] };

  await assert.rejects(pendingUploads(db, url), /pendingUploads: .* too old/);
  await assert.rejects(verify(db, url), /verify: .* too old/);
  await assert.rejects(getDocs(remote, db, {}, {}), /getDocs: .* too old/);
  const { results } = await bulkGet(remote, query);
  assert.deepEqual(results[0].docs, [{ ok: await remote.get('note-00000') }]);
});
