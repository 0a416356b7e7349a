// Takes and compares snapshots of databases. A snapshot contains everything that replication must
// preserve: each document's winner, and the body, history and attachments of every leaf. It does
// not contain sequences or `_local` documents.

import assert from 'node:assert/strict';

/**
 * @typedef {object} LeafSnapshot
 * @property {boolean} deleted
 * @property {{ start: number, ids: string[] }} revisions
 * @property {string} body A serialization that does not depend on the order of keys.
 * @property {Record<string, { content_type: string, bytes: string }>} attachments `bytes` is
 *   base64.
 */

/**
 * @typedef {object} DocSnapshot
 * @property {string} winner The winning revision.
 * @property {string[]} conflicts The losing leaves that are not deleted.
 * @property {Record<string, LeafSnapshot>} leaves By revision.
 */

/**
 * @typedef {object} Snapshot
 * @property {number} docCount The number of documents that are not deleted.
 * @property {number} deletedCount
 * @property {Map<string, DocSnapshot>} docs Sorted by ID.
 */

/**
 * Takes a snapshot of a PouchDB database, and asserts that the database is consistent.
 *
 * @param {any} db A PouchDB instance, or an object with its `changes`, `get` and `info` methods.
 * @returns {Promise<Snapshot>}
 */
export async function takeSnapshot(db) {
  const { results: rows } = await db.changes({
    since: 0,
    style: 'all_docs',
    include_docs: true,
    conflicts: true,
  });
  rows.sort((a, b) => compareStrings(a.id, b.id));
  const docs = new Map();
  for (const row of rows) docs.set(row.id, await takeDocSnapshot(db, row));
  const { doc_count: docCount } = await db.info();
  const deletedCount = rows.filter((row) => row.deleted).length;
  assert.equal(docCount, rows.length - deletedCount, 'doc_count should match the changes feed');
  return { docCount, deletedCount, docs };
}

/**
 * @param {any} db
 * @param {{ id: string, changes: { rev: string }[], doc: any }} row A row of the changes feed.
 * @returns {Promise<DocSnapshot>}
 */
async function takeDocSnapshot(db, row) {
  const revs = row.changes.map(({ rev }) => rev).sort();
  const results = await db.get(row.id, { open_revs: revs, revs: true, attachments: true });
  /** @type {Record<string, LeafSnapshot>} */
  const leaves = {};
  for (const { ok: doc, missing: missingRev } of results) {
    assert.ok(doc, `revision ${missingRev} of ${row.id} should have a body`);
    const { _id, _rev, _deleted, _revisions, _attachments, ...body } = doc;
    assert.equal(_id, row.id);
    leaves[_rev] = {
      deleted: Boolean(_deleted),
      revisions: _revisions,
      body: serializeCanonically(body),
      attachments: normalizeAttachments(_attachments),
    };
  }
  assert.deepEqual(
    Object.keys(leaves).sort(),
    revs,
    `the leaves of ${row.id} should match its row in the changes feed`,
  );
  return { winner: row.doc._rev, conflicts: row.doc._conflicts ?? [], leaves };
}

/**
 * @param {Record<string, { content_type: string, data?: string }>} [attachments]
 * @returns {LeafSnapshot['attachments']}
 */
function normalizeAttachments(attachments = {}) {
  const names = Object.keys(attachments).sort();
  return Object.fromEntries(
    names.map((name) => {
      const { content_type, data } = attachments[name];
      assert.equal(typeof data, 'string', `attachment ${name} should have data`);
      return [name, { content_type, bytes: data }];
    }),
  );
}

/**
 * Takes a snapshot of a database on the fake server.
 *
 * @param {import('./fake-couchdb/database.mjs').Database} database
 * @returns {Snapshot}
 */
export function takeServerSnapshot(database) {
  const dumpedDocs = Object.entries(database.dump()).sort(([a], [b]) => compareStrings(a, b));
  const docs = new Map();
  let deletedCount = 0;
  for (const [id, { winner, leaves }] of dumpedDocs) {
    if (leaves.every((leaf) => leaf.deleted)) deletedCount += 1;
    docs.set(id, {
      winner,
      conflicts: leaves
        .filter((leaf) => !leaf.deleted && leaf.rev !== winner)
        .map((leaf) => leaf.rev),
      leaves: Object.fromEntries(
        leaves.map(({ rev, deleted, revisions, body, attachments }) => [
          rev,
          { deleted, revisions, body: serializeCanonically(body), attachments },
        ]),
      ),
    });
  }
  return { docCount: docs.size - deletedCount, deletedCount, docs };
}

/**
 * Asserts that two snapshots are equal, and reports the first document that differs.
 *
 * @param {Snapshot} expected
 * @param {Snapshot} actual
 * @param {string} [label] Names the databases in failure messages.
 */
export function assertSameDatabase(expected, actual, label = 'the two databases') {
  assert.deepEqual(
    [...actual.docs.keys()],
    [...expected.docs.keys()],
    `${label} should have the same document IDs`,
  );
  for (const [id, expectedDoc] of expected.docs) {
    assert.deepEqual(
      withSortedConflicts(actual.docs.get(id)),
      withSortedConflicts(expectedDoc),
      `${label} should have the same revisions of ${JSON.stringify(id)}`,
    );
  }
  const getCounts = ({ docCount, deletedCount }) => ({ docCount, deletedCount });
  assert.deepEqual(
    getCounts(actual),
    getCounts(expected),
    `${label} should have the same document counts`,
  );
}

/**
 * Returns a copy of a snapshot in which each leaf has the attachments of the same leaf in another
 * snapshot. Leaves that the other snapshot lacks are unchanged.
 *
 * @param {Snapshot} snapshot
 * @param {Snapshot} attachmentSource
 * @returns {Snapshot}
 */
export function withAttachmentsOf(snapshot, attachmentSource) {
  const docs = new Map();
  for (const [id, doc] of snapshot.docs) {
    const sourceLeaves = attachmentSource.docs.get(id)?.leaves ?? {};
    const leaves = Object.entries(doc.leaves).map(([rev, leaf]) => [
      rev,
      { ...leaf, attachments: sourceLeaves[rev]?.attachments ?? leaf.attachments },
    ]);
    docs.set(id, { ...doc, leaves: Object.fromEntries(leaves) });
  }
  return { ...snapshot, docs };
}

/**
 * Sorts a document's conflicts, because their order is not significant.
 *
 * @param {DocSnapshot} doc
 */
function withSortedConflicts(doc) {
  return { ...doc, conflicts: doc.conflicts.toSorted() };
}

/**
 * Serializes a document body with sorted keys, because not every adapter preserves their order.
 *
 * @param {object} body
 */
function serializeCanonically(body) {
  return JSON.stringify(body, (_key, value) => {
    if (value === null || typeof value !== 'object' || Array.isArray(value)) return value;
    const sortedKeys = Object.keys(value).sort();
    return { entries: sortedKeys.map((key) => [key, value[key]]) };
  });
}

/**
 * @param {string} a
 * @param {string} b
 */
function compareStrings(a, b) {
  if (a === b) return 0;
  return a < b ? -1 : 1;
}
