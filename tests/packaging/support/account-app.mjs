// The app of docs/login.md, and a gateway that serves it from the same origin as a real CouchDB. The
// server therefore needs no settings for CORS, cookies or couch_peruser.

import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { createServer, request as sendRequest } from 'node:http';
import { request as sendSecureRequest } from 'node:https';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { Examples } from './examples.mjs';
import { makeHtml } from './pages.mjs';
import { createTempProject } from './temp-projects.mjs';
import { buildWithVite } from './vite.mjs';

/** The modules of docs/login.md that other code can import. */
const MODULE_FILES = ['account', 'sync', 'logout', 'token', 'resend'].map(
  (name) => `src/${name}.ts`,
);

/** The path under which the gateway forwards requests to CouchDB. */
const SERVER_PATH = '/couch';

/**
 * Returns the files of docs/login.md by their paths, and the Vite configuration that they need.
 *
 * @param {Examples} login
 */
export async function extractAccountFiles(login) {
  const recipes = await Examples.load('docs/recipes.md');
  const files = [...MODULE_FILES, 'src/main.ts', 'index.html'].map((path) => [
    path,
    login
      .extract(` ${path}`)
      .replace("'https://couch.example.com'", `location.origin + '${SERVER_PATH}'`),
  ]);
  return { ...Object.fromEntries(files), 'vite.config.js': recipes.extract('// vite.config.js') };
}

/**
 * Builds the app as it is documented, and returns its directory.
 *
 * @param {import('node:test').TestContext} t
 */
export async function buildAccountApp(t) {
  const files = await extractAccountFiles(await Examples.load('docs/login.md'));
  return buildWithVite(await createTempProject(t, files));
}

/**
 * Builds an empty page whose `window.app` has the exports of the modules, and returns its directory.
 *
 * @param {import('node:test').TestContext} t
 */
export async function buildAccountModules(t) {
  const projectDir = await createTempProject(t, {
    ...(await extractAccountFiles(await Examples.load('docs/login.md'))),
    'app.js': `
      export { pendingUploads } from 'pouchdb-fast-sync';
      ${MODULE_FILES.map((path) => `export * from './${path}';`).join('\n')}`,
    'index.html': makeHtml(
      `<script type="module">import * as app from './app.js'; window.app = app;</script>`,
    ),
  });
  return buildWithVite(projectDir);
}

/**
 * A request is forwarded, loses its connection, gets a 401, or never gets a response.
 *
 * @typedef {'forward' | 'drop' | 'reject' | 'hold'} Action
 */

/**
 * @typedef {object} Gateway
 * @property {string} origin
 * @property {string[]} requests - The method and path of each request for CouchDB.
 * @property {(request: import('node:http').IncomingMessage) => Action} route - Decides what happens
 *   to a request, and may change its headers. Tests can replace it at any time.
 */

/**
 * Starts a gateway that stops when the test ends.
 *
 * @param {import('node:test').TestContext} t
 * @param {string} appDir
 * @param {string} databaseUrl - The database that the app sees as that of the user.
 * @param {string} userName
 * @returns {Promise<Gateway>}
 */
export async function startGateway(t, appDir, databaseUrl, userName) {
  const database = new URL(databaseUrl);
  const userDatabasePath = `/userdb-${Buffer.from(userName).toString('hex')}`;
  const send = database.protocol === 'https:' ? sendSecureRequest : sendRequest;
  /** @type {Gateway} */
  const gateway = { origin: '', requests: [], route: () => 'forward' };

  /**
   * @param {import('node:http').IncomingMessage} request
   * @param {import('node:http').ServerResponse} response
   */
  async function serveFile({ url = '' }, response) {
    const content = await readFile(join(appDir, url));
    response.setHeader('content-type', url.endsWith('.js') ? 'text/javascript' : 'text/html');
    response.end(content);
  }

  /**
   * @param {import('node:http').IncomingMessage} request
   * @param {import('node:http').ServerResponse} response
   */
  async function serveCouchDB(request, response) {
    const path = request.url.slice(SERVER_PATH.length);
    gateway.requests.push(`${request.method} ${path}`);
    const action = gateway.route(request);
    if (action === 'hold') return;
    if (action === 'drop') {
      response.destroy();
      return;
    }
    if (action === 'reject') {
      response.writeHead(401, { 'content-type': 'application/json' });
      response.end(JSON.stringify({ error: 'unauthorized', reason: 'The token has expired.' }));
      return;
    }
    const upstream = send(database.origin, {
      method: request.method,
      path: path.replace(userDatabasePath, database.pathname),
      headers: { ...request.headers, host: database.host },
    });
    upstream.on('error', () => response.destroy());
    response.on('close', () => upstream.destroy());
    request.pipe(upstream);
    const [upstreamResponse] = await once(upstream, 'response');
    response.writeHead(upstreamResponse.statusCode, upstreamResponse.headers);
    await pipeline(upstreamResponse, response);
  }

  const server = createServer((request, response) => {
    const serve = request.url.startsWith(SERVER_PATH) ? serveCouchDB : serveFile;
    serve(request, response).catch(() => response.destroy());
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => {
    server.close();
    server.closeAllConnections();
  });
  const { port } = /** @type {import('node:net').AddressInfo} */ (server.address());
  gateway.origin = `http://127.0.0.1:${port}`;
  return gateway;
}
