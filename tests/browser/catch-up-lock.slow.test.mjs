// Tests several tabs that run the same replication (see js/extensions/tabs/catch-up-lock.ts). Each tab
// logs in as another user, so that the server can tell their requests apart.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { hang, status } from '../../tools/servers/fake-couchdb/faults.mjs';
import { makeDocs, makeFileDoc, setupServer } from '../support/fixtures.mjs';
import { inEachBrowser, requiresIdb } from './support/browsers.mjs';
import { openDevTools, openSite, waitUntil } from './support/harness.mjs';

const DB_NAME = 'plugin';
const USERS = ['anna', 'ben', 'cleo'];
const DOC_COUNT = 600;

/** The first request fills a batch, so a test can stop the download after some documents. */
const BATCH_OPTIONS = { batch_size: 50, fastSync: { concurrency: 1 } };
const LIVE_OPTIONS = { ...BATCH_OPTIONS, live: true, retry: true };

/** Both tabs read each document, which is slow in WebKit. A takeover only needs a few batches. */
const TAKEOVER_DOC_COUNT = 3 * BATCH_OPTIONS.batch_size;

/** A smaller batch does not count as a backlog. */
const BACKLOG_OPTIONS = { ...LIVE_OPTIONS, batch_size: 200 };

/**
 * Starts a server, and opens the same local database in one tab for each user.
 *
 * @param {import('node:test').TestContext} t
 * @param {import('./support/browsers.mjs').BrowserSpec} browser
 * @param {{ adapter: string, docs?: number | object[], canSteal?: boolean }} options - Unless
 *   `canSteal` is set, a waiting tab never takes over. On a busy machine it otherwise could.
 */
async function setupTabs(t, browser, { adapter, docs = DOC_COUNT, canSteal = false }) {
  const users = Object.fromEntries(USERS.map((user) => [user, 'secret']));
  const { couch, database } = await setupServer(t, { docs, users });
  database.setSecurity({ members: { names: USERS } });
  const site = await openSite(t, browser);
  const clients = [];
  for (const user of USERS) {
    const tab = await site.newTab();
    if (!canSteal) await tab.page.evaluate(disableLockStealing);
    await tab.call('open', DB_NAME, adapter);
    clients.push(new Client(tab, couch, user));
  }
  const assertSynced = async ({ tab }) => {
    const expected = [...database.docs.keys()].map((id) => `${id} ${database.get(id)._rev}`);
    assert.deepEqual(await tab.call('listWinners', DB_NAME), expected.sort());
  };
  return { couch, database, clients, assertSynced };
}

/** Runs in a page. */
function disableLockStealing() {
  const request = navigator.locks.request.bind(navigator.locks);
  const replacement = (name, options, callback) =>
    request(name, options.steal ? { ifAvailable: true } : options, callback);
  Object.defineProperty(LockManager.prototype, 'request', { value: replacement });
}

/** Runs in a page. Makes the time limit of a deferred feed longer than that of `waitUntil`. */
function slowDownClock() {
  const now = performance.now.bind(performance);
  performance.now = () => now() / 5;
}

/** Returns an action that delays requests until `resume` is called. */
function createPause() {
  let resume = () => {};
  const resumed = new Promise((resolve) => {
    resume = () => resolve(undefined);
  });
  return { action: { name: 'paused', before: () => resumed }, resume };
}

/** Like {@link createPause} for a feed, but its headers are sent at once, which completes a login. */
function createPauseAfterHeaders() {
  const { action, resume } = createPause();
  const after = (response) => ({
    ...response,
    async stream(write) {
      write('\n');
      await action.before();
      write(response.body);
    },
  });
  return { action: { name: 'paused after headers', after }, resume };
}

/** A tab, and the requests that it has sent. */
class Client {
  #couch;
  #user;

  constructor(tab, couch, user) {
    this.tab = tab;
    this.#couch = couch;
    this.#user = user;
  }

  start(direction, options) {
    const url = this.#couch.dbUrl('db', { user: this.#user });
    return this.tab.call('startReplication', DB_NAME, direction, url, options);
  }

  /** @param {RegExp} pattern */
  findRequests(pattern) {
    return this.#couch.findRequests(pattern).filter((entry) => this.#isSender(entry));
  }

