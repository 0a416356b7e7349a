// In a browser, the engine calls the global `fetch` itself. Tests that its requests wait for the
// lockout guard and for the connection probe, and that unusual globals do not stop a replication.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { faults } from '../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../support/fixtures.mjs';
import { inEachBrowser } from './support/browsers.mjs';
import { SITE_OPTIONS_BY_MODE, openTab, waitUntil } from './support/harness.mjs';

/** @import { FakeCouchDB } from '../../tools/servers/fake-couchdb/index.mjs' */
/** @import { LogEntry } from '../../tools/servers/fake-couchdb/request-log.mjs' */
/** @import { Tab } from './support/harness.mjs' */

/** CouchDB 3.5 locks an account after five. */
const MAX_FAILED_LOGINS = 4;

/** The engine starts with three parallel requests, and adds one for each that succeeds. */
const REQUESTS_UNTIL_FULL_CONCURRENCY = 3;

/** A probe has six tries, so it is still running when this many have timed out. */
const UNANSWERED_PROBE_TRIES = 4;

const HOUR_MS = 3_600_000;

/** @param {LogEntry} request */
function isDocumentRequest({ path, bodyJSON }) {
  return path === '/db/_bulk_get' && bodyJSON?.docs.length > 0;
}

/**
 * Pulls the server's documents into a new database named `plugin`, and checks which route it takes.
 *
 * @param {Tab} tab
 * @param {string} url
 * @param {string} mode - A key of `SITE_OPTIONS_BY_MODE`.
 */
async function warmUp(tab, url, mode) {
  const { withoutEngine } = await tab.openAndReplicate('plugin', 'indexeddb', [], 'pull', url);
  assert.equal(withoutEngine === null, mode === 'withWasm');
}

/**
 * Makes the next request for documents wait until `release` is called.
 *
 * @param {FakeCouchDB} couch
 */
function holdDocumentRequest(couch) {
  let release;
  const released = new Promise((resolve) => {
    release = resolve;
  });
  const action = { name: 'hold', before: () => released };
  const fault = couch.faults.add({ when: isDocumentRequest, action });
  return { hasArrived: () => fault.hits > 0, release: () => release() };
}

/**
 * Starts a slow probe, and waits for its first try. A push to another database times out, which
 * makes a probe precede its next request. Unlike the `online` event, that restarts no pull.
 *
 * @param {Tab} tab
 * @param {FakeCouchDB} couch
 */
async function startSlowProbe(tab, couch) {
  couch.db('other');
  const upload = couch.faults.add({ when: { path: /_bulk_docs/ }, action: faults.hang() });
  const probe = couch.faults.add({
    when: ({ method }) => method === 'GET' && upload.hits > 0,
    times: UNANSWERED_PROBE_TRIES,
    action: { ...faults.hang(), name: 'unanswered probe' },
  });
  await tab.call('open', 'other', 'indexeddb');
  await tab.call('bulkDocs', 'other', makeDocs(1));
  await tab.call('startReplication', 'other', 'push', couch.dbUrl('other'), {
    retry: true,
    fastSync: { stallTimeout: 1_000 },
  });
  await waitUntil('the probe', () => probe.hits > 0);
}

inEachBrowser((browser) => {
  for (const [mode, siteOptions] of Object.entries(SITE_OPTIONS_BY_MODE)) {
    test(`${browser.name}, ${mode}: a password change during a pull does not lock the account`, async (t) => {
      const account = { password: 'secret', roles: ['_admin'] };
      const { couch, database } = await setupServer(t, { docs: 1, users: { anna: account } });
      const url = couch.dbUrl('db', { user: 'anna' });
      const tab = await openTab(t, browser, siteOptions);
      await warmUp(tab, url, mode);
      await tab.call('open', 'empty', 'indexeddb');
      // The guard stops counting a request after two seconds. On a busy machine, writes could
      // block the page for that long.
      await tab.call('discardWrites', 'empty');
      database.bulkDocs(makeDocs(4000, 1));
      // The latency makes parallel requests arrive before the first of them is rejected.
      couch.roundTripMs = 300;
      let documentRequests = 0;
      let failedLogins = 0;
      database.onRequest = (request) => {
        if (isDocumentRequest(request)) documentRequests += 1;
        if (documentRequests > REQUESTS_UNTIL_FULL_CONCURRENCY) account.password = 'changed';
        if (account.password === 'changed' && request.headers.authorization) failedLogins += 1;
      };

      const { error } = await tab.call('replicate', 'empty', 'pull', url, {
        fastSync: { concurrency: 6 },
      });
      await waitUntil('all requests to end', () => couch.log.every(({ end }) => end !== null));

      assert.equal(error?.status, 401);
      assert.ok(failedLogins <= MAX_FAILED_LOGINS, `${failedLogins} failed logins`);
    });
  }

  test(`${browser.name}: no documents are requested while the connections are probed`, async (t) => {
    const { couch, database, url } = await setupServer(t, { docs: 1 });
    const tab = await openTab(t, browser);
    await warmUp(tab, url, 'withWasm');
    database.bulkDocs(makeDocs(600, 1));
    const firstRequest = holdDocumentRequest(couch);
    await tab.call('startReplication', 'plugin', 'pull', url, {
      fastSync: { concurrency: 1, stallTimeout: HOUR_MS },
    });
    await waitUntil('the first request for documents', firstRequest.hasArrived);

    await startSlowProbe(tab, couch);
    firstRequest.release();
    const { result } = await tab.call('awaitReplication', 'plugin');
    await tab.call('awaitReplication', 'other');

    assert.equal(result?.docs_written, 600);
    const tries = couch.log.filter(({ fault }) => fault === 'unanswered probe');
    const laterRequests = couch.log.filter(isDocumentRequest).filter(({ id }) => id > tries[0].id);
    assert.ok(laterRequests.length > 0, 'the pull should need another request');
    const duringProbe = laterRequests.filter(({ id }) => id < tries.at(-1).id);
    assert.equal(duringProbe.length, 0, `${duringProbe.length} requests during the probe`);
  });

  test(`${browser.name}: the engine calls fetch if a script has overwritten self`, async (t) => {
    const { url } = await setupServer(t, { docs: 1 });
    const tab = await openTab(t, browser);
    await tab.page.evaluate(() => {
      Reflect.set(globalThis, 'self', { indexedDB, IDBKeyRange });
    });
    await warmUp(tab, url, 'withWasm');
  });

  test(`${browser.name}: a sync continues without the engine if fetch throws instead of rejecting`, async (t) => {
    const { database, url } = await setupServer(t, { docs: 20 });
    const tab = await openTab(t, browser);
    await tab.page.evaluate(() => {
      const nativeFetch = fetch;
      const fetchWithoutRequests = (input, init) => {
        if (input instanceof Request) throw new TypeError('expected a URL');
        return nativeFetch(input, init);
      };
      globalThis.fetch = Object.assign(fetchWithoutRequests, { polyfill: true });
    });
    await tab.call('open', 'plugin', 'indexeddb');
    await tab.call('bulkDocs', 'plugin', makeDocs(5, 100));

    const { error } = await tab.call('replicate', 'plugin', 'sync', url);

    assert.ifError(error);
    assert.equal(database.docs.size, 25);
    assert.equal(await tab.call('docCount', 'plugin'), 25);
  });
});
