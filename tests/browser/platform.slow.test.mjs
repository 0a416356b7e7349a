// Tests behavior that depends on the browser platform: CORS preflights, cookies, network errors,
// multiple tabs, workers, and a Content-Security-Policy that blocks WebAssembly.
//
// In a replication's record, `withoutEngine` is `null` if the WebAssembly engine was used, and
// otherwise says why it was not.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { faults } from '../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../support/fixtures.mjs';
import { assertSameDatabase, takeServerSnapshot } from '../support/snapshot.mjs';
import { inEachBrowser, optionsForResets, requiresIdb } from './support/browsers.mjs';
import { openSite, openTab, waitUntil } from './support/harness.mjs';

const ADAPTER = 'indexeddb';

/** How long to watch for requests that a cancelled sync must not send. */
const OBSERVATION_MS = 300;

/**
 * Returns the names of all headers in the requests, except Content-Length, which the browser adds.
 *
 * @param {{ headers: object }[]} requests
 */
function collectHeaderNames(requests) {
  const names = new Set(requests.flatMap(({ headers }) => Object.keys(headers)));
  names.delete('content-length');
  return names;
}

/** @param {import('../../tools/servers/fake-couchdb/index.mjs').FakeCouchDB} couch */
function waitForRequestsToEnd(couch) {
  return waitUntil('all requests to end', () => couch.log.every(({ end }) => end !== null));
}

