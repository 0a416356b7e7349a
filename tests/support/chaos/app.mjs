// One run of an app on a device, from launch to kill. It has its own instances of PouchDB and of
// the plugin, so nothing but the local database survives a restart.

import { hash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { finished, Readable } from 'node:stream';
import { compileFunction } from 'node:vm';
import memory from 'pouchdb-adapter-memory';
import { createBrowserFetch, createBrowserGlobals, useBlobAttachments } from './browser.mjs';
import { REQUEST_ID_HEADER, SENT_AT_HEADER } from './network.mjs';

const POUCHDB_PATH = createRequire(import.meta.url).resolve('pouchdb');
const BROWSER_POUCHDB_PATH = createRequire(POUCHDB_PATH).resolve('./index-browser.js');
const nodeFetch = createRequire(POUCHDB_PATH)('node-fetch');

/** PouchDB listens for `destroyed` on every open database. */
const BASELINE_LISTENER_COUNT = 1;

/** The methods with which PouchDB reads and writes a local database. */
const ADAPTER_METHODS = [
  '_allDocs',
  '_bulkDocs',
  '_changes',
  '_get',
  '_getAttachment',
  '_getLocal',
  '_getRevisionTree',
  '_info',
  '_putLocal',
];

/**
 * Receives what the apps of one device do.
 *
 * @typedef {import('node:events').EventEmitter<{
 *   request: [url: string, response: Promise<any>, signal?: AbortSignal],
 *   replicatedWrite: [docs: any[]],
 *   written: [docs: any[], isReplicated: boolean],
 *   localOperation: [],
 * }>} AppEvents `replicatedWrite` is emitted when a replicator calls the adapter, and `written` when
 *   any write has finished. A `localOperation` is a call of the adapter, or a row of its feed.
 */

/** @type {Map<string, Function>} */
const compiledModules = new Map();

export class App {
  #config;
  #PouchDB;
  #wrapper;
  #events;
  #document = new EventTarget();
  #isKilled = false;
  #writesFailUntil = 0;
  #fetchFailsUntil = 0;
  #requestCount = 0;
  /** @type {Set<string>} */
  #idsAwaitingBody = new Set();

  /**
   * @param {any} config An element of a scenario's `apps`.
   * @param {object} params
   * @param {string} params.databaseName
   * @param {string} params.pluginPath The path of the CommonJS build.
   * @param {import('./wrappers.mjs').Wrapper} [params.wrapper]
   * @param {(doc: any) => void} params.onStore Called before a replicated or `_local` document is
   *   stored.
   * @param {AppEvents} [params.events]
   * @param {(line: string) => void} params.log
   */
  constructor(config, { databaseName, pluginPath, wrapper, onStore, events, log }) {
    this.#events = events;
    this.#wrapper = wrapper;
    this.#config = config;
    const globals = config.isBrowser ? this.#createBrowserGlobals(log) : {};
    this.#PouchDB = config.isBrowser
      ? loadIsolated(BROWSER_POUCHDB_PATH, globals)
      : this.#loadNodePouchDB();
    this.#PouchDB.plugin(memory);
    const plugin = config.replicator === 'builtin' ? undefined : loadIsolated(pluginPath, globals);
    if (plugin) {
      const wasmOptions = config.replicator === 'withoutWasm' ? { wasm: new Uint8Array(8) } : {};
      this.#PouchDB.plugin(plugin.with({ ...config.fastSync, ...wasmOptions }));
    }
    /**
     * The plugin's exports, or `undefined` if the app uses the built-in replicator, as it may in an
     * outdated browser.
     *
     * @readonly
     */
    this.plugin = config.isOutdated ? undefined : plugin;
    wrapper?.wrapConstructor(this.#PouchDB);
    /** @readonly */
    this.db = new this.#PouchDB(databaseName, {
      adapter: 'memory',
      auto_compaction: config.autoCompaction,
    });
    // Disable Node's warning, because the built-in replicator leaks a listener on every retry.
    // Leaks in the plugin are detected with `leakedListeners`.
    this.db.setMaxListeners(0);
    if (config.isBrowser) useBlobAttachments(this.db);
    this.#interceptWrites(onStore);
    this.#reportLocalOperations();
    wrapper?.wrapLocal(this.db);
  }

  get config() {
    return this.#config;
  }

  /** Follows from the scenario, so a plugin that takes that route without need is not excused. */
  get usesPlainRoute() {
    if (!this.plugin) return false;
    return this.#config.replicator === 'withoutWasm' || Boolean(this.#wrapper?.needsPlainRoute);
  }

  /** Whether the app's `fetch` makes the gateway's error pages look like an outage. */
  get hidesErrorPages() {
    return this.#config.fetch === 'throwing';
  }

  /** Whether the app's `fetch` closes a request that is aborted. */
  get canAbort() {
    return this.#config.fetch !== 'buffering';
  }

  /** Whether `filesLast` can have an effect. The engine may be able to use a wrapped adapter. */
  get mayDeferFiles() {
    const { fastSync, replicator } = this.#config;
    return Boolean(this.plugin && fastSync?.filesLast) && replicator !== 'withoutWasm';
  }

  /** Whether it must have one. */
  get defersFiles() {
    return this.mayDeferFiles && !this.usesPlainRoute;
  }

  get isKilled() {
    return this.#isKilled;
  }

  /**
   * The number of changes feeds and replications that are still running. Each of them listens for
   * `destroyed`.
   */
  get leakedListeners() {
    return this.db.listenerCount('destroyed') - BASELINE_LISTENER_COUNT;
  }

  /**
   * Returns whether node-fetch has reported neither the end of a response's body nor an error.
   *
   * @param {{ headers: import('node:http').IncomingHttpHeaders }} request
   */
  awaitsBodyOf({ headers }) {
    return this.#idsAwaitingBody.has(String(headers[REQUEST_ID_HEADER]));
  }

  /**
   * Returns what the app passes to `sync()`: the URL, or a PouchDB instance with a custom `fetch`
   * or a wrapper.
   *
   * @param {string} url
   * @returns {any}
   */
  remote(url) {
    if (!this.#config.fetch && !this.#wrapper?.needsRemoteInstance) return url;
    const fetch = this.#config.fetch && ((input, init) => this.#fetch(input, init));
    const remote = new this.#PouchDB(url, { fetch });
    this.#wrapper?.wrapRemote(remote);
    return remote;
  }

  /**
   * @param {string} direction `push`, `pull` or `sync`.
   * @param {string} url
   * @param {object} options
   */
  replicate(direction, url, options) {
    const remote = this.remote(url);
    if (direction === 'push') return this.db.replicate.to(remote, options);
    if (direction === 'pull') return this.db.replicate.from(remote, options);
    return this.db.sync(remote, options);
  }

  /**
   * Makes writes of replicated documents fail temporarily, as on a full disk.
   *
   * @param {number} durationMs
   */
  failWrites(durationMs) {
    this.#writesFailUntil = Date.now() + durationMs;
  }

  /**
   * Makes the app's custom `fetch`, if it has one, throw synchronously for the given duration.
   *
   * @param {number} durationMs
   */
  failFetch(durationMs) {
    this.#fetchFailsUntil = Date.now() + durationMs;
  }

  /**
   * Makes the writes of a replication succeed without changing the local database, unless they would
   * store a wrong photo. Behind a gateway that decodes paths, PouchDB gets that of `a b` for `a+b`.
   */
  discardWrites() {
    this.db._bulkDocs = ({ docs }, _options, callback) => {
      const error = docs.some(hasWrongPhoto) ? new Error('A photo has other data') : null;
      this.#delayWrite(() => callback(error, []));
    };
    this.db._putLocal = ({ _id: id }, ...rest) => {
      const callback = rest.at(-1);
      this.#delayWrite(() => callback(null, { ok: true, id, rev: '0-1' }));
    };
  }

  /** Simulates a user who returns to the app's tab. Only a browser notices it. */
  showTab() {
    this.#document.dispatchEvent(new Event('visibilitychange'));
  }

  /** Simulates a crash: all later writes and requests are dropped. */
  kill() {
    this.#isKilled = true;
  }

  #loadNodePouchDB() {
    const sentAtByHeaders = new WeakMap();
    const fetch = async (url, init) => {
      if (this.#isKilled) return new Promise(() => {});
      const headers = new nodeFetch.Headers(init?.headers);
      // fetch-cookie follows a redirect with another call, which has the same headers.
      const sentAt = sentAtByHeaders.get(init?.headers) ?? Date.now();
      if (init?.headers) sentAtByHeaders.set(init.headers, sentAt);
      headers.set(SENT_AT_HEADER, sentAt);
      this.#requestCount += 1;
      const id = String(this.#requestCount);
      headers.set(REQUEST_ID_HEADER, id);
      const request = nodeFetch(url, { ...init, headers });
      this.#events?.emit('request', String(url), request, init?.signal);
      const response = await request;
      this.#idsAwaitingBody.add(id);
      finished(response.body, { readable: false }, () => this.#idsAwaitingBody.delete(id));
      return response;
    };
    const replacements = new Map([['node-fetch', { ...nodeFetch, default: fetch }]]);
    return loadIsolated(POUCHDB_PATH, {}, replacements);
  }

  /** @param {(line: string) => void} log */
  #createBrowserGlobals(log) {
    const fetch = createBrowserFetch();
    const observedFetch = (input, init) => {
      if (this.#isKilled) return new Promise(() => {});
      // PouchDB and the plugin's JavaScript pass a URL instead.
      if (input instanceof Request) log(`the engine fetches ${input.url}`);
      const request = fetch(input, init);
      this.#events?.emit(
        'request',
        String(input.url ?? input),
        request,
        init?.signal ?? input.signal,
      );
      return request;
    };
    const page = { document: this.#document, isOutdated: this.#config.isOutdated };
    return createBrowserGlobals(observedFetch, page);
  }

  /**
   * @param {string} url
   * @param {any} init
   */
  #fetch(url, init) {
    if (Date.now() < this.#fetchFailsUntil)
      throw new Error('The access token could not be refreshed');
    if (this.#config.fetch === 'token') {
      init.headers.set('x-token', 'token');
      return this.#PouchDB.fetch(url, init);
    }
    return this.#config.fetch === 'buffering'
      ? this.#fetchBuffered(url, init)
      : this.#fetchOrThrow(url, init);
  }

  /**
   * Simulates a native HTTP bridge, which cannot be aborted and buffers the entire body.
   *
   * @param {string} url
   * @param {any} init
   */
  async #fetchBuffered(url, init) {
    const response = await this.#PouchDB.fetch(url, { ...init, signal: undefined });
    const body = await response.buffer();
    return new nodeFetch.Response(Readable.from([body]), {
      status: response.status,
      headers: response.headers,
    });
  }

  /**
   * Simulates a browser, in which a proxy's error page causes a network error because it lacks CORS
   * headers.
   *
   * @param {string} url
   * @param {any} init
   */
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
    db._bulkDocs = (request, options, callback) => {
      const isReplicated = options.new_edits === false && !options.isUserEdit;
      if (isReplicated && !this.#isKilled) this.#events?.emit('replicatedWrite', request.docs);
      this.#delayWrite(() => {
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
        bulkDocs.call(db, request, options, (error, results) => {
          this.#events?.emit('written', request.docs, isReplicated);
          callback(error, results);
        });
      });
    };
    db._putLocal = (doc, ...rest) =>
      this.#delayWrite(() => {
        onStore(doc);
        putLocal.call(db, doc, ...rest);
      });
    db._removeLocal = (...args) => this.#delayWrite(() => removeLocal.apply(db, args));
  }

  #reportLocalOperations() {
    const { db } = this;
    const withReport =
      (operation) =>
      (...args) => {
        this.#events?.emit('localOperation');
        return operation.apply(db, args);
      };
    const { _changes: changes } = db;
    db._changes = (options) =>
      changes.call(db, Object.assign(options, { onChange: withReport(options.onChange) }));
    for (const name of ADAPTER_METHODS) db[name] = withReport(db[name]);
  }

  /** @param {() => void} write */
  #delayWrite(write) {
    setTimeout(() => {
      if (!this.#isKilled) write();
    }, this.#config.writeMs);
  }
}

