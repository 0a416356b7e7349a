// Serves test projects over HTTP and opens them in Chromium. A test page reports its result by
// assigning a value or a promise to `window.outcome`.

import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { extname, join } from 'node:path';

/** Time limit for a page to assign `window.outcome`. */
const OUTCOME_TIMEOUT_MS = 30_000;

const CONTENT_TYPES = {
  '.html': 'text/html; charset=utf-8',
  '.js': 'text/javascript; charset=utf-8',
  '.wasm': 'application/wasm',
};

/**
 * Returns an HTML document with the given body. Its empty icon prevents a request for a favicon.
 *
 * @param {string[]} bodyParts
 */
export function makeHtml(...bodyParts) {
  const head = '<meta charset="utf-8"><title>test</title><link rel="icon" href="data:,">';
  return `<!doctype html>${head}<body>${bodyParts.join('')}`;
}

/**
 * Serves the files of a directory until the test ends, and returns the server's origin.
 *
 * @param {import('node:test').TestContext} t
 * @param {string} dir
 * @param {{ contentSecurityPolicy?: string }} [options]
 */
export async function serveDirectory(t, dir, { contentSecurityPolicy } = {}) {
  const server = createServer(async (request, response) => {
    const { pathname } = new URL(request.url ?? '/', 'http://localhost');
    const body = await readFile(join(dir, pathname)).catch(() => undefined);
    if (body === undefined) {
      response.writeHead(404).end();
      return;
    }
    const contentType = CONTENT_TYPES[extname(pathname)] ?? 'application/octet-stream';
    response.setHeader('Content-Type', contentType);
    if (contentSecurityPolicy) response.setHeader('Content-Security-Policy', contentSecurityPolicy);
    response.end(body);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(async () => {
    server.close();
    server.closeAllConnections();
    await once(server, 'close');
  });
  const { port } = /** @type {import('node:net').AddressInfo} */ (server.address());
  return `http://127.0.0.1:${port}`;
}

/**
 * Opens a page in a new browser context and waits for its `window.outcome`.
 *
 * @param {import('node:test').TestContext} t
 * @param {import('puppeteer-core').Browser} chromium
 * @param {string} url
 * @returns {Promise<{ outcome: any, messages: string[], page: import('puppeteer-core').Page }>}
 *   `messages` has the page's console output and uncaught errors.
 */
export async function openPage(t, chromium, url) {
  const context = await chromium.createBrowserContext();
  t.after(() => context.close());
  const page = await context.newPage();
  /** @type {string[]} */
  const messages = [];
  page.on('console', (message) => messages.push(`${message.type()}: ${message.text()}`));
  page.on('pageerror', (error) => messages.push(`pageerror: ${error}`));
  await page.goto(url);
  try {
    await page.waitForFunction('window.outcome !== undefined', { timeout: OUTCOME_TIMEOUT_MS });
    // This also works without 'unsafe-eval': DevTools is exempt from the Content-Security-Policy.
    return { outcome: await page.evaluate('window.outcome'), messages, page };
  } catch (error) {
    throw new Error(`Failed to get the outcome of ${url}\n${messages.join('\n')}`, {
      cause: error,
    });
  }
}

/**
 * Serves a directory and opens its index.html. See {@link serveDirectory} and {@link openPage}.
 *
 * @param {import('node:test').TestContext} t
 * @param {import('puppeteer-core').Browser} chromium
 * @param {string} dir
 * @param {{ contentSecurityPolicy?: string }} [options]
 */
export async function openIndexPage(t, chromium, dir, options) {
  const origin = await serveDirectory(t, dir, options);
  return openPage(t, chromium, `${origin}/index.html`);
}
