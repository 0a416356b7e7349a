// The server side of the benchmark: a server, a latency proxy in front of it, and temporary
// databases. The server is CouchDB if one is available, and the embedded server otherwise. Setup
// and verification requests bypass the proxy.
import {
  basicAuthorization,
  CouchDBUnavailableError,
  startCouchDB,
} from '../../scripts/lib/couchdb.mjs';
import { startLatencyProxy } from '../demo/latency-proxy.mjs';
import { startServer } from '../demo/server.mjs';
import { CliError, ExitCode } from '../doctor/lib/errors.js';
import { getLeafRevs } from './workload.mjs';

// Size of a `_bulk_docs` request when seeding a database. This is far below CouchDB's limits.
const SEED_BATCH_BYTES = 8e6;
const SEED_BATCH_DOCS = 1000;

/** The server is unavailable, is misconfigured, or rejected a setup request. */
export class EnvironmentError extends CliError {
  /** @param {string} message */
  constructor(message) {
    super(message, ExitCode.USAGE);
  }
}

export class Environment {
  #server;
  #url;
  #proxy;
  #serverName = 'embedded server';
  #nextDatabaseNumber = 1;
  /** @type {Set<string>} */
  #databases = new Set();
  /**
   * Names of the seeded databases, by cache key.
   *
   * @type {Map<string, string>}
   */
  #seededDatabases = new Map();

  /**
   * Starts or connects to the server, and starts the proxy.
   *
   * @param {{ requireCouchDB?: boolean }} [options]
   */
  static async start({ requireCouchDB = false } = {}) {
    const couchdb = await startCouchDB().catch((error) => {
      if (requireCouchDB || !(error instanceof CouchDBUnavailableError)) {
        throw new EnvironmentError(error.message);
      }
      console.error(`${error.message}\nUsing the embedded server instead, which is slower.\n`);
      return undefined;
    });
    const server = couchdb ?? (await startServer({ user: 'bench', password: 'bench' }));
    const { protocol, hostname, port } = new URL(server.url);
    if (protocol !== 'http:') {
      throw new EnvironmentError('COUCH_URL must use http: the latency proxy does not support TLS');
    }
    const proxy = await startLatencyProxy({ host: hostname, port: Number(port || 80) });
    const environment = new Environment(server, proxy);
    try {
      const { version } = await environment.request('GET', '/');
      if (couchdb) environment.#serverName = `CouchDB ${version}`;
      return environment;
    } catch (error) {
      await environment.close();
      throw error;
    }
  }

  /**
   * Use {@link Environment.start} instead.
   *
   * @param {{ url: string, getCpuMs?: () => Promise<number>, stop: () => Promise<void> }} server
   * @param {import('../demo/latency-proxy.mjs').LatencyProxy} proxy
   */
  constructor(server, proxy) {
    this.#server = server;
    this.#url = new URL(server.url);
    this.#proxy = proxy;
  }

  /** The server's name for reports, such as "CouchDB 3.3.1". */
  get serverName() {
    return this.#serverName;
  }

  get proxy() {
    return this.#proxy;
  }

  /** Returns the CPU time that the embedded server has used, or `undefined` for CouchDB. */
  async getServerCpuMs() {
    return this.#server.getCpuMs?.();
  }

  /**
   * Sends a request directly to the server and returns the parsed response.
   *
   * @param {string} method
   * @param {string} path
   * @param {string | ReadableStream} [body]
   * @param {string} [contentType]
   * @throws {EnvironmentError} On a network error or an HTTP error status.
   */
  async request(method, path, body, contentType = 'application/json') {
    const headers = { 'content-type': contentType };
    if (this.#url.username) headers.authorization = basicAuthorization(this.#url);
    // Node requires `duplex` for a streamed body.
    const init = { method, headers, body, duplex: 'half' };
    const response = await fetch(this.#url.origin + path, init).catch((error) => {
      const reason = error.cause?.code ?? error.message;
      throw new EnvironmentError(`no response from ${this.#url.host}: ${reason}`);
    });
    const text = await response.text();
    if (!response.ok) {
      throw new EnvironmentError(
        `${method} ${path} failed with ${response.status}: ${text.trim()}`,
      );
    }
    return text ? JSON.parse(text) : {};
  }

  /** Creates an empty database and returns its name. */
  async createDatabase() {
    const name = `fast-sync-bench-${process.pid}-${this.#nextDatabaseNumber++}`;
    await this.request('PUT', `/${name}`);
    this.#databases.add(name);
    return name;
  }

  /**
   * Returns the name of a database that contains `leaves`. It is created on the first call with
   * each key, and reused afterwards.
   *
   * @param {string} cacheKey
   * @param {object[]} leaves
   */
  async getSeededDatabase(cacheKey, leaves) {
    if (!this.#seededDatabases.has(cacheKey)) {
      const name = await this.createDatabase();
      await this.#seed(name, leaves);
      this.#seededDatabases.set(cacheKey, name);
    }
    return this.#seededDatabases.get(cacheKey);
  }

  /** @param {string} name */
  async deleteDatabase(name) {
    this.#databases.delete(name);
    await this.request('DELETE', `/${name}`);
  }

  /** @param {string} name */
  async readLeafRevs(name) {
    return getLeafRevs(await this.request('GET', `/${name}/_changes?style=all_docs`));
  }

  /**
   * Returns a database's URL, including credentials.
   *
   * @param {string} name
   * @param {{ useProxy: boolean }} options
   */
  getDatabaseUrl(name, { useProxy }) {
    const url = new URL(this.#url);
    if (useProxy) url.host = `127.0.0.1:${this.#proxy.port}`;
    url.pathname = `/${name}`;
    return url.href;
  }

  /** Throws unless the server allows cross-origin requests with credentials, as PouchDB sends. */
  async checkCors() {
    const { headers } = await fetch(this.#url.origin, {
      method: 'OPTIONS',
      headers: {
        origin: 'http://127.0.0.1:1',
        'access-control-request-method': 'GET',
        'access-control-request-headers': 'authorization',
      },
    });
    const allowsOrigin = Boolean(headers.get('access-control-allow-origin'));
    const allowsCredentials = headers.get('access-control-allow-credentials') === 'true';
    if (!allowsOrigin || !allowsCredentials) {
      throw new EnvironmentError(
        'Chromium needs CORS enabled on the server: [chttpd] enable_cors = true, ' +
          '[cors] origins = *, credentials = true, ' +
          'headers = accept, authorization, content-type, origin, referer',
      );
    }
  }

  /** Deletes the temporary databases, and stops the proxy and any server that was started. */
  async close() {
    for (const name of this.#databases) await this.deleteDatabase(name).catch(() => {});
    await this.#proxy.stop();
    await this.#server.stop();
  }

  /**
   * @param {string} name
   * @param {object[]} leaves
   */
  async #seed(name, leaves) {
    /** @type {string[]} */
    let batch = [];
    let batchBytes = 0;
    const flush = async () => {
      const body = `{"new_edits":false,"docs":[${batch.join()}]}`;
      const results = await this.request('POST', `/${name}/_bulk_docs`, body);
      const failure = results.find(({ error }) => error);
      if (failure) {
        throw new EnvironmentError(`the server rejected a document: ${JSON.stringify(failure)}`);
      }
      batch = [];
      batchBytes = 0;
    };
    for (const leaf of leaves) {
      const json = JSON.stringify(leaf);
      batch.push(json);
      batchBytes += json.length;
      if (batchBytes > SEED_BATCH_BYTES || batch.length === SEED_BATCH_DOCS) await flush();
    }
    if (batch.length > 0) await flush();
  }
}
