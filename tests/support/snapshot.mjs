// Assertions on the content of databases, as tools/shared/snapshot.js reads it. The leaves are not
// hashed here, so that a failure shows what differs.

import assert from 'node:assert/strict';
import { readDocuments, toCanonicalJson } from '../../tools/shared/snapshot.js';

/** @import { Document, LeafContent } from '../../tools/shared/snapshot.js' */

/** @typedef {{ docs: Map<string, Document<LeafContent>> }} Snapshot Sorted by ID. */

/**
 * Takes a snapshot of a PouchDB database, and asserts that the database is consistent.
 *
 * @param {any} db A PouchDB instance, or an object with its `changes`, `get` and `info` methods.
 * @returns {Promise<Snapshot>}
 */
export async function takeSnapshot(db) {
  const entries = [];
  for await (const batch of readDocuments(db)) entries.push(...batch);
  for (const [id, { leaves }] of entries) {
    for (const [rev, leaf] of Object.entries(leaves)) {
      assert.ok(leaf, `revision ${rev} of ${id} should have a body`);
      for (const [name, { bytes }] of Object.entries(leaf.attachments)) {
        assert.equal(typeof bytes, 'string', `attachment ${name} of ${id} should have data`);
      }
    }
  }
  const { doc_count: docCount } = await db.info();
  const existing = entries.filter(([, { deleted }]) => !deleted);
  assert.equal(docCount, existing.length, 'doc_count should match the changes feed');
  const docs = new Map(entries.sort(compareIds));
  assert.equal(docs.size, entries.length, 'the changes feed should list each document once');
  return { docs };
}

/**
 * Takes a snapshot of a database on the fake server.
 *
 * @param {import('../../tools/servers/fake-couchdb/database.mjs').Database} database
 * @returns {Snapshot}
 */
export function takeServerSnapshot(database) {
  const dumpedDocs = Object.entries(database.dump()).sort(compareIds);
  const docs = new Map();
  for (const [id, { winner, leaves }] of dumpedDocs) {
    docs.set(id, {
      winner,
      deleted: leaves.every((leaf) => leaf.deleted),
      conflicts: leaves
        .filter((leaf) => !leaf.deleted && leaf.rev !== winner)
        .map((leaf) => leaf.rev)
        .sort(),
      leaves: Object.fromEntries(
        leaves.map(({ rev, deleted, revisions, body, attachments }) => [
          rev,
          { deleted, revisions, body: toCanonicalJson(body), attachments },
        ]),
      ),
    });
  }
  return { docs };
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
      actual.docs.get(id),
      expectedDoc,
      `${label} should have the same revisions of ${JSON.stringify(id)}`,
    );
  }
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
  return { docs };
}

/**
 * @param {[id: string, doc: unknown]} first
 * @param {[id: string, doc: unknown]} second
 */
function compareIds([a], [b]) {
  if (a === b) return 0;
  return a < b ? -1 : 1;
}
