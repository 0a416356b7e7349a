// Drives the web demo in Chromium, for tests/tools/www*.test.mjs.
// Set SCREENSHOTS=1 to save screenshots in both color schemes and two widths to target/screenshots.
import assert from 'node:assert/strict';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { after, before } from 'node:test';
import { fileURLToPath } from 'node:url';
import { buildWebDemo } from '../../../scripts/lib/web-demo.mjs';
import { serveStatic } from '../../../www/serve.mjs';
import { startChromium } from './browsers.mjs';

const SCREENSHOT_DIR = fileURLToPath(new URL('../../../target/screenshots/', import.meta.url));

/** What a browser's toolbars leave of a window that is 720 px high. */
export const VIEWPORT = { width: 1280, height: 600 };

/** @type {import('puppeteer-core').Browser} */
let chromium;

/** Builds the demo and starts Chromium before the tests of the calling file. */
export function setupWebDemo() {
  before(async () => {
    await buildWebDemo();
    chromium = await startChromium();
  });
  after(() => chromium?.close());
}

/**
 * Opens a page in a new browser context, and collects its errors and warnings.
 *
 * @param {import('node:test').TestContext} t
 * @param {string} url
 */
export async function openPage(t, url) {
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
 * Opens the page from a static host, and enters the URL of a database.
 *
 * @param {import('node:test').TestContext} t
 * @param {string} databaseUrl
 */
export async function openWithDatabase(t, databaseUrl) {
  const host = await serveStatic();
  t.after(() => host.stop());
  const opened = await openPage(t, host.url);
  await setInput(opened.page, 'url', databaseUrl);
  return opened;
}

/**
 * Pauses `_bulk_get` requests, so that a sync cannot finish before the test has inspected it.
 *
 * @param {import('puppeteer-core').Page} page
 * @returns {Promise<() => Promise<void>>} Resumes the requests.
 */
export async function pauseDocumentRequests(page) {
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
export async function assertNoOverflow(page, name) {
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
 * @param {import('puppeteer-core').Page} page
 * @param {RegExp} status
 */
export async function waitForStatus(page, status) {
  await page.waitForSelector('#run:enabled');
  assert.match(await page.$eval('#status', getText), status);
}

/**
 * @param {import('puppeteer-core').Page} page
 * @returns {Promise<Record<string, string[]>>}
 */
export async function readResultTable(page) {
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
export async function assertStorageIsEmpty(page) {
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
export async function setInput(page, id, newValue) {
  await page.$eval(
    `#${id}`,
    (input, inputValue) => {
      /** @type {any} */ (input).value = inputValue;
      input.dispatchEvent(new Event('input', { bubbles: true }));
    },
    newValue,
  );
}

/** @param {import('puppeteer-core').Page} page */
export function listDatabases(page) {
  return page.evaluate(async () => (await indexedDB.databases()).map(({ name }) => name));
}

export const isHidden = (/** @type {any} */ element) => element.offsetParent === null;
export const getText = (/** @type {any} */ element) => element.textContent;
export const getValue = (/** @type {any} */ element) => element.value;
