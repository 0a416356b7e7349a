// Tests that the web demo names the right cause if a database cannot be read or a sync fails.
import assert from 'node:assert/strict';
import { createServer } from 'node:http';
import { test } from 'node:test';
import { faults } from '../../tools/servers/fake-couchdb/index.mjs';
import { serveDemo } from '../../www/serve.mjs';
import {
  assertNoOverflow,
  assertStorageIsEmpty,
  getText,
  isHidden,
  openPage,
  openWithDatabase,
  setInput,
  setupWebDemo,
  waitForStatus,
} from '../browser/support/web-demo.mjs';
import { setupServer } from '../support/fixtures.mjs';

const PASSWORD = 'p@ss: wörd';

setupWebDemo();

test('explains invalid input and creates no database', async (t) => {
  const { couch } = await setupServer(t, {
    users: { anna: { password: PASSWORD, roles: ['_admin'] } },
  });
  couch.db('notes');
  const site = await serveDemo({ maxNotes: 150 });
  t.after(() => site.stop());
  const { page } = await openPage(t, site.url);
  await page.focus('#sources input');
  await page.keyboard.press('ArrowLeft');
  assert.equal(await page.$eval('#custom-fields', isHidden), false);
  const noCorsOrigin = await startHttpServer(t, (_request, response) => response.end('{}'));
  const noCredentialsOrigin = await startHttpServer(t, (_request, response) =>
    response.setHeader('access-control-allow-origin', '*').end('{"db_name":"notes"}'),
  );
  const notCouchOrigin = await startHttpServer(t, ({ headers }, response) =>
    response
      .setHeader('access-control-allow-origin', headers.origin ?? '*')
      .setHeader('access-control-allow-credentials', 'true')
      .setHeader('access-control-allow-headers', 'content-type')
      .end('{"hello":"world"}'),
  );

  /** @type {[url: string, user: string, password: string, message: RegExp, focusedId: string][]} */
  const cases = [
    ['notes', '', '', /not a URL/, 'url'],
    [couch.url, '', '', /is a server\. Add the name/, 'url'],
    [`${couch.url}/notes`, '', '', /requires a user and a password \(401\)/, 'user'],
    [
      `${couch.url}/notes`,
      'anna',
      'wrong',
      /does not accept “anna” and this password \(401\)/,
      'password',
    ],
    [
      `${couch.url}/missing`,
      'anna',
      PASSWORD,
      /There is no database at .*missing \(404\)\. Nothing was created/,
      'url',
    ],
    ['http://127.0.0.1:9/notes', '', '', /cannot be reached/, 'url'],
    [`${noCorsOrigin}/notes`, '', '', /CORS.*enable_cors/s, 'url'],
    [`${noCredentialsOrigin}/notes`, '', '', /CORS.*credentials = true/s, 'url'],
    [`${notCouchOrigin}/notes`, '', '', /not like a CouchDB database/, 'url'],
  ];
  for (const [url, user, password, message, focusedId] of cases) {
    await setInput(page, 'url', url);
    await setInput(page, 'user', user);
    await setInput(page, 'password', password);
    await page.click('#run');
    await page.waitForFunction(
      `!document.querySelector('#run').disabled && !document.querySelector('#form-error').hidden`,
    );
    assert.match(await page.$eval('#form-error', getText), message);
    assert.equal(await page.evaluate('document.activeElement.id'), focusedId);
  }
  await assertNoOverflow(page, 'form-error');
  assert.equal(couch.databases.has('missing'), false);
});

test('reports a failed sync without charts, and clears the report on the next run', async (t) => {
  // This server passes the page's initial check, but rejects all other requests.
  const brokenOrigin = await startHttpServer(t, (request, response) => {
    response
      .setHeader('access-control-allow-origin', request.headers.origin ?? '*')
      .setHeader('access-control-allow-credentials', 'true');
    response
      .setHeader('access-control-allow-headers', 'content-type')
      .setHeader('content-type', 'application/json');
    const isDatabase = /^\/notes\/?$/.test(request.url ?? '');
    response
      .writeHead(isDatabase || request.method === 'OPTIONS' ? 200 : 400)
      .end(
        isDatabase
          ? '{"db_name":"notes","doc_count":3}'
          : '{"error":"bad_request","reason":"broken for the test"}',
      );
  });
  const { page } = await openWithDatabase(t, `${brokenOrigin}/notes`);
  await page.click('#run');
  await waitForStatus(page, /failed: broken for the test/);
  assert.deepEqual(
    await page.$$eval('#chart-section, #requests-section, #result', (elements) =>
      elements.map((element) => /** @type {any} */ (element).hidden),
    ),
    [true, true, true],
  );
  await assertNoOverflow(page, 'failed');
  await setInput(page, 'url', 'notes');
  await page.click('#run');
  await page.waitForFunction(`!document.querySelector('#form-error').hidden`);
  assert.doesNotMatch(await page.$eval('#output', getText), /failed/);
});

