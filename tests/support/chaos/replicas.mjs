// Direct access to what a database contains, independent of the code under test. No read takes
// simulated time, so consecutive reads see one consistent state.

import PouchDB from 'pouchdb';
import memory from 'pouchdb-adapter-memory';
import { plainBytes } from '../fake-couchdb/attachments.mjs';

PouchDB.plugin(memory);

/**
 * @typedef {{ id: string, rev: string }} Leaf
 * @typedef {{ body: any, history: any, attachments: Record<string, [type: string, bytes: Buffer]> }} Content
 */

/** @param {Leaf} leaf */
export function keyOf({ id, rev }) {
  return `${id}@${rev}`;
}

export class LocalReplica {
  /** @type {any} */
  #db;
  #seq = 0;
  /** @type {Map<string, Leaf[]>} */
  #leavesById = new Map();

  /** @param {string} name of a database of the memory adapter */
  constructor(name) {
    this.#db = new PouchDB(name, { adapter: 'memory' });
  }

  /** @returns {Promise<Leaf[]>} */
  async leaves() {
    const { results, last_seq: seq } = await this.#db.changes({
      since: this.#seq,
      style: 'all_docs',
    });
    if (seq > this.#seq) {
      this.#seq = seq;
      for (const { id, changes } of results)
        this.#leavesById.set(
          id,
          changes.map(({ rev }) => ({ id, rev })),
        );
    }
    return [...this.#leavesById.values()].flat();
  }

  /** @param {Leaf[]} leaves @returns {Promise<Leaf[]>} those that are neither a leaf nor an ancestor here */
  async lacking(leaves) {
    await this.leaves();
    const lacking = [];
    for (const leaf of leaves) {
      if (!(await this.#has(leaf))) lacking.push(leaf);
    }
    return lacking;
  }

  /** @param {Leaf} leaf */
  async #has({ id, rev }) {
    const own = this.#leavesById.get(id) ?? [];
    if (own.some((leaf) => leaf.rev === rev)) return true;
    // `revsDiff` would also list an ancestor whose body was never stored here.
    const docs = await Promise.all(own.map((leaf) => this.get(leaf)));
    return docs.some(({ _revisions: { start, ids } }) =>
      ids.some((hash, index) => `${start - index}-${hash}` === rev),
    );
  }

  /** @param {Leaf} leaf @returns {Promise<any>} with its history and attachment stubs */
  get({ id, rev }) {
    return this.#db.get(id, { rev, revs: true });
  }

  /** @param {Leaf} leaf @returns {Promise<Content>} */
  async content({ id, rev }) {
    const {
      _revisions: history,
      _attachments = {},
      ...body
    } = await this.#db.get(id, { rev, revs: true, attachments: true, binary: true });
    const attachments = Object.entries(_attachments).map(([name, { content_type, data }]) => [
      name,
      [content_type, data.subarray()],
    ]);
    return { body, history, attachments: Object.fromEntries(attachments) };
  }

  destroy() {
    return this.#db.destroy();
  }
}

export class RemoteReplica {
  #database;

  /** @param {import('../fake-couchdb/database.mjs').Database} database */
  constructor(database) {
    this.#database = database;
  }

  /** @returns {Leaf[]} */
  leaves() {
    return [...this.#database.docs.values()].flatMap(({ id, tree }) =>
      tree.rankedLeaves().map(({ rev }) => ({ id, rev })),
    );
  }

  /** Whether the revision is a leaf or an ancestor here. @param {Leaf} leaf */
  has({ id, rev }) {
    return this.#database.docs.get(id)?.tree.get(rev) !== undefined;
  }

  /** @param {Leaf[]} leaves */
  lacking(leaves) {
    return leaves.filter((leaf) => !this.has(leaf));
  }

  /** @param {Leaf} leaf @returns {Content} */
  content({ id, rev }) {
    const {
      _revisions: history,
      _attachments,
      ...body
    } = /** @type {any} */ (this.#database.get(id, rev));
    const { atts } = this.#database.docs.get(id).tree.get(rev).value;
    const attachments = atts.map((attachment) => [
      attachment.name,
      [attachment.type, plainBytes(attachment)],
    ]);
    return { body, history, attachments: Object.fromEntries(attachments) };
  }
}
