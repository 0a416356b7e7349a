// Tests how the plugin diagnoses a server that a page cannot reach, and that its diagnostic
// requests cause neither a failed login nor a password dialog.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import http from 'node:http';
import { test } from 'node:test';
import { faults } from '../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../support/fixtures.mjs';
import { inEachBrowser, optionsForResets } from './support/browsers.mjs';
import { openDevTools, openTab, waitUntil } from './support/harness.mjs';
import { startPageServer } from './support/page-server.mjs';

/** @typedef {import('node:test').TestContext} TestContext */

/** On a 401 response, this header makes the browser show its password dialog. */
const BASIC_AUTH_CHALLENGE = { 'www-authenticate': 'Basic realm="server"' };

const LIVE_OPTIONS = { live: true, retry: true };

/**
 * Counts and cancels the password dialogs that the browser would show. Chromium only.
 *
 * @param {TestContext} t
 * @param {import('puppeteer-core').Page} page
 */
async function interceptPasswordDialogs(t, page) {
  const dialogs = { count: 0 };
  const session = await openDevTools(t, page);
  // Both `continue` commands fail if the page has aborted the request in the meantime.
  session.on('Fetch.requestPaused', ({ requestId }) =>
    session.send('Fetch.continueRequest', { requestId }).catch(() => {}),
  );
  session.on('Fetch.authRequired', ({ requestId }) => {
    dialogs.count += 1;
    session
      .send('Fetch.continueWithAuth', {
        requestId,
        authChallengeResponse: { response: 'CancelAuth' },
      })
      .catch(() => {});
  });
  await session.send('Fetch.enable', { handleAuthRequests: true });
  return dialogs;
}

/**
 * Starts an HTTP server that stops when the test ends, and returns its origin.
 *
 * @param {TestContext} t
 * @param {http.RequestListener} handleRequest
 */
async function startHttpServer(t, handleRequest) {
  const server = http.createServer(handleRequest);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => {
    server.close();
    server.closeAllConnections();
  });
  const { port } = /** @type {import('node:net').AddressInfo} */ (server.address());
  return `http://127.0.0.1:${port}`;
}

/**
 * Serves the test page and CouchDB from one origin. Unauthenticated requests to CouchDB, other than
 * logins, get a Basic authentication challenge and are listed in `rejectedRequests`.
 *
 * @param {TestContext} t
 * @param {import('../../tools/servers/fake-couchdb/index.mjs').FakeCouchDB} couch
 * @param {(headers: http.IncomingHttpHeaders) => boolean} isAuthenticated
 */
async function startSameOriginProxy(t, couch, isAuthenticated) {
  const pageServer = await startPageServer();
  /** @type {string[]} */
  const rejectedRequests = [];
  const origin = await startHttpServer(t, (request, response) => {
    const { url = '', method, headers } = request;
    const isForCouch = /^\/(db|_)/.test(url);
    if (isForCouch && !url.startsWith('/_session') && !isAuthenticated(headers)) {
      rejectedRequests.push(`${method} ${url}`);
      response.writeHead(401, BASIC_AUTH_CHALLENGE);
      response.end('{"error":"unauthorized","reason":"Authentication required."}');
      return;
    }
    const upstreamUrl = new URL(url, isForCouch ? couch.url : pageServer.url);
    const upstreamRequest = http.request(upstreamUrl, { method, headers }, (upstreamResponse) => {
      response.writeHead(upstreamResponse.statusCode ?? 500, upstreamResponse.headers);
      upstreamResponse.pipe(response);
    });
    upstreamRequest.on('error', () => response.destroy());
    response.on('close', () => upstreamRequest.destroy());
    request.pipe(upstreamRequest);
  });
  return { origin, url: `${origin}/db`, rejectedRequests };
}

