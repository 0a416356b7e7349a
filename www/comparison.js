// Runs each variant in its own worker, and then compares the plugin's database with that of the
// built-in replicator. The local databases are always deleted afterwards. This module does not
// touch the DOM.
import { RpcClient } from '../tools/shared/rpc.js';
import { diffSnapshots } from '../tools/shared/snapshot.js';
import { runVariants } from '../tools/shared/variants.js';
import { VARIANT_ORDER } from './format.js';
import { explainSyncError } from './sync-error.js';
import { deleteLeftovers, withTemporaryDatabases } from './temporary-databases.js';

/** This Web Lock allows only one tab at a time, because all tabs use the same database names. */
const LOCK_NAME = 'pouchdb-fast-sync-race';

const DB_NAMES = VARIANT_ORDER.map(getDbName);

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
 * @property {(variant: Variant, reason: string) => void} onError
 * @property {() => void} onVerify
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

/** Deletes the copies of a comparison that an earlier page did not finish. */
export function deleteLeftoverCopies() {
  return deleteLeftovers(DB_NAMES);
}

/**
 * @param {ComparisonParams} params
 * @param {ComparisonListener} listener
 * @param {AbortSignal} signal - Stops the workers, and rejects with the signal's reason.
 * @returns {Promise<Verification | undefined>} `undefined` if the plugin or the built-in replicator
 *   failed. The listener receives that error.
 * @throws {BusyError}
 */
export async function runComparison(params, listener, signal) {
  const run = () => withTemporaryDatabases(DB_NAMES, () => runInWorkers(params, listener, signal));
  // Web Locks are available only in secure contexts.
  if (!navigator.locks) return run();
  return navigator.locks.request(LOCK_NAME, { ifAvailable: true }, (lock) => {
    if (!lock) throw new BusyError();
    return run();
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
      const reason = await explainSyncError(error, urls[variant], auth, signal);
      signal.throwIfAborted();
      listener.onError(variant, reason);
      return false;
    }
  }

  try {
    const succeeded = await runVariants(pull, { names: VARIANT_ORDER });
    if (!succeeded.builtin || !succeeded.plugin) return undefined;
    listener.onVerify();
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
    for (const worker of workers.values()) worker.terminate(signal.reason);
  }
}

/** @param {Variant} variant */
function getDbName(variant) {
  return `pouchdb-fast-sync-page-${variant}`;
}

/** The page's side of worker.js. */
class VariantWorker {
  #worker = new Worker('worker.js');
  #variant;
  #client;

  /**
   * @param {Variant} variant
   * @param {ComparisonListener} listener
   */
  constructor(variant, listener) {
    this.#variant = variant;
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
    return this.#client.call('open', { variant: this.#variant, dbName: getDbName(this.#variant) });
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
}