inEachBrowser((browser) => {
  for (const credentialsSource of ['the URL', 'the auth option']) {
    test(`${browser.name}: with credentials in ${credentialsSource}, sends no extra headers and fewer preflights than the built-in replicator`, async (t) => {
      const password = 'p@ss: wörd';
      const [firstDoc, ...otherDocs] = makeDocs(150);
      const _attachments = { 'a.txt': { content_type: 'text/plain', data: 'aGk=' } };
      const { couch, database } = await setupServer(t, {
        users: { anna: { password, roles: ['_admin'] } },
        docs: [{ ...firstDoc, _attachments }, ...otherDocs],
      });
      const tab = await openTab(t, browser);
      const isInUrl = credentialsSource === 'the URL';
      const url = isInUrl ? couch.dbUrl('db', { user: 'anna' }) : couch.dbUrl('db');
      const remoteOptions = isInUrl ? {} : { auth: { username: 'anna', password } };

      /** @param {string} dbName */
      const pullAndRecordRequests = async (dbName) => {
        couch.clearLog();
        await tab.call('open', dbName, ADAPTER);
        const { result, error } = await tab.call(
          'replicate',
          dbName,
          'pull',
          url,
          {},
          remoteOptions,
        );
        assert.equal(result?.docs_written, 150, JSON.stringify(error));
        const requests = couch.findRequests();
        for (const request of requests) {
          assert.ok(
            request.headers.authorization,
            `${request.method} ${request.url} has no Authorization header`,
          );
        }
        return { requests, preflights: couch.preflightCount };
      };
      const builtin = await pullAndRecordRequests('builtin');
      const plugin = await pullAndRecordRequests('plugin');

      // The GET of a checkpoint is exempt. It has a Content-Type so that its cached preflight also
      // covers the PUT that follows.
      const getsWithContentType = plugin.requests
        .filter(({ method, headers }) => method === 'GET' && headers['content-type'])
        .map((request) => request.url)
        .filter((path) => !path.includes('/_local/'));
      assert.deepEqual(getsWithContentType, []);

      const builtinHeaders = collectHeaderNames(builtin.requests);
      const pluginHeaders = collectHeaderNames(plugin.requests);
      const extraHeaders = [...pluginHeaders].filter((name) => !builtinHeaders.has(name));
      assert.deepEqual(extraHeaders, []);
      assert.ok(
        plugin.preflights > 0 && plugin.preflights < builtin.preflights,
        `${plugin.preflights} preflights with the plugin, ${builtin.preflights} without it`,
      );
      assertSameDatabase(
        takeServerSnapshot(database),
        await tab.snapshot('plugin'),
        'the server and the browser',
      );
    });
  }

  test(`${browser.name}: authenticates with a session cookie after a login`, async (t) => {
    const { couch, database, url } = await setupServer(t, { users: { admin: 'secret' }, docs: 80 });
    const tab = await openTab(t, browser);
    await tab.call('open', 'plugin', ADAPTER);
    database.security = { ...database.security, members: { names: ['admin'], roles: [] } };
    const pull = () => tab.call('replicate', 'plugin', 'pull', url, {}, { skip_setup: true });

    const beforeLogin = await pull();
    assert.equal(beforeLogin.error?.status, 401);

    assert.equal(await tab.call('logIn', couch.url, 'admin', 'secret'), 200);
    const { result, error, withoutEngine } = await pull();
    assert.deepEqual([result?.docs_written, withoutEngine], [80, null], JSON.stringify(error));
    const usesOnlyCookie = ({ headers }) =>
      /AuthSession=/.test(headers.cookie ?? '') && !headers.authorization;
    assert.ok(couch.findRequests(/_bulk_get/).every(usesOnlyCookie));
    assertSameDatabase(
      takeServerSnapshot(database),
      await tab.snapshot('plugin'),
      'the server and the browser',
    );
  });

  test(`${browser.name}: reports the built-in replicator's HTTP errors, and explains CORS and network errors`, async (t) => {
    const { couch, url } = await setupServer(t, { users: { admin: 'secret' }, docs: 20 });
    const serverWithoutCors = await setupServer(t, { cors: false, docs: 1 });
    const tab = await openTab(t, browser);
    /**
     * @param {string} dbName
     * @param {string} sourceUrl
     */
    const getPullError = async (dbName, sourceUrl) => {
      const { error } = await tab.openAndReplicate(dbName, ADAPTER, [], 'pull', sourceUrl);
      return error;
    };

    const httpErrorCases = [
      { sourceUrl: url.replace('//', '//admin:wrong@') },
      {
        sourceUrl: couch.dbUrl('db', { user: 'admin' }),
        action: faults.status(500, { error: 'e', reason: 'r' }),
      },
    ];
    for (const [index, { sourceUrl, action }] of httpErrorCases.entries()) {
      const fault =
        action && couch.faults.add({ when: { path: /_changes/ }, times: Infinity, action });
      const builtinError = await getPullError(`builtin${index}`, sourceUrl);
      const pluginError = await getPullError(`plugin${index}`, sourceUrl);
      assert.ok(builtinError, `the pull from ${sourceUrl} should fail`);
      assert.deepEqual({ ...pluginError, code: undefined }, { ...builtinError, code: undefined });
      fault?.remove();
    }

    // The built-in replicator reports both of these as "Failed to fetch".
    const fetchErrorCases = [
      { sourceUrl: serverWithoutCors.url, code: 'fast_sync_cors', message: /enable_cors/ },
      {
        sourceUrl: 'http://127.0.0.1:9/db',
        code: 'fast_sync_network',
        message: /^(Failed to fetch|NetworkError|Load failed)/,
      },
    ];
    for (const { sourceUrl, code, message } of fetchErrorCases) {
      const error = await getPullError(`plugin-${code}`, sourceUrl);
      assert.equal(error?.code, code);
      assert.match(error.message, message);
    }
  });

  test(`${browser.name}: a live sync recovers from an outage, and sends no requests after cancel()`, async (t) => {
    const { couch, database, url } = await setupServer(t, {
      docs: 30,
      ...optionsForResets(browser),
    });
    const tab = await openTab(t, browser);
    /** @param {number} count */
    const waitForLocalDocs = (count) =>
      waitUntil(
        `${count} documents in the browser`,
        async () => (await tab.call('docCount', 'plugin')) >= count,
      );
    /** @param {number} count */
    const waitForServerDocs = (count) =>
      waitUntil(`${count} documents on the server`, () => database.docs.size >= count);

    await tab.call('open', 'plugin', ADAPTER);
    await tab.call('startReplication', 'plugin', 'sync', url, { live: true, retry: true });
    await waitForLocalDocs(30);
    await tab.call('bulkDocs', 'plugin', makeDocs(5, 500));
    await waitForServerDocs(35);

    // Both sides get new documents during the outage.
    const outage = couch.faults.add({
      when: { path: /_changes|_bulk/ },
      times: Infinity,
      action: faults.resetBeforeHandling(),
    });
    database.bulkDocs(makeDocs(5, 600));
    await waitUntil('the sync to pause with an error', async () => {
      const { events } = await tab.call('replicationRecord', 'plugin');
      return events.includes('paused with error');
    });
    await tab.call('bulkDocs', 'plugin', makeDocs(5, 700));
    outage.remove();
    await waitForLocalDocs(45);
    await waitForServerDocs(45);
    await waitUntil(
      'both directions to be idle',
      async () => (await tab.call('syncState', 'plugin')) === 'up-to-date',
    );

    await tab.call('cancel', 'plugin');
    const { result } = await tab.call('awaitReplication', 'plugin');
    assert.equal(result.status, 'cancelled');
    assertSameDatabase(
      takeServerSnapshot(database),
      await tab.snapshot('plugin'),
      'the server and the browser',
    );

    // The final checkpoints are written after `complete`. A new sync waits for those writes, so
    // run one to be sure that they are finished. A request that it aborts on completion may still
    // reach the server later, so its requests are marked with a header that CORS always allows.
    const marker = 'x-one-shot';
    const remoteOptions = { headers: { 'accept-language': marker } };
    await tab.call('replicate', 'plugin', 'sync', url, {}, remoteOptions);
    await waitForRequestsToEnd(couch);
    couch.clearLog();
    await tab.call('bulkDocs', 'plugin', makeDocs(1, 800));
    await sleep(OBSERVATION_MS);
    const requestedUrls = couch
      .findRequests()
      .filter(({ headers }) => headers['accept-language'] !== marker)
      .map((request) => request.url);
    assert.deepEqual(requestedUrls, [], 'a cancelled sync should send no requests');
  });

  // This needs `idb`. The `indexeddb` adapter assigns sequence numbers in each tab independently,
  // so the second tab's write fails, with or without the plugin.
  test(
    `${browser.name}: three tabs pull into the same database concurrently`,
    requiresIdb(browser),
    async (t) => {
      const { database, url } = await setupServer(t, { docs: 300, roundTripMs: 10 });
      const site = await openSite(t, browser);
      const tabs = await Promise.all([site.newTab(), site.newTab(), site.newTab()]);
      await Promise.all(tabs.map((tab) => tab.call('open', 'plugin', 'idb')));

      const options = { batch_size: 50, retry: true };
      const records = await Promise.all(
        tabs.map((tab) => tab.call('replicate', 'plugin', 'pull', url, options)),
      );
      for (const { result, error } of records) {
        assert.equal(result?.status, 'complete', JSON.stringify(error));
      }
      assertSameDatabase(
        takeServerSnapshot(database),
        await tabs[0].snapshot('plugin'),
        'the server and the browser',
      );

      const builtinPull = await tabs[1].call('replicate', 'plugin', 'pull', url, {
        fastSync: false,
      });
      assert.equal(builtinPull.result.docs_written, 0);
      const consoleErrors = tabs.flatMap((tab) => tab.consoleErrors);
      assert.deepEqual(consoleErrors, []);
    },
  );

  test(`${browser.name}: resumes from the checkpoint of a tab that was closed during a pull`, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: 600 });
    const site = await openSite(t, browser);
    const firstTab = await site.newTab();
    await firstTab.call('open', 'plugin', ADAPTER);
    // The first `_bulk_get` succeeds, and all later ones hang.
    const hangingRequests = couch.faults.add({
      when: { path: /_bulk_get/ },
      after: 1,
      times: Infinity,
      action: faults.hang(),
    });
    await firstTab.call('startReplication', 'plugin', 'pull', url, {
      batch_size: 50,
      fastSync: { concurrency: 1 },
    });
    await waitUntil('a checkpoint on the server', () => database.localDocs.size > 0);
    const [checkpointId] = database.localDocs.keys();
    await waitUntil('the checkpoint in the browser, which is written second', () =>
      firstTab.call('get', 'plugin', checkpointId).then(Boolean, () => false),
    );
    await firstTab.page.close();
    hangingRequests.remove();
    await waitForRequestsToEnd(couch);

    const checkpointSeqs = [...database.localDocs.values()].map(
      ({ body }) => /** @type {{ last_seq?: string }} */ (body).last_seq,
    );
    couch.clearLog();
    const secondTab = await site.newTab();
    const docCount = await secondTab.call('open', 'plugin', ADAPTER);
    assert.ok(docCount > 0 && docCount < 600, `the first tab wrote ${docCount} of 600 documents`);

    const { result, withoutEngine } = await secondTab.call('replicate', 'plugin', 'pull', url);
    assert.deepEqual([result.status, withoutEngine], ['complete', null]);
    const { since } = couch.findRequests(/_changes/)[0].query;
    assert.ok(checkpointSeqs.includes(since), `resumed from ${since}, which is not a checkpoint`);
    assert.ok(result.docs_read <= 600 - 50, 'the first batch should not be fetched again');
    assertSameDatabase(
      takeServerSnapshot(database),
      await secondTab.snapshot('plugin'),
      'the server and the browser',
    );
  });

  for (const kind of ['dedicated', 'shared', 'service']) {
    test(`${browser.name}: replicates with WebAssembly in a ${kind} worker`, async (t) => {
      const { couch, database, url } = await setupServer(t, { docs: 300 });
      const tab = await openTab(t, browser);
      /**
       * @param {string} command
       * @param {unknown[]} args
       */
      const callInWorker = (command, ...args) => tab.call('callInWorker', kind, command, args);

      await callInWorker('watchRequestObjects');
      await callInWorker('open', 'plugin', ADAPTER);
      const { result, withoutEngine } = await callInWorker('replicate', 'plugin', 'pull', url);
      assert.deepEqual([result.docs_written, withoutEngine], [300, null]);
      assert.equal(await callInWorker('requestObjectCount'), couch.countRequests(/_bulk_get/));
      const docs = await callInWorker('snapshot', 'plugin');
      assertSameDatabase(
        takeServerSnapshot(database),
        { docs: new Map(docs) },
        'the server and the worker',
      );
    });
  }

  test(`${browser.name}: syncs and warns once if the Content-Security-Policy blocks WebAssembly`, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: 340 });
    const tab = await openTab(t, browser, {
      contentSecurityPolicy: `default-src 'none'; script-src 'self'; connect-src ${couch.url}; img-src data:`,
    });
    await tab.call('open', 'plugin', ADAPTER);

    await tab.page.evaluate(() => {
      globalThis.warnings = [];
      console.warn = (message) => globalThis.warnings.push(message);
    });

    const { result, withoutEngine } = await tab.call('replicate', 'plugin', 'pull', url);
    await tab.call('bulkDocs', 'plugin', makeDocs(10, 340));
    await tab.call('replicate', 'plugin', 'sync', url);

    assert.equal(result.docs_written, 340);
    assert.equal(withoutEngine, 'the Content-Security-Policy blocks WebAssembly');
    const warnings = await tab.page.evaluate(() => globalThis.warnings);
    assert.equal(warnings.length, 1, String(warnings));
    assert.match(warnings[0], /Add 'wasm-unsafe-eval' to script-src/);
    assertSameDatabase(
      takeServerSnapshot(database),
      await tab.snapshot('plugin'),
      'the server and the browser',
    );
  });
});
