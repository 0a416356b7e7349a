// The benchmark's CouchDB and its temporary databases. These requests are never timed.
import { randomUUID } from 'node:crypto';
import pMap from 'p-map';
import { basicAuthorization, createSecret, startCouchDB } from '../servers/couchdb.mjs';
import { CliError } from '../../scripts/lib/run.mjs';
import { getLeafRevs } from '../shared/snapshot.js';
import { createLeaves } from '../sample-data/datasets.mjs';

/** Larger requests are hardly faster. With two at once, the server need not wait for the next. */
const FAST_SEEDING = { batchDocs: 5000, concurrency: 2 };

/** CouchDB sorts the documents of a request by ID, so only small ones keep the feed in order. */
const ORDERED_SEEDING = { batchDocs: 20, concurrency: 1 };

export class Server {
  #couchdb;
  #url;
  #clientUrl;
  /** @type {Set<string>} */
  #databases = new Set();
  /** @type {Map<string, string>} The path and revision of a member's document, by database. */
  #members = new Map();

  /** Connects to the server at `COUCH_URL`, or starts one. */
  static async start() {
    const couchdb = await startCouchDB();
    if (!couchdb.url.startsWith('http:')) {
      throw new CliError('COUCH_URL must use http, because the proxy does not support TLS.');
    }
    return new Server(couchdb);
  }

  /**
   * @param {import('../servers/couchdb.mjs').CouchDB} couchdb
   * @param {string} [clientUrl] - The server's URL for the timed clients, with their credentials.
   */
  constructor(couchdb, clientUrl = couchdb.url) {
    this.#clientUrl = clientUrl;
    this.#couchdb = couchdb;
    this.#url = new URL(couchdb.url);
  }

  /**
   * Returns a database's URL for a client, including credentials.
   *
   * @param {string} name
   * @param {number} [proxyPort] - The port of a local proxy to go through.
   */
  getUrl(name, proxyPort) {
    const url = new URL(name, this.#clientUrl);
    if (proxyPort) url.host = `127.0.0.1:${proxyPort}`;
    return url.href;
  }

  /** @returns {Promise<string>} */
  async readVersion() {
    const { version } = await this.#request('GET', '');
    return version;
  }

  /**
   * Configures the server for the next run. A single node has nothing to configure.
   *
   * @param {import('./scenarios.mjs').Scenario} _scenario
   * @param {import('./scenarios.mjs').Row} _row
   */
  prepareRun(_scenario, _row) {}

  /**
   * @protected
   * @param {string} name
   */
  async createDatabase(name) {
    await this.#request('PUT', name);
  }

  /**
   * Creates an empty database, passes its name to `use`, and deletes it afterwards.
   *
   * @template T
   * @param {(name: string) => Promise<T>} use
   */
  async withDatabase(use) {
    const name = `fast-sync-bench-${randomUUID()}`;
    await this.createDatabase(name);
    this.#databases.add(name);
    try {
      return await use(name);
    } finally {
      await this.#deleteDatabase(name);
    }
  }

  /**
   * Creates a user who may write the database's documents, except for design documents. The user
   * is deleted with the database.
   *
   * @param {string} name
   * @returns {Promise<string>} The database's URL, with that user's credentials.
   */
  async addMember(name) {
    // CouchDB's official Docker image lacks this database at first.
    await this.#request('GET', '_users').catch(() => this.#request('PUT', '_users'));
    const user = { name, password: createSecret(), type: 'user', roles: [] };
    const path = `_users/org.couchdb.user:${name}`;
    const { rev } = await this.#request('PUT', path, user);
    this.#members.set(name, `${path}?rev=${rev}`);
    await this.#request('PUT', `${name}/_security`, { members: { names: [name] } });
    const url = new URL(this.getUrl(name));
    url.username = user.name;
    url.password = user.password;
    return url.href;
  }

  /**
   * @param {string} name
   * @param {import('./scenarios.mjs').Scenario} scenario
   */
  async seed(name, { dataset, docCount, group }) {
    const { batchDocs, concurrency } = group === 'lists' ? ORDERED_SEEDING : FAST_SEEDING;
    const batchCount = Math.ceil(docCount / batchDocs);
    const starts = Array.from({ length: batchCount }, (_, index) => index * batchDocs);
    const writeBatch = async (/** @type {number} */ start) => {
      const end = Math.min(start + batchDocs, docCount);
      await this.write(name, await createLeaves(dataset, start, end));
    };
    await pMap(starts, writeBatch, { concurrency });
  }

  /**
   * @param {string} name
   * @param {object[]} leaves
   */
  async write(name, leaves) {
    const body = { new_edits: false, docs: leaves };
    const results = await this.#request('POST', `${name}/_bulk_docs`, body);
    const failure = results.find(({ error }) => error);
    if (failure) throw new CliError(`The server rejected a document: ${JSON.stringify(failure)}`);
  }

  /**
   * @param {string} name
   * @returns {Promise<number>}
   */
  async countDocs(name) {
    const info = await this.#request('GET', name);
    return info.doc_count;
  }

  /** @param {string} name */
  async readLeafRevs(name) {
    // Computing a sequence for every row would take most of the time.
    const feed = await this.#request('GET', `${name}/_changes?style=all_docs&seq_interval=10000`);
    return getLeafRevs(feed);
  }

  /** Deletes the databases that are still in use, and stops the server if it was started here. */
  async close() {
    for (const name of this.#databases) await this.#deleteDatabase(name);
    await this.#couchdb.stop();
  }

  /** @param {string} name */
  async #deleteDatabase(name) {
    if (!this.#databases.delete(name)) return;
    await this.#request('DELETE', name);
    if (this.#members.has(name)) await this.#request('DELETE', this.#members.get(name));
  }

  /**
   * @param {string} method
   * @param {string} path
   * @param {object} [body]
   */
  async #request(method, path, body) {
    const response = await fetch(`${this.#url.origin}/${path}`, {
      method,
      headers: {
        accept: 'application/json',
        'content-type': 'application/json',
        authorization: basicAuthorization(this.#url),
      },
      body: body && JSON.stringify(body),
    });
    if (!response.ok) {
      throw new CliError(`${method} /${path} failed: ${response.status} ${await response.text()}`);
    }
    return response.json();
  }
}
