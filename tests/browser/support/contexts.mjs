// Provides the tabs of a test. In Chromium, a new context and tab cost more than most tests, so the
// tests of a process reuse them. Their storage is separate because each site has its own origin.

/** @typedef {import('puppeteer-core').Page} Page */

/** @type {import('puppeteer-core').BrowserContext | undefined} */
let sharedContext;
/** @type {Page[]} */
const idlePages = [];

/**
 * @param {import('./browsers.mjs').BrowserSpec} kind
 * @returns {Promise<{ newPage(): Promise<Page>, close(): Promise<void> }>}
 */
export async function openContext(kind) {
  const browser = await kind.start();
  if (kind.name !== 'Chromium') return browser.createBrowserContext();

  sharedContext ??= await browser.createBrowserContext();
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
        if (!page.isClosed()) await recycle(page);
      }
      // Cookies are shared between the ports of a host.
      await sharedContext.deleteCookie(...(await sharedContext.cookies()));
    },
  };
}

/** @param {Page} page */
async function recycle(page) {
  // Unlike `page.goto`, a navigation by the page itself keeps the renderer process.
  await Promise.all([page.waitForNavigation(), page.evaluate("location.replace('about:blank')")]);
  page.removeAllListeners('console');
  page.removeAllListeners('pageerror');
  idlePages.push(page);
}