  get downloadedCount() {
    return this.findRequests(/_bulk_get/).flatMap(({ bodyJSON }) => bodyJSON?.docs ?? []).length;
  }

  /** Applies an action to the tab's requests for documents, except for the first `after` ones. */
  affectDownloads(action, after = 1) {
    const when = (entry) => this.#isSender(entry) && entry.path.endsWith('/_bulk_get');
    return this.#couch.faults.add({ when, after, times: Infinity, action });
  }

  /** Delays the tab's requests for documents until `resume` is called. */
  pauseDownloads(after = 1) {
    const { action, resume } = createPause();
    const fault = this.affectDownloads(action, after);
    return { resume, isPaused: () => fault.hits > 0 };
  }

  /** Delays the tab's next request for changes until `resume` is called. */
  pauseFeed() {
    const { action, resume } = createPause();
    const when = (entry) => this.#isSender(entry) && entry.path.endsWith('/_changes');
    const fault = this.#couch.faults.add({ when, action });
    return { resume, isPaused: () => fault.hits > 0 };
  }

  waitForProgress() {
    return waitUntil(`${this.#user}'s tab to show progress`, async () => {
      const state = await this.tab.call('syncState', DB_NAME);
      return state === 'syncing' && (await this.tab.call('syncProgress', DB_NAME)) > 0;
    });
  }

  waitUntilUpToDate() {
    return waitUntil(
      `${this.#user}'s tab to be up to date`,
      async () => (await this.tab.call('syncState', DB_NAME)) === 'up-to-date',
    );
  }

  waitForRelease() {
    return waitUntil('the lock to be released', async () => {
      const { held } = await this.tab.page.evaluate(() => navigator.locks.query());
      return !held.some(({ name }) => name.includes('catch-up'));
    });
  }

  /** Waits until the tab has read the checkpoints of its pull and its push. */
  waitForCheckpointReads() {
    return waitUntil(
      `${this.#user}'s tab to read its checkpoints`,
      () => this.findRequests(/^GET .*_local/).length >= 2,
    );
  }

  #isSender({ headers }) {
    return headers.authorization === `Basic ${btoa(`${this.#user}:secret`)}`;
  }
}

/** Starts a live sync in all tabs. The first one holds the lock, and stops in its download. */
async function startAndPause(clients, options = LIVE_OPTIONS) {
  const [holder, ...waiters] = clients;
  const download = holder.pauseDownloads();
  await holder.start('sync', options);
  await holder.waitForProgress();
  for (const waiter of waiters) await waiter.start('sync', options);
  for (const waiter of waiters) await waiter.waitForProgress();
  return download;
}