test('blames the CORS settings if they lack a header that PouchDB sends', async (t) => {
  const cors = { headers: ['accept', 'authorization'] };
  const { url } = await setupServer(t, { docs: 3, cors });
  const { page } = await openWithDatabase(t, url);
  await page.click('#run');
  await waitForStatus(page, /^Nothing was synced/);
  const message = await page.$eval('#form-error', getText);
  assert.match(message, /CORS settings.*headers = .*content-type/);
  assert.doesNotMatch(message, /proxy/);
});

test('blames the CORS settings if they lack a method that PouchDB uses', async (t) => {
  const { url } = await setupServer(t, { docs: 3, cors: { methods: 'GET, POST' } });
  const { page } = await openWithDatabase(t, url);
  await page.click('#run');
  await waitForStatus(page, /PouchDB failed: .*add PUT to methods in \[cors\]/);
});

test('names the proxy if it responds to the check with 502', async (t) => {
  let hasCorsHeaders = false;
  const origin = await startHttpServer(t, ({ headers }, response) => {
    if (hasCorsHeaders) response.setHeader('access-control-allow-origin', headers.origin ?? '*');
    response.writeHead(502, { 'content-type': 'text/html' }).end('<h1>Bad gateway</h1>');
  });
  const { page } = await openWithDatabase(t, `${origin}/notes`);
  await setInput(page, 'user', 'anna');
  await page.click('#run');
  await waitForStatus(page, /^Nothing was synced/);
  // The browser hides the status, so the page cannot rule out CORS.
  assert.match(await page.$eval('#form-error', getText), /Either a proxy .*502.*, or .*CORS/);
  await assertNoOverflow(page, 'proxy-error');

  hasCorsHeaders = true;
  await page.click('#run');
  await waitForStatus(page, /^Nothing was synced/);
  const message = await page.$eval('#form-error', getText);
  assert.match(message, /responds with 502.*proxy/);
  assert.doesNotMatch(message, /CORS/);
});

for (const hasCorsHeaders of [false, true]) {
  test(`names the proxy if its 502 ${hasCorsHeaders ? 'with' : 'without'} CORS headers begins during a sync`, async (t) => {
    const { couch, url } = await setupServer(t, { docs: 3 });
    couch.faults.add({
      when({ path }) {
        if (!path.includes('_changes')) return false;
        if (!hasCorsHeaders) couch.cors = null;
        return true;
      },
      times: Infinity,
      action: faults.html(502),
    });
    const { page } = await openWithDatabase(t, url);
    await page.click('#run');
    await waitForStatus(page, /failed/);
    for (const variant of ['plugin', 'tuned', 'builtin']) {
      const reason = await page.$eval(`#${variant} .counters`, getText);
      assert.match(reason, /proxy|502/);
      assert.doesNotMatch(reason, /CORS|connection/);
    }
  });
}

test('ends with the error if only the plugin fails', async (t) => {
  const { couch, url } = await setupServer(t, { docs: 3 });
  const { page } = await openWithDatabase(t, url);
  const denial = faults.status(403, { error: 'forbidden', reason: 'broken for the test' });
  couch.faults.add({
    when: { path: /_changes/ },
    times: Infinity,
    action: {
      name: 'deny the plugin',
      async before(entry, signal) {
        const isPluginRunning = (await page.$eval('#tuned .counters', getText)) === 'waiting';
        return isPluginRunning ? denial.before(entry, signal) : undefined;
      },
    },
  });
  await page.click('#run');
  await waitForStatus(page, /^fast-sync failed: .*broken for the test/);
  assert.match(await page.$eval('#builtin .counters', getText), /^3 documents/);
  await assertNoOverflow(page, 'plugin-failed');
  await assertStorageIsEmpty(page);
});

test('ends with the error if the copies cannot be compared', async (t) => {
  const { url } = await setupServer(t, { docs: 3 });
  const { page } = await openWithDatabase(t, url);
  await page.evaluate(`{
    const { postMessage } = Worker.prototype;
    Worker.prototype.postMessage = function (request) {
      if (request.method === 'snapshot') throw new Error('broken for the test');
      postMessage.call(this, request);
    };
  }`);
  await page.click('#run');
  await waitForStatus(page, /^The comparison failed: broken for the test/);
  await assertStorageIsEmpty(page);
});

/**
 * @param {import('node:test').TestContext} t
 * @param {import('node:http').RequestListener} listener
 */
async function startHttpServer(t, listener) {
  const server = createServer(listener);
  await new Promise((resolve) => server.listen(0, '127.0.0.1', () => resolve(undefined)));
  t.after(() => {
    server.close();
    server.closeAllConnections();
  });
  return `http://127.0.0.1:${/** @type {import('node:net').AddressInfo} */ (server.address()).port}`;
}
