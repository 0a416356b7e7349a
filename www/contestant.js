// One contestant, in a worker of its own: syncs a database into a fresh one in the browser, and tells the page how it goes.
//
// Decides what the clock includes: from the first use of the URL to the end of the replication. Loading PouchDB and opening
// the empty local database come before, describing the result after; what the plugin does to get started (its engine is
// compiled on first use) is inside. The worker that runs builtin never loads the plugin, since PouchDB.plugin() is for good.
import { createFailingFetch, measurePullWithRetry } from '../tools/demo/failing.mjs';
import { measurePull } from '../tools/doctor/runner/measure.js';
import { handleRequest } from '../tools/doctor/runner/rpc.js';
import { takeSnapshot } from '../tools/doctor/runner/snapshot.js';
import { Meter } from './meter.js';
import { RECENT, Recent } from './recent.js';

/** How often the page hears of progress, in ms. */
const TELL_EVERY = 50;
/** The browser lists a request a moment after its end, in ms. */
const LISTED_WITHIN = 150;

/**
 * @typedef {{name: string, plugin: boolean}} Place
 * @typedef {{url: string, auth?: {username: string, password: string}, variant: import('./words.js').Who, fails?: boolean}} Sync
 * @typedef {{ms: number, docs: number, failures: number, requests: number, received: number, recent: number | null, withoutEngine: string | null}} Outcome
 * @typedef {{name?: string, status?: number, message: string}} Failure
 */

/** @type {any} */
const scope = globalThis;
const meter = new Meter((requests) => scope.postMessage({ event: { requests } }));
/** @type {any} */
let PouchDB;
/** @type {any} */
let local;

/** @type {Record<string, (arg: any) => Promise<any>>} */
const duties = {
  /** @param {Place} place */
  async open({ name, plugin }) {
    scope.importScripts(
      'pouchdb.min.js',
      'pouchdb.indexeddb.min.js',
      ...(plugin ? ['pouchdb-fast-sync.min.js'] : []),
    );
    PouchDB = scope.PouchDB;
    await new PouchDB(name, { adapter: 'indexeddb' }).destroy(); // what a closed tab left
    local = new PouchDB(name, { adapter: 'indexeddb' });
    await local.info();
  },

  /** @param {Sync} sync @returns {Promise<Outcome>} */
  async sync({ url, auth, variant, fails }) {
    let told = 0;
    const progress = (/** @type {{docs_written: number}} */ { docs_written: docs }) => {
      const ms = meter.ms();
      if (ms - told < TELL_EVERY) return;
      told = ms;
      scope.postMessage({ event: { progress: { docs, ms, received: meter.received } } });
    };
    const recent = new Recent(() => meter.ms());
    meter.start(url);
    // A handle that is not set up never creates the database, should it vanish after the page has looked.
    const source = new PouchDB(url, {
      skip_setup: true,
      auth,
      ...(fails && { fetch: createFailingFetch(PouchDB.fetch, variant) }),
    });
    const options = {
      ...(!fails && { fastSync: { first: { limit: RECENT } } }),
    };
    const measure = fails ? measurePullWithRetry : measurePull;
    const { ms, docsWritten, writeFailures, stats } = await measure(variant, local, source, {
      options,
      observe(replication) {
        replication.on('change', progress).on('progress', progress);
        recent.watch(replication);
      },
    });
    await new Promise((resolve) => setTimeout(resolve, LISTED_WITHIN));
    meter.stop();
    // PouchDB's count leaves out what came first.
    const docs = fails ? docsWritten : (stats?.docsWritten ?? docsWritten);
    scope.postMessage({ event: { progress: { docs, ms, received: meter.received } } });
    const reason = stats?.withoutEngine;
    return {
      ms,
      docs,
      failures: writeFailures,
      requests: meter.requests,
      received: meter.received,
      recent: await recent.time(source),
      withoutEngine: reason ? why(reason) : null,
    };
  },

  /** @returns {Promise<import('../tools/doctor/runner/snapshot.js').Snapshot>} */
  describe: () => takeSnapshot(local, (described) => scope.postMessage({ event: { described } })),

  close: () => local.destroy(),
};

/** A refusal of WebAssembly comes from a policy, which is worth its own words. @param {string} said */
function why(said) {
  try {
    new WebAssembly.Module(Uint8Array.of(0, 0x61, 0x73, 0x6d, 1, 0, 0, 0));
    return said;
  } catch {
    return 'wasm';
  }
}

scope.onmessage = ({ data }) => handleRequest(duties, data, (reply) => scope.postMessage(reply));
