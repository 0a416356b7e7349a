// Whether a replication brought everything: each leaf that one database lists, the other one has to
// know, with the same body and attachments. Neither side's word is taken for the other's.

import { isDeepStrictEqual } from 'node:util';

/**
 * @typedef {{ deleted: boolean, body: any, attachments: Record<string, string> }} Leaf
 * @typedef {Map<string, Map<string, Leaf>>} Leaves by id and revision
 */

/**
 * @param {import('../couch/database.mjs').Database} database
 * @param {any} db the local one
 * @param {Pick<import('./weather.mjs').Plan, 'direction'>} plan
 * @returns {Promise<{ lost: string[], different: string[] }>} documents
 */
export async function judge(database, db, { direction }) {
  const [remote, local] = [leavesOfServer(database), await leavesOfPouch(db)];
  const different = [];
  for (const [id, leaves] of remote) {
    for (const [rev, leaf] of leaves) {
      const other = local.get(id)?.get(rev);
      // PouchDB keeps no attachments of a deleted document.
      if (leaf.deleted) leaf.attachments = {};
      if (other && !isDeepStrictEqual(leaf, other)) different.push(id);
    }
  }
  const lost = [];
  if (direction !== 'to') {
    // A leaf of one side may have been edited further on the other.
    lost.push(...Object.keys(await db.revsDiff(lacking(remote, local))).map((id) => `${id} here`));
  }
  if (direction !== 'from') {
    const wanted = Object.entries(lacking(local, remote));
    const missing = wanted.filter(([id, revs]) => revs.some((rev) => !database.docs.get(id)?.tree.get(rev)));
    lost.push(...missing.map(([id]) => `${id} at the server`));
  }
  return { lost, different };
}

/** @param {Leaves} of @param {Leaves} by @returns {Record<string, string[]>} */
function lacking(of, by) {
  return Object.fromEntries([...of].map(([id, leaves]) =>
    [id, [...leaves.keys()].filter((rev) => !by.get(id)?.has(rev))]).filter(([, revs]) => revs.length > 0));
}

/** @param {import('../couch/database.mjs').Database} database @returns {Leaves} */
function leavesOfServer(database) {
  return new Map(Object.entries(database.dump()).map(([id, { leaves }]) => [id, new Map(leaves.map(
    ({ rev, deleted, body, attachments }) => [rev, {
      deleted, body,
      attachments: Object.fromEntries(Object.entries(attachments).map(([name, { bytes }]) => [name, bytes])),
    }],
  ))]));
}

/** @param {any} db @returns {Promise<Leaves>} */
async function leavesOfPouch(db) {
  const { results } = await db.changes({ since: 0, style: 'all_docs', include_docs: true, attachments: true });
  /** @type {Leaves} */
  const all = new Map();
  for (const { id, changes, doc } of results) {
    const leaves = new Map([[doc._rev, leaf(doc)]]);
    const others = changes.map((/** @type {any} */ { rev }) => rev).filter((/** @type {string} */ rev) => rev !== doc._rev);
    if (others.length > 0) {
      for (const { ok } of await db.get(id, { open_revs: others, attachments: true })) if (ok) leaves.set(ok._rev, leaf(ok));
    }
    all.set(id, leaves);
  }
  return all;
}

/** @param {any} doc @returns {Leaf} */
function leaf({ _id, _rev, _deleted, _attachments = {}, ...body }) {
  return {
    deleted: Boolean(_deleted), body,
    attachments: Object.fromEntries(Object.entries(_attachments).map(([name, { data }]) => [name, data])),
  };
}
