// End-to-end tests of the web demo in www/, served with the sample database and from a static host.
// Set SCREENSHOTS=1 to save screenshots in both color schemes and two widths to target/screenshots.
import assert from 'node:assert/strict';
import { createServer, request } from 'node:http';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { createSampleNotes } from '../../tools/sample-data/sample-notes.mjs';
import { buildWebDemo } from '../../scripts/lib/web-demo.mjs';
import { packIntoRows } from '../../www/request-chart.js';
import { serveDemo, serveStatic } from '../../www/serve.mjs';
import { startFakeCouchDB } from '../../tools/servers/fake-couchdb/index.mjs';
import { waitFor } from '../support/record-events.mjs';
import { setupServer } from '../support/fixtures.mjs';
import { startChromium } from '../browser/support/browsers.mjs';

const SCREENSHOT_DIR = fileURLToPath(new URL('../../target/screenshots/', import.meta.url));
const CREDENTIALS = { user: 'anna', password: 'p@ss: wörd' };
const NOTE_COUNT = 150;

/** What a browser's toolbars leave of a window that is 720 px high. */
const VIEWPORT = { width: 1280, height: 600 };

/** @type {import('puppeteer-core').Browser} */
let chromium;
/** @type {import('../../www/serve.mjs').Site} */
let site;
/**
 * A server that requires a login and has a small database.
 *
 * @type {import('../../tools/servers/fake-couchdb/index.mjs').FakeCouchDB}
 */
let couch;

before(async () => {
  await buildWebDemo();
  [chromium, site, couch] = await Promise.all([
    startChromium(),
    serveDemo({ maxNotes: NOTE_COUNT, rttMs: 20 }),
    startFakeCouchDB({
      users: { [CREDENTIALS.user]: { password: CREDENTIALS.password, roles: ['_admin'] } },
    }),
  ]);
  const docs = Array.from({ length: 40 }, (_, n) => ({ _id: `note-${n}`, n, text: 'Zürich 🙂' }));
  couch.db('notes').bulkDocs(docs);
});
after(() => Promise.all([chromium?.close(), site?.stop(), couch?.stop()]));

test('runs all variants from the keyboard, reports equal databases and cleans up', async (t) => {
  const { page, consoleErrors } = await openPage(t, site.url);
  await assertNoOverflow(page, 'idle');
  assert.equal(await page.$eval('#custom-fields', isHidden), true);
  await tabTo(page, 'run');
  const resumeRequests = await pauseDocumentRequests(page);
  await page.keyboard.press('Enter');
  await page.waitForFunction(`document.activeElement.id === 'cancel'`);
  await resumeRequests();
  await waitForStatus(page, /^Done: the databases are equal/);
  const table = await readResultTable(page);
  await assertResultIsVisible(page);
  await assertDocumentCounts(page);
  assert.ok(table['150 recent documents readable'].every((time) => /^[\d.]+\s+s$/.test(time)));
  assert.ok(Number(table.Requests[0]) < Number(table.Requests[2]), String(table.Requests));
  assert.ok(Number(table['Additional CORS preflights'][2]) > 0);
  assert.equal(await page.$eval('#engine-warning', isHidden), true);
  assert.equal(await page.evaluate('document.activeElement.id'), 'result');
  assert.equal(
    await page.$$eval('#request-charts .requests, #chart .line', (lines) => lines.length > 9),
    true,
  );
  const bars = await page.$$eval('progress', (elements) => elements.map((bar) => bar.value));
  assert.deepEqual(bars, [1, 1, 1]);
  await assertVariantOrder(page);
  await assertBarsShowTimes(page);
  await assertRequestCounts(page);
  await assertNoOverflow(page, 'done');
  await assertStorageIsEmpty(page);
  assert.deepEqual(consoleErrors, []);
});

test('shows when the notes of the notebook are readable, and when its files are stored', async (t) => {
  const { page, consoleErrors } = await openPage(t, site.url);
  await page.focus('#sources input');
  await page.keyboard.press('ArrowRight');
  assert.match(await page.$eval('#sample-description', getText), /^147 notes among 1 MB of files/);
  await page.focus('#run');
  await page.keyboard.press('Enter');
  await waitForStatus(page, /^Done: the databases are equal/);
  await assertResultIsVisible(page);
  assert.match(await page.$eval('#summary', getText), /^[\d.]+×.* until all notes are readable/);
  const table = await readResultTable(page);
  for (const time of [...table['All notes readable'], ...table['Everything stored']]) {
    assert.match(time, /^[\d.]+\ss$/);
  }
  await assertNoOverflow(page, 'notebook');
  await assertStorageIsEmpty(page);
  assert.deepEqual(consoleErrors, []);
});

