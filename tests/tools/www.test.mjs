// The page under www/, as a person uses it: with the embedded server behind it, and from a plain static host. With
// SCREENSHOTS=1, it leaves screenshots in both colour schemes and two widths in target/screenshots.
import assert from 'node:assert/strict';
import { createServer, request } from 'node:http';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { startServer } from '../../tools/demo/server.mjs';
import { buildWebDemo } from '../../scripts/lib/web-demo.mjs';
import { serve, serveFolder } from '../../www/serve.mjs';
import { waitFor } from '../support/record-events.mjs';
import { setupServer } from '../support/fixtures.mjs';
import { startChromium } from '../browser/support/browsers.mjs';

const screenshots = fileURLToPath(new URL('../../target/screenshots/', import.meta.url));
const login = { user: 'anna', password: 'p@ss: wörd' };
const NOTES = 150;

/** @type {import('puppeteer-core').Browser} */
let chromium;
/** @type {import('../../www/serve.mjs').Served} */
let site;
/** A server that asks who one is, with a small database. @type {import('../../tools/demo/server.mjs').RunningServer} */
let couch;

before(async () => {
  await buildWebDemo();
  [chromium, site, couch] = await Promise.all([
    startChromium(),
    serve({ notes: NOTES, rtt: 20 }),
    startServer(login),
  ]);
  const docs = Array.from({ length: 40 }, (_, n) => ({ _id: `note-${n}`, n, text: 'Zürich 🙂' }));
  await ask('PUT', '/notes');
  await ask('POST', '/notes/_bulk_docs', { docs });
});
after(() => Promise.all([chromium?.close(), site?.stop(), couch?.stop()]));

test('all three are run from the keyboard, and leave equal databases and nothing else', async (t) => {
  const { page, messages } = await open(t, site.url);
  await checkLayout(page, 'idle');
  assert.equal(await page.$eval('#own-fields', isHidden), true);
  await tabTo(page, 'run');
  const release = await holdDocuments(page);
  await page.keyboard.press('Enter');
  await page.waitForFunction(`document.activeElement.id === 'cancel'`);
  await release();
  await finish(page, /^Done: the databases are equal/);
  const table = await figures(page);
  assert.match(table['Same database'][0], /^Yes, equal: 150 documents, \d+ leaf revisions$/);
  assert.deepEqual(new Set(table.Documents).size, 1);
  assert.ok(table['200 recent documents after'].every((time) => /^[\d.]+\s+s$/.test(time)));
  assert.ok(Number(table.Requests[2]) < Number(table.Requests[0]), String(table.Requests));
  assert.ok(Number(table.Preflights[0]) > 0);
  assert.equal(await page.$eval('#aside', isHidden), true);
  assert.equal(await page.evaluate('document.activeElement.id'), 'result');
  assert.equal(
    await page.$$eval('#waterfalls .kind, #chart .line', (lines) => lines.length > 9),
    true,
  );
  const bars = await page.$$eval('progress', (all) => all.map((bar) => bar.value));
  assert.deepEqual(bars, [1, 1, 1]);
  await checkLayout(page, 'done');
  await assertNothingLeft(page);
  assert.deepEqual(messages, []);
});

test('settings are used; cancelling leaves nothing; a second tab waits', async (t) => {
  const { page, context, messages } = await open(t, site.url);
  await page.click('#attachments');
  await set(page, 'rtt', '400');
  const release = await holdDocuments(page);
  await page.click('#run');
  await page.waitForFunction(
    `document.querySelector('#status').textContent === 'fast-sync is syncing.'`,
  );
  await page.waitForSelector('#waterfall-plugin .kind.feed');
  await checkLayout(page, 'running');

  const other = await context.newPage();
  await other.goto(site.url);
  await other.click('#run');
  await finish(other, /in another tab/);
  await other.close();

  await page.bringToFront();
  await page.click('#cancel');
  await finish(page, /^Cancelled/);
  await checkLayout(page, 'cancelled');
  assert.deepEqual(
    await page.$$eval('#builtin .figures, #tuned .figures, #plugin .figures', (all) =>
      all.map((one) => one.textContent),
    ),
    ['cancelled', 'cancelled', 'cancelled'],
  );
  assert.deepEqual(
    await page.$$eval('#result, #waterfall-builtin', (all) =>
      all.map((one) => /** @type {any} */ (one).hidden),
    ),
    [true, true],
  );
  await assertNothingLeft(page);

  await release();
  await set(page, 'rtt', '0');
  await page.click('#run');
  await finish(page, /^Done: the databases are equal/);
  const attachments = await page.$eval('#kinds .attachments', (swatch) =>
    [...(swatch.closest('tr')?.cells ?? [])].map((cell) => cell.textContent),
  );
  assert.match(String(attachments[1]), /^[1-9]/);
  assert.equal(attachments[3], 'with the documents');
  assert.deepEqual(messages, []);
});

