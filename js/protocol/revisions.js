// Revision references: `{ id, rev }` pairs.
import { callLocal } from '../pouchdb/idb-recovery.js';

/** @typedef {{ id: string, rev: string }} Revision */

/** A key for maps and sets. @param {Revision} revision */
export function revisionKey({ id, rev }) {
  return JSON.stringify([id, rev]);
}

/** The leaves that a row of a changes feed lists. @param {any} row @returns {Revision[]} */
export function leavesOf({ id, changes }) {
  return changes.map((/** @type {any} */ { rev }) => ({ id, rev }));
}

/** @param {any} doc @returns {Revision} */
export function revisionOf({ _id, _rev }) {
  return { id: _id, rev: _rev };
}

/** A feed row that lists one revision. @param {Revision} revision */
export function rowOf({ id, rev }) {
  return { id, changes: [{ rev }] };
}

/**
 * Reads a document's revision tree, including revisions whose bodies were compacted away.
 * @param {any} db a local PouchDB
 * @param {string} id
 * @returns {Promise<Map<string, { isLeaf: boolean }>>} by revision; empty if the document does not exist
 */
export async function readRevisionTree(db, id) {
  /** @type {{ pos: number, ids: any[] }[]} */
  const roots = await callLocal(
    db,
    () =>
      new Promise((resolve, reject) => {
        db._getRevisionTree(id, (/** @type {any} */ error, /** @type {any[]} */ tree = []) => {
          if (error && error.status !== 404) reject(error);
          else resolve(tree);
        });
      }),
  );
  const revisions = new Map();
  // Iterative, because a history can be deeper than the call stack.
  const queue = [...roots];
  for (const {
    pos,
    ids: [hash, , children],
  } of queue) {
    revisions.set(`${pos}-${hash}`, { isLeaf: children.length === 0 });
    for (const child of children) queue.push({ pos: pos + 1, ids: child });
  }
  return revisions;
}

/**
 * Whether a local database has a descendant of the revision.
 * @param {any} db @param {Revision} revision
 */
export async function hasDescendant(db, { id, rev }) {
  const tree = await readRevisionTree(db, id);
  return tree.get(rev)?.isLeaf === false;
}