inEachBrowser((browser) => {
  for (const adapter of browser.adapters) {
    const title = `${browser.name}, ${adapter}`;

    test(`${title}: with filesLast, a tab keeps the lock until the files have arrived`, async (t) => {
      const docs = [makeFileDoc('scan', 300_000), ...makeDocs(20)];
      const { couch, clients, assertSynced } = await setupTabs(t, browser, { adapter, docs });
      const { action, resume } = createPause();
      couch.faults.add({ when: { path: /scan/ }, times: Infinity, action });
      for (const client of clients) {
        await client.start('sync', { live: true, retry: true, fastSync: { filesLast: true } });
        await waitUntil('one file to be left', () => client.tab.call('countFilesLeft', DB_NAME));
      }
      resume();
      for (const client of clients) await client.waitUntilUpToDate();

      assert.equal(couch.countRequests(/^GET .*scan/), 1);
      await assertSynced(clients[1]);
    });

    test(`${title}: one tab downloads, and the others show its progress`, async (t) => {
      const { couch, clients, assertSynced } = await setupTabs(t, browser, { adapter });
      const [holder, ...waiters] = clients;
      const download = await startAndPause(clients);
      download.resume();
      for (const client of clients) await client.waitUntilUpToDate();

      assert.equal(holder.downloadedCount, DOC_COUNT);
      for (const waiter of waiters) {
        assert.equal(waiter.downloadedCount, 0);
        const feedStarts = waiter.findRequests(/_changes/).map(({ query }) => query.since);
        assert.ok(!feedStarts.includes('0'), 'a waiting tab has read the whole feed');
      }
      assert.equal(couch.countRequests(/_bulk_docs/), 0);
      await assertSynced(waiters[0]);
    });

    test(`${title}: the push of the downloading tab advances while others wait`, async (t) => {
      const { clients } = await setupTabs(t, browser, { adapter });
      const [holder] = clients;
      await holder.tab.page.evaluate(slowDownClock);
      await startAndPause(clients);
      await waitUntil(
        'the restore check of a checkpoint that covers pulled documents',
        () => holder.findRequests(/_revs_diff/).length > 0,
      );
    });

    test(`${title}: an edit in a waiting tab is uploaded during the download`, async (t) => {
      const { database, clients } = await setupTabs(t, browser, { adapter });
      await startAndPause(clients);
      await clients[1].tab.call('updateDocs', DB_NAME, [{ _id: 'edit', text: 'new' }]);
      await waitUntil('the edit to be uploaded', () => database.docs.has('edit'));
    });

    test(`${title}: one other tab continues if the downloading tab is closed`, async (t) => {
      const { clients, assertSynced } = await setupTabs(t, browser, { adapter });
      const [holder, ...waiters] = clients;
      await startAndPause(clients);
      await holder.tab.page.close();
      for (const waiter of waiters) await waiter.waitUntilUpToDate();

      assert.equal(waiters.filter(({ downloadedCount }) => downloadedCount > 0).length, 1);
      await assertSynced(waiters[0]);
    });

    test(`${title}: a live sync downloads a later backlog in one tab`, async (t) => {
      const { database, clients } = await setupTabs(t, browser, { adapter, docs: 0 });
      // Rows are used as they arrive, so the first page could be too small to count as a backlog.
      for (const { tab } of clients) await tab.page.evaluate(bufferResponses);
      for (const client of clients) await client.start('sync', BACKLOG_OPTIONS);
      for (const client of clients) await client.waitUntilUpToDate();
      const downloads = clients.map((client) => client.pauseDownloads(0));
      const countReads = (client) => client.findRequests(/^GET .*_local/).length;
      const readsBefore = clients.map(countReads);
      database.bulkDocs(makeDocs(DOC_COUNT));
      await waitUntil('two tabs to restart their pulls', () => {
        const restarted = clients.filter((client, i) => countReads(client) > readsBefore[i]);
        return restarted.length >= 2;
      });
      for (const download of downloads) download.resume();

      await waitUntil('the backlog to be written', async () => {
        const winners = await clients[0].tab.call('listWinners', DB_NAME);
        return winners.length === DOC_COUNT;
      });
      for (const client of clients) await client.waitUntilUpToDate();
      const records = [];
      for (const { tab } of clients) records.push(await tab.call('replicationRecord', DB_NAME));
      assert.equal(records.filter(({ docs }) => docs.length > 0).length, 1);
    });
  }

  // The remaining tests do not depend on the adapter.
  const adapter = browser.adapters.at(-1);

  for (const action of [hang(), status(500)]) {
    test(`${browser.name}: another tab takes over after "${action.name}"`, async (t) => {
      const { clients, assertSynced } = await setupTabs(t, browser, {
        adapter,
        docs: TAKEOVER_DOC_COUNT,
        canSteal: true,
      });
      const [holder, waiter] = clients;
      holder.affectDownloads(action);
      // Without this, the failing tab would succeed with one GET for each document.
      await holder.tab.page.evaluate(blockSingleGets);
      await holder.start('sync', { ...LIVE_OPTIONS, fastSync: { stallTimeout: 3_600_000 } });
      await waitUntil('the download to start', () => holder.downloadedCount > 0);
      await waiter.start('sync', LIVE_OPTIONS);
      await waiter.waitUntilUpToDate();
      assert.ok(waiter.downloadedCount > 0);
      await assertSynced(waiter);
    });
  }

  test(
    `${browser.name}: another tab takes over from a frozen one`,
    { skip: browser.name !== 'Chromium' && 'only Chromium can freeze a tab on request' },
    async (t) => {
      const { couch, clients, assertSynced } = await setupTabs(t, browser, {
        adapter,
        canSteal: true,
      });
      const [holder, waiter] = clients;
      // A tab that is frozen during a transaction blocks IndexedDB for all tabs, even without the
      // plugin. A pull that waits for its first changes has no transaction.
      const feed = createPauseAfterHeaders();
      couch.faults.add({ when: { path: /_changes/ }, action: feed.action });
      await holder.tab.page.evaluate(
        pullUntilReading,
        DB_NAME,
        couch.dbUrl('db', { user: 'anna' }),
      );
      assert.equal(holder.findRequests(/_changes/).length, 1);
      assert.equal(holder.downloadedCount, 0);
      const devTools = await openDevTools(t, holder.tab.page);
      await devTools.send('Page.setWebLifecycleState', { state: 'frozen' });
      try {
        // This changes the URL of the feed. Chromium's cache would delay an identical GET for 20 s.
        await waiter.start('pull', { batch_size: 2_000 });
        const { result } = await waiter.tab.call('awaitReplication', DB_NAME);
        assert.equal(result.docs_written, DOC_COUNT);
      } finally {
        await devTools.send('Page.setWebLifecycleState', { state: 'active' });
      }

      feed.resume();
      assert.equal(await holder.tab.page.evaluate(() => globalThis.pullStatus), 'complete');
      await assertSynced(waiter);
    },
  );

  test(`${browser.name}: a waiting replication can be cancelled`, async (t) => {
    const { clients } = await setupTabs(t, browser, { adapter });
    const [holder, waiter] = clients;
    const download = await startAndPause([holder, waiter]);
    await waiter.tab.call('cancel', DB_NAME);
    const { result } = await waiter.tab.call('awaitReplication', DB_NAME);
    assert.equal(result.status, 'cancelled');

    download.resume();
    await holder.waitUntilUpToDate();
    assert.deepEqual(waiter.findRequests(/_changes|_bulk_get/), []);
    await waiter.waitForRelease();
  });

  test(`${browser.name}: releases the lock if a sync is cancelled before its push starts`, async (t) => {
    const { clients } = await setupTabs(t, browser, { adapter });
    const [client] = clients;
    await client.tab.page.evaluate(cancelAtLockRequest, DB_NAME);
    await client.start('sync', LIVE_OPTIONS);
    await client.tab.call('awaitReplication', DB_NAME);
    await client.waitForRelease();
  });

  test(`${browser.name}: releases the lock if a backlog ends with filtered changes`, async (t) => {
    const { database, clients } = await setupTabs(t, browser, { adapter, docs: 0 });
    const [client] = clients;
    await client.tab.page.evaluate(bufferResponses);
    await client.start('sync', { live: true, idSuffix: '-match' });
    await client.waitUntilUpToDate();
    const matching = makeDocs(400).map(({ _id }) => ({ _id: `a-${_id}-match` }));
    database.bulkDocs([...matching, ...makeDocs(2_500)]);
    await client.tab.waitForDocCount(DB_NAME, matching.length);
    await client.waitForRelease();
  });

  test(`${browser.name}: tabs do not wait without Web Locks`, async (t) => {
    const { clients, assertSynced } = await setupTabs(t, browser, { adapter });
    const [first, second] = clients;
    for (const { tab } of clients) {
      await tab.page.evaluate(() => Reflect.deleteProperty(Navigator.prototype, 'locks'));
    }
    await startAndPause([first]);
    await second.start('sync', LIVE_OPTIONS);
    await second.waitUntilUpToDate();
    await assertSynced(second);
  });

  test(`${browser.name}: filters with the same source text get their own documents`, async (t) => {
    const { clients } = await setupTabs(t, browser, { adapter });
    const [holder, waiter] = clients;
    const download = holder.pauseDownloads(0);
    await holder.start('sync', { idSuffix: '1' });
    await waitUntil('the download to start', download.isPaused);
    await waiter.start('sync', { idSuffix: '2' });
    await waiter.waitForCheckpointReads();
    download.resume();

    for (const { tab } of [holder, waiter]) await tab.call('awaitReplication', DB_NAME);
    const winners = await waiter.tab.call('listWinners', DB_NAME);
    assert.equal(winners.length, DOC_COUNT / 5);
  });

  test(`${browser.name}: a tab with a filter keeps its position if it restarts after waiting`, async (t) => {
    const { clients } = await setupTabs(t, browser, { adapter });
    const [holder, waiter] = clients;
    const holderDownload = holder.pauseDownloads(0);
    const waiterFeed = waiter.pauseFeed();
    await holder.start('sync', { idSuffix: '1' });
    await waitUntil('the download to start', holderDownload.isPaused);
    await waiter.start('sync', { idSuffix: '2', live: true, retry: true });
    await waiter.waitForCheckpointReads();
    holderDownload.resume();
    await holder.tab.call('awaitReplication', DB_NAME);
    await waitUntil("the waiting tab's pull to start", waiterFeed.isPaused);

    await waiter.tab.dispatchOnlineEvent();
    waiterFeed.resume();

    // With the indexeddb adapter, `doc_count` omits the writes of other tabs.
    await waitUntil('the documents of both filters', async () => {
      const winners = await waiter.tab.call('listWinners', DB_NAME);
      return winners.length === DOC_COUNT / 5;
    });
  });

  test(
    `${browser.name}: a push with a filter keeps its position across a restart`,
    requiresIdb(browser),
    async (t) => {
      const { couch, database, clients } = await setupTabs(t, browser, { adapter: 'idb', docs: 0 });
      const [slow, fast] = clients;
      const when = ({ path, bodyJSON }) =>
        path.endsWith('/_bulk_docs') && bodyJSON?.docs[0]._id === 'edit-1';
      // The first upload never reaches the database.
      const fault = couch.faults.add({ when, action: hang() });
      await slow.tab.call('updateDocs', DB_NAME, [{ _id: 'edit-1' }, { _id: 'edit-2' }]);
      await slow.start('push', { idSuffix: '1', live: true, retry: true });
      await waitUntil('the upload to start', () => fault.hits > 0);
      await fast.start('push', { idSuffix: '2' });
      await fast.tab.call('awaitReplication', DB_NAME);

      await slow.tab.dispatchOnlineEvent();

      await waitUntil('both edits to be uploaded', () => database.docs.size === 2);
    },
  );

  test(
    `${browser.name}: a waiting tab uploads an edit that the other tab is denied`,
    requiresIdb(browser),
    async (t) => {
      const validator = {
        _id: '_design/validator',
        validate_doc_update: `function (doc, previous, user) {
          if (doc._id === 'edit' && user.name !== 'ben') throw { forbidden: 'only ben' };
        }`,
      };
      const docs = [...makeDocs(DOC_COUNT), validator];
      const { database, clients } = await setupTabs(t, browser, { adapter: 'idb', docs });
      const [holder, waiter] = clients;
      await startAndPause([holder, waiter]);
      await waiter.waitForCheckpointReads();
      await waiter.tab.call('updateDocs', DB_NAME, [{ _id: 'edit', text: 'new' }]);

      await waitUntil('the edit to be uploaded', () => database.docs.has('edit'));
      assert.equal(waiter.downloadedCount, 0);
    },
  );
});

