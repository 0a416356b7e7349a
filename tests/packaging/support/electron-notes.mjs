// Builds examples/electron-notes against the tarball, and starts it. If `ELECTRON` is the path of
// Electron's executable, that runs the whole app. Otherwise Chromium opens the renderer's page.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { cp, readFile } from 'node:fs/promises';
import { createServer, request as sendRequest } from 'node:http';
import { request as sendSecureRequest } from 'node:https';
import { basename, join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { pathToFileURL } from 'node:url';
import { launch } from 'puppeteer-core';
import { startChromium } from '../../browser/support/browsers.mjs';
import { createTempProject, readDependencyFile, REPO_DIR, runCommand } from './temp-projects.mjs';

export const { ELECTRON } = process.env;

const EXAMPLE_DIR = join(REPO_DIR, 'examples', 'electron-notes');

/** Makes the test fail if the app refuses to quit. */
const QUIT_TIMEOUT_MS = 60_000;

/** What CouchDB sends with the CORS settings in the example's README. */
const CORS_HEADERS = {
  'access-control-allow-origin': 'null',
  'access-control-allow-credentials': 'true',
  'access-control-allow-headers': 'accept, authorization, content-type',
  'access-control-allow-methods': 'GET, PUT, POST, HEAD, DELETE',
};

/**
 * Builds a copy of the example with its own script, and returns its directory.
 *
 * @param {import('node:test').TestContext} t
 */
export async function buildApp(t) {
  const appDir = await createTempProject(t);
  const filter = (path) => !['dist', 'node_modules'].includes(basename(path));
  await cp(EXAMPLE_DIR, appDir, { recursive: true, filter });

  // The build uses the packages of the fixtures, which must be the ones that the example asks for.
  const { devDependencies } = JSON.parse(await readFile(join(appDir, 'package.json'), 'utf8'));
  for (const name of ['esbuild', 'events', 'pouchdb-browser']) {
    const { version } = JSON.parse(await readDependencyFile(`${name}/package.json`));
    assert.equal(devDependencies[name], version, name);
  }
  await runCommand('npm', ['run', 'build'], appDir);
  return appDir;
}

/** @typedef {{ appDir: string, profileDir: string }} Installation */

/** @param {Installation} installation */
export const electronArgs = ({ appDir, profileDir }) => [appDir, `--user-data-dir=${profileDir}`];

/** @param {Installation} installation */
async function startInElectron(installation) {
  const browser = await launch({
    executablePath: ELECTRON,
    args: [...electronArgs(installation), '--remote-debugging-port=0'],
    ignoreDefaultArgs: true,
    defaultViewport: null,
    dumpio: true,
  });
  const target = await browser.waitForTarget(
    (candidate) => candidate.type() === 'page' && candidate.url().startsWith('file:'),
  );
  const page = await target.page();
  await page.waitForFunction(`location.protocol === 'file:' && document.readyState === 'complete'`);
  return page;
}

/** @param {Installation} installation */
async function startInChromium({ appDir, profileDir }) {
  const browser = await startChromium({ userDataDir: profileDir });
  const page = await browser.newPage();
  await page.goto(pathToFileURL(join(appDir, 'renderer', 'index.html')).href);
  return page;
}

/** Starts the app, and returns its page. */
export const startApp = ELECTRON ? startInElectron : startInChromium;

/**
 * Quits the app, and waits for its process to exit.
 *
 * @param {import('puppeteer-core').Page} page
 */
export async function quitApp(page) {
  const browser = page.browser();
  if (!browser.connected) return;
  const session = await browser.target().createCDPSession();
  // Electron quits without a response. `browser.close()` would then kill it during the shutdown.
  session.send('Browser.close').catch(() => {});
  await once(browser.process(), 'exit', { signal: AbortSignal.timeout(QUIT_TIMEOUT_MS) });
}

/**
 * Starts a proxy for a database, which stops when the test ends. It replaces the server's CORS
 * headers, so the server needs no settings. Electron gets none, because it must not need them.
 *
 * @param {import('node:test').TestContext} t
 * @param {string} databaseUrl
 */
export async function startProxy(t, databaseUrl) {
  const database = new URL(databaseUrl);
  const send = database.protocol === 'https:' ? sendSecureRequest : sendRequest;
  const corsHeaders = ELECTRON ? {} : CORS_HEADERS;
  /** @type {string[]} */
  const requestedPaths = [];
  let isOnline = true;
  /** @type {{ pattern: RegExp, released: Promise<void> } | undefined} */
  let held;
  /** @type {(request: import('node:http').IncomingMessage) => number | false} */
  let errorStatusOf = () => false;

  /**
   * @param {import('node:http').IncomingMessage} request
   * @param {import('node:http').ServerResponse} response
   */
  async function forward(request, response) {
    const { method, url: path } = request;
    requestedPaths.push(path);
    if (!isOnline) throw new Error('offline');
    if (method === 'OPTIONS') {
      response.writeHead(204, corsHeaders).end();
      return;
    }
    const errorStatus = errorStatusOf(request);
    if (errorStatus) {
      await once(request.resume(), 'end');
      response.writeHead(errorStatus, { ...corsHeaders, 'content-type': 'text/html' });
      response.end(`<html><h1>${errorStatus}</h1></html>`);
      return;
    }
    if (held?.pattern.test(path)) await held.released;
    // Forwarding a request that was aborted meanwhile would leave its connection open for ever.
    if (request.socket.destroyed) return;
    const { origin, ...headers } = request.headers;
    headers.host = database.host;
    const upstream = send(database.origin, { method, path, headers });
    upstream.on('error', () => response.destroy());
    response.on('close', () => upstream.destroy());
    request.pipe(upstream);
    const [upstreamResponse] = await once(upstream, 'response');
    response.writeHead(upstreamResponse.statusCode, {
      ...upstreamResponse.headers,
      ...corsHeaders,
    });
    await pipeline(upstreamResponse, response);
  }

  const server = createServer((request, response) => {
    forward(request, response).catch(() => response.destroy());
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => {
    server.close();
    server.closeAllConnections();
  });
  const { port } = /** @type {import('node:net').AddressInfo} */ (server.address());
  return {
    url: `http://127.0.0.1:${port}${database.pathname}`,
    requestedPaths,
    /**
     * Delays the requests whose paths match, until the returned function is called.
     *
     * @param {RegExp} pattern
     */
    hold(pattern) {
      let release = () => {};
      const released = new Promise((resolve) => {
        release = () => resolve(undefined);
      });
      held = { pattern, released };
      return release;
    },
    /**
     * Responds with a page of HTML, as nginx does, to the requests for which there is a status.
     *
     * @param {typeof errorStatusOf} statusOf
     */
    sendErrorPages(statusOf) {
      errorStatusOf = statusOf;
    },
    goOffline() {
      isOnline = false;
      server.closeAllConnections();
    },
    goOnline() {
      isOnline = true;
    },
  };
}