test('applies the settings, blocks a second tab, and cleans up after a cancellation', async (t) => {
  const { page, context, consoleErrors } = await openPage(t, site.url);
  await setInput(page, 'rtt', '400');
  const resumeRequests = await pauseDocumentRequests(page);
  await page.click('#run');
  await page.waitForFunction(
    `document.querySelector('#status').textContent === 'fast-sync is syncing.'`,
  );
  await page.waitForSelector('#request-charts .plugin .requests.feed');
  // The counter follows the requests, although no document has arrived yet.
  await page.waitForFunction(() => {
    const [, requests] = document.querySelector('#request-charts h3').textContent.split(': ');
    const counters = document.querySelector('#plugin .counters').textContent;
    return counters.startsWith(`0 documents, ${requests},`);
  });
  await assertNoOverflow(page, 'running');

  const otherTab = await context.newPage();
  await otherTab.goto(site.url);
  await otherTab.click('#run');
  await waitForStatus(otherTab, /in another tab/);
  await otherTab.close();

  await page.bringToFront();
  await page.click('#cancel');
  await waitForStatus(page, /^Cancelled/);
  await assertNoOverflow(page, 'cancelled');
  assert.deepEqual(
    await page.$$eval('#builtin .counters, #tuned .counters, #plugin .counters', (elements) =>
      elements.map((element) => element.textContent),
    ),
    ['cancelled', 'cancelled', 'cancelled'],
  );
  assert.deepEqual(
    await page.$$eval('#result, #requests-section', (elements) =>
      elements.map((element) => /** @type {any} */ (element).hidden),
    ),
    [true, true],
  );
  await assertStorageIsEmpty(page);

  await resumeRequests();
  await setInput(page, 'rtt', '0');
  await page.click('#run');
  await waitForStatus(page, /^Done: the databases are equal/);
  const plugin = await readLegend(page, 'plugin');
  const builtin = await readLegend(page, 'builtin');
  assert.ok(builtin.attachments > 0);
  assert.ok((plugin.attachments ?? 0) < builtin.attachments, JSON.stringify({ plugin, builtin }));
  await assertBarsShowTimes(page);
  assert.deepEqual(consoleErrors, []);
});

