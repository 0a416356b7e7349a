// Tests live replication in a browser: tabs that close at random times, many databases on one
// server, recovery after the `online` event, and the cost of a sync that has run for a while.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { faults } from '../../tools/servers/fake-couchdb/index.mjs';
import { startFaultProxy } from '../support/fault-proxy.mjs';
import { makeDocs, setupServer } from '../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot } from '../support/snapshot.mjs';
import { inEachBrowser, requiresIdb } from './support/browsers.mjs';
import { openSite, openTab, waitUntil } from './support/harness.mjs';

/** Number of tabs to close at a random time. Set `CLOSED_TABS=30` for a longer run. */
const CLOSED_TAB_COUNT = Number(process.env.CLOSED_TABS ?? 3);

/** More than the ten listeners that an emitter accepts without a warning. */
const ROUND_COUNT = 12;

/** More than the six connections that a browser opens to a server over HTTP/1.1. */
const TAB_COUNT = 7;

const HOUR_MS = 3_600_000;
const LIVE_OPTIONS = { live: true, retry: true };

inEachBrowser((browser) => {
  for (const adapter of browser.adapters) {
    test(`${browser.name}, ${adapter}: live feeds do not accumulate with edits`, async (t) => {
      const { database, url } = await setupServer(t, { docs: 0 });
      const tab = await openTab(t, browser);
      await tab.call('open', 'plugin', adapter);
      const waitUntilSynced = (docCount) =>
        waitUntil(`${docCount} documents on both sides`, async () => {
          const isUpToDate = (await tab.call('syncState', 'plugin')) === 'up-to-date';
          const localCount = await tab.call('docCount', 'plugin');
          return isUpToDate && localCount === docCount && database.docs.size === docCount;
        });

      await tab.call('startReplication', 'plugin', 'sync', url, LIVE_OPTIONS);
      for (let round = 0; round < ROUND_COUNT; round += 1) {
        database.bulkDocs([{ _id: `remote-${round}` }]);
        await waitUntilSynced(2 * round + 1);
        await tab.call('bulkDocs', 'plugin', [{ _id: `local-${round}` }]);
        await waitUntilSynced(2 * round + 2);
      }
      await tab.call('cancel', 'plugin');
      await tab.call('awaitReplication', 'plugin');

      // The indexeddb adapter keeps the feeds of the push and of the status.
      const feedCount = await tab.call('countLiveFeeds', 'plugin');
      assert.ok(feedCount <= 2, `${feedCount} live feeds are open`);
      assert.deepEqual(tab.consoleErrors, []);
    });
  }

  test(`${browser.name}: a push uploads its tab's write at a sequence that it has passed`, async (t) => {
    const { database, url } = await setupServer(t, { docs: 0 });
    const site = await openSite(t, browser);
    const syncingTab = await site.newTab();
    const otherTab = await site.newTab();
    for (const tab of [syncingTab, otherTab]) await tab.call('open', 'plugin', 'indexeddb');
    await syncingTab.call('startReplication', 'plugin', 'sync', url, LIVE_OPTIONS);
    await waitUntil(
      'the sync to be up to date',
      async () => (await syncingTab.call('syncState', 'plugin')) === 'up-to-date',
    );
    // Each edit frees the sequence of the one before. The syncing tab's counter stays in that gap.
    const edits = Array.from({ length: 20 }, (_, index) => ({ _id: 'draft', text: `${index}` }));
    await otherTab.call('updateDocs', 'plugin', edits);
    await waitUntil('the upload of the draft', () => database.docs.has('draft'));

    await syncingTab.call('bulkDocs', 'plugin', [{ _id: 'note' }]);

    await waitUntil('the upload of the note', () => database.docs.has('note'));
  });

  for (const writer of ['another tab', 'its own tab']) {
    test(`${browser.name}: one of many pushes uploads ${writer}'s write at an earlier sequence`, async (t) => {
      const { couch } = await setupServer(t, { docs: 0 });
      const site = await openSite(t, browser);
      const syncingTab = await site.newTab();
      const otherTab = await site.newTab();
      for (const tab of [syncingTab, otherTab]) await tab.call('open', 'plugin', 'indexeddb');
      const names = ['db1', 'db2', 'db3', 'db4'];
      const servers = names.map((name) => couch.db(name));
      const options = { ...LIVE_OPTIONS, doc_ids: ['note'] };
      for (const name of names) {
        await syncingTab.call('startReplication', 'plugin', 'sync', couch.dbUrl(name), options);
        await waitUntil(
          `the sync with ${name} to be up to date`,
          async () => (await syncingTab.call('syncState', 'plugin')) === 'up-to-date',
        );
      }

      const [writingTab, editingTab] =
        writer === 'its own tab' ? [syncingTab, otherTab] : [otherTab, syncingTab];
      // The second edit frees the sequence that the writing tab uses next.
      const edits = ['first', 'second'].map((text) => ({ _id: 'draft', text }));
      await editingTab.call('updateDocs', 'plugin', edits);
      await writingTab.call('bulkDocs', 'plugin', [{ _id: 'note' }]);

      await waitUntil('all uploads', () => servers.every(({ docs }) => docs.has('note')));
    });
  }

  test(
    `${browser.name}: loses no documents when ${CLOSED_TAB_COUNT} tabs close during a live sync`,
    requiresIdb(browser),
    async (t) => {
      const { database, url } = await setupServer(t, { docs: 1_000 });
      const site = await openSite(t, browser);
      const options = { ...LIVE_OPTIONS, batch_size: 50 };
      const localIds = [];
      for (let round = 0; round < CLOSED_TAB_COUNT; round += 1) {
        const tab = await site.newTab();
        await tab.call('open', 'plugin', 'idb');
        await tab.call('startReplication', 'plugin', 'sync', url, options);
        for (const doc of makeDocs(5, 20_000 + round * 5)) {
          await tab.call('bulkDocs', 'plugin', [doc]);
          localIds.push(doc._id);
        }
        database.bulkDocs(makeDocs(10, 10_000 + round * 10));
        await sleep(Math.random() * 500);
        await tab.page.close();
      }

      const finalTab = await site.newTab();
      const { error } = await finalTab.openAndReplicate('plugin', 'idb', [], 'sync', url);
      assert.equal(error, undefined);
      assertSameDatabase(takeServerSnapshot(database), await finalTab.snapshot('plugin'));
      const idsMissingOnServer = localIds.filter((id) => !database.docs.has(id));
      assert.deepEqual(idsMissingOnServer, []);
    },
  );

  test(
    `${browser.name}: runs twelve live syncs within the HTTP/1.1 limit of six connections`,
    requiresIdb(browser),
    async (t) => {
      const { couch, url } = await setupServer(t, { docs: 1_000 });
      const tab = await openTab(t, browser);
      const dbNames = Array.from({ length: 12 }, (_, index) => `plugin-${index}`);
      /** @param {number} expectedCount */
      const waitForDocCounts = (expectedCount) =>
        waitUntil(`${expectedCount} documents in each local database`, async () => {
          const counts = await Promise.all(dbNames.map((dbName) => tab.call('docCount', dbName)));
          return counts.every((count) => count === expectedCount);
        });

      for (const dbName of dbNames) {
        couch.db(dbName).bulkDocs(makeDocs(3));
        await tab.call('open', dbName, 'idb');
        await tab.call('startReplication', dbName, 'sync', couch.dbUrl(dbName), LIVE_OPTIONS);
      }
      await waitForDocCounts(3);
      for (let round = 0; round < 2; round += 1) {
        for (const dbName of dbNames) couch.db(dbName).bulkDocs(makeDocs(1, 100 + round));
        await waitForDocCounts(4 + round);
      }

      // The long polls must leave connections free for other requests.
      const { result } = await tab.openAndReplicate('plugin-other', 'idb', [], 'pull', url);
      assert.equal(result.docs_written, 1_000);
      for (const dbName of dbNames) await tab.call('bulkDocs', dbName, makeDocs(1, 200));
      await waitUntil('the local edits to be pushed', () =>
        dbNames.every((dbName) => couch.db(dbName).docs.size === 6),
      );

      const peakLongPolls = couch.peakConcurrency(/longpoll/);
      // Long polls may use all but one of the browser's six connections to a server.
      assert.ok(peakLongPolls <= 5, `${peakLongPolls} long polls were open at the same time`);
      assert.deepEqual(tab.consoleErrors, []);
    },
  );

  for (const owner of ['its own tab', 'another tab']) {
    test(`${browser.name}: syncs during a slow upload, with five long polls in ${owner}`, async (t) => {
      const { couch, database, url } = await setupServer(t, { docs: 3 });
      const site = await openSite(t, browser);
      const liveTab = await site.newTab();
      const tab = owner === 'another tab' ? await site.newTab() : liveTab;
      const dbNames = Array.from({ length: 5 }, (_, index) => `plugin-${index}`);
      const waitForLongPolls = () =>
        waitUntil('five long polls', () => {
          const longPolls = couch.findRequests(/^GET .*longpoll/);
          return longPolls.filter(({ end }) => end === null).length === 5;
        });
      for (const dbName of dbNames) {
        couch.db(dbName).bulkDocs(makeDocs(1));
        await liveTab.call('open', dbName, 'indexeddb');
        await liveTab.call('startReplication', dbName, 'sync', couch.dbUrl(dbName), { live: true });
      }
      await waitForLongPolls();
      let finishUpload = (_response) => {};
      const before = () => new Promise((resolve) => (finishUpload = resolve));
      const when = { method: 'POST', path: /_bulk_docs/ };
      const upload = couch.faults.add({ when, action: { name: 'slow', before } });
      await liveTab.call('bulkDocs', dbNames[4], [{ _id: 'large', text: 'x'.repeat(1_000_000) }]);
      await waitUntil('the upload', () => upload.hits > 0);
      await tab.call('open', 'plugin', 'indexeddb');
      await tab.call('bulkDocs', 'plugin', [{ _id: 'note' }]);

      const options = { live: true, fastSync: { stallTimeout: 2_000 } };
      await tab.call('startReplication', 'plugin', 'sync', url, options);

      await waitUntil('the download', async () => (await tab.call('docCount', 'plugin')) === 4);
      await waitUntil('the upload of the note', () => database.docs.has('note'));
      finishUpload();
      await waitUntil('the slow upload', () => couch.db(dbNames[4]).docs.has('large'));
      await waitForLongPolls();
      assert.equal(couch.countRequests(/^POST \/plugin-4\/_bulk_docs/), 1);
      for (const dbName of dbNames) {
        assert.equal((await liveTab.call('replicationRecord', dbName)).error, undefined);
      }
    });
  }

  test(
    `${browser.name}: syncs an edit with more open tabs than HTTP/1.1 has connections`,
    requiresIdb(browser),
    async (t) => {
      const { couch, database, url } = await setupServer(t, { docs: 3 });
      const site = await openSite(t, browser);
      let tab;
      for (let index = 0; index < TAB_COUNT; index += 1) {
        tab = await site.newTab();
        await tab.call('open', 'plugin', 'idb');
        await tab.call('startReplication', 'plugin', 'sync', url, LIVE_OPTIONS);
        await waitUntil(
          `tab ${index} to be up to date`,
          async () => (await tab.call('syncState', 'plugin')) === 'up-to-date',
        );
      }

      await tab.call('bulkDocs', 'plugin', [{ _id: 'edit' }]);

      await waitUntil('the edit to be pushed', () => database.docs.has('edit'));
      const peakLongPolls = couch.peakConcurrency(/longpoll/);
      assert.ok(peakLongPolls <= 5, `${peakLongPolls} long polls were open at the same time`);
    },
  );

  for (const [eventName, dispatch] of Object.entries({
    online: () => globalThis.dispatchEvent(new Event('online')),
    visibilitychange: () => globalThis.document.dispatchEvent(new Event('visibilitychange')),
  })) {
    test(`${browser.name}: the ${eventName} event ends a backoff`, async (t) => {
      const { couch, url } = await setupServer(t, { docs: 3 });
      const outage = couch.faults.add({
        when: { path: /_changes/ },
        times: Infinity,
        action: faults.status(500),
      });
      const tab = await openTab(t, browser);
      await tab.call('open', 'plugin', 'indexeddb');
      const options = { ...LIVE_OPTIONS, backoffMs: HOUR_MS };
      await tab.call('startReplication', 'plugin', 'pull', url, options);
      await waitUntil('the pull to pause with an error', async () => {
        const { events } = await tab.call('replicationRecord', 'plugin');
        return events.includes('paused with error');
      });

      outage.remove();
      await tab.page.evaluate(dispatch);

      await tab.waitForDocCount('plugin', 3);
    });
  }

  test(`${browser.name}: returning to the tab only replaces an unfiltered long poll`, async (t) => {
    const tab = await openTab(t, browser);
    async function startPull(name, options) {
      const { couch, url } = await setupServer(t, { docs: 3 });
      await tab.call('open', name, 'indexeddb');
      await tab.call('startReplication', name, 'pull', url, { ...LIVE_OPTIONS, ...options });
      const countLongPolls = () =>
        couch.log.filter(({ method, query }) => method !== 'OPTIONS' && query.feed).length;
      await waitUntil('a long poll', () => countLongPolls() === 1);
      await waitUntil('the pull to pause', async () => {
        const { events } = await tab.call('replicationRecord', name);
        return events.includes('paused');
      });
      return { couch, countLongPolls };
    }
    const filtered = await startPull('filtered', { selector: { _id: { $gt: '' } } });
    const unfiltered = await startPull('plugin', {});
    const requestCount = filtered.couch.countRequests(/_changes/);

    await tab.page.evaluate(() => globalThis.document.dispatchEvent(new Event('visibilitychange')));

    await waitUntil('a new long poll', () => unfiltered.countLongPolls() === 2);
    assert.equal(filtered.couch.countRequests(/_changes/), requestCount);
  });

  test(
    `${browser.name}: abandons stalled connections after the online event`,
    requiresIdb(browser),
    async (t) => {
      const { database, url } = await setupServer(t, { docs: 3 });
      const proxy = await startFaultProxy(url);
      t.after(() => proxy.stop());
      const tab = await openTab(t, browser);
      await tab.call('open', 'plugin', 'idb');
      // No timeout can expire during the test, so only the event can trigger the recovery.
      await tab.call('startReplication', 'plugin', 'sync', proxy.url, {
        ...LIVE_OPTIONS,
        heartbeat: HOUR_MS,
        fastSync: { stallTimeout: HOUR_MS },
      });

      for (let round = 0; round < 5; round += 1) {
        await tab.waitForDocCount('plugin', 3 + round);
        proxy.stallConnections({ sparesPreflights: true });
        // Also block new connections until the page has reacted to the event with a request.
        // A new connection that worked before the event would mask the stalled ones.
        proxy.conditions.blockedDirection = 'both';
        let hasProbed = false;
        proxy.server.on('request', ({ url: path }) => {
          hasProbed ||= !path.includes('longpoll');
        });
        database.bulkDocs(makeDocs(1, 100 + round));

        await tab.dispatchOnlineEvent();
        await waitUntil('the page to probe its connections', () => hasProbed);
        proxy.conditions.blockedDirection = null;
        await tab.waitForDocCount('plugin', 4 + round);
      }
    },
  );

  for (const { name, stallTimeout, sparesPreflights } of [
    { name: 'a whole pool of stalled connections', stallTimeout: HOUR_MS, sparesPreflights: true },
    { name: 'stalled preflights after a timeout', stallTimeout: 2_000, sparesPreflights: false },
  ]) {
    test(`${browser.name}: an idle push abandons ${name}`, requiresIdb(browser), async (t) => {
      const { couch, database, url } = await setupServer(t, { docs: 0 });
      const proxy = await startFaultProxy(url);
      t.after(() => proxy.stop());
      const tab = await openTab(t, browser);
      await tab.call('open', 'plugin', 'idb');
      await tab.call('bulkDocs', 'plugin', makeDocs(1));
      await tab.call('startReplication', 'plugin', 'push', proxy.url, {
        ...LIVE_OPTIONS,
        fastSync: { stallTimeout },
      });
      await waitUntil('the checkpoint', () => couch.countRequests(/^PUT .*_local/) > 0);
      // The delay makes the requests overlap.
      proxy.conditions.roundTripMs = 400;
      await tab.page.evaluate(fillConnectionPool, proxy.url);
      proxy.conditions.roundTripMs = 0;

      proxy.stallConnections({ sparesPreflights });
      await tab.dispatchOnlineEvent();
      await tab.call('bulkDocs', 'plugin', makeDocs(1, 100));

      await waitUntil('the edit to be pushed', () => database.docs.size === 2);
    });
  }

  test(
    `${browser.name}: the probe of a slow server neither times out nor risks a lockout`,
    requiresIdb(browser),
    async (t) => {
      const users = { anna: { password: 'secret', roles: ['_admin'] } };
      const { couch, database } = await setupServer(t, { docs: 0, users });
      const url = couch.dbUrl('db', { user: 'anna' });
      const tab = await openTab(t, browser);
      await tab.call('open', 'plugin', 'idb');
      // The timeout is shorter than the probe's tries and one response together.
      const options = { ...LIVE_OPTIONS, fastSync: { stallTimeout: 5_000 } };
      await tab.call('startReplication', 'plugin', 'pull', url, options);
      await waitUntil('the long poll', () => couch.countRequests(/longpoll/) > 0);
      const isShortRequest = (request) =>
        request.method !== 'OPTIONS' && !request.url.includes('longpoll');
      couch.faults.add({ when: isShortRequest, times: Infinity, action: faults.delay(2_200) });
      couch.clearLog();

      await tab.dispatchOnlineEvent();
      database.bulkDocs(makeDocs(1));
      await tab.waitForDocCount('plugin', 1);

      const requests = couch.log.filter(isShortRequest);
      const count = (path) => requests.filter((request) => request.path === path).length;
      // A new attempt reads the same URL as the three probes.
      assert.ok(count('/db/') <= 4, `the database was asked ${count('/db/')} times`);
      assert.equal(count('/db/_changes'), 1);
    },
  );
});

/** Runs in a page. Opens the six connections that browsers keep for requests with credentials. */
async function fillConnectionPool(url) {
  const init = /** @type {const} */ ({ credentials: 'include', cache: 'no-store' });
  const send = async (_, index) => (await fetch(`${url}?request=${index}`, init)).text();
  await Promise.all(Array.from({ length: 6 }, send));
}
