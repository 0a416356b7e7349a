// End-to-end tests of the web demo in www/, served with the sample database and from a static host.
import assert from 'node:assert/strict';
import { request } from 'node:http';
import { after, before, test } from 'node:test';
import { createSampleNotes } from '../../tools/sample-data/sample-notes.mjs';
import { packIntoRows } from '../../www/request-chart.js';
import { serveDemo, serveStatic } from '../../www/serve.mjs';
import { startFakeCouchDB } from '../../tools/servers/fake-couchdb/index.mjs';
import { setupServer } from '../support/fixtures.mjs';
import {
  assertNoOverflow,
  assertStorageIsEmpty,
  getText,
  getValue,
  isHidden,
  openPage,
  pauseDocumentRequests,
  readResultTable,
  setInput,
  setupWebDemo,
  VIEWPORT,
  waitForStatus,
} from '../browser/support/web-demo.mjs';

const CREDENTIALS = { user: 'anna', password: 'p@ss: wörd' };
const NOTE_COUNT = 150;

/** @type {import('../../www/serve.mjs').Site} */
let site;
/**
 * A server that requires a login and has a small database.
 *
 * @type {import('../../tools/servers/fake-couchdb/index.mjs').FakeCouchDB}
 */
let couch;

setupWebDemo();
before(async () => {
  [site, couch] = await Promise.all([
    serveDemo({ maxNotes: NOTE_COUNT, rttMs: 20 }),
    startFakeCouchDB({
      users: { [CREDENTIALS.user]: { password: CREDENTIALS.password, roles: ['_admin'] } },
    }),
  ]);
  const docs = Array.from({ length: 40 }, (_, n) => ({ _id: `note-${n}`, n, text: 'Zürich 🙂' }));
  couch.db('notes').bulkDocs(docs);
});
after(() => Promise.all([site?.stop(), couch?.stop()]));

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