inEachBrowser((browser) => {
  test(`${browser.name}: whyUnreachable() distinguishes CORS errors from a server that is down`, async (t) => {
    const tab = await openTab(t, browser);
    const origin = await tab.page.evaluate(() => location.origin);
    const options = { headers: { authorization: `Basic ${btoa('anna:secret')}` } };
    const cases = [
      { cors: false, code: 'fast_sync_cors' },
      { cors: { origins: ['https://elsewhere.example'] }, code: 'fast_sync_cors' },
      { cors: { credentials: false }, code: 'fast_sync_cors' },
      { cors: { headers: ['accept'] }, code: 'fast_sync_cors' },
      { cors: true, code: undefined },
    ];
    for (const { cors, code } of cases) {
      const { couch, url } = await setupServer(t, { docs: 1, cors, users: { anna: 'secret' } });
      const reason = await tab.call('whyUnreachable', url, options);
      assert.equal(reason?.code, code, `wrong code with cors = ${JSON.stringify(cors)}`);
      if (reason) {
        assert.match(reason.message, new RegExp(`origins = ${origin}, credentials = true`));
      }
      assert.ok(couch.findRequests(/^GET/).length <= 3);
      assert.deepEqual(
        await tab.call('callInWorker', 'dedicated', 'whyUnreachable', [url, options]),
        reason,
      );
    }

    // No server listens on port 2. The port of a stopped server could be reused by another test.
    const reason = await tab.call('whyUnreachable', 'http://127.0.0.1:2/db');
    assert.equal(reason.code, 'fast_sync_network');
  });

  test(`${browser.name}: whyUnreachable() finds CORS settings that lack PouchDB's Content-Type`, async (t) => {
    const cors = { headers: ['accept', 'authorization'] };
    const { url } = await setupServer(t, { docs: 1, cors });
    const tab = await openTab(t, browser);
    const reason = await tab.call('whyUnreachable', url);
    assert.equal(reason?.code, 'fast_sync_cors');
    assert.match(reason.message, /its CORS settings .*content-type/);
  });

  test(`${browser.name}: whyUnreachable() names a proxy that responds with 502`, async (t) => {
    const tab = await openTab(t, browser);
    const options = { headers: { authorization: `Basic ${btoa('anna:secret')}` } };
    const cases = [
      {
        headers: { 'access-control-allow-origin': '*' },
        code: 'fast_sync_network',
        message: /responds with 502/,
      },
      { headers: {}, code: 'fast_sync_cors', message: /Either a proxy .*502.*, or the CORS/ },
    ];
    for (const { headers, code, message } of cases) {
      const origin = await startHttpServer(t, (_request, response) =>
        response.writeHead(502, headers).end('Bad gateway'),
      );
      const reason = await tab.call('whyUnreachable', `${origin}/db`, options);
      assert.equal(reason.code, code);
      assert.match(reason.message, message);
    }
  });

  test(`${browser.name}: a replication reports a CORS error even if an earlier sync succeeded`, async (t) => {
    const { couch, url } = await setupServer(t, { docs: 5 });
    const tab = await openTab(t, browser);
    await tab.call('open', 'plugin', browser.adapters[0]);
    const firstSync = await tab.call('replicate', 'plugin', 'sync', url);
    assert.equal(firstSync.error, undefined);

    // Reload the page. The WebKit driver has no `reload` method.
    await tab.page.goto(await tab.page.evaluate(() => location.href));
    couch.cors = null;
    await tab.call('open', 'plugin', browser.adapters[0]);
    for (const direction of ['pull', 'push']) {
      const { error } = await tab.call('replicate', 'plugin', direction, url);
      assert.equal(error.code, 'fast_sync_cors');
    }
  });

  test(`${browser.name}: whyUnreachable() detects a Content-Security-Policy that blocks the server`, async (t) => {
    const { url } = await setupServer(t, { docs: 1 });
    const tab = await openTab(t, browser, { contentSecurityPolicy: "connect-src 'self'" });
    const { code, message } = await tab.call('whyUnreachable', url);
    assert.equal(code, 'fast_sync_blocked');
    assert.match(message, /connect-src/);
  });

  const password = 'Секрет@1';
  const authorization = `Basic ${Buffer.from(`anna:${password}`).toString('base64')}`;
  for (const [place, remoteOptions] of Object.entries({
    '`auth`': { auth: { username: 'anna', password } },
    'a header': { headers: { authorization } },
    'a cookie': {},
  })) {
    test(`${browser.name}: with credentials in ${place}, outages and network changes add no failed login`, async (t) => {
      const users = { anna: { password, roles: ['_admin'] } };
      const { couch, database } = await setupServer(t, {
        docs: 3,
        users,
        ...optionsForResets(browser),
      });
      const url = `${couch.url}/db`;
      const tab = await openTab(t, browser);
      if (place === 'a cookie') await tab.call('logIn', couch.url, 'anna', password);
      await tab.call('open', 'plugin', browser.adapters[0]);
      couch.clearLog();

      const outage = couch.faults.add({
        when: {},
        times: Infinity,
        action: faults.resetBeforeHandling(),
      });
      const { error } = await tab.call('replicate', 'plugin', 'pull', url, {}, remoteOptions);
      assert.equal(error.code, 'fast_sync_network');
      outage.remove();

      const root = couch.faults.add({
        when: { path: /^\/$/ },
        times: Infinity,
        action: faults.status(401),
      });
      await tab.call('startReplication', 'plugin', 'pull', url, LIVE_OPTIONS, remoteOptions);
      await tab.waitForDocCount('plugin', 3);
      await tab.dispatchOnlineEvent();
      database.bulkDocs(makeDocs(1, 100));
      await tab.waitForDocCount('plugin', 4);

      const anonymous = couch
        .findRequests()
        .filter(({ headers }) => !headers.authorization && !headers.cookie);
      assert.deepEqual(
        anonymous.map((request) => request.url),
        [],
      );
      assert.equal(root.hits, 1);
    });
  }

  // The remaining tests observe password dialogs, which is only possible in Chromium.
  if (browser.name !== 'Chromium') return;

  test(`${browser.name}: whyUnreachable() triggers no password dialog`, async (t) => {
    const tab = await openTab(t, browser);
    const dialogs = await interceptPasswordDialogs(t, tab.page);
    for (const allowsCors of [true, false]) {
      const serverOrigin = await startHttpServer(t, ({ method, headers }, response) => {
        if (allowsCors && headers.origin) {
          response.setHeader('access-control-allow-origin', headers.origin);
          response.setHeader('access-control-allow-credentials', 'true');
          response.setHeader('access-control-allow-headers', 'content-type');
        }
        if (allowsCors && method === 'OPTIONS') response.writeHead(204).end();
        else response.writeHead(401, BASIC_AUTH_CHALLENGE).end('{}');
      });
      const url = `${serverOrigin}/db`;
      const reason = await tab.call('whyUnreachable', url);
      assert.equal(reason?.code, allowsCors ? undefined : 'fast_sync_cors');
      assert.equal(dialogs.count, 0);

      // Check the test itself: an ordinary request with credentials does trigger a dialog.
      await tab.page.evaluate((url) => fetch(url, { credentials: 'include' }).catch(() => {}), url);
      assert.equal(dialogs.count, 1);
      dialogs.count = 0;
    }
  });

  test(`${browser.name}: the online event triggers no password dialog on a same-origin server with Basic authentication`, async (t) => {
    const { couch, database } = await setupServer(t, {
      docs: 5,
      users: { anna: { password: 'secret', roles: ['_admin'] } },
    });
    const proxy = await startSameOriginProxy(t, couch, (headers) => Boolean(headers.authorization));
    const tab = await openTab(t, browser);
    await tab.page.goto(proxy.origin);
    const dialogs = await interceptPasswordDialogs(t, tab.page);
    await tab.call('open', 'plugin', 'idb');
    const remoteOptions = { auth: { username: 'anna', password: 'secret' } };
    await tab.call('startReplication', 'plugin', 'sync', proxy.url, LIVE_OPTIONS, remoteOptions);

    for (const count of [5, 6, 7]) {
      await tab.waitForDocCount('plugin', count);
      await tab.dispatchOnlineEvent();
      database.bulkDocs(makeDocs(1, 100 + count));
    }
    await tab.waitForDocCount('plugin', 8);
    assert.equal(dialogs.count, 0);

    // Check the test itself: an ordinary request does trigger a dialog.
    await tab.page.evaluate((url) => fetch(url).catch(() => {}), proxy.url);
    assert.equal(dialogs.count, 1);
    t.diagnostic(`requests that got a 401 response: ${proxy.rejectedRequests}`);
  });

  test(`${browser.name}: after the session expires, only the sync's regular requests trigger password dialogs`, async (t) => {
    const { couch } = await setupServer(t, {
      docs: 5,
      users: { anna: { password: 'secret', roles: ['_admin'] } },
    });
    const proxy = await startSameOriginProxy(t, couch, ({ cookie = '' }) => {
      const sessionToken = /AuthSession=([^;]+)/.exec(cookie)?.[1] ?? '';
      return couch.auth.sessions.has(sessionToken);
    });
    const tab = await openTab(t, browser);
    await tab.page.goto(proxy.origin);
    const dialogs = await interceptPasswordDialogs(t, tab.page);
    await tab.call('logIn', proxy.origin, 'anna', 'secret');
    await tab.call('open', 'plugin', 'idb');

    // The second sync moves the push checkpoint past the pulled documents, so that the live sync
    // has no checkpoint left to write.
    for (const expectedDocsWritten of [5, 0]) {
      const { result } = await tab.call('replicate', 'plugin', 'sync', proxy.url);
      assert.equal(result?.docs_written, expectedDocsWritten);
    }
    await tab.call('startReplication', 'plugin', 'sync', proxy.url, LIVE_OPTIONS);
    await waitUntil('both directions to be idle', async () => {
      const state = await tab.call('syncState', 'plugin');
      return state === 'up-to-date' && couch.countRequests(/longpoll/) > 0;
    });
    assert.equal(dialogs.count, 0);

    couch.auth.expireSessions();
    await tab.dispatchOnlineEvent();
    const { error } = await tab.call('awaitReplication', 'plugin');
    assert.equal(error?.status, 401);
    assert.ok(dialogs.count > 0);
    assert.equal(dialogs.count, proxy.rejectedRequests.length);
    assert.ok(dialogs.count <= 3, proxy.rejectedRequests.join('\n'));
  });
});
