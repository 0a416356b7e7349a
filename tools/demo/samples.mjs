// The embedded server of both demos: the fake CouchDB, with two sample databases.
import { startFakeCouchDB } from '../servers/fake-couchdb/index.mjs';
import { createLeaves } from '../sample-data/datasets.mjs';
import { formatCount, formatMegabytes } from '../shared/format.js';
import { createSampleNotes } from '../sample-data/sample-notes.mjs';

/** Simulated round-trip time in ms, typical between neighboring countries. */
export const RTT_MS = 45;

/** A third of the benchmark's notebook, on a faster link, so that a sync takes a few seconds. */
const NOTEBOOK = { docCount: 615, megabitsPerSecond: 50 };

/** @typedef {'notes' | 'notebook'} SampleName Also the name of the database. */

/**
 * @typedef {object} Sample
 * @property {string} description - Without a final period.
 * @property {number} totalDocs - Including deleted documents.
 * @property {number} [bytesPerSecond] - The bandwidth to sync it with. Default: unlimited.
 */

/**
 * Starts the server in this process. The caller must call `couch.stop()`.
 *
 * @param {number} [maxNotes] - Limits the number of documents in each database.
 */
export async function startSampleServer(maxNotes) {
  const { leaves: notes, counts } = await createSampleNotes(maxNotes);
  const notebook = await createLeaves('notebook', 0, Math.min(NOTEBOOK.docCount, counts.notes));
  const couch = await startFakeCouchDB();
  couch.db('notes').bulkDocs(notes, { new_edits: false });
  couch.db('notebook').bulkDocs(notebook, { new_edits: false });
  /** @type {Record<SampleName, Sample>} */
  const samples = { notes: describeNotes(counts), notebook: describeNotebook(notebook) };
  return { couch, samples };
}

/** @param {Record<string, number>} counts */
function describeNotes({ notes, edited, deleted, conflicts, attachments }) {
  return {
    description:
      `${formatCount(notes)} notes: ${formatCount(edited)} edited, ${formatCount(deleted)} deleted, ` +
      `${formatCount(conflicts)} in conflict, ${formatCount(attachments)} with an attachment`,
    totalDocs: notes,
  };
}

/** @param {import('../sample-data/sample-notes.mjs').Leaf[]} docs */
function describeNotebook(docs) {
  const files = docs.flatMap(({ _attachments = {} }) => Object.values(_attachments));
  const bytes = files.reduce((sum, { data }) => sum + Buffer.byteLength(data, 'base64'), 0);
  return {
    description:
      `${formatCount(docs.length - files.length)} notes among ${formatMegabytes(bytes, 0)} of files, ` +
      `at ${NOTEBOOK.megabitsPerSecond} Mbit/s. The plugin uses filesLast`,
    totalDocs: docs.length,
    bytesPerSecond: (NOTEBOOK.megabitsPerSecond * 1e6) / 8,
  };
}