/**
 * Evaluates a new instance of a CommonJS module and its relative imports, including those that it
 * loads later. Imported packages are shared.
 *
 * @param {string} path
 * @param {Record<string, unknown>} globals Variables that hide the global ones of the same name.
 * @param {Map<string, any>} [moduleCache] Exports by path, and replacements by package name.
 * @returns {any} The module's exports.
 */
function loadIsolated(path, globals, moduleCache = new Map()) {
  if (moduleCache.has(path)) return moduleCache.get(path);
  const sharedRequire = createRequire(path);
  const require = (/** @type {string} */ name) => {
    if (name.startsWith('.'))
      return loadIsolated(sharedRequire.resolve(name), globals, moduleCache);
    return moduleCache.get(name) ?? sharedRequire(name);
  };
  const module = { exports: {} };
  const variables = { ...globals, module, exports: module.exports, require };
  const evaluate = compileModule(path, Object.keys(variables));
  evaluate(...Object.values(variables));
  moduleCache.set(path, module.exports);
  return module.exports;
}

/**
 * @param {string} path
 * @param {string[]} parameterNames
 */
function compileModule(path, parameterNames) {
  const key = [path, ...parameterNames].join();
  if (!compiledModules.has(key)) {
    const source = readFileSync(path, 'utf8');
    compiledModules.set(key, compileFunction(source, parameterNames, { filename: path }));
  }
  return compiledModules.get(key);
}

/** The digest of a photo is that of its data, because the server does not compress it. */
function hasWrongPhoto({ _attachments: attachments = {} }) {
  return Object.values(attachments).some(
    ({ content_type: type, data, digest }) =>
      type === 'image/jpeg' &&
      Buffer.isBuffer(data) &&
      digest !== `md5-${hash('md5', new Uint8Array(data), 'base64')}`,
  );
}
