// A small replication that the packaging tests run in every environment, and the server that it
// pulls from.

import assert from 'node:assert/strict';
import { startFakeCouchDB } from '../../../tools/servers/fake-couchdb/index.mjs';

const NOTE_COUNT = 40;

/** Number of seeded documents that are not deleted: the notes, and one with an attachment. */
export const SEEDED_DOC_COUNT = NOTE_COUNT + 1;

/** Number of revisions that a first pull writes: the seeded documents, and one tombstone. */
export const SEEDED_LEAF_COUNT = SEEDED_DOC_COUNT + 1;

/**
 * Starts a fake CouchDB that stops when the test ends. Its `notes` database contains new and edited
 * documents, a tombstone, and an attachment.
 *
 * @param {import('node:test').TestContext} t
 */
export async function startSeededServer(t) {
  const couch = await startFakeCouchDB();
  t.after(() => couch.stop());
  const db = couch.db('notes');
  for (let index = 0; index < NOTE_COUNT; index += 1) {
    const _id = `note-${index}`;
    const { rev } = db.put({ _id, text: `Zürich ${index} 🙂` });
    if (index % 4 === 0) db.put({ _id, _rev: rev, text: `edited ${index}` });
  }
  const { rev } = db.put({ _id: 'deleted' });
  db.put({ _id: 'deleted', _rev: rev, _deleted: true });
  const data = Buffer.from('attached').toString('base64');
  db.put({ _id: 'attached', _attachments: { 'a.txt': { content_type: 'text/plain', data } } });
  return couch;
}

/**
 * Pulls the seeded database into a temporary local one, and summarizes what arrived. Tests embed
 * this function's source in generated programs, so it must not refer to anything else in this file.
 *
 * @param {any} PouchDB - A PouchDB constructor with the plugin installed.
 * @param {string} url
 * @param {object} [localOptions] - Options for the local database's constructor.
 */
export async function pullOnce(PouchDB, url, localOptions) {
  const db = new PouchDB(`local-${Math.random().toString(36).slice(2)}`, localOptions);
  const replication = db.replicate.from(url);
  const result = await replication;
  const { rows } = await db.allDocs({ include_docs: true });
  // This is a Blob in browsers and a Buffer in Node.
  const attachment = await db.getAttachment('attached', 'a.txt');
  const attachmentText =
    typeof attachment.text === 'function' ? await attachment.text() : attachment.toString();
  await db.destroy();
  return {
    ok: result.ok,
    docsWritten: result.docs_written,
    docCount: rows.length,
    // Row 0 is the document with the attachment.
    firstNoteText: rows[1].doc.text,
    attachmentText,
    withoutEngine: replication.fastSync?.stats.withoutEngine,
  };
}

/**
 * Asserts that {@link pullOnce} received the whole seeded database.
 *
 * @param {Awaited<ReturnType<typeof pullOnce>>} outcome
 * @param {string | null} [withoutEngine] - The expected reason for not using WebAssembly. The
 *   default, `null`, means that it must have been used.
 */
export function assertPulled(outcome, withoutEngine = null) {
  assert.deepEqual(outcome, {
    ok: true,
    docsWritten: SEEDED_LEAF_COUNT,
    docCount: SEEDED_DOC_COUNT,
    firstNoteText: 'edited 0',
    attachmentText: 'attached',
    withoutEngine,
  });
}
