// Runs each variant in its own worker, and then compares the plugin's database with that of the
// built-in replicator. The local databases are always deleted afterwards. This module does not
// touch the DOM.
import { RpcClient } from '../tools/shared/rpc.js';
import { diffSnapshots } from '../tools/shared/snapshot.js';
import { runVariants } from '../tools/shared/variants.js';
import { VARIANT_ORDER } from './format.js';

/** This Web Lock allows only one tab at a time, because all tabs use the same database names. */
const LOCK_NAME = 'pouchdb-fast-sync-race';

/** PouchDB adds this prefix to the names of its IndexedDB databases. */
const INDEXEDDB_PREFIX = '_pouch_';

/** @typedef {import('../tools/shared/variants.js').Variant} Variant */
/** @typedef {import('./worker.js').PullResult} PullResult */

/**
 * @typedef {object} ComparisonParams
 * @property {Record<Variant, string>} urls - The source database for each variant.
 * @property {import('./database-check.js').Auth} [auth]
 * @property {import('../tools/demo/pull-modes.mjs').PullMode} mode
 */

/**
 * @typedef {object} ComparisonListener
 * @property {(variant: Variant) => void} onStart
 * @property {(variant: Variant, progress: import('./worker.js').Progress) => void} onProgress
 * @property {(variant: Variant, traffic: import('./worker.js').Traffic) => void} onTraffic
 * @property {(variant: Variant, result: PullResult) => void} onComplete
 * @property {(variant: Variant, error: Error) => void} onError
 * @property {(variant: Variant, docsRead: number) => void} onSnapshotProgress
 */

/**
 * @typedef {object} Verification
 * @property {number} documents - Documents in the plugin's database.
 * @property {number} leaves - Leaf revisions in the plugin's database.
 * @property {import('../tools/shared/snapshot.js').Difference[]} differences
 */

/** Another tab is already running a comparison. */
export class BusyError extends Error {}

/**
 * @param {ComparisonParams} params
 * @param {ComparisonListener} listener
 * @param {AbortSignal} signal - Stops the workers, and rejects with the signal's reason.
 * @returns {Promise<Verification | undefined>} `undefined` if the plugin or the built-in replicator
 *   failed. The listener receives that error.
 * @throws {BusyError}
 */
export async function runComparison(params, listener, signal) {
  // Web Locks are available only in secure contexts.
  if (!navigator.locks) return runInWorkers(params, listener, signal);
  return navigator.locks.request(LOCK_NAME, { ifAvailable: true }, (lock) => {
    if (!lock) throw new BusyError();
    return runInWorkers(params, listener, signal);
  });
}

/** @type {typeof runComparison} */
async function runInWorkers({ urls, auth, mode }, listener, signal) {
  signal.throwIfAborted();
  const workers = new Map(VARIANT_ORDER.map((name) => [name, new VariantWorker(name, listener)]));
  const onAbort = () => workers.forEach((worker) => worker.terminate(signal.reason));
  signal.addEventListener('abort', onAbort);

  /**
   * @param {Variant} variant
   * @returns {Promise<boolean>} Whether the pull succeeded.
   */
  async function pull(variant) {
    const worker = workers.get(variant);
    try {
      await worker.open();
      listener.onStart(variant);
      const result = await worker.pull({ variant, url: urls[variant], auth, mode });
      listener.onComplete(variant, result);
      return true;
    } catch (error) {
      signal.throwIfAborted();
      listener.onError(variant, error);
      return false;
    }
  }

  try {
    const succeeded = await runVariants(pull, { names: VARIANT_ORDER });
    if (!succeeded.builtin || !succeeded.plugin) return undefined;
    const expected = await workers.get('builtin').takeSnapshot();
    const actual = await workers.get('plugin').takeSnapshot();
    const documents = Object.values(actual);
    return {
      documents: documents.length,
      leaves: documents.reduce((sum, { leaves }) => sum + Object.keys(leaves).length, 0),
      differences: diffSnapshots(expected, actual),
    };
  } finally {
    signal.removeEventListener('abort', onAbort);
    await Promise.all([...workers.values()].map((worker) => worker.dispose()));
  }
}

/** The page's side of worker.js. */
class VariantWorker {
  #worker = new Worker('worker.js');
  #variant;
  #dbName;
  #client;

  /**
   * @param {Variant} variant
   * @param {ComparisonListener} listener
   */
  constructor(variant, listener) {
    this.#variant = variant;
    this.#dbName = `pouchdb-fast-sync-page-${variant}`;
    const onEvent = ({ progress, traffic, docsRead }) => {
      if (progress) listener.onProgress(variant, progress);
      else if (traffic) listener.onTraffic(variant, traffic);
      else listener.onSnapshotProgress(variant, docsRead);
    };
    this.#client = new RpcClient((request) => this.#worker.postMessage(request), onEvent);
    this.#worker.onmessage = ({ data }) => this.#client.receive(data);
    this.#worker.onerror = (event) => {
      event.preventDefault();
      this.terminate(new Error(event.message || 'the worker script could not be loaded'));
    };
  }

  /** Loads PouchDB and creates an empty local database. */
  open() {
    return this.#client.call('open', { variant: this.#variant, dbName: this.#dbName });
  }

  /**
   * @param {import('./worker.js').PullParams} params
   * @returns {Promise<PullResult>}
   */
  pull(params) {
    return this.#client.call('pull', params);
  }

  /** @returns {Promise<import('../tools/shared/snapshot.js').Snapshot>} */
  takeSnapshot() {
    return this.#client.call('snapshot');
  }

  /**
   * Stops the worker immediately.
   *
   * @param {Error} reason - Pending and future calls reject with this.
   */
  terminate(reason) {
    this.#worker.terminate();
    this.#client.close(reason);
  }

  /** Stops the worker and deletes its database. */
  async dispose() {
    // This fails if the worker was terminated, so also delete the database directly.
    await this.#client.call('destroy').catch(() => {});
    this.#worker.terminate();
    await new Promise((resolve) => {
      const request = indexedDB.deleteDatabase(INDEXEDDB_PREFIX + this.#dbName);
      request.onsuccess = resolve;
      request.onerror = resolve;
    });
  }
}
