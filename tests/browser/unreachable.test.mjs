// Why a page cannot reach a server: what `whyUnreachable` says, and that nobody is asked for a password.

import assert from 'node:assert/strict';
import { createServer, request } from 'node:http';
import { test } from 'node:test';
import { makeDocs, setupServer } from '../support/fixtures.mjs';
import { inEachBrowser } from './support/browsers.mjs';
import { startPageServer } from './support/page-server.mjs';
import { openDevTools, openTab, waitUntil } from './support/harness.mjs';

/**
 * How often the browser would have asked the person for a password.
 * @param {import('node:test').TestContext} t
 * @param {import('puppeteer-core').Page} page
 */
async function passwordDialogs(t, page) {
  const dialogs = { count: 0 };
  const session = await openDevTools(t, page);
  // Both commands fail if the page has aborted the request in the meantime.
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
 * A site and its database behind one address, where the database wants to know who asks.
 * @param {import('node:test').TestContext} t
 * @param {import('../support/fake-couchdb/index.mjs').FakeCouchDB} couch
 * @param {(headers: import('node:http').IncomingHttpHeaders) => boolean} isKnown
 */
async function sameSite(t, couch, isKnown) {
  const site = await startPageServer();
  /** @type {string[]} */
  const refused = [];
  const server = createServer((incoming, response) => {
    const { url = '', method, headers } = incoming;
    const isForCouch = /^\/(db|_)/.test(url);
    if (isForCouch && !url.startsWith('/_session') && !isKnown(headers)) {
      refused.push(`${method} ${url}`);
      response
        .writeHead(401, { 'www-authenticate': 'Basic realm="server"' })
        .end('{"error":"unauthorized","reason":"Authentication required."}');
      return;
    }
    const outgoing = request(
      new URL(url, isForCouch ? couch.url : site.url),
      { method, headers },
      (answer) => {
        response.writeHead(answer.statusCode ?? 500, answer.headers);
        answer.pipe(response);
      },
    );
    outgoing.on('error', () => response.destroy());
    response.on('close', () => outgoing.destroy());
    incoming.pipe(outgoing);
  });
  await new Promise((resolve) => server.listen(0, '127.0.0.1', () => resolve(undefined)));
  t.after(() => (server.close(), server.closeAllConnections()));
  return { url: `http://127.0.0.1:${/** @type {any} */ (server.address()).port}`, refused };
}

inEachBrowser((kind) => {
  test(`${kind.name}: tells wrong CORS settings from a server that is down`, async (t) => {
    const tab = await openTab(t, kind);
    const origin = await tab.page.evaluate(() => globalThis.location.origin);
    /** @type {[cors: any, code: string | undefined][]} */
    const settings = [
      [false, 'fast_sync_cors'],
      [{ origins: ['https://elsewhere.example'] }, 'fast_sync_cors'],
      [{ credentials: false }, 'fast_sync_cors'],
      [{ headers: ['accept'] }, 'fast_sync_cors'],
      [true, undefined],
    ];
    for (const [cors, code] of settings) {
      const { couch, url } = await setupServer(t, { docs: 1, cors, users: { anna: 'secret' } });
      const options = { headers: { authorization: `Basic ${btoa('anna:secret')}` } };
      const reason = await tab.call('whyUnreachable', url, options);
      assert.equal(reason?.code, code, JSON.stringify(cors));
      if (reason)
        assert.match(reason.message, new RegExp(`origins = ${origin}, credentials = true`));
      assert.ok(couch.findRequests(/^GET/).length <= 3);
      assert.deepEqual(await tab.call('callInWorker', 'whyUnreachable', [url, options]), reason);
    }
    // Not the port of a stopped server, which another test file may get next.
    assert.equal(
      (await tab.call('whyUnreachable', 'http://127.0.0.1:2/db')).code,
      'fast_sync_network',
    );
  });

  test(`${kind.name}: a sync says so too, on a device that was in step before`, async (t) => {
    const { couch, url } = await setupServer(t, { docs: 5 });
    const tab = await openTab(t, kind);
    await tab.call('open', 'plugin', kind.adapters[0]);
    assert.equal((await tab.call('replicate', 'plugin', 'sync', url)).error, undefined);
    await tab.page.goto(await tab.page.evaluate(() => globalThis.location.href));
    couch.cors = null;
    await tab.call('open', 'plugin', kind.adapters[0]);
    for (const how of ['pull', 'push'])
      assert.equal((await tab.call('replicate', 'plugin', how, url)).error.code, 'fast_sync_cors');
  });

  test(`${kind.name}: names the page's own policy`, async (t) => {
    const { url } = await setupServer(t, { docs: 1 });
    const { code, message } = await (
      await openTab(t, kind, { contentSecurityPolicy: "connect-src 'self'" })
    ).call('whyUnreachable', url);
    assert.equal(code, 'fast_sync_blocked');
    assert.match(message, /connect-src/);
  });

  // Only Chromium says when it would ask.
  if (kind.name !== 'Chromium') return;

  test(`${kind.name}: nobody is asked for a password`, async (t) => {
    const tab = await openTab(t, kind);
    const { page } = tab;
    const dialogs = await passwordDialogs(t, page);
    for (const allows of [true, false]) {
      const server = createServer(({ headers: { origin } }, response) => {
        if (allows && origin)
          response.setHeaders(
            new Map([
              ['access-control-allow-origin', origin],
              ['access-control-allow-credentials', 'true'],
            ]),
          );
        response.writeHead(401, { 'www-authenticate': 'Basic realm="server"' }).end('{}');
      });
      await new Promise((resolve) => server.listen(0, '127.0.0.1', () => resolve(undefined)));
      t.after(() => (server.close(), server.closeAllConnections()));
      const url = `http://127.0.0.1:${/** @type {any} */ (server.address()).port}/db`;
      const reason = await tab.call('whyUnreachable', url);
      assert.equal(reason?.code, allows ? undefined : 'fast_sync_cors');
      assert.equal(dialogs.count, 0);
      // Such a request would make it ask.
      await page.evaluate((at) => fetch(at, { credentials: 'include' }).catch(() => {}), url);
      assert.equal(dialogs.count, 1);
      dialogs.count = 0;
    }
  });

  test(`${kind.name}: nor when the network is back, on the page's own site, where every request needs a password`, async (t) => {
    const { couch, database } = await setupServer(t, {
      docs: 5,
      users: { anna: { password: 'secret', roles: ['_admin'] } },
    });
    const { url, refused } = await sameSite(t, couch, ({ authorization }) =>
      Boolean(authorization),
    );
    const tab = await openTab(t, kind);
    await tab.page.goto(url);
    const dialogs = await passwordDialogs(t, tab.page);
    await tab.call('open', 'plugin', 'idb');
    await tab.call(
      'startReplication',
      'plugin',
      'sync',
      `${url}/db`,
      { live: true, retry: true },
      { auth: { username: 'anna', password: 'secret' } },
    );
    for (const count of [5, 6, 7]) {
      await waitUntil(
        `${count} documents`,
        async () => (await tab.call('docCount', 'plugin')) === count,
      );
      await tab.page.evaluate(() => {
        globalThis.dispatchEvent(new Event('online'));
      });
      database.bulkDocs(makeDocs(1, 100 + count));
    }
    await waitUntil('the last document', async () => (await tab.call('docCount', 'plugin')) === 8);
    assert.equal(dialogs.count, 0);
    await tab.page.evaluate((at) => fetch(at).catch(() => {}), `${url}/db`);
    assert.equal(dialogs.count, 1);
    t.diagnostic(`refused without a dialog: ${refused}`);
  });

  test(`${kind.name}: after the session has expired, only what a sync asks anyway makes the browser ask`, async (t) => {
    const { couch } = await setupServer(t, {
      docs: 5,
      users: { anna: { password: 'secret', roles: ['_admin'] } },
    });
    const { url, refused } = await sameSite(t, couch, ({ cookie }) =>
      couch.auth.sessions.has(/AuthSession=([^;]+)/.exec(cookie ?? '')?.[1] ?? ''),
    );
    const tab = await openTab(t, kind);
    await tab.page.goto(url);
    const dialogs = await passwordDialogs(t, tab.page);
    await tab.call('logIn', url, 'anna', 'secret');
    await tab.call('open', 'plugin', 'idb');
    // The second sync passes the pulled documents, so that the live one has no checkpoint to write.
    for (const written of [5, 0])
      assert.equal(
        (await tab.call('replicate', 'plugin', 'sync', `${url}/db`)).result?.docs_written,
        written,
      );
    await tab.call('startReplication', 'plugin', 'sync', `${url}/db`, { live: true, retry: true });
    await waitUntil(
      'both directions to be idle',
      async () =>
        (await tab.call('syncState', 'plugin')) === 'up-to-date' &&
        couch.countRequests(/longpoll/) > 0,
    );
    assert.equal(dialogs.count, 0);
    couch.auth.expireSessions();
    await tab.page.evaluate(() => {
      globalThis.dispatchEvent(new Event('online'));
    });
    assert.equal((await tab.call('awaitReplication', 'plugin')).error?.status, 401);
    assert.ok(dialogs.count > 0);
    assert.equal(dialogs.count, refused.filter((asked) => asked.startsWith('GET')).length);
    assert.ok(dialogs.count <= 3, refused.join('\n'));
  });
});
