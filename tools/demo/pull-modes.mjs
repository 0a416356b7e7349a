// The ways in which both demos pull a database. Runs in Node and in browsers.
import { measurePull } from '../shared/measure.js';

/** @typedef {import('../shared/variants.js').Variant} Variant */

/** @typedef {keyof typeof PULL_MODES} PullMode */

/** The function that measures a pull in each mode. */
export const PULL_MODES = {
  normal: measurePull,
  // Shows how long notes wait for files.
  notebook: measureNotebookPull,
  // Shows which documents are lost. The source must use `createFailingFetch`.
  failure: measurePullWithRetry,
};

/**
 * Which `_changes` request fails, counting from 1. It must be sent while documents are in flight,
 * so the number is lower for variants that read larger pages.
 */
const FAILING_REQUEST_NUMBER = { builtin: 8, tuned: 3, plugin: 2 };

/**
 * Wraps `fetch` so that one `_changes` request gets the 500 response that CouchDB sends while a
 * shard is starting.
 *
 * @param {typeof globalThis.fetch} fetch
 * @param {Variant} variant
 * @returns {typeof globalThis.fetch}
 */
export function createFailingFetch(fetch, variant) {
  let changesRequests = 0;
  return async (url, init) => {
    if (!String(url).includes('_changes?')) return fetch(url, init);
    changesRequests++;
    if (changesRequests !== FAILING_REQUEST_NUMBER[variant]) return fetch(url, init);
    const body = JSON.stringify({
      error: 'internal_server_error',
      reason: 'No DB shards could be opened.',
    });
    return new Response(body, { status: 500, headers: { 'content-type': 'application/json' } });
  };
}

/**
 * Like `measurePull`, but pulls with `live` and `retry` until caught up, and then pulls once more.
 * The second pull shows whether a later sync recovers the documents that the first one skipped.
 * In the result, `ms` covers both pulls, and everything else only the first. `observe` sees only the
 * first, too: use {@link countDocuments} to find out what has arrived.
 *
 * @type {typeof measurePull}
 */
async function measurePullWithRetry(variant, local, source, { options, observe } = {}) {
  const livePull = await measurePull(variant, local, source, {
    options: { ...options, live: true, retry: true },
    observe(replication, elapsedMs) {
      observe?.(replication, elapsedMs);
      replication.on('paused', (/** @type {Error | undefined} */ error) => {
        if (!error) replication.cancel();
      });
    },
  });
  const secondPull = await measurePull(variant, local, source, { options });
  return { ...livePull, ms: livePull.ms + secondPull.ms };
}

/**
 * Like `measurePull`, but with the plugin's `filesLast` option. The result includes `notesMs`.
 *
 * @type {typeof measurePull}
 */
async function measureNotebookPull(variant, local, source, { options, observe } = {}) {
  let notesMs;
  const measurement = await measurePull(variant, local, source, {
    options: { ...options, fastSync: { filesLast: true } },
    observe(replication, elapsedMs) {
      observe?.(replication, elapsedMs);
      replication.on('change', ({ docs }) => {
        if (docs.some(({ type }) => type === 'note')) notesMs = elapsedMs();
      });
    },
  });
  return { ...measurement, notesMs };
}

/**
 * Counts the documents in a database, including deleted ones.
 *
 * @param {PouchDB.Database} db
 */
export async function countDocuments(db) {
  const { results } = await db.changes();
  return results.length;
}