test('mistakes are told in words, and nothing is created', async (t) => {
  const { page } = await open(t, site.url);
  await page.focus('#sources input');
  await page.keyboard.press('ArrowRight');
  assert.equal(await page.$eval('#own-fields', isHidden), false);
  const closed = await plainServer(t, (_request, response) => response.end('{}'));
  const careful = await plainServer(t, (_request, response) =>
    response.setHeader('access-control-allow-origin', '*').end('{"db_name":"notes"}'),
  );
  const pages = await plainServer(t, ({ headers }, response) =>
    response
      .setHeader('access-control-allow-origin', headers.origin ?? '*')
      .setHeader('access-control-allow-credentials', 'true')
      .end('{"hello":"world"}'),
  );

  /** @type {[url: string, user: string, password: string, words: RegExp, focus: string][]} */
  const mistakes = [
    ['notes', '', '', /not a URL/, 'url'],
    [couch.origin, '', '', /is a server\. Add the name/, 'url'],
    [`${couch.origin}/notes`, '', '', /requires a user and a password \(401\)/, 'user'],
    [
      `${couch.origin}/notes`,
      'anna',
      'wrong',
      /does not accept “anna” and this password \(401\)/,
      'password',
    ],
    [
      `${couch.origin}/missing`,
      'anna',
      login.password,
      /There is no database at .*missing \(404\)\. Nothing was created/,
      'url',
    ],
    ['http://127.0.0.1:9/notes', '', '', /cannot be reached/, 'url'],
    [`${closed}/notes`, '', '', /CORS.*enable_cors/s, 'url'],
    [`${careful}/notes`, '', '', /CORS.*credentials = true/s, 'url'],
    [`${pages}/notes`, '', '', /not like a CouchDB database/, 'url'],
  ];
  for (const [url, user, password, words, focus] of mistakes) {
    await set(page, 'url', url);
    await set(page, 'user', user);
    await set(page, 'password', password);
    await page.click('#run');
    await page.waitForFunction(
      `!document.querySelector('#run').disabled && !document.querySelector('#problem').hidden`,
    );
    assert.match(await page.$eval('#problem', text), words);
    assert.equal(await page.evaluate('document.activeElement.id'), focus);
  }
  await checkLayout(page, 'mistake');
  assert.equal((await ask('GET', '/missing')).status, 404);
});

