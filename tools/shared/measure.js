// Runs and times one replication of a variant.
//
// The time covers the replication from start to completion, including loading and compiling the
// plugin's engine. Callers load PouchDB and open the local database beforehand.
import { VARIANTS } from './variants.js';

/**
 * @typedef {object} MeasureOptions
 * @property {object} [options] - Replication options to add to those of the variant.
 * @property {(replication: any, elapsedMs: () => number) => void} [observe] - Called as soon as
 *   the replication has started, to attach event listeners.
 */

/**
 * @typedef {object} Measurement
 * @property {number} ms - Duration of the replication.
 * @property {number} [notesMs] - In the demos' notebook, the time until all notes were stored.
 * @property {number} docsWritten - Revisions written. For a two-way sync, those that were pulled.
 * @property {number} writeFailures - Revisions that the target rejected.
 * @property {any} [stats] - `replication.fastSync.stats`, if the plugin ran the replication.
 */

/**
 * Starts a replication or a two-way sync, and waits for it to complete.
 *
 * @param {import('./variants.js').Variant} variant
 * @param {(options: object) => any} start - Starts the replication with these options and returns
 *   its event emitter.
 * @param {MeasureOptions} [measureOptions]
 * @returns {Promise<Measurement>} Rejects with the replication's error.
 */
export async function measureReplication(variant, start, { options, observe } = {}) {
  const startedAt = performance.now();
  const elapsedMs = () => performance.now() - startedAt;
  const replication = start({ ...VARIANTS[variant].options, ...options });
  observe?.(replication, elapsedMs);
  const result = await replication;
  const ms = elapsedMs();
  const counters = result.pull ?? result;
  return {
    ms,
    docsWritten: counters.docs_written,
    writeFailures: counters.doc_write_failures,
    stats: replication.fastSync?.stats,
  };
}

/**
 * Measures a replication from `source` into `local`.
 *
 * @param {import('./variants.js').Variant} variant
 * @param {PouchDB.Database} local
 * @param {PouchDB.Database | string} source - A database or its URL.
 * @param {MeasureOptions} [measureOptions]
 */
export function measurePull(variant, local, source, measureOptions) {
  const start = (/** @type {object} */ options) => local.replicate.from(source, options);
  return measureReplication(variant, start, measureOptions);
}
