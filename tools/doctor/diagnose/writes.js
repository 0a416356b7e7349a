// Measures how fast the local database writes the sampled documents, with and without their
// revision histories.
import { summarize } from '../../shared/statistics.js';

const MAX_ROUNDS = 5;

/** No new round starts after this many ms, so that a slow database does not stall the diagnosis. */
const TIME_BUDGET_MS = 2_000;

/**
 * Write times per document.
 *
 * @typedef {object} WriteMeasurements
 * @property {import('../../shared/statistics.js').Timing} withHistory
 * @property {import('../../shared/statistics.js').Timing} withoutHistory
 */

/**
 * @param {PouchDB.Database} scratch - A disposable local database.
 * @param {any[]} docs - Documents with `_revisions`.
 * @param {AbortSignal} signal
 * @returns {Promise<WriteMeasurements>}
 */
export async function measureWrites(scratch, docs, signal) {
  // Wait for the database to open, so that opening is not timed.
  await scratch.info();
  const startedAt = performance.now();
  const msPerDoc = { withHistory: [], withoutHistory: [] };
  for (let round = 0; round < MAX_ROUNDS; round += 1) {
    for (const mode of Object.keys(msPerDoc)) {
      signal.throwIfAborted();
      const batch = docs.map((doc) => copyDoc(doc, `${mode}-${round}-`, mode === 'withHistory'));
      const writeStartedAt = performance.now();
      await scratch.bulkDocs(batch, { new_edits: false });
      msPerDoc[mode].push((performance.now() - writeStartedAt) / docs.length);
    }
    if (performance.now() - startedAt > TIME_BUDGET_MS) break;
  }
  return {
    withHistory: summarize(msPerDoc.withHistory),
    withoutHistory: summarize(msPerDoc.withoutHistory),
  };
}

/**
 * Copies a document under a new ID. Attachments are dropped because their data was not fetched.
 *
 * @param {any} doc
 * @param {string} idPrefix
 * @param {boolean} keepHistory
 */
function copyDoc({ _attachments, _revisions: { start, ids }, ...doc }, idPrefix, keepHistory) {
  return {
    ...doc,
    _id: idPrefix + doc._id.replace(/^_design\//, ''),
    _revisions: { start, ids: keepHistory ? ids : ids.slice(0, 1) },
  };
}