test('a sync that fails is told, without a drawing, and gone when the next one begins', async (t) => {
  const { page } = await open(t, site.url);
  await page.focus('#sources input');
  await page.keyboard.press('ArrowRight');
  // Lets itself be looked at, and answers nothing else.
  const broken = await plainServer(t, (request, response) => {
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
  await set(page, 'url', `${broken}/notes`);
  await page.click('#run');
  await finish(page, /failed: broken for the test/);
  assert.deepEqual(
    await page.$$eval('#over-time, #requests, #result', (all) =>
      all.map((one) => /** @type {any} */ (one).hidden),
    ),
    [true, true, true],
  );
  await checkLayout(page, 'failed');
  await set(page, 'url', 'notes');
  await page.click('#run');
  await page.waitForFunction(`!document.querySelector('#problem').hidden`);
  assert.doesNotMatch(await page.$eval('#stage', text), /failed/);
});

test('one request fails: PouchDB alone loses documents, and the page says how many', async (t) => {
  const { couch: server, url } = await setupServer(t, {
    docs: Array.from({ length: 1_000 }, (_, n) => ({ _id: `note-${n}` })),
  });
  delayStockRetry(t, server, 1_000);
  const host = await serveFolder();
  t.after(() => host.stop());
  const { page } = await open(t, host.url);
  await set(page, 'url', url);
  await page.click('#fails');
  await page.click('#run');
  await finish(page, /^Done/);
  const [builtin, , plugin] = (await figures(page)).Documents;
  assert.equal(plugin, '1,000');
  // How many, depends on what was under way.
  const missing = 1_000 - Number(builtin);
  assert.ok(missing > 0);
  assert.match(
    await page.$eval('#verdict', text),
    new RegExp(`^${missing}documents are missing with PouchDB alone`),
  );
  await checkLayout(page, 'fails');
  await assertNothingLeft(page);
});

test('a request for // is answered', async () => {
  const { hostname, port } = new URL(site.url);
  const response = await new Promise((resolve, reject) =>
    request({ hostname, port, path: '//' }, resolve).on('error', reject).end(),
  );
  assert.equal(/** @type {any} */ (response).statusCode, 404);
});

test('from a plain static host: a database with a login, which is stored nowhere', async (t) => {
  const host = await serveFolder();
  t.after(() => host.stop());
  const { page, messages } = await open(t, `${host.url}index.html`);
  assert.equal(await page.$eval('#embedded-fields', isHidden), true);
  const url = `${couch.origin.replace('//', `//anna:${encodeURIComponent(login.password)}@`)}/notes`;
  await page.type('#url', url);
  await page.keyboard.press('Enter');
  await finish(page, /^Done: the databases are equal/);
  assert.deepEqual((await figures(page)).Documents, ['40', '40', '40']);
  assert.equal(await page.$eval('#url', value), `${couch.origin}/notes`);
  assert.equal(await page.$eval('#password', value), login.password);
  await checkLayout(page, 'own');
  await assertNothingLeft(page);
  assert.ok(!(await page.content()).includes(login.password));
  assert.deepEqual(messages, []);
});

test('where a policy refuses WebAssembly, the page says that the plugin ran without its engine', async (t) => {
  const host = await serveFolder({ headers: { 'content-security-policy': "script-src 'self'" } });
  t.after(() => host.stop());
  const { page } = await open(t, host.url);
  await set(page, 'url', `${couch.origin}/notes`);
  await set(page, 'user', login.user);
  await set(page, 'password', login.password);
  await page.click('#run');
  await finish(page, /^Done: the databases are equal/);
  assert.match(await page.$eval('#aside', text), /Content-Security-Policy.*'wasm-unsafe-eval'/);
});

test('the doctor asks the server of the form, answers in words, and leaves nothing', async (t) => {
  const { couch: server, url } = await setupServer(t, {
    docs: 200,
    users: { admin: 'secret' },
    latency: 90,
  });
  const host = await serveFolder();
  t.after(() => host.stop());
  const { page } = await open(t, host.url);
  await set(page, 'url', url);
  await set(page, 'user', 'admin');
  await set(page, 'password', 'secret');
  await page.click('#doctor button');
  await page.waitForSelector('#doctor li');
  const report = await page.$eval('#doctor', text);
  assert.match(report, /The server is \d+ ms away/);
  assert.match(report, /In this browser, a first sync takes about/);
  assert.equal(server.findRequests(/^(PUT|DELETE)/).length, 0);
  await page.waitForSelector('#doctor button:enabled');
  const left = await page.evaluate(async () =>
    (await indexedDB.databases()).map(({ name }) => name),
  );
  assert.deepEqual(
    left.filter((name) => name?.includes('doctor')),
    [],
  );
});

/** @param {import('node:test').TestContext} t @param {string} url */
async function open(t, url) {
  const context = await chromium.createBrowserContext();
  t.after(() => context.close());
  const page = await context.newPage();
  page.setDefaultTimeout(60_000);
  await page.setViewport({ width: 1280, height: 800 });
  /** @type {string[]} */
  const messages = [];
  page.on('console', (message) => {
    // The browser itself reports that a checkpoint, which a first sync asks for, is not there.
    if (['error', 'warn'].includes(message.type()) && !/\b404\b/.test(message.text()))
      messages.push(message.text());
  });
  page.on('pageerror', (error) => messages.push(String(error)));
  await page.goto(url);
  return { page, context, messages };
}

/**
 * Stock loses documents only if its failed attempt, which keeps running, writes a checkpoint before the
 * retry reads one. Its backoff is random, so the server holds the retry's first request until then.
 * @param {import('node:test').TestContext} t
 * @param {import('../support/fake-couchdb/index.mjs').FakeCouchDB} server
 * @param {number} lastSeq
 */
function delayStockRetry(t, server, lastSeq) {
  // The last one that succeeds (tools/demo/failing.mjs). The other contestants have larger pages.
  const seventhPage = () =>
    server
      .findRequests(/_changes/)
      .find(({ query }) => query.limit === '100' && parseInt(query.since) === 600);
  const hasLastCheckpoint = () =>
    server
      .findRequests(/^PUT .*_local/)
      .some(
        ({ id, status, bodyJSON }) =>
          id > seventhPage().id && status === 201 && parseInt(bodyJSON.last_seq) === lastSeq,
      );
  server.faults.add({
    when: ({ method, path }) => method === 'GET' && path === '/' && seventhPage() !== undefined,
    action: { name: 'wait for the checkpoint', before: () => waitFor(t, hasLastCheckpoint) },
  });
}

/**
 * Holds back the requests for documents, so that a sync cannot end before the test has looked at it.
 * @param {import('puppeteer-core').Page} page
 * @returns {Promise<() => Promise<void>>} releases them
 */
async function holdDocuments(page) {
  const session = await page.createCDPSession();
  await session.send('Fetch.enable', { patterns: [{ urlPattern: '*/_bulk_get*' }] });
  return () => session.send('Fetch.disable');
}

/** @param {import('puppeteer-core').Page} page @param {string} name */
async function saveScreenshots(page, name) {
  mkdirSync(screenshots, { recursive: true });
  for (const scheme of ['dark', 'light']) {
    await page.emulateMediaFeatures([{ name: 'prefers-color-scheme', value: scheme }]);
    await page.screenshot({ path: join(screenshots, `www-${name}-${scheme}.png`), fullPage: true });
  }
}

/** Nothing overflows, on a phone or a desktop. @param {import('puppeteer-core').Page} page @param {string} name */
async function checkLayout(page, name) {
  for (const width of [360, 1280]) {
    await page.setViewport({ width, height: 800 });
    // The drawings follow the width in a frame of their own.
    await page.evaluate(
      () => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve))),
    );
    if (process.env.SCREENSHOTS) await saveScreenshots(page, `${name}-${width}`);
    const tooWide = await page.$$eval('html, #form, #stage, #stage > section', (boxes) =>
      boxes
        .filter(({ scrollWidth, clientWidth }) => scrollWidth > clientWidth)
        .map(({ id, scrollWidth }) => `${id} ${scrollWidth}`),
    );
    assert.deepEqual(tooWide, [], `${name} on a screen of ${width}`);
  }
}

