// One run of an app on a device, from launch to kill. It has its own instances of PouchDB and of the
// plugin, so nothing but the local database survives a restart.

import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { Readable } from 'node:stream';
import { compileFunction } from 'node:vm';
import memory from 'pouchdb-adapter-memory';

const POUCHDB_PATH = createRequire(import.meta.url).resolve('pouchdb');
const nodeFetch = createRequire(POUCHDB_PATH)('node-fetch');

/** PouchDB listens for `destroyed` on every open database. */
const POUCHDB_OWN_LISTENERS = 1;

/** @type {Map<string, Function>} */
const compiledModules = new Map();

export class App {
  #config;
  #PouchDB;
  #isKilled = false;
  #writesFailUntil = 0;
  #fetchFailsUntil = 0;

  /**
   * @param {any} config an app of a scenario
   * @param {object} params
   * @param {string} params.databaseName
   * @param {string} params.pluginPath of the CommonJS build
   * @param {(doc: any) => void} params.onStore called with each replicated or `_local` document
   */
  constructor(config, { databaseName, pluginPath, onStore }) {
    this.#config = config;
    const fetch = (url, init) => (this.#isKilled ? new Promise(() => {}) : nodeFetch(url, init));
    this.#PouchDB = loadIsolated(
      POUCHDB_PATH,
      new Map([['node-fetch', { ...nodeFetch, default: fetch }]]),
    );
    this.#PouchDB.plugin(memory);
    /** The plugin's exports; undefined for stock. @readonly */
    this.plugin = config.replicator === 'builtin' ? undefined : loadIsolated(pluginPath);
    if (this.plugin) {
      const engine = config.replicator === 'no-wasm' ? { wasm: new Uint8Array(8) } : {};
      this.#PouchDB.plugin(this.plugin.with({ ...config.fastSync, ...engine }));
    }
    /** @readonly */
    this.db = new this.#PouchDB(databaseName, { adapter: 'memory' });
    // Stock adds a listener with every retry. For the plugin, `leakedListeners` is the exact check.
    this.db.setMaxListeners(0);
    this.#interceptWrites(onStore);
  }

  /** Whether its `fetch` makes the gateway's error pages look like an outage. */
  get hidesErrorPages() {
    return this.#config.fetch === 'throwing';
  }

  get isKilled() {
    return this.#isKilled;
  }

  /** Every running changes feed and replication listens for `destroyed`, so this is 0 once all have ended. */
  get leakedListeners() {
    return this.db.listenerCount('destroyed') - POUCHDB_OWN_LISTENERS;
  }

  /** @param {string} url @returns {any} what the app passes to `sync()`: the URL, or a handle with its `fetch` */
  remote(url) {
    if (!this.#config.fetch) return url;
    return new this.#PouchDB(url, { fetch: (input, init) => this.#fetch(input, init) });
  }

  /** Writes of replicated documents fail for a time, as on a full disk. @param {number} durationMs */
  failWrites(durationMs) {
    this.#writesFailUntil = Date.now() + durationMs;
  }

  /** The app's own `fetch`, if it has one, throws synchronously for a time. @param {number} durationMs */
  failFetch(durationMs) {
    this.#fetchFailsUntil = Date.now() + durationMs;
  }

  /** From now on, no write reaches the database and no request the network. */
  kill() {
    this.#isKilled = true;
  }

  /** @param {string} url @param {any} init */
  #fetch(url, init) {
    if (Date.now() < this.#fetchFailsUntil)
      throw new Error('The access token could not be refreshed');
    return this.#config.fetch === 'buffering'
      ? this.#fetchBuffered(url, init)
      : this.#fetchOrThrow(url, init);
  }

  /** Like a native HTTP bridge: it cannot be aborted, and resolves with the whole body. @param {string} url @param {any} init */
  async #fetchBuffered(url, init) {
    const response = await this.#PouchDB.fetch(url, { ...init, signal: undefined });
    const body = await response.buffer();
    return new nodeFetch.Response(Readable.from([body]), {
      status: response.status,
      headers: response.headers,
    });
  }

  /** Like a browser, which hides a proxy's page because it lacks CORS headers. @param {string} url @param {any} init */
  async #fetchOrThrow(url, init) {
    const response = await this.#PouchDB.fetch(url, init);
    if (!response.headers.get('content-type')?.startsWith('text/html')) return response;
    response.body.resume();
    throw new TypeError('Failed to fetch');
  }

  /** @param {(doc: any) => void} onStore */
  #interceptWrites(onStore) {
    const { db } = this;
    const { _bulkDocs: bulkDocs, _putLocal: putLocal, _removeLocal: removeLocal } = db;
    db._bulkDocs = (request, options, callback) =>
      this.#delayWrite(() => {
        const isReplicated = options.new_edits === false && !options.isUserEdit;
        if (isReplicated && Date.now() < this.#writesFailUntil) {
          callback(
            Object.assign(new Error('The quota has been exceeded'), {
              name: 'QuotaExceededError',
              status: 500,
            }),
          );
          return;
        }
        if (isReplicated) request.docs.forEach(onStore);
        bulkDocs.call(db, request, options, callback);
      });
    db._putLocal = (doc, ...rest) =>
      this.#delayWrite(() => {
        onStore(doc);
        putLocal.call(db, doc, ...rest);
      });
    db._removeLocal = (...args) => this.#delayWrite(() => removeLocal.apply(db, args));
  }

  /** @param {() => void} write */
  #delayWrite(write) {
    setTimeout(() => {
      if (!this.#isKilled) write();
    }, this.#config.writeMs);
  }
}

/**
 * Evaluates a CommonJS module and its relative imports anew, including those that it loads later.
 * Packages are shared.
 * @param {string} path
 * @param {Map<string, any>} [loaded] exports by path, and replacements by package name
 * @returns {any} its exports
 */
function loadIsolated(path, loaded = new Map()) {
  if (loaded.has(path)) return loaded.get(path);
  if (!compiledModules.has(path)) {
    compiledModules.set(
      path,
      compileFunction(readFileSync(path, 'utf8'), ['module', 'exports', 'require'], {
        filename: path,
      }),
    );
  }
  const sharedRequire = createRequire(path);
  const require = (/** @type {string} */ name) => {
    if (name.startsWith('.')) return loadIsolated(sharedRequire.resolve(name), loaded);
    return loaded.get(name) ?? sharedRequire(name);
  };
  const module = { exports: {} };
  compiledModules.get(path)(module, module.exports, require);
  loaded.set(path, module.exports);
  return module.exports;
}