test('explains invalid input and creates no database', async (t) => {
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
      CREDENTIALS.password,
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
  const { page } = await openPage(t, site.url);
  await page.focus('#sources input');
  await page.keyboard.press('ArrowLeft');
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
  await setInput(page, 'url', `${brokenOrigin}/notes`);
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

test('reports how many documents the built-in replicator loses if one request fails', async (t) => {
  const { couch: server, url } = await setupServer(t, {
    docs: Array.from({ length: 1_000 }, (_, n) => ({ _id: `note-${n}` })),
  });
  delayBuiltinRetry(t, server, 1_000);
  const host = await serveStatic();
  t.after(() => host.stop());
  const { page } = await openPage(t, host.url);
  await setInput(page, 'url', url);
  await page.click('#inject-failure');
  await page.click('#run');
  await waitForStatus(page, /^Done/);
  const [plugin, , builtin] = (await readResultTable(page)).Documents;
  assert.equal(plugin, '1,000');
  // The exact number depends on which requests were in flight.
  const missing = 1_000 - Number(builtin);
  assert.ok(missing > 0);
  assert.match(
    await page.$eval('#summary', getText),
    new RegExp(`^${missing}documents are missing with PouchDB alone.*plugin received 1,000 `),
  );
  await assertNoOverflow(page, 'injected-failure');
  await assertStorageIsEmpty(page);
});

test('stacks only the requests that run at the same time', () => {
  const [first, overlapping, next, last] = [
    [0, 10],
    [5, 30],
    [10, 20],
    [40, 50],
  ].map(([startMs, endMs]) => ({ type: /** @type {const} */ ('feed'), startMs, endMs }));
  assert.deepEqual(packIntoRows([last, next, overlapping, first]), [
    [first, next, last],
    [overlapping],
  ]);
});

test('responds to a request for // with 404', async () => {
  const { hostname, port } = new URL(site.url);
  const response = await new Promise((resolve, reject) =>
    request({ hostname, port, path: '//' }, resolve).on('error', reject).end(),
  );
  assert.equal(/** @type {any} */ (response).statusCode, 404);
});

test('syncs a password-protected database from a static host without storing the password', async (t) => {
  const host = await serveStatic();
  t.after(() => host.stop());
  const { page, consoleErrors } = await openPage(t, `${host.url}index.html`);
  assert.equal(await page.$eval('#sample-fields', isHidden), true);
  const url = `${couch.url.replace('//', `//anna:${encodeURIComponent(CREDENTIALS.password)}@`)}/notes`;
  await page.type('#url', url);
  await page.keyboard.press('Enter');
  await waitForStatus(page, /^Done: the databases are equal/);
  assert.deepEqual((await readResultTable(page)).Documents, ['40', '40', '40']);
  assert.equal(await page.$eval('#url', getValue), `${couch.url}/notes`);
  assert.equal(await page.$eval('#password', getValue), CREDENTIALS.password);
  await assertNoOverflow(page, 'custom-database');
  await assertStorageIsEmpty(page);
  assert.ok(!(await page.content()).includes(CREDENTIALS.password));
  assert.deepEqual(consoleErrors, []);
});

test('warns if the Content-Security-Policy blocks WebAssembly', async (t) => {
  const host = await serveStatic({ headers: { 'content-security-policy': "script-src 'self'" } });
  t.after(() => host.stop());
  const { page } = await openPage(t, host.url);
  await setInput(page, 'url', `${couch.url}/notes`);
  await setInput(page, 'user', CREDENTIALS.user);
  await setInput(page, 'password', CREDENTIALS.password);
  await page.click('#run');
  await waitForStatus(page, /^Done: the databases are equal/);
  assert.match(
    await page.$eval('#engine-warning', getText),
    /Content-Security-Policy.*'wasm-unsafe-eval'/,
  );
});

test('the doctor panel diagnoses the selected database and cleans up', async (t) => {
  const { couch: server, url } = await setupServer(t, {
    docs: 200,
    users: { admin: 'secret' },
    roundTripMs: 90,
  });
  const host = await serveStatic();
  t.after(() => host.stop());
  const { page } = await openPage(t, host.url);
  await setInput(page, 'url', url);
  await setInput(page, 'user', 'admin');
  await setInput(page, 'password', 'secret');
  await page.click('#doctor button');
  await page.waitForSelector('#doctor li');
  const report = await page.$eval('#doctor', getText);
  assert.match(report, /A round trip to the server takes \d+ ms/);
  assert.match(report, /In this browser, a first sync takes about/);
  assert.equal(server.findRequests(/^(PUT|DELETE)/).length, 0);
  await page.waitForSelector('#doctor button:enabled');
  const databaseNames = await page.evaluate(async () =>
    (await indexedDB.databases()).map(({ name }) => name),
  );
  assert.deepEqual(
    databaseNames.filter((name) => name?.includes('doctor')),
    [],
  );
});

/**
 * Opens a page in a new browser context, and collects its errors and warnings.
 *
 * @param {import('node:test').TestContext} t
 * @param {string} url
 */
async function openPage(t, url) {
  const context = await chromium.createBrowserContext();
  t.after(() => context.close());
  const page = await context.newPage();
  page.setDefaultTimeout(60_000);
  await page.setViewport(VIEWPORT);
  /** @type {string[]} */
  const consoleErrors = [];
  page.on('console', (message) => {
    // Ignore the 404 that the browser logs when a first sync looks for its checkpoint.
    if (['error', 'warn'].includes(message.type()) && !/\b404\b/.test(message.text()))
      consoleErrors.push(message.text());
  });
  page.on('pageerror', (error) => consoleErrors.push(String(error)));
  await page.goto(url);
  return { page, context, consoleErrors };
}

/**
 * The built-in replicator loses documents only if its failed attempt, which keeps running, writes a
 * checkpoint before the retry reads one. The backoff is random, so this makes the server hold the
 * retry's first request until that checkpoint has been written.
 *
 * @param {import('node:test').TestContext} t
 * @param {import('../../tools/servers/fake-couchdb/index.mjs').FakeCouchDB} server
 * @param {number} lastSeq
 */
function delayBuiltinRetry(t, server, lastSeq) {
  // The seventh page is the last one before the failure in tools/demo/pull-modes.mjs. Only
  // the built-in replicator uses pages of 100 rows.
  const findSeventhPage = () =>
    server
      .findRequests(/_changes/)
      .find(({ query }) => query.limit === '100' && parseInt(query.since) === 600);
  const hasLastCheckpoint = () =>
    server
      .findRequests(/^PUT .*_local/)
      .some(
        ({ id, status, bodyJSON }) =>
          id > findSeventhPage().id && status === 201 && parseInt(bodyJSON.last_seq) === lastSeq,
      );
  server.faults.add({
    when: ({ method, path }) => method === 'GET' && path === '/' && findSeventhPage() !== undefined,
    action: { name: 'wait for the checkpoint', before: () => waitFor(t, hasLastCheckpoint) },
  });
}

/**
 * Pauses `_bulk_get` requests, so that a sync cannot finish before the test has inspected it.
 *
 * @param {import('puppeteer-core').Page} page
 * @returns {Promise<() => Promise<void>>} Resumes the requests.
 */
async function pauseDocumentRequests(page) {
  const session = await page.createCDPSession();
  await session.send('Fetch.enable', { patterns: [{ urlPattern: '*/_bulk_get*' }] });
  return () => session.send('Fetch.disable');
}

/**
 * @param {import('puppeteer-core').Page} page
 * @param {string} name
 */
async function saveScreenshots(page, name) {
  mkdirSync(SCREENSHOT_DIR, { recursive: true });
  for (const scheme of ['dark', 'light']) {
    await page.emulateMediaFeatures([{ name: 'prefers-color-scheme', value: scheme }]);
    await page.screenshot({
      path: join(SCREENSHOT_DIR, `www-${name}-${scheme}.png`),
      fullPage: true,
    });
  }
}

/**
 * Asserts that nothing overflows horizontally on a phone or a desktop screen.
 *
 * @param {import('puppeteer-core').Page} page
 * @param {string} name - Identifies the page's state in screenshots and failure messages.
 */
async function assertNoOverflow(page, name) {
  for (const width of [360, VIEWPORT.width]) {
    await page.setViewport({ ...VIEWPORT, width });
    // The charts are redrawn one frame after a resize.
    await page.evaluate(
      () => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve))),
    );
    if (process.env.SCREENSHOTS) await saveScreenshots(page, `${name}-${width}`);
    const overflowing = await page.$$eval('html, #form, #output, #output > section', (boxes) =>
      boxes
        .filter(({ scrollWidth, clientWidth }) => scrollWidth > clientWidth)
        .map(({ id, scrollWidth }) => `${id} ${scrollWidth}`),
    );
    assert.deepEqual(overflowing, [], `${name} at a width of ${width} px`);
  }
}

