// The ways in which both demos pull a database. Runs in Node and in browsers.
import { measurePull } from '../shared/measure.js';

/** @typedef {import('../shared/variants.js').Variant} Variant */

/** @typedef {'normal' | 'notebook' | 'failure'} PullMode */

/**
 * @callback MeasureMode
 * @param {Variant} variant
 * @param {PouchDB.Database} local
 * @param {PouchDB.Database} source
 * @param {import('../shared/measure.js').MeasureOptions & { injector?: FailureInjector }} options
 * @returns {Promise<import('../shared/measure.js').Measurement>}
 */

/**
 * The function that measures a pull in each mode.
 *
 * @type {Record<PullMode, MeasureMode>}
 */
export const PULL_MODES = {
  normal: measurePull,
  // Shows how long notes wait for files.
  notebook: measureNotebookPull,
  // Shows which documents are lost. The source must use the `fetch` of `injector`.
  failure: measurePullWithRetry,
};

/**
 * Which `_changes` request fails, counting from 1. It must be sent while documents are in flight,
 * so the number is lower for variants that read larger pages.
 */
const FAILING_REQUEST_NUMBER = { builtin: 8, tuned: 3, plugin: 2 };

/**
 * A pull with `retry` gives up after this many real requests have failed. Failed attempts say less:
 * after the injected failure, those of the built-in replicator keep cancelling each other.
 */
const MAX_REAL_FAILURES = 3;

/** Error statuses that a healthy replication gets for its checkpoints. */
const EXPECTED_STATUSES = [404, 409];

/** With this many documents, the built-in replicator gets as far as its failing request. */
export const ENOUGH_DOCS_FOR_FAILURE = 1000;

/**
 * Gives one `_changes` request the 500 response that CouchDB sends while a shard is starting. The
 * pull of a small database ends before that request.
 */
export class FailureInjector {
  /** Whether the request has been sent. */
  hasFailed = false;
  /** How many other requests have failed. */
  realFailures = 0;
  #fetch;
  #requestsLeft;

  /**
   * @param {typeof globalThis.fetch} fetch
   * @param {Variant} variant
   */
  constructor(fetch, variant) {
    this.#fetch = fetch;
    this.#requestsLeft = FAILING_REQUEST_NUMBER[variant];
  }

  /** @type {typeof globalThis.fetch} */
  fetch = async (url, init) => {
    if (String(url).includes('_changes?') && --this.#requestsLeft === 0) {
      this.hasFailed = true;
      const body = JSON.stringify({
        error: 'internal_server_error',
        reason: 'No DB shards could be opened.',
      });
      return new Response(body, { status: 500, headers: { 'content-type': 'application/json' } });
    }
    try {
      const response = await this.#fetch(url, init);
      if (!response.ok && !EXPECTED_STATUSES.includes(response.status)) this.realFailures++;
      return response;
    } catch (error) {
      if (!init?.signal?.aborted) this.realFailures++;
      throw error;
    }
  };

  /** Lets all further requests through. */
  stop() {
    this.#requestsLeft = Infinity;
  }
}

/**
 * Like `measurePull`, but pulls with `live` and `retry` until caught up, and then pulls once more.
 * The second pull shows whether a later sync recovers the documents that the first one skipped.
 * In the result, `ms` covers both pulls, and everything else only the first. `observe` sees only the
 * first, too: use {@link countDocuments} to find out what has arrived.
 *
 * @type {MeasureMode}
 */
async function measurePullWithRetry(variant, local, source, { options, observe, injector }) {
  /** @type {Error | undefined} */
  let lastingError;
  const livePull = await measurePull(variant, local, source, {
    options: { ...options, live: true, retry: true },
    observe(replication, elapsedMs) {
      observe?.(replication, elapsedMs);
      replication.on('paused', (/** @type {Error | undefined} */ error) => {
        if (!error) replication.cancel();
      });
      replication.on('requestError', (/** @type {Error} */ error) => {
        if (injector.realFailures < MAX_REAL_FAILURES) return;
        lastingError ??= error;
        replication.cancel();
      });
    },
  });
  if (lastingError) throw lastingError;
  injector.stop();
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
