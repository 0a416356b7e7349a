// The embedded server: an in-memory, CouchDB-compatible server based on express-pouchdb. It runs in
// a child process, or standalone with `node tools/demo/server.mjs [PORT]`.
//
// The middleware here and in couch-routes.mjs makes it respond to replication requests as CouchDB
// does. These differences remain: sequences are numbers, `seq_interval` is ignored, attachments are
// sent as base64 in JSON, and all requests share one thread. At low latency, that thread is the
// bottleneck for a fast client.
import { createHash, randomBytes, timingSafeEqual } from 'node:crypto';
import { once } from 'node:events';
import { createRequire } from 'node:module';
import os from 'node:os';
import { fileURLToPath } from 'node:url';
import { serveParent, startChild } from '../shared/child-process.js';
import { createBulkGetHandler, createChangesHandler } from './couch-routes.mjs';

const require = createRequire(import.meta.url);

/** Node's default of 5 s would close connections between two polls of a live replication. */
const KEEP_ALIVE_TIMEOUT_MS = 65_000;

/**
 * @typedef {object} EmbeddedServer
 * @property {string} origin - Without credentials or a trailing slash.
 * @property {string} url - With credentials, if any, and a trailing slash.
 * @property {number} port
 * @property {() => Promise<number>} getCpuMs - Returns the CPU time that the server has used.
 * @property {() => Promise<void>} stop
 */

/**
 * Starts the server on a free port of 127.0.0.1. It exits when this process does.
 *
 * @param {{ user?: string, password?: string }} [credentials] - If omitted, no login is required.
 * @returns {Promise<EmbeddedServer>}
 */
export async function startServer({ user, password = '' } = {}) {
  const child = startChild(new URL(import.meta.url));
  const port = await child.call('listen', { user, password });
  const userInfo = user ? `${encodeURIComponent(user)}:${encodeURIComponent(password)}@` : '';
  return {
    origin: `http://127.0.0.1:${port}`,
    url: `http://${userInfo}127.0.0.1:${port}/`,
    port,
    getCpuMs: () => child.call('getCpuMs'),
    stop: child.stop,
  };
}

/**
 * Starts the server in the current process.
 *
 * @param {{ user?: string, password?: string, port?: number }} options
 * @returns {Promise<number>} The port.
 */
async function listen({ user, password, port = 0 }) {
  const express = require('express');
  const PouchDB = require('pouchdb')
    .plugin(require('pouchdb-adapter-memory'))
    .defaults({ adapter: 'memory' });
  const app = express();
  app.disable('x-powered-by');
  app.use(handleCors);
  if (user) app.use(requireBasicAuth(user, password));
  app.get('/_up', (_req, res) => res.json({ status: 'ok', seeds: {} }));

  const pouchApp = require('express-pouchdb')(PouchDB, {
    mode: 'minimumForPouchDB',
    overrideMode: {
      include: ['config-infrastructure', 'logging-infrastructure', 'validation'],
      // Compression costs more time than it saves here, and CouchDB does not compress JSON either.
      exclude: ['compression'],
    },
    inMemoryConfig: true,
    logPath: os.devNull,
  });
  // ETags would hash every response, and no client revalidates.
  pouchApp.set('etag', false);
  const parseJson = express.json({ limit: '256mb' });
  app.get('/', createServerInfoHandler(pouchApp.opts.mode));
  app.all('/:db/_changes', createChangesHandler(PouchDB, parseJson));
  app.post('/:db/_bulk_get', createBulkGetHandler(PouchDB, parseJson));
  app.use(pouchApp);

  const server = app.listen(port, '127.0.0.1');
  server.keepAliveTimeout = KEEP_ALIVE_TIMEOUT_MS;
  await once(server, 'listening');
  return /** @type {import('node:net').AddressInfo} */ (server.address()).port;
}

/**
 * Handles CORS like CouchDB with `enable_cors = true`, `origins = *` and `credentials = true`.
 *
 * @param {import('express').Request} req
 * @param {import('express').Response} res
 * @param {() => void} next
 */
function handleCors(req, res, next) {
  res.setHeader('Cache-Control', 'must-revalidate');
  const { origin } = req.headers;
  if (!origin) return next();
  res.setHeader('Access-Control-Allow-Origin', origin);
  res.setHeader('Access-Control-Allow-Credentials', 'true');
  res.setHeader(
    'Access-Control-Expose-Headers',
    'content-type, cache-control, accept-ranges, etag, server, x-couch-request-id',
  );
  res.setHeader('Vary', 'Origin');
  if (req.method !== 'OPTIONS') return next();
  // CouchDB allows only listed headers. A client that sends any other must fail here too.
  res.setHeader(
    'Access-Control-Allow-Headers',
    'accept, authorization, content-type, origin, referer',
  );
  res.setHeader('Access-Control-Allow-Methods', 'GET, PUT, POST, HEAD, DELETE');
  res.setHeader('Access-Control-Max-Age', '600');
  res.status(204).end();
}

/**
 * @param {string} user
 * @param {string} password
 * @returns {import('express').RequestHandler}
 */
function requireBasicAuth(user, password) {
  const sha256 = (/** @type {string} */ text) =>
    new Uint8Array(createHash('sha256').update(text).digest());
  const expectedHash = sha256(`${user}:${password}`);
  return (req, res, next) => {
    const [scheme, token = ''] = (req.headers.authorization ?? '').split(' ');
    const credentials =
      scheme.toLowerCase() === 'basic' ? Buffer.from(token, 'base64').toString() : '';
    if (req.path === '/_up' || timingSafeEqual(sha256(credentials), expectedHash)) return next();
    const reason = credentials
      ? 'Name or password is incorrect.'
      : 'You are not authorized to access this db.';
    res.status(401).json({ error: 'unauthorized', reason });
  };
}

/**
 * Handles `GET /`. Clients check its `couchdb` field before using CouchDB-specific features.
 *
 * @param {string} mode - The mode of express-pouchdb.
 * @returns {import('express').RequestHandler}
 */
function createServerInfoHandler(mode) {
  const { version } = require('express-pouchdb/package.json');
  const serverInfo = {
    couchdb: 'Welcome',
    version: '3.5.0',
    uuid: randomBytes(16).toString('hex'),
    features: [],
    vendor: { name: `express-pouchdb ${version}, ${mode}` },
  };
  return (_req, res) => res.json(serverInfo);
}

function getCpuMs() {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000;
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const isChildProcess = Boolean(process.send);
  if (isChildProcess) {
    // Ctrl-C reaches the whole process group. Keep running so that the parent can clean up first.
    process.on('SIGINT', () => {});
    serveParent({ listen, getCpuMs });
  } else {
    const port = await listen({ port: Number(process.argv[2] ?? 0) });
    console.log(`http://127.0.0.1:${port}/`);
  }
}
