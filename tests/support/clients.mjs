// Support for property tests in which two clients, `a` and `b`, sync with a server while documents
// are edited on all three. The same operations can be applied with and without the plugin.

import * as fc from 'fast-check';

/**
 * @typedef {object} Operation
 * @property {'a' | 'b' | 'server'} location The database on which the operation is performed.
 * @property {'put' | 'delete' | 'attach' | 'sync'} kind
 * @property {string} id The document to edit.
 * @property {number} value The new content of the document's `value` field.
 */

/**
 * The methods that {@link applyEdit} needs. A PouchDB instance has them.
 *
 * @typedef {object} EditableDatabase
 * @property {(id: string) => Promise<any>} get Rejects if the document is missing or deleted.
 * @property {(doc: object) => Promise<any>} put
 */

/** @type {fc.Arbitrary<Operation>} */
const operationArbitrary = fc.record({
  location: fc.constantFrom('a', 'b', 'server'),
  kind: fc.oneof(
    { weight: 6, arbitrary: fc.constant('put') },
    { weight: 3, arbitrary: fc.constant('sync') },
    { weight: 2, arbitrary: fc.constant('delete') },
    { weight: 1, arbitrary: fc.constant('attach') },
  ),
  id: fc.constantFrom('one', 'two', 'three/3', 'constructor', '_design/four', 'ü 5'),
  value: fc.nat(5),
});

/**
 * Generates a sequence of operations.
 *
 * @param {{ minLength: number, maxLength: number }} lengthRange
 */
export function operationsArbitrary(lengthRange) {
  return fc.array(operationArbitrary, lengthRange);
}

/**
 * Applies a `put`, `delete` or `attach` operation to the winning revision, as an app would.
 *
 * @param {EditableDatabase} db
 * @param {Operation} operation
 * @returns {Promise<any>} The result of the write, or `null` if there was no document to delete.
 */
export async function applyEdit(db, { kind, id, value }) {
  const currentDoc = await db.get(id).catch(() => null);
  if (kind === 'delete') {
    return currentDoc && db.put({ _id: id, _rev: currentDoc._rev, _deleted: true });
  }
  const attachments = kind === 'attach' ? makeAttachments(id) : currentDoc?._attachments;
  return db.put({
    _id: id,
    ...(currentDoc && { _rev: currentDoc._rev }),
    value,
    ...(attachments && { _attachments: attachments }),
  });
}

/**
 * Returns the same attachment for every revision of a document. This is necessary because, for a
 * losing leaf, the built-in replicator fetches the attachment of the winner.
 *
 * @param {string} id
 */
function makeAttachments(id) {
  const data = Buffer.from(`of ${id}`.repeat(50)).toString('base64');
  return { note: { content_type: 'text/plain', data } };
}

/**
 * Adapts a database of the fake server for {@link applyEdit}.
 *
 * @param {import('../../tools/servers/fake-couchdb/database.mjs').Database} database
 * @returns {EditableDatabase}
 */
export function wrapServerDatabase(database) {
  return {
    async get(id) {
      const doc = database.get(id);
      if (!doc || doc._deleted) throw new Error('missing');
      return doc;
    },
    async put(doc) {
      return database.put(doc);
    },
  };
}
