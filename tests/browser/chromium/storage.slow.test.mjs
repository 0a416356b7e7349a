// Tests replication when the browser's storage is full, or when the browser evicts the database.
// Only Chromium's DevTools protocol can simulate these conditions.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot } from '../../support/snapshot.mjs';
import { inBrowser } from '../support/browsers.mjs';
import { openDevTools, openTab, waitUntil } from '../support/harness.mjs';

/** About 2 MB in total. The text is random, because browsers compress what they store. */
const LARGE_DOCS = Array.from({ length: 400 }, (_, index) => ({
  _id: `large-${index}`,
  text: randomBytes(4_000).toString('base64'),
}));

/** A storage quota that is too small for `LARGE_DOCS`. */
const SMALL_QUOTA_BYTES = 750_000;

/** A storage quota that is more than enough for `LARGE_DOCS`. */
const LARGE_QUOTA_BYTES = 1_000_000_000;

/**
 * Returns functions that manipulate the storage of a tab's origin.
 *
 * @param {import('node:test').TestContext} t
 * @param {import('../support/harness.mjs').Tab} tab
 */
async function controlStorage(t, tab) {
  const origin = await tab.page.evaluate(() => location.origin);
  const session = await openDevTools(t, tab.page);
  return {
    /** @param {number} bytes */
    setQuota: (bytes) =>
      session.send('Storage.overrideQuotaForOrigin', { origin, quotaSize: bytes }),
    /** Makes the browser close and delete all IndexedDB databases of the origin. */
    evict: () => session.send('Storage.clearDataForOrigin', { origin, storageTypes: 'indexeddb' }),
  };
}

/**
 * Runs in the page. Tracks the peak number of concurrent write transactions on any one connection.
 * Connections are counted separately, because only PouchDB's keeps a document count in memory.
 */
function trackConcurrentWrites() {
  const stats = { peak: 0 };
  /** @type {Map<IDBDatabase, number>} */
  const activeWrites = new Map();
  const originalTransaction = IDBDatabase.prototype.transaction;
  IDBDatabase.prototype.transaction = function (storeNames, mode) {
    const transaction = originalTransaction.call(this, storeNames, mode);
    if (mode !== 'readwrite') return transaction;
    activeWrites.set(this, (activeWrites.get(this) ?? 0) + 1);
    stats.peak = Math.max(stats.peak, activeWrites.get(this));
    transaction.addEventListener('complete', () => {
      activeWrites.set(this, activeWrites.get(this) - 1);
    });
    return transaction;
  };
  return stats;
}

/**
 * Runs in the page. Opens a connection to an IndexedDB database. In the result, `closed` resolves
 * when the browser closes that connection.
 *
 * @param {string} indexedDbName
 * @returns {Promise<{ connection: IDBDatabase, closed: Promise<void> }>}
 */
async function watchConnection(indexedDbName) {
  const request = indexedDB.open(indexedDbName);
  await new Promise((resolve) => request.addEventListener('success', resolve));
  const connection = request.result;
  const closed = new Promise((resolve) => connection.addEventListener('close', () => resolve()));
  return { connection, closed };
}

inBrowser('chromium', (browser) => {
  // If two writes overlap and the first is aborted, the second stores a wrong document count.
  test(`${browser.name}, indexeddb: a sync runs one write transaction at a time`, async (t) => {
    const { url } = await setupServer(t, { docs: 200 });
    const tab = await openTab(t, browser);
    await tab.call('open', 'plugin', 'indexeddb');
    await tab.call('bulkDocs', 'plugin', makeDocs(5, 1000));
    const writeStats = await tab.page.evaluateHandle(trackConcurrentWrites);

    const { error } = await tab.call('replicate', 'plugin', 'sync', url, { batch_size: 50 });
    assert.equal(error, undefined);
    assert.equal(await writeStats.evaluate(({ peak }) => peak), 1);
  });

  for (const adapter of browser.adapters) {
    const label = `${browser.name}, ${adapter}`;

    test(`${label}: reports full storage, and retries until there is space`, async (t) => {
      const { database, url } = await setupServer(t, { docs: LARGE_DOCS });
      const tab = await openTab(t, browser);
      const storage = await controlStorage(t, tab);
      // Set the quota before the first write: Chromium caches the available space for 30 seconds.
      await storage.setQuota(SMALL_QUOTA_BYTES);
      await tab.call('open', 'plugin', adapter);

      const { error } = await tab.call('replicate', 'plugin', 'pull', url);
      // The indexeddb adapter does not pass on why a transaction was aborted.
      const knowsCause = adapter === 'idb';
      if (knowsCause) assert.equal(error?.code, 'fast_sync_storage_full', JSON.stringify(error));
      else assert.equal(error?.reason, 'transaction was aborted', JSON.stringify(error));

      await tab.call('startReplication', 'plugin', 'sync', url, { live: true, retry: true });
      const getRequestErrorCodes = async () =>
        (await tab.call('replicationRecord', 'plugin')).requestErrorCodes;
      for (const count of [1, 2, 3]) {
        await waitUntil(
          `failure ${count}`,
          async () => (await getRequestErrorCodes()).length >= count,
        );
      }
      const codes = new Set(await getRequestErrorCodes());
      if (knowsCause) assert.deepEqual(codes, new Set(['fast_sync_storage_full']));

      await storage.setQuota(LARGE_QUOTA_BYTES);
      await waitUntil('all documents to be pulled', async () => {
        // `docCount` fails for as long as the database is closed after an aborted write.
        const count = await tab.call('docCount', 'plugin').catch(() => 0);
        return count === LARGE_DOCS.length;
      });
      await tab.call('bulkDocs', 'plugin', makeDocs(1));
      await waitUntil(
        'the new document to be pushed',
        () => database.docs.size === LARGE_DOCS.length + 1,
      );
      assertSameDatabase(
        takeServerSnapshot(database),
        await tab.snapshot('plugin'),
        'the server and the browser',
      );
    });

    test(`${label}: does not recreate a database that the browser evicted`, async (t) => {
      const { url } = await setupServer(t, { docs: 50 });
      const tab = await openTab(t, browser);
      const storage = await controlStorage(t, tab);
      await tab.call('open', 'plugin', adapter);
      await tab.call('replicate', 'plugin', 'sync', url);

      // Detect the eviction on a separate connection. With the `indexeddb` adapter, any call to
      // PouchDB could itself recreate the database.
      const indexedDbName = await tab.findIndexedDbName('plugin');
      const watcher = await tab.page.evaluateHandle(watchConnection, indexedDbName);
      await storage.evict();
      await watcher.evaluate(({ closed }) => closed);

      const { error } = await tab.call('replicate', 'plugin', 'pull', url, { retry: true });
      assert.equal(error?.code, 'fast_sync_database_closed', JSON.stringify(error));
      assert.deepEqual(await tab.page.evaluate(() => indexedDB.databases()), []);
    });
  }
});