/** Runs in a page. Starts a pull, and resolves once its attempt has started. */
function pullUntilReading(dbName, url) {
  return new Promise((resolve) => {
    const debug = (message) => message.includes('starting -> reading') && resolve(undefined);
    const db = new globalThis.PouchDB(dbName, { adapter: 'idb' });
    const pull = db.replicate.from(url, { fastSync: { logger: { debug, warn() {} } } });
    globalThis.pullStatus = pull.then(({ status }) => status);
  });
}

/** Runs in a page. */
function cancelAtLockRequest(dbName) {
  const request = navigator.locks.request.bind(navigator.locks);
  const replacement = (name, options, callback) => {
    if (name.includes('catch-up')) void globalThis.runCommand('cancel', JSON.stringify([dbName]));
    return request(name, options, callback);
  };
  Object.defineProperty(LockManager.prototype, 'request', { value: replacement });
}

/** Runs in a page. */
function bufferResponses() {
  const { fetch } = globalThis;
  globalThis.fetch = async (resource, init) => {
    const response = await fetch(resource, init);
    return new Response(await response.arrayBuffer(), response);
  };
}

/** Runs in a page. */
function blockSingleGets() {
  const { fetch } = globalThis;
  globalThis.fetch = (resource, init) =>
    /\/note-\d+/.test(resource.url ?? resource)
      ? Promise.reject(new TypeError('blocked'))
      : fetch(resource, init);
}
