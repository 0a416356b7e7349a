// Provides a browser context for each test. In Chromium, creating a context and a tab takes longer
// than most tests do, so all tests in a process reuse them. Storage is still isolated, because each
// test serves its pages from a different origin.

/** @typedef {import('puppeteer-core').Page} Page */

/** @type {import('puppeteer-core').BrowserContext | undefined} */
let sharedContext;

/**
 * Blank Chromium tabs that are ready for reuse.
 *
 * @type {Page[]}
 */
const idlePages = [];

/**
 * Opens a context. Closing it unloads its pages and deletes its cookies.
 *
 * @param {import('./browsers.mjs').BrowserSpec} browser
 * @returns {Promise<{ newPage(): Promise<Page>, close(): Promise<void> }>}
 */
export async function openContext(browser) {
  const instance = await browser.start();
  if (browser.name !== 'Chromium') return instance.createBrowserContext();

  sharedContext ??= await instance.createBrowserContext();
  /** @type {Page[]} */
  const pages = [];
  return {
    async newPage() {
      const page = idlePages.pop() ?? (await sharedContext.newPage());
      pages.push(page);
      await page.bringToFront();
      return page;
    },
    async close() {
      for (const page of pages) {
        if (!page.isClosed()) await recyclePage(page);
      }
      // A different origin does not isolate cookies: all ports of a host share them.
      await sharedContext.deleteCookie(...(await sharedContext.cookies()));
    },
  };
}

/**
 * Unloads a page and makes its tab available to the next test.
 *
 * @param {Page} page
 */
async function recyclePage(page) {
  // Unlike `page.goto`, a navigation started by the page itself keeps the renderer process.
  await Promise.all([page.waitForNavigation(), page.evaluate("location.replace('about:blank')")]);
  page.removeAllListeners('console');
  page.removeAllListeners('pageerror');
  idlePages.push(page);
}
