// The app's side of a run. This module runs in a Node child process or in a browser tab.
import { getLeafRevs } from '../shared/snapshot.js';
import { assertEngineUse } from './checks.mjs';

/** Documents per call of `bulkDocs`. Other sizes are no faster. */
const STORE_BATCH_DOCS = 1000;

/**
 * Times are in milliseconds since the epoch, so that those of several tabs can be compared.
 *
 * @typedef {object} Timing
 * @property {number} startedAt
 * @property {number} endedAt
 */

/**
 * @typedef {object} ClientOptions
 * @property {import('./scenarios.mjs').Variant} variant
 * @property {string} name - The local database.
 */

/**
 * Returns the methods that the benchmark calls remotely. `open` must be called first.
 *
 * @param {any} PouchDB
 */
export function createClientMethods(PouchDB) {
  /** @type {import('./scenarios.mjs').Variant} */
  let variant;
  let plugin;
  let db;

  /** @param {string} url */
  function openSource(url) {
    if (!variant.usesRecipe) return url;
    const fetch = (resource, init) =>
      PouchDB.fetch(resource.replace(/\/_bulk_get\?.*/, '/_bulk_get?r=1'), init);
    return new PouchDB(url, { fetch });
  }

  return {
    /** @param {ClientOptions} options */
    async open(options) {
      ({ variant } = options);
      if (variant.withoutWasm) delete globalThis.WebAssembly;
      if (variant.usesPlugin) {
        plugin = await import(new URL('../../dist/index.js', import.meta.url).href);
        PouchDB.plugin(plugin.default);
      }
      db = new PouchDB(options.name);
      await db.info();
    },

    store: (/** @type {object[]} */ leaves) => time(() => storeLeaves(db, leaves)),

    pull: (/** @type {string} */ url) =>
      time(async () => {
        const replication = db.replicate.from(openSource(url), variant.options);
        await replication;
        if (variant.usesPlugin) assertEngineUse(replication.fastSync.stats, variant);
      }),

    push: (/** @type {string} */ url) => time(() => db.replicate.to(url, variant.options)),

    /** @param {object[]} leaves - The content of the source, which is filled before the timing. */
    async localToLocal(leaves) {
      const source = new PouchDB(`${db.name}-source`);
      await storeLeaves(source, leaves);
      const timing = await time(() => db.replicate.from(source, variant.options));
      await source.close();
      return timing;
    },

    remoteToRemote: (/** @type {{ source: string, target: string }} */ { source, target }) =>
      time(() => PouchDB.replicate(source, target, variant.options)),

    sync: (/** @type {string} */ url) => time(() => db.sync(url, variant.options)),

    live: (/** @type {string} */ url) => timeLiveSync(db, url, variant),

    firstEdit: (/** @type {string} */ url) =>
      time(async () => {
        const sync = db.sync(url, { ...variant.options, live: true, retry: true });
        const uploaded = new Promise((resolve, reject) => {
          sync.on('change', resolve).on('error', reject);
        });
        await Promise.all([db.put({ _id: 'first-edit' }), uploaded]);
        sync.cancel();
      }),

    pendingUploads: (/** @type {string} */ url) =>
      time(async () => {
        const ids = await plugin.pendingUploads(db, url);
        if (ids.length > 0) throw new Error(`pendingUploads() lists ${ids.length} documents`);
      }),

    verify: (/** @type {string} */ url) =>
      time(async () => {
        const { missingOnLocal, missingOnRemote } = await plugin.verify(db, url);
        const count = missingOnLocal.length + missingOnRemote.length;
        if (count > 0) throw new Error(`verify() lists ${count} documents`);
      }),

    countDocs: async () => (await db.info()).doc_count,

    readLeafRevs: async () => getLeafRevs(await db.changes({ style: 'all_docs' })),

    close: () => db.close(),
  };
}

/**
 * @param {any} db
 * @param {object[]} leaves
 */
async function storeLeaves(db, leaves) {
  for (let start = 0; start < leaves.length; start += STORE_BATCH_DOCS) {
    await db.bulkDocs(leaves.slice(start, start + STORE_BATCH_DOCS), { new_edits: false });
  }
}

/**
 * @param {() => Promise<unknown>} operation
 * @returns {Promise<Timing>}
 */
async function time(operation) {
  const startedAt = now();
  await operation();
  return { startedAt, endedAt: now() };
}

/**
 * Runs the README's live sync until it is idle. `endedAt` is when its pull caught up.
 *
 * @param {any} db
 * @param {string} url
 * @param {import('./scenarios.mjs').Variant} variant
 * @returns {Promise<Timing>}
 */
function timeLiveSync(db, url, { options, usesPlugin }) {
  const bar = document.body.appendChild(document.createElement('progress'));
  const startedAt = now();
  const sync = db.sync(url, { ...options, live: true, retry: true });
  /** @type {{ pull?: number, push?: number }} */
  const pausedAt = {};
  // The built-in replicator has no status.
  let isUpToDate = !usesPlugin;

  return new Promise((resolve, reject) => {
    function resolveIfIdle() {
      const isIdle = pausedAt.pull && pausedAt.push && isUpToDate;
      if (isIdle) resolve({ startedAt, endedAt: pausedAt.pull });
    }
    for (const direction of ['pull', 'push']) {
      sync[direction].on('active', () => {
        delete pausedAt[direction];
      });
      sync[direction].on('paused', (error) => {
        if (error) delete pausedAt[direction];
        else pausedAt[direction] ??= now();
        resolveIfIdle();
      });
    }
    sync.on('status', ({ state, done }) => {
      bar.value = done;
      isUpToDate = state === 'up-to-date';
      resolveIfIdle();
    });
    sync.on('error', reject);
  });
}

function now() {
  return performance.timeOrigin + performance.now();
}
