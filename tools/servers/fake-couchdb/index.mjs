// An in-process fake of CouchDB 3.5.2 for tests. Tests can inspect its databases and its request
// log, add latency, and inject faults. tests/js/support/fake-couchdb.test.mjs compares its
// responses with recordings of a real server.

import { once } from 'node:events';
import { createServer } from 'node:http';
import { randomBytes, randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { Auth } from './auth.mjs';
import { DEFAULT_CORS, getCorsHeaders, handlePreflight } from './cors.mjs';
import { Database } from './database.mjs';
import { CouchError, tooLarge } from './errors.mjs';
import { FaultInjector } from './faults.mjs';
import { decodeBody, parseRequestUrl, readBody, Request, sendResponse } from './http.mjs';
import { RequestLog } from './request-log.mjs';
import { routeRequest } from './router.mjs';

export * as faults from './faults.mjs';
export { StaleNode, STALENESS_KINDS } from './stale-node.mjs';

/** @import { IncomingMessage, ServerResponse } from 'node:http' */
/** @import { AddressInfo, Socket } from 'node:net' */
/** @import { Users } from './auth.mjs' */
/** @import { CorsConfig } from './cors.mjs' */
/** @import { FakeResponse } from './http.mjs' */
/** @import { LogEntry } from './request-log.mjs' */

/**
 * @typedef {object} FakeCouchDBOptions
 * @property {number} [roundTripMs] Round-trip time in milliseconds, added to every request.
 * @property {number} [idleTimeout] Milliseconds after which an idle connection is closed. The
 *   default, 0, keeps it open.
 * @property {boolean} [keepAlive] If false, each connection serves only one request.
 * @property {string} [version] The version that the server reports.
 * @property {string} [uuid] The UUID that the server reports. Default: random.
 * @property {CorsConfig | boolean} [cors] By default, every origin is allowed.
 * @property {Users | null} [users] Without users, every request has admin rights.
 * @property {number} [q] The number of shards of a new database. Default: 2.
 * @property {{ maxDocumentSize?: number, maxRequestSize?: number }} [limits] In bytes.
 */

/**
 * @typedef {object} Connection
 * @property {number} id Connections are numbered from 1, in the order in which they were opened.
 * @property {NodeJS.Timeout} [idleTimer]
 */

const HOST = '127.0.0.1';

/** `[couchdb] max_document_size` and `[chttpd] max_http_request_size` in CouchDB 3.5, in bytes. */
const DEFAULT_LIMITS = { maxDocumentSize: 8_000_000, maxRequestSize: 4_294_967_296 };

/** The time between attempts to listen on a port that is in use. */
const LISTEN_RETRY_DELAY_MS = 20;

/** Bounds `recentPorts`. It is far below the number of ephemeral ports on any system. */
const MAX_RECENT_PORTS = 4_000;

/**
 * The ports of earlier servers in this process. They are not reused, because clients cache
 * information about a URL and may still send requests to it.
 *
 * @type {Set<number>}
 */
const recentPorts = new Set();

/**
 * Starts a fake server on a free loopback port. The caller must call `stop()`.
 *
 * @param {FakeCouchDBOptions} [options]
 * @returns {Promise<FakeCouchDB>}
 */
export async function startFakeCouchDB(options = {}) {
  const couch = new FakeCouchDB(options);
  await couch.listen();
  if (recentPorts.has(couch.port)) {
    await couch.stop();
    return startFakeCouchDB(options);
  }
  if (recentPorts.size === MAX_RECENT_PORTS) recentPorts.clear();
  recentPorts.add(couch.port);
  return couch;
}

/** The fake server. Tests may change its public fields while it runs. */
export class FakeCouchDB {
  /** @type {Map<string, Database>} */
  databases = new Map();
  faults = new FaultInjector();

  #server;
  #port = 0;
  #shardCount;
  #requestLog = new RequestLog();
  /** @type {Map<Socket, Connection>} */
  #connections = new Map();
  #lastConnectionId = 0;

  /** @param {FakeCouchDBOptions} options */
  constructor(options) {
    this.roundTripMs = options.roundTripMs ?? 0;
    this.idleTimeout = options.idleTimeout ?? 0;
    this.keepAlive = options.keepAlive ?? true;
    this.version = options.version ?? '3.5.2-ad30249';
    this.uuid = options.uuid ?? randomBytes(16).toString('hex');
    const corsOverrides = typeof options.cors === 'object' ? options.cors : {};
    this.cors = options.cors === false ? null : { ...DEFAULT_CORS, ...corsOverrides };
    this.auth = new Auth(options.users ?? null);
    this.limits = { ...DEFAULT_LIMITS, ...options.limits };
    this.#shardCount = options.q ?? 2;
    this.#server = createServer({ keepAliveTimeout: 0, requestTimeout: 0 }, (req, res) =>
      this.serve(req, res),
    );
    this.#server.on('connection', (socket) => this.#trackConnection(socket));
  }

  get port() {
    return this.#port;
  }

  get url() {
    return `http://${HOST}:${this.#port}`;
  }

  /** One entry per request, in order of arrival. */
  get log() {
    return this.#requestLog.entries;
  }

  /** The number of CORS preflight requests in the log. */
  get preflightCount() {
    return this.log.filter((entry) => entry.preflight).length;
  }

  /**
   * Returns the URL of a database.
   *
   * @param {string} name
   * @param {{ user?: string }} [options] With `user`, the URL includes that user's credentials.
   */
  dbUrl(name, { user } = {}) {
    const path = `/${encodeURIComponent(name)}`;
    if (user === undefined) return this.url + path;
    const account = this.auth.users?.[user];
    const password = typeof account === 'string' ? account : (account?.password ?? '');
    const credentials = `${encodeURIComponent(user)}:${encodeURIComponent(password)}`;
    return `http://${credentials}@${HOST}:${this.#port}${path}`;
  }

  /**
   * Returns a database, and creates it if it does not exist.
   *
   * @param {string} name
   */
  db(name) {
    let db = this.databases.get(name);
    if (!db) {
      db = new Database(name, { q: this.#shardCount, limits: this.limits });
      this.databases.set(name, db);
    }
    return db;
  }

  /**
   * Returns the matching log entries, excluding CORS preflights.
   *
   * @param {RegExp} [pattern] Tested against `METHOD /path?query`. Default: all requests.
   */
  findRequests(pattern) {
    return this.#requestLog.findRequests(pattern);
  }

  /**
   * Counts the matching requests, excluding CORS preflights.
   *
   * @param {RegExp} [pattern] As in {@link findRequests}.
   */
  countRequests(pattern) {
    return this.findRequests(pattern).length;
  }

  /**
   * Returns the highest number of matching requests that were in flight at the same time.
   *
   * @param {RegExp} [pattern] As in {@link findRequests}.
   */
  peakConcurrency(pattern) {
    return this.#requestLog.peakConcurrency(pattern);
  }

  clearLog() {
    this.log.length = 0;
  }

  /** Starts listening on a free loopback port. */
  async listen() {
    await once(this.#server.listen(0, HOST), 'listening');
    this.#port = /** @type {AddressInfo} */ (this.#server.address()).port;
  }

  /** Closes the connections that have no request in flight. */
  closeIdleConnections() {
    this.#server.closeIdleConnections();
  }

  /** Simulates an outage: closes all connections and refuses new ones. */
  goOffline() {
    this.#server.close();
    this.#server.closeAllConnections();
  }

  /** Ends an outage by listening on the same port again. */
  async goOnline() {
    while (!this.#server.listening) {
      this.#server.listen(this.#port, HOST);
      // The operating system may have assigned the port to an outgoing connection in the meantime.
      await once(this.#server, 'listening').catch(() => sleep(LISTEN_RETRY_DELAY_MS));
    }
  }

  /** Ends all changes feeds, closes all connections and stops listening. */
  async stop() {
    for (const db of this.databases.values()) db.destroy();
    const closed = new Promise((resolve) => this.#server.close(resolve));
    this.#server.closeAllConnections();
    await closed;
  }

  /**
   * Serves one HTTP request, with logging, latency and faults. It can also be used as the request
   * listener of another HTTP server.
   *
   * @param {IncomingMessage} req
   * @param {ServerResponse} res
   */
  async serve(req, res) {
    const { socket } = req;
    const connection = this.#connections.get(socket) ?? { id: 0 };
    clearTimeout(connection.idleTimer);
    res.shouldKeepAlive &&= this.keepAlive;
    const controller = new AbortController();
    const { signal } = controller;
    // Passing a reason avoids the cost of creating a DOMException for every request.
    res.on('close', () => controller.abort('closed'));
    const entry = this.#requestLog.recordStart({
      method: req.method,
      url: req.url,
      ...parseRequestUrl(req.url),
      headers: req.headers,
      connection: connection.id,
      start: performance.now(),
      preflight: req.method === 'OPTIONS' && 'access-control-request-method' in req.headers,
    });
    try {
      const body = await readBody(req, this.limits.maxRequestSize);
      entry.bytesIn = body?.length ?? 0;
      await this.#waitOneWayLatency();
      const response = await this.#handleWithFaults(req, body, entry, signal);
      await sendResponse(res, this.#addStandardHeaders(req, response), {
        entry,
        signal,
        waitOneWayLatency: () => this.#waitOneWayLatency(),
      });
    } catch (error) {
      const hasClientDisconnected = signal.aborted || error?.code === 'ECONNRESET';
      if (!hasClientDisconnected) logInternalError(entry, error);
      res.destroy();
    } finally {
      this.#requestLog.recordEnd(entry);
      this.#startIdleTimer(socket, connection);
    }
  }

  /**
   * Authenticates and routes a request, and converts errors to responses. Tests may wrap this
   * method to alter requests.
   *
   * @param {Request} request
   * @param {boolean} isTooLarge Whether the body exceeded `limits.maxRequestSize`.
   * @param {LogEntry} entry
   * @returns {Promise<FakeResponse>}
   */
  async handle(request, isTooLarge, entry) {
    try {
      if (isTooLarge) throw tooLarge();
      const [name] = request.segments;
      const requested = this.databases.get(name);
      await requested?.onRequest?.(entry, requested);
      request.user = this.auth.authenticate(request.headers);
      // `onRequest` may have replaced the database.
      const db = this.databases.get(name);
      const route = (/** @type {Database} */ replica) => routeRequest(this, request, replica);
      return db?.staleNode ? db.staleNode.handle(request, entry, route) : route(db);
    } catch (error) {
      if (!(error instanceof CouchError)) {
        // This is probably a bug in the fake. Respond as CouchDB does after a crash.
        logInternalError(entry, error);
        return {
          status: 500,
          headers: {},
          body: { error: 'unknown_error', reason: String(error), ref: 0 },
        };
      }
      // CouchDB closes the connection if it fails without having read the request body.
      const close = error.status === 413 || request.hasUnreadBody;
      return { status: error.status, headers: error.headers, body: error.toJSON(), close };
    }
  }

  /**
   * @param {IncomingMessage} req
   * @param {Buffer | null} body `null` if it exceeded `limits.maxRequestSize`.
   * @param {LogEntry} entry
   * @param {AbortSignal} signal Aborted when the client disconnects.
   * @returns {Promise<FakeResponse>}
   */
  async #handleWithFaults(req, body, entry, signal) {
    if (req.method === 'OPTIONS') {
      const preflightResponse = handlePreflight(this.cors, req.headers);
      if (preflightResponse) return preflightResponse;
    }
    if (body && /json/.test(req.headers['content-type'] ?? '')) {
      try {
        entry.bodyJSON = JSON.parse(decodeBody(body, req.headers).toString());
      } catch {
        // The body is empty or not valid JSON, so it is not logged.
      }
    }
    const action = this.faults.selectAction(entry);
    if (action) entry.fault = action.name;
    const injectedResponse = await action?.before?.(entry, signal);
    if (injectedResponse) return injectedResponse;
    const request = new Request(req, body ?? Buffer.alloc(0), this.url);
    const response = await this.handle(request, body === null, entry);
    return action?.after?.(response, entry) ?? response;
  }

  /**
   * @param {IncomingMessage} req
   * @param {FakeResponse} response Its own headers take precedence.
   * @returns {FakeResponse}
   */
  #addStandardHeaders(req, response) {
    const headers = {
      Server: `CouchDB/${this.version} (Erlang OTP/27)`,
      'X-Couch-Request-ID': randomUUID().slice(-10),
    };
    if (response.status !== 204) {
      const contentType = response.headers['Content-Type'] ?? 'application/json';
      headers['Content-Type'] = contentType;
      Object.assign(headers, getCorsHeaders(this.cors, req.headers));
      if (contentType === 'application/json') {
        headers['Cache-Control'] = 'must-revalidate';
        headers['X-CouchDB-Body-Time'] = '0';
      }
    }
    return { ...response, headers: { ...headers, ...response.headers } };
  }

  async #waitOneWayLatency() {
    if (this.roundTripMs > 0) await sleep(this.roundTripMs / 2);
  }

  /** @param {Socket} socket */
  #trackConnection(socket) {
    this.#lastConnectionId += 1;
    this.#connections.set(socket, {
      id: this.#lastConnectionId,
    });
    socket.setNoDelay(true);
    socket.on('close', () => {
      clearTimeout(this.#connections.get(socket)?.idleTimer);
      this.#connections.delete(socket);
    });
    socket.on('error', () => {});
  }

  /**
   * @param {Socket} socket
   * @param {Connection} connection
   */
  #startIdleTimer(socket, connection) {
    if (this.idleTimeout <= 0 || socket.destroyed) return;
    connection.idleTimer = setTimeout(() => {
      // The test may have disabled the timeout since the timer was started.
      if (this.idleTimeout > 0) socket.destroy();
    }, this.idleTimeout).unref();
  }
}

/**
 * @param {LogEntry} entry
 * @param {unknown} error
 */
function logInternalError({ method, url }, error) {
  console.error('fake CouchDB failed on', method, url, error);
}
