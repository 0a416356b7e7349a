// The Web Worker that runs one variant. It replicates into an empty IndexedDB database and reports
// its progress to the page. comparison.js calls its methods.
import { countDocuments, FailureInjector, PULL_MODES } from '../tools/demo/pull-modes.mjs';
import { handleRequest } from '../tools/shared/rpc.js';
import { takeSnapshot } from '../tools/shared/snapshot.js';
import { VARIANTS } from '../tools/shared/variants.js';
import { ReadableDocsTracker, RECENT_DOC_COUNT } from './readable-docs.js';
import { TrafficMeter } from './traffic-meter.js';

/** Minimum interval between the progress events of a snapshot, in ms. */
const PROGRESS_INTERVAL_MS = 50;

/** How long to wait for the Resource Timing API, which lists a request shortly after it, in ms. */
const RESOURCE_TIMING_DELAY_MS = 150;

/** The smallest valid WebAssembly module: the magic number and the version. */
const EMPTY_WASM_MODULE = Uint8Array.of(0, 0x61, 0x73, 0x6d, 1, 0, 0, 0);

/** @typedef {import('../tools/shared/variants.js').Variant} Variant */
/** @typedef {{ docs: number, ms: number }} Progress */
/** @typedef {{ requests: import('./traffic-meter.js').RequestTiming[], receivedBytes: number }} Traffic */

/**
 * @typedef {object} PullParams
 * @property {Variant} variant
 * @property {string} url
 * @property {import('./database-check.js').Auth} [auth]
 * @property {import('../tools/demo/pull-modes.mjs').PullMode} mode
 */

/**
 * @typedef {object} PullResult
 * @property {number} ms
 * @property {number} [notesMs] - In the notebook, when only files were left.
 * @property {number} docs - Documents written, including deleted ones.
 * @property {boolean} [hasMetFailure] - Whether it sent the request that was made to fail.
 * @property {number} writeFailures
 * @property {number} requests
 * @property {number} receivedBytes
 * @property {number | null} readableMs - When the recent documents, or all notes of the notebook,
 *   became readable, if they did.
 * @property {{ reason: string, isWasmBlocked: boolean }} [withoutEngine] - Set if the plugin could
 *   not use its WebAssembly engine.
 */

/** @type {any} */
const workerScope = globalThis;

/** @type {TrafficMeter} */
let meter;
/** @type {any} */
let PouchDB;
/** @type {PouchDB.Database} */
let local;

/** @type {import('../tools/shared/rpc.js').Methods} */
const methods = {
  /** @param {{ variant: Variant, dbName: string }} params */
  async open({ variant, dbName }, emit) {
    meter = new TrafficMeter((requests) =>
      emit({ traffic: { requests, receivedBytes: meter.receivedBytes } }),
    );
    workerScope.importScripts('pouchdb.min.js', 'pouchdb.indexeddb.min.js');
    if (VARIANTS[variant].usesPlugin) workerScope.importScripts('pouchdb-fast-sync.min.js');
    PouchDB = workerScope.PouchDB;
    // A tab that was closed during a sync leaves its database behind.
    await new PouchDB(dbName, { adapter: 'indexeddb' }).destroy();
    local = new PouchDB(dbName, { adapter: 'indexeddb' });
    await local.info();
  },

  /**
   * @param {PullParams} params
   * @returns {Promise<PullResult>}
   */
  async pull({ variant, url, auth, mode }, emit) {
    const injector = mode === 'failure' ? new FailureInjector(PouchDB.fetch, variant) : undefined;
    const source = new PouchDB(url, {
      // Never create the database, even if it has been deleted since the page checked it.
      skip_setup: true,
      auth,
      ...(injector && { fetch: injector.fetch }),
    });
    const emitProgress = (/** @type {number} */ docs, /** @type {number} */ ms) =>
      emit({ progress: { docs, ms } });
    const readableDocs = new ReadableDocsTracker();

    meter.start(url);
    const { ms, notesMs, writeFailures, stats } = await PULL_MODES[mode](variant, local, source, {
      options: mode === 'normal' ? { fastSync: { first: { limit: RECENT_DOC_COUNT } } } : {},
      injector,
      observe: (replication, elapsedMs) =>
        readableDocs.observe(replication, elapsedMs, emitProgress),
    });
    await new Promise((resolve) => setTimeout(resolve, RESOURCE_TIMING_DELAY_MS));
    meter.stop();

    const docs = mode === 'failure' ? await countDocuments(local) : readableDocs.count;
    emitProgress(docs, ms);
    return {
      ms,
      notesMs,
      docs,
      hasMetFailure: injector?.hasFailed,
      writeFailures,
      requests: meter.requestCount,
      receivedBytes: meter.receivedBytes,
      readableMs: notesMs ?? (await readableDocs.getRecentDocsMs(source)),
      withoutEngine: stats?.withoutEngine
        ? { reason: stats.withoutEngine, isWasmBlocked: isWasmBlocked() }
        : undefined,
    };
  },

  snapshot(_params, emit) {
    const onProgress = throttle((docsRead) => emit({ docsRead }));
    return takeSnapshot(local, onProgress);
  },
};

/**
 * Wraps a function so that calls within the progress interval of the previous one are dropped.
 *
 * @param {(value: any) => void} callback
 */
function throttle(callback) {
  let lastCalledAt = performance.now();
  return (/** @type {any} */ value) => {
    if (performance.now() - lastCalledAt < PROGRESS_INTERVAL_MS) return;
    lastCalledAt = performance.now();
    callback(value);
  };
}

/** Returns true if WebAssembly cannot be compiled, which is due to a Content Security Policy. */
function isWasmBlocked() {
  try {
    new WebAssembly.Module(EMPTY_WASM_MODULE);
    return false;
  } catch {
    return true;
  }
}

workerScope.onmessage = ({ data }) =>
  handleRequest(methods, data, (reply) => workerScope.postMessage(reply));
