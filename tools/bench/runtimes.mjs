// Starts the client of a run (client.mjs) in a new Node process or a new Chromium.
import { once } from 'node:events';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import express from 'express';
import { launch } from 'puppeteer-core';
import { findBrowser, missingBrowserMessage } from '../../scripts/lib/browsers.mjs';
import { CliError, root } from '../../scripts/lib/run.mjs';
import { withChild } from '../shared/child-process.js';
import { withTempDir } from '../shared/temp-dir.js';

const NODE_CHILD_SCRIPT = new URL('./node-child.mjs', import.meta.url);

/** How long to wait before timing, in ms. A new browser is busy starting its own processes. */
const BROWSER_STARTUP_MS = 1500;

/** The limit for one call in a tab, in ms. The slowest takes about a minute. */
const BROWSER_TIMEOUT_MS = 300_000;

/** The limit for a Node process, in ms. A million documents take a few minutes. */
const NODE_TIMEOUT_MS = 1_200_000;

const CHROMIUM_FLAGS = [
  '--disable-gpu',
  '--disable-quic',
  '--disable-component-update',
  // Parts of the browser's own interface would load in the background, and compete with the run.
  '--disable-features=WebUIOmniboxPopup,WebUIOmniboxAimPopup,PreloadTopChromeWebUI,InitialWebUI,WebUIReloadButton',
  // Chromium's sandbox does not run as root.
  ...(process.getuid?.() === 0 ? ['--no-sandbox'] : []),
];

const PAGE_HTML = `<!doctype html>
<meta charset="utf-8">
<title>Benchmark</title>
<link rel="icon" href="data:,">
<script src="/node_modules/pouchdb/dist/pouchdb.min.js"></script>
<script type="module">
  import { createClientMethods } from '/tools/bench/client.mjs';
  globalThis.client = createClientMethods(PouchDB);
</script>`;

/** @typedef {import('./scenarios.mjs').Variant} Variant */

/**
 * @typedef {object} Client
 * @property {(method: string, params?: any) => Promise<any>} call - Calls a method of client.mjs.
 */

/**
 * Opens a LevelDB database in a new process, and stops the process when `use` settles.
 *
 * @template T
 * @param {{ variant: Variant, directory: string }} options
 * @param {(client: Client) => Promise<T>} use
 */
export function withNodeClient({ variant, directory }, use) {
  const openAndUse = async (/** @type {Client} */ client) => {
    await client.call('open', { variant, name: join(directory, 'local') });
    const result = await use(client);
    await client.call('close');
    return result;
  };
  return withChild(NODE_CHILD_SCRIPT, openAndUse, { signal: AbortSignal.timeout(NODE_TIMEOUT_MS) });
}

/**
 * Opens the same empty database in each tab of a new browser with a new profile. An incognito
 * window would keep IndexedDB in memory, and a reused profile would cache preflights.
 *
 * @template T
 * @param {{ variant: Variant, tabs: number }} options
 * @param {(clients: Client[]) => Promise<T>} use
 */
export function withBrowserClients({ variant, tabs }, use) {
  return withPageServer((pageUrl) =>
    withBrowser(async (browser) => {
      const clients = [];
      while (clients.length < tabs) {
        const page = await browser.newPage();
        const client = await navigate(page, pageUrl);
        await client.call('open', { variant, name: 'local' });
        clients.push(client);
      }
      await sleep(BROWSER_STARTUP_MS);
      return use(clients);
    }),
  );
}

/**
 * Starts a new browser with a new profile, and navigates to a build of an app in app/.
 *
 * @template T
 * @param {{ variant: Variant, url: string }} options
 * @param {(client: Client) => Promise<T>} use - Its client has the methods of that app.
 */
export function withAppClient({ variant, url }, use) {
  const visit = async (/** @type {import('puppeteer-core').Browser} */ browser) => {
    const [page] = await browser.pages();
    if (variant.withoutWasm) await page.evaluateOnNewDocument('delete globalThis.WebAssembly');
    await sleep(BROWSER_STARTUP_MS);
    return use(await navigate(page, url));
  };
  // The app's certificate is self-signed.
  return withBrowser(visit, ['--ignore-certificate-errors']);
}

/** Returns a version such as "156.0.8078.149". */
export async function readChromiumVersion() {
  const product = await withBrowser((browser) => browser.version());
  return product.split('/').at(-1);
}

/**
 * @template T
 * @param {(browser: import('puppeteer-core').Browser) => Promise<T>} use
 * @param {string[]} [extraFlags]
 */
async function withBrowser(use, extraFlags = []) {
  const executablePath = findBrowser('chromium');
  if (!executablePath) throw new CliError(missingBrowserMessage('chromium'));
  return withTempDir(async (userDataDir) => {
    const browser = await launch({
      executablePath,
      userDataDir,
      args: [...CHROMIUM_FLAGS, ...extraFlags],
      // Each call has its own timeout, with a clearer message.
      protocolTimeout: 2 * BROWSER_TIMEOUT_MS,
      // The benchmark deletes its databases before it exits.
      handleSIGINT: false,
      handleSIGTERM: false,
    });
    try {
      return await use(browser);
    } finally {
      await browser.close();
    }
  });
}

/**
 * @param {import('puppeteer-core').Page} page
 * @param {string} pageUrl
 * @returns {Promise<Client>}
 */
async function navigate(page, pageUrl) {
  await page.goto(pageUrl);
  return {
    async call(method, params) {
      const reply = await page.evaluate(callInPage, method, params, BROWSER_TIMEOUT_MS);
      if (reply.error) throw new Error(reply.error);
      return reply.result;
    },
  };
}

/**
 * Runs in the page. It returns errors as text, because Puppeteer loses the details of PouchDB's.
 *
 * @param {string} method
 * @param {unknown} params
 * @param {number} timeoutMs
 * @returns {Promise<{ result?: any, error?: string }>}
 */
function callInPage(method, params, timeoutMs) {
  return new Promise((resolve) => {
    setTimeout(() => resolve({ error: `not finished after ${timeoutMs / 1000} s` }), timeoutMs);
    globalThis.client[method](params).then(
      (result) => resolve({ result }),
      (error) => resolve({ error: String(error.reason || error.message || error) }),
    );
  });
}

/**
 * Serves the page. As in most apps, its origin differs from the database's, so requests need
 * preflights.
 *
 * @template T
 * @param {(pageUrl: string) => Promise<T>} use
 */
async function withPageServer(use) {
  const app = express();
  app.get('/', (_request, response) => response.send(PAGE_HTML));
  for (const directory of ['/dist', '/tools', '/node_modules/pouchdb/dist']) {
    app.use(directory, express.static(join(root, directory)));
  }
  const server = app.listen(0, '127.0.0.1');
  await once(server, 'listening');
  try {
    const { port } = /** @type {import('node:net').AddressInfo} */ (server.address());
    return await use(`http://127.0.0.1:${port}`);
  } finally {
    server.close();
  }
}