/**
 * Asserts that the button, the bars and the result are visible without scrolling.
 *
 * @param {import('puppeteer-core').Page} page
 */
async function assertResultIsVisible(page) {
  assert.equal(await page.evaluate('scrollY'), 0);
  for (const selector of ['#run', '#bars', '#summary', '#result-table']) {
    const bottom = await page.$eval(selector, (element) => element.getBoundingClientRect().bottom);
    assert.ok(bottom > 0 && bottom <= VIEWPORT.height, `${selector} ends at ${bottom} px`);
  }
}

/**
 * Asserts that the whole page shows the same number of documents for the sample database.
 *
 * @param {import('puppeteer-core').Page} page
 */
async function assertDocumentCounts(page) {
  const { leaves } = await createSampleNotes(NOTE_COUNT);
  assert.ok(leaves.length > NOTE_COUNT, 'some notes must have conflicts');
  const table = await readResultTable(page);
  assert.deepEqual(table.Documents, Array(3).fill(String(NOTE_COUNT)));
  assert.deepEqual(table['Same database'], [
    `Yes, equal: ${NOTE_COUNT} documents with ${leaves.length} leaf revisions`,
  ]);
  const texts = [
    ...(await readTexts(page, '#sample-description, .counters')),
    await page.$eval('#chart svg', (chart) => chart.ariaLabel),
  ];
  const counts = texts.join(' ').match(/\d+(?= (notes|documents))/g);
  // The description, three bars and three lines.
  assert.deepEqual(counts, Array(7).fill(String(NOTE_COUNT)));
}

/**
 * Asserts that the bars, the table and the charts show the variants in the same order.
 *
 * @param {import('puppeteer-core').Page} page
 */
async function assertVariantOrder(page) {
  const titles = ['PouchDB with pouchdb-fast-sync', 'PouchDB, batch_size 1000', 'PouchDB'];
  const labels = ['fast-sync', 'batch_size 1000', 'PouchDB'];
  assert.deepEqual(await readTexts(page, '#bars h3'), titles);
  assert.deepEqual(await readTexts(page, '#result-table thead th'), labels);
  const times = await readTexts(page, '.elapsed');
  const table = await readResultTable(page);
  assert.deepEqual(table['Everything stored'], times);
  assert.deepEqual(
    await readTexts(page, '#request-charts h3'),
    titles.map((title, index) => `${title}: ${table.Requests[index]} requests`),
  );
  const lineLabelsFromTop = await page.$$eval('#chart text[class]', (texts) =>
    texts
      .sort((a, b) => a.getBoundingClientRect().top - b.getBoundingClientRect().top)
      .map(({ textContent }) => textContent),
  );
  assert.deepEqual(
    lineLabelsFromTop,
    labels.map((label, index) => `${label} ${times[index]}`),
  );
}