/** @param {import('puppeteer-core').Page} page @param {string} id */
async function tabTo(page, id) {
  for (let presses = 0; presses < 12; presses++) {
    await page.keyboard.press('Tab');
    if ((await page.evaluate('document.activeElement.id')) === id) return;
  }
  assert.fail(`#${id} is not reached by Tab`);
}

/** @param {import('puppeteer-core').Page} page @param {RegExp} status */
async function finish(page, status) {
  await page.waitForSelector('#run:enabled');
  assert.match(await page.$eval('#status', text), status);
}

/** @param {import('puppeteer-core').Page} page @returns {Promise<Record<string, string[]>>} */
async function figures(page) {
  return Object.fromEntries(
    await page.$$eval('#figures tbody tr', (rows) =>
      rows.map((row) => {
        const [head, ...cells] = [...row.cells].map(({ textContent }) => textContent ?? '');
        return [head, cells];
      }),
    ),
  );
}

/** @param {import('puppeteer-core').Page} page */
async function assertNothingLeft(page) {
  const left = await page.evaluate(async () => ({
    databases: (await indexedDB.databases()).map(({ name }) => name),
    stored: localStorage.length + sessionStorage.length,
    cookies: document.cookie,
  }));
  assert.deepEqual(left, { databases: [], stored: 0, cookies: '' });
}

/** @param {import('puppeteer-core').Page} page @param {string} id @param {string} to */
async function set(page, id, to) {
  await page.$eval(
    `#${id}`,
    (input, v) => {
      /** @type {any} */ (input).value = v;
      input.dispatchEvent(new Event('input', { bubbles: true }));
    },
    to,
  );
}

/** @param {import('node:test').TestContext} t @param {import('node:http').RequestListener} listener */
async function plainServer(t, listener) {
  const server = createServer(listener);
  await new Promise((resolve) => server.listen(0, '127.0.0.1', () => resolve(undefined)));
  t.after(() => (server.close(), server.closeAllConnections()));
  return `http://127.0.0.1:${/** @type {import('node:net').AddressInfo} */ (server.address()).port}`;
}

/** Of the server with the login. @param {string} method @param {string} path @param {object} [body] */
async function ask(method, path, body) {
  const authorization = `Basic ${Buffer.from(`${login.user}:${login.password}`).toString('base64')}`;
  return fetch(couch.origin + path, {
    method,
    headers: { 'content-type': 'application/json', authorization },
    body: body && JSON.stringify(body),
  });
}

const isHidden = (/** @type {any} */ element) => element.offsetParent === null;
const text = (/** @type {any} */ element) => element.textContent;
const value = (/** @type {any} */ element) => element.value;
