// The most common test fixtures: a fake CouchDB with one database, and documents to put in it.

import { createHash } from 'node:crypto';
import { startFakeCouchDB } from '../../tools/servers/fake-couchdb/index.mjs';

/** @import { FakeCouchDBOptions } from '../../tools/servers/fake-couchdb/index.mjs' */

/**
 * Starts a fake CouchDB with a database named `db`. The server stops when the test ends.
 *
 * @param {import('node:test').TestContext} t
 * @param {FakeCouchDBOptions & { docs?: number | object[] }} [options] `docs` is the database's
 *   initial documents, or the number of documents to generate with {@link makeDocs}.
 * @returns The server, the database, and the database's URL.
 */
export async function setupServer(t, { docs = 0, ...serverOptions } = {}) {
  const couch = await startFakeCouchDB(serverOptions);
  t.after(() => couch.stop());
  const database = couch.db('db');
  const initialDocs = typeof docs === 'number' ? makeDocs(docs) : docs;
  if (initialDocs.length > 0) database.bulkDocs(initialDocs);
  return { couch, database, url: couch.dbUrl('db') };
}

/**
 * Returns small numbered documents, such as `{ _id: 'note-00007', text: 'number 7' }`.
 *
 * @param {number} count
 * @param {number} [firstNumber]
 */
export function makeDocs(count, firstNumber = 0) {
  return Array.from({ length: count }, (_, index) => {
    const number = firstNumber + index;
    return { _id: `note-${String(number).padStart(5, '0')}`, text: `number ${number}` };
  });
}

/**
 * Like {@link makeDocs}, but each document has about 1 kB of compressible Unicode text.
 *
 * @param {number} count
 * @param {number} [firstNumber]
 */
export function makeLongDocs(count, firstNumber = 0) {
  return makeDocs(count, firstNumber).map(({ _id, text }) => ({
    _id,
    text: `${text} ü😀 `.repeat(60),
  }));
}

/**
 * Returns a document with a revision history, for writing with `new_edits: false`.
 *
 * @param {string} id
 * @param {string[]} revs The revision and its ancestors, newest first.
 * @param {any} [body]
 */
export function makeReplicatedDoc(id, revs, body = {}) {
  const ids = revs.map((rev) => rev.replace(/^\d+-/, ''));
  return { _id: id, _rev: revs[0], _revisions: { start: parseInt(revs[0], 10), ids }, ...body };
}

/**
 * Returns a revision string. Its hash is derived from both arguments, so the same seed gives a
 * different hash in each generation.
 *
 * @param {number} generation
 * @param {string} seed
 */
export function makeRev(generation, seed) {
  const hash = createHash('md5').update(`${generation} ${seed}`).digest('hex');
  return `${generation}-${hash}`;
}

/**
 * Returns a document with one attachment, named `photo`, whose bytes depend on the ID.
 *
 * @param {string} id
 * @param {number} byteLength
 */
export function makeFileDoc(id, byteLength) {
  const data = Buffer.alloc(byteLength, id).toString('base64');
  return { _id: id, _attachments: { photo: { content_type: 'image/jpeg', data } } };
}