/**
 * Asserts that the length of each bar is in proportion to the time that is shown next to it.
 *
 * @param {import('puppeteer-core').Page} page
 */
async function assertBarsShowTimes(page) {
  const seconds = (await readTexts(page, '.elapsed')).map(parseFloat);
  const longestSeconds = Math.max(...seconds);
  const fullWidth = await page.$eval('#bars', ({ clientWidth }) => clientWidth);
  const widths = await page.$$eval('progress', (bars) => bars.map((bar) => bar.clientWidth));
  // Both times of a ratio are rounded for display, and a width is rounded to pixels.
  const timeResolution = longestSeconds < 10 ? 0.01 : 0.1;
  const tolerance = (timeResolution / longestSeconds) * fullWidth + 1;
  for (const [index, width] of widths.entries()) {
    const expected = (seconds[index] / longestSeconds) * fullWidth;
    assert.ok(Math.abs(width - expected) <= tolerance, `${widths} px for ${seconds} s`);
  }
}

/**
 * Asserts that the bars, the table and the legends show the same numbers of requests.
 *
 * @param {import('puppeteer-core').Page} page
 */
async function assertRequestCounts(page) {
  const { Requests: counts } = await readResultTable(page);
  for (const [column, variant] of ['plugin', 'tuned', 'builtin'].entries()) {
    const counters = await page.$eval(`#${variant} .counters`, getText);
    assert.match(counters, new RegExp(`, ${counts[column]} requests,`));
    const countsByType = Object.values(await readLegend(page, variant));
    const total = countsByType.reduce((sum, count) => sum + count, 0);
    assert.equal(total, Number(counts[column]), variant);
  }
}

/**
 * @param {import('puppeteer-core').Page} page
 * @param {string} variant
 * @returns {Promise<Record<string, number>>} The number of requests by the name of their type.
 */
async function readLegend(page, variant) {
  const items = await readTexts(page, `#request-charts .${variant} .legend li`);
  const entries = items.map((item) => item.split(' for '));
  return Object.fromEntries(entries.map(([count, name]) => [name, Number(count)]));
}

/**
 * @param {import('puppeteer-core').Page} page
 * @param {string} selector
 */
function readTexts(page, selector) {
  return page.$$eval(selector, (elements) => elements.map(({ textContent }) => textContent ?? ''));
}

/**
 * @param {import('puppeteer-core').Page} page
 * @param {string} id
 */
async function tabTo(page, id) {
  for (let presses = 0; presses < 12; presses++) {
    await page.keyboard.press('Tab');
    if ((await page.evaluate('document.activeElement.id')) === id) return;
  }
  assert.fail(`#${id} cannot be reached with the Tab key`);
}

/**
 * @param {import('puppeteer-core').Page} page
 * @param {RegExp} status
 */
async function waitForStatus(page, status) {
  await page.waitForSelector('#run:enabled');
  assert.match(await page.$eval('#status', getText), status);
}

/**
 * @param {import('puppeteer-core').Page} page
 * @returns {Promise<Record<string, string[]>>}
 */
async function readResultTable(page) {
  return Object.fromEntries(
    await page.$$eval('#result-table tbody tr', (rows) =>
      rows.map((row) => {
        const [header, ...cells] = [...row.cells].map(({ textContent }) => textContent ?? '');
        return [header, cells];
      }),
    ),
  );
}

/** @param {import('puppeteer-core').Page} page */
async function assertStorageIsEmpty(page) {
  const storage = await page.evaluate(async () => ({
    databases: (await indexedDB.databases()).map(({ name }) => name),
    webStorageItems: localStorage.length + sessionStorage.length,
    cookies: document.cookie,
  }));
  assert.deepEqual(storage, { databases: [], webStorageItems: 0, cookies: '' });
}

/**
 * @param {import('puppeteer-core').Page} page
 * @param {string} id
 * @param {string} newValue
 */
async function setInput(page, id, newValue) {
  await page.$eval(
    `#${id}`,
    (input, inputValue) => {
      /** @type {any} */ (input).value = inputValue;
      input.dispatchEvent(new Event('input', { bubbles: true }));
    },
    newValue,
  );
}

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

const isHidden = (/** @type {any} */ element) => element.offsetParent === null;
const getText = (/** @type {any} */ element) => element.textContent;
const getValue = (/** @type {any} */ element) => element.value;
