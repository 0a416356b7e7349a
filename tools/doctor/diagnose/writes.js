// How fast the local database takes documents: those of the sample, once with
// their histories and once without.
import { spread } from './spread.js';

const ROUNDS = 5;
/** A database that is slow has shown it by then. */
const ENOUGH_MS = 2_000;

/**
 * @typedef {object} Writes ms a document
 * @property {import('./spread.js').Spread} whole
 * @property {import('./spread.js').Spread} withoutHistory
 */

/**
 * @param {any} scratch a local database that may be written to
 * @param {any[]} docs
 * @param {AbortSignal} signal
 * @returns {Promise<Writes>}
 */
export async function writeDocuments(scratch, docs, signal) {
  // Opening it is no part of writing.
  await scratch.info();
  const began = performance.now();
  /** @type {Record<keyof Writes, number[]>} */
  const taken = { whole: [], withoutHistory: [] };
  for (let round = 0; round < ROUNDS; round += 1) {
    for (const way of /** @type {(keyof Writes)[]} */ (['whole', 'withoutHistory'])) {
      signal.throwIfAborted();
      const batch = docs.map((doc) => renamed(doc, `${way}-${round}-`, way === 'whole'));
      const start = performance.now();
      await scratch.bulkDocs(batch, { new_edits: false });
      taken[way].push((performance.now() - start) / docs.length);
    }
    if (performance.now() - began > ENOUGH_MS) break;
  }
  return { whole: spread(taken.whole), withoutHistory: spread(taken.withoutHistory) };
}

/** Attachments are left out: their bytes were not fetched. @param {any} doc @param {string} prefix @param {boolean} isWhole */
function renamed({ _attachments, _revisions: { start, ids }, ...doc }, prefix, isWhole) {
  return {
    ...doc,
    _id: `${prefix}${doc._id.replace(/^_design\//, '')}`,
    _revisions: { start, ids: isWhole ? ids : ids.slice(0, 1) },
  };
}
