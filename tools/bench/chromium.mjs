// Runs benchmark jobs in Chromium, each in a new browser with a new profile. An incognito window
// would keep IndexedDB in memory, and a reused profile would cache preflights and connections.
//
// As in most apps, the page and the database have different origins, so requests need preflights.
import { once } from 'node:events';
import { createReadStream, existsSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer } from 'node:http';
import os from 'node:os';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { findOrInstallChromium } from '../../scripts/lib/setup.mjs';
import { PLUGIN_PATH } from '../demo/load-pouchdb.mjs';

const PROJECT_ROOT = fileURLToPath(new URL('../..', import.meta.url));

/** How long to wait before timing, in ms. A new browser is busy starting its own processes. */
const BROWSER_STARTUP_MS = 4_000;

const CHROMIUM_FLAGS = [
  '--no-sandbox',
  '--disable-gpu',
  '--disable-quic',
  '--no-first-run',
  '--disable-background-networking',
  '--disable-component-update',
  '--disable-sync',
  '--disable-dev-shm-usage',
];

const PAGE_HTML = `<!doctype html>
<meta charset="utf-8">
<title>Benchmark</title>
<link rel="icon" href="data:,">
<script src="/node_modules/pouchdb/dist/pouchdb.min.js"></script>
<script src="/node_modules/pouchdb/dist/pouchdb.indexeddb.min.js"></script>
<script type="module" src="/tools/bench/page.mjs"></script>`;

/** @type {Record<string, string>} */
const CONTENT_TYPES = {
  '.js': 'text/javascript',
  '.mjs': 'text/javascript',
  '.json': 'application/json',
};

/**
 * @param {import('./benchmark.mjs').RuntimeOptions} options
 * @returns {Promise<import('./benchmark.mjs').Runtime>}
 */
export async function createChromiumRuntime({
  adapter,
  datasetPath,
  pluginPath = PLUGIN_PATH,
  timeoutMs,
}) {
  const executablePath = await findOrInstallChromium();
  if (!executablePath) throw new Error('Chromium was not found');
  const puppeteer = await import('puppeteer-core');
  const server = await startPageServer(datasetPath, path.dirname(path.resolve(pluginPath)));
  const { port } = /** @type {import('node:net').AddressInfo} */ (server.address());

  return {
    async withWorkload(job, use) {
      const userDataDir = await mkdtemp(path.join(os.tmpdir(), 'fast-sync-bench-'));
      const browser = await puppeteer.launch({
        executablePath,
        args: CHROMIUM_FLAGS,
        userDataDir,
        protocolTimeout: timeoutMs,
      });
      try {
        const page = await browser.newPage();
        page.on('pageerror', (error) => console.error(`Error in the page: ${error}`));
        await page.goto(`http://127.0.0.1:${port}`);
        await page.waitForFunction('globalThis.bench');
        const pluginUrl =
          job.method === 'plugin' ? `/plugin/${path.basename(pluginPath)}` : undefined;
        await page.evaluate((params) => globalThis.bench.prepare(params), {
          job,
          adapter,
          pluginUrl,
        });
        await sleep(BROWSER_STARTUP_MS);
        return await use({
          run: () => page.evaluate(() => globalThis.bench.run()),
          readLeafRevs: () => page.evaluate(() => globalThis.bench.readLeafRevs()),
        });
      } finally {
        await browser.close();
        await rm(userDataDir, { recursive: true, force: true, maxRetries: 5 });
      }
    },
    async close() {
      server.close();
      server.closeAllConnections();
    },
  };
}

/**
 * Serves the page, its scripts, the plugin and the dataset.
 *
 * @param {string} datasetPath
 * @param {string} pluginDir
 */
async function startPageServer(datasetPath, pluginDir) {
  /** @param {string} pathname */
  function resolveFile(pathname) {
    if (pathname === '/dataset.json') return datasetPath;
    if (pathname.startsWith('/plugin/')) {
      return path.join(pluginDir, pathname.slice('/plugin/'.length));
    }
    if (/^\/(tools|node_modules)\//.test(pathname)) return path.join(PROJECT_ROOT, pathname);
    return undefined;
  }

  const server = createServer((request, response) => {
    const [pathname] = request.url.split('?');
    if (pathname === '/') {
      response.setHeader('content-type', 'text/html').end(PAGE_HTML);
      return;
    }
    const file = resolveFile(pathname);
    if (!file || !existsSync(file)) {
      response.writeHead(404).end();
      return;
    }
    const contentType = CONTENT_TYPES[path.extname(file)] ?? 'application/octet-stream';
    response.setHeader('content-type', contentType);
    createReadStream(file).pipe(response);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return server;
}
