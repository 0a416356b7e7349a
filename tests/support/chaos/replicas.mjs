// Reads the contents of local and remote databases directly, independently of the code under test.
// Reads take no simulated time, so consecutive reads see a consistent state.

import PouchDB from 'pouchdb';
import memory from 'pouchdb-adapter-memory';
import { getUncompressedBytes } from '../../../tools/servers/fake-couchdb/attachments.mjs';

PouchDB.plugin(memory);

/** @typedef {{ id: string, rev: string }} Leaf */
/** @typedef {{ id: string, seq: number, leaves: Leaf[], isDeleted: boolean }} FeedRow */

/**
 * The parts of a revision that must be equal in two databases.
 *
 * @typedef {object} Content
 * @property {object} body
 * @property {{ start: number, ids: string[] }} history
 * @property {Record<string, [type: string, bytes: Buffer]>} attachments
 */

/** With `filesLast`, a document with attachments of this size may be passed. */
const LARGE_FILE_BYTES = 256 * 1024;

/** @param {{ length: number }[]} stubs */
export function areLargeFiles(stubs) {
  return stubs.reduce((sum, { length }) => sum + length, 0) >= LARGE_FILE_BYTES;
}

/** @param {Leaf} leaf */
export function keyOf({ id, rev }) {
  return `${id}@${rev}`;
}

/** Reads a device's local database. */
export class LocalReplica {
  /** @type {any} */
  #db;
  #seq = 0;
  /** @type {Map<string, FeedRow>} */
  #rowsById = new Map();
  /**
   * The end of the feed when each leaf was first read from it, by the leaf's key.
   *
   * @type {Map<string, number>}
   */
  #firstSeenAt = new Map();

  /** @param {string} name The name of a database that uses the memory adapter. */
  constructor(name) {
    this.#db = new PouchDB(name, { adapter: 'memory' });
    // Many checks read the feed at once, and each read listens for `destroyed`.
    this.#db.setMaxListeners(0);
  }

  /** The end of the feed when it was last read. */
  get lastSeq() {
    return this.#seq;
  }

  /**
   * Returns the latest row of each document in the changes feed, by ID and in the feed's order.
   *
   * @returns {Promise<{ rows: ReadonlyMap<string, FeedRow>, lastSeq: number }>}
   */
  async feed() {
    const { results, last_seq: lastSeq } = await this.#db.changes({
      since: this.#seq,
      style: 'all_docs',
    });
    if (lastSeq > this.#seq) {
      this.#seq = lastSeq;
      for (const { id, seq, changes, deleted } of results) {
        const leaves = changes.map(({ rev }) => ({ id, rev }));
        this.#rowsById.delete(id);
        this.#rowsById.set(id, { id, seq, leaves, isDeleted: Boolean(deleted) });
        for (const key of leaves.map(keyOf)) {
          if (!this.#firstSeenAt.has(key)) this.#firstSeenAt.set(key, lastSeq);
        }
      }
    }
    return { rows: this.#rowsById, lastSeq: this.#seq };
  }

  /**
   * Returns whether a leaf existed once another one was written. The feed must have been read after
   * every write.
   *
   * @param {Leaf} leaf
   * @param {Leaf} other
   */
  existedWith(leaf, other) {
    return this.#firstSeenAt.get(keyOf(leaf)) <= this.#firstSeenAt.get(keyOf(other));
  }

  /** @returns {Promise<Leaf[]>} */
  async leaves() {
    const { rows } = await this.feed();
    return [...rows.values()].flatMap(({ leaves }) => leaves);
  }

  /**
   * Returns the given revisions that this database has neither as a leaf nor as an ancestor.
   *
   * @param {Leaf[]} leaves
   * @returns {Promise<Leaf[]>}
   */
  async findMissing(leaves) {
    await this.feed();
    const missing = [];
    for (const leaf of leaves) {
      if (!(await this.#has(leaf))) missing.push(leaf);
    }
    return missing;
  }

  /** @param {Leaf} leaf */
  async #has({ id, rev }) {
    const localLeaves = this.leavesOf(id);
    if (localLeaves.some((leaf) => leaf.rev === rev)) return true;
    // `revsDiff` cannot be used, because it reports an ancestor without a stored body as missing.
    const docs = await Promise.all(localLeaves.map((leaf) => this.get(leaf)));
    return docs.some(({ _revisions: { start, ids } }) =>
      ids.some((hash, index) => `${start - index}-${hash}` === rev),
    );
  }

  /**
   * @param {Leaf} leaf
   * @returns {Promise<any>} The revision, with its history and attachment stubs.
   */
  get({ id, rev }) {
    return this.#db.get(id, { rev, revs: true });
  }

  /**
   * @param {string} id
   * @returns {Leaf[]} The leaves that a document had when the feed was last read.
   */
  leavesOf(id) {
    return this.#rowsById.get(id)?.leaves ?? [];
  }

  /**
   * @param {string} id
   * @returns {Promise<any[]>} The leaves that a document had when the feed was last read, with the
   *   winner first.
   */
  async leafDocs(id) {
    const docs = await Promise.all(this.leavesOf(id).map((leaf) => this.get(leaf)));
    return docs.sort(
      (a, b) =>
        Number(Boolean(a._deleted)) - Number(Boolean(b._deleted)) ||
        b._revisions.start - a._revisions.start ||
        (a._rev < b._rev ? 1 : -1),
    );
  }

  /**
   * @param {Leaf} leaf
   * @returns {Promise<Content>}
   */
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

/** Reads a database on the fake server. */
export class RemoteReplica {
  #database;

  /** @param {import('../../../tools/servers/fake-couchdb/database.mjs').Database} database */
  constructor(database) {
    this.#database = database;
  }

  /**
   * Returns the latest row of each document in the changes feed, by ID and in the feed's order. Its
   * sequence is that of its shard.
   *
   * @returns {{ rows: ReadonlyMap<string, FeedRow> }}
   */
  feed() {
    const rows = new Map();
    for (const { id, seq, tree } of this.#database.docs.values()) {
      const ranked = tree.rankedLeaves();
      const leaves = ranked.map(({ rev }) => ({ id, rev }));
      rows.set(id, { id, seq, leaves, isDeleted: Boolean(ranked[0].content?.deleted) });
    }
    return { rows };
  }

  /** @returns {Leaf[]} */
  leaves() {
    return [...this.feed().rows.values()].flatMap(({ leaves }) => leaves);
  }

  /**
   * Returns whether this database has the revision as a leaf or as an ancestor.
   *
   * @param {Leaf} leaf
   */
  has({ id, rev }) {
    return this.#database.docs.get(id)?.tree.get(rev) !== undefined;
  }

  /** @param {Leaf[]} leaves */
  findMissing(leaves) {
    return leaves.filter((leaf) => !this.has(leaf));
  }

  /**
   * @param {string} id
   * @returns {any[]} The leaves of a document, with the winner first.
   */
  leafDocs(id) {
    return this.#database.leaves(id).map(({ doc }) => doc);
  }

  /**
   * @param {Leaf} leaf
   * @returns {Content}
   */
  content({ id, rev }) {
    const {
      _revisions: history,
      _attachments,
      ...body
    } = /** @type {any} */ (this.#database.get(id, rev));
    const { atts } = this.#database.docs.get(id).tree.get(rev).content;
    const attachments = atts.map((attachment) => [
      attachment.name,
      [attachment.type, getUncompressedBytes(attachment)],
    ]);
    return { body, history, attachments: Object.fromEntries(attachments) };
  }
}
