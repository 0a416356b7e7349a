// A device without room, and a database that the browser deleted.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot } from '../../support/snapshot.mjs';
import { inBrowser } from '../support/browsers.mjs';
import { openDevTools, openTab, waitUntil } from '../support/harness.mjs';

const COUNT = 400;
const large = Array.from({ length: COUNT }, (_, at) => ({
  _id: `large-${at}`,
  text: randomBytes(4_000).toString('base64'),
}));

/** @param {import('node:test').TestContext} t @param {import('../support/harness.mjs').Tab} tab */
async function storage(t, tab) {
  const origin = await tab.page.evaluate(() => globalThis.location.origin);
  const session = await openDevTools(t, tab.page);
  return {
    room: (/** @type {number} */ quotaSize) =>
      session.send('Storage.overrideQuotaForOrigin', { origin, quotaSize }),
    /** The browser closes the databases, and deletes them. */
    evict: () => session.send('Storage.clearDataForOrigin', { origin, storageTypes: 'indexeddb' }),
  };
}

inBrowser('chromium', (kind) => {
  // If the first one is aborted, PouchDB stores its document count with the second.
  test(`${kind.name}, indexeddb: the writes of a sync do not overlap`, async (t) => {
    const { url } = await setupServer(t, { docs: 200 });
    const tab = await openTab(t, kind);
    await tab.call('open', 'plugin', 'indexeddb');
    await tab.call('bulkDocs', 'plugin', makeDocs(5, 1000));
    const writes = await tab.page.evaluateHandle(() => {
      const counts = { peak: 0 };
      /** By connection, because only that of PouchDB has a count in memory. */
      const running = new Map();
      const { prototype } = globalThis.IDBDatabase;
      const { transaction } = prototype;
      prototype.transaction = function (stores, mode) {
        const started = transaction.call(this, stores, mode);
        if (mode !== 'readwrite') return started;
        running.set(this, (running.get(this) ?? 0) + 1);
        counts.peak = Math.max(counts.peak, running.get(this));
        started.addEventListener('complete', () => running.set(this, running.get(this) - 1));
        return started;
      };
      return counts;
    });
    const { error } = await tab.call('replicate', 'plugin', 'sync', url, { batch_size: 50 });
    assert.equal(error, undefined);
    assert.equal(await writes.evaluate(({ peak }) => peak), 1);
  });

  for (const adapter of kind.adapters) {
    const name = (/** @type {string} */ what) => `${kind.name}, ${adapter}: ${what}`;

    test(
      name('a full disk is reported; with retry, the sync goes on once there is room'),
      async (t) => {
        const { database, url } = await setupServer(t, { docs: large });
        const tab = await openTab(t, kind);
        const { room } = await storage(t, tab);
        // Before anything is written: Chromium remembers for half a minute that there was room.
        await room(750_000);
        await tab.call('open', 'plugin', adapter);
        const { error } = await tab.call('replicate', 'plugin', 'pull', url);
        assert.equal(error?.code, 'fast_sync_storage_full', JSON.stringify(error));
        await tab.call('startReplication', 'plugin', 'sync', url, { live: true, retry: true });
        const seen = async () => await tab.call('replicationRecord', 'plugin');
        for (const count of [1, 2, 3]) {
          await waitUntil(`failure ${count}`, async () => (await seen()).failures.length >= count);
        }
        assert.deepEqual(new Set((await seen()).failures), new Set(['fast_sync_storage_full']));
        await room(1_000_000_000);
        await waitUntil(
          'the last document',
          async () => (await tab.call('docCount', 'plugin').catch(() => 0)) === COUNT,
        );
        await tab.call('bulkDocs', 'plugin', makeDocs(1));
        await waitUntil('the push', () => database.docs.size === COUNT + 1);
        assertSameDatabase(
          takeServerSnapshot(database),
          await tab.snapshot('plugin'),
          'the server and the browser',
        );
      },
    );

    test(name('a database that the browser deleted is not created again'), async (t) => {
      const { url } = await setupServer(t, { docs: 50 });
      const tab = await openTab(t, kind);
      const { evict } = await storage(t, tab);
      await tab.call('open', 'plugin', adapter);
      await tab.call('replicate', 'plugin', 'sync', url);
      // Watched through a separate connection: a call to PouchDB's `indexeddb` may itself recreate the database.
      const watched = await tab.page.evaluateHandle(
        () =>
          new Promise((resolve) => {
            const request = globalThis.indexedDB.open('_pouch_plugin');
            request.onsuccess = () => {
              const connection = request.result;
              resolve({
                connection,
                closed: new Promise((onClose) => {
                  connection.onclose = () => onClose(null);
                }),
              });
            };
          }),
      );
      await evict();
      await watched.evaluate(({ closed }) => closed);
      const { error } = await tab.call('replicate', 'plugin', 'pull', url, { retry: true });
      assert.equal(error?.code, 'fast_sync_database_closed', JSON.stringify(error));
      assert.deepEqual(await tab.page.evaluate(() => globalThis.indexedDB.databases()), []);
    });
  }
});
