// The state of one database on the fake server, with methods that let tests read and change it
// without HTTP. The rules for writes are in writes.mjs.

import { EventEmitter } from 'node:events';
import { randomBytes } from 'node:crypto';
import { crc32 } from 'node:zlib';
import { getUncompressedBytes } from './attachments.mjs';
import { documentFromJson, documentToJson } from './document.mjs';
import { notFound } from './errors.mjs';
import { getRevPath, RevTree } from './rev-tree.mjs';
import { encodeSeq } from './seq.mjs';
import { writeEdits, writeLocalDoc, writeReplicatedDocs } from './writes.mjs';

/** @import { LogEntry } from './request-log.mjs' */
/** @import { RevNode } from './rev-tree.mjs' */
/** @import { Rev } from './revs.mjs' */
/** @import { ShardSeqs } from './seq.mjs' */

/**
 * @typedef {object} StoredDoc
 * @property {string} id
 * @property {RevTree} tree
 * @property {number} shard The index of the shard that stores the document.
 * @property {number} seq The shard's update counter at the document's last update.
 */

/**
 * @typedef {object} UserContext
 * @property {string | null} name `null` if no user is logged in.
 * @property {string[]} roles
 */

/** @typedef {{ names?: string[], roles?: string[] }} SecurityGroup */
/** @typedef {{ members?: SecurityGroup, admins?: SecurityGroup }} SecurityObject */

/**
 * @typedef {object} WriteOptions
 * @property {boolean} [new_edits] `false` stores the given revisions, as a replicator does.
 * @property {UserContext} [user] Default: a server admin.
 */

/** @type {UserContext} */
export const ADMIN = { name: null, roles: ['_admin'] };

/** In CouchDB 3, only admins can access a new database. */
const DEFAULT_SECURITY = { members: { roles: ['_admin'] }, admins: { roles: ['_admin'] } };

/** An in-memory database. Tests may change its public fields at any time. */
export class Database {
  uuid = randomBytes(16).toString('hex');

  /** The creation time, in seconds since the epoch. */
  created = Math.floor(Date.now() / 1000);

  /**
   * Documents by ID, in the order of their last update.
   *
   * @type {Map<string, StoredDoc>}
   */
  docs = new Map();

  /**
   * The IDs of the design documents in `docs`.
   *
   * @type {Set<string>}
   */
  designIds = new Set();

  /**
   * `_local` documents by ID.
   *
   * @type {Map<string, { rev: number, body: Record<string, any> }>}
   */
  localDocs = new Map();

  /** @type {SecurityObject} */
  security = DEFAULT_SECURITY;

  /** If `true`, every write fails with 403, as it does for a user with read-only access. */
  readOnly = false;

  /**
   * How the changes feed interleaves the shards, which is nondeterministic in CouchDB. `'update'`
   * lists rows in the order of their writes. An array names the shard of each successive row, and
   * the remaining rows follow shard by shard.
   *
   * @type {'update' | number[]}
   */
  feedOrder = 'update';

  /** The number of changes that feeds have read, including those that a filter has rejected. */
  searchedChangeCount = 0;

  /**
   * Called and awaited before each request to this database is handled.
   *
   * @type {((entry: LogEntry, db: Database) => unknown) | null}
   */
  onRequest = null;

  /**
   * Simulates an overloaded shard. `_bulk_get` and replicated `_bulk_docs` requests report a
   * timeout for each document for which this returns `true`.
   *
   * @type {((id: string) => boolean) | null}
   */
  isShardBusy = null;

  /** The number of replicas that the database reports. It has no other effect. */
  replicaCount = 1;

  /**
   * A cluster node that answers some requests from an earlier state.
   *
   * @type {import('./stale-node.mjs').StaleNode | null}
   */
  staleNode = null;

  /**
   * The shards that have loaded the validation functions. See `findShardsToValidate` in writes.mjs.
   *
   * @type {Set<number>}
   */
  shardsWithLoadedValidators = new Set();

  /** Emits `update` after documents are written, and when the database is destroyed. */
  events = new EventEmitter().setMaxListeners(0);

  #isDestroyed = false;

  #purgeCount = 0;

  /** @type {{ isAffected: (id: string) => boolean, remainingReads: number } | null} */
  #replicaLag = null;

  /**
   * @param {string} name
   * @param {object} [options]
   * @param {number} [options.q] The number of shards.
   * @param {number} [options.revsLimit] The number of revisions to keep in each branch's history.
   * @param {{ maxDocumentSize?: number }} [options.limits] In bytes.
   */
  constructor(name, { q = 2, revsLimit = 1000, limits = {} } = {}) {
    this.name = name;
    this.revsLimit = revsLimit;
    this.limits = limits;
    /**
     * The current update counter of each shard.
     *
     * @type {ShardSeqs}
     */
    this.seqs = new Array(q).fill(0);
  }

  get updateSeq() {
    return encodeSeq(this.uuid, this.seqs);
  }

  get isDestroyed() {
    return this.#isDestroyed;
  }

  /**
   * Returns the index of the shard that stores a document.
   *
   * @param {string} id
   */
  shardOf(id) {
    return Math.floor((crc32(id) / 2 ** 32) * this.seqs.length);
  }

  /** Returns the response body of `GET /{db}`. The sizes are rough placeholders. */
  info() {
    let deletedCount = 0;
    for (const { tree } of this.docs.values()) {
      if (tree.winner().content?.deleted) deletedCount += 1;
    }
    return {
      instance_start_time: String(this.created),
      db_name: this.name,
      purge_seq: encodeSeq(
        this.uuid,
        this.seqs.map((_, shard) => (shard === 0 ? this.#purgeCount : 0)),
      ),
      update_seq: this.updateSeq,
      sizes: {
        file: 16708 + 4096 * this.docs.size,
        external: 64 * this.docs.size,
        active: 512 * this.docs.size,
      },
      props: {},
      doc_del_count: deletedCount,
      doc_count: this.docs.size - deletedCount,
      disk_format_version: 8,
      compact_running: false,
      cluster: { q: this.seqs.length, n: this.replicaCount, w: 1, r: 1 },
    };
  }

  /**
   * Returns the stored document, or a new one without revisions. A new document is not part of the
   * database until it is passed to {@link recordUpdate}.
   *
   * @param {string} id
   * @returns {StoredDoc}
   */
  openForWrite(id) {
    return this.docs.get(id) ?? { id, tree: new RevTree(), shard: this.shardOf(id), seq: 0 };
  }

  /**
   * Stores a document under its shard's next sequence, which moves it to the end of the changes
   * feed.
   *
   * @param {StoredDoc} doc
   */
  recordUpdate(doc) {
    this.seqs[doc.shard] += 1;
    doc.seq = this.seqs[doc.shard];
    this.docs.delete(doc.id);
    this.docs.set(doc.id, doc);
    if (doc.id.startsWith('_design/')) this.designIds.add(doc.id);
  }

  /**
   * Returns the stored document, or `undefined` if it does not exist or is hidden by
   * {@link simulateReplicaLag}.
   *
   * @param {string} id
   * @param {number} [readQuorum] The request's `r` parameter.
   * @returns {StoredDoc | undefined}
   */
  openForRead(id, readQuorum) {
    const lag = this.#replicaLag;
    if (readQuorum === 1 && lag && lag.remainingReads > 0 && lag.isAffected(id)) {
      lag.remainingReads -= 1;
      return undefined;
    }
    return this.docs.get(id);
  }

  /**
   * Looks up revisions of a document, as `open_revs` does.
   *
   * @param {string} id
   * @param {'all' | Rev[]} revs `'all'` selects every leaf.
   * @param {object} [options]
   * @param {boolean} [options.latest] Return the leaves that descend from each revision.
   * @param {number} [options.readQuorum] The request's `r` parameter.
   * @returns {(RevNode | string)[]} A missing revision is returned as its revision string.
   */
  openRevs(id, revs, { latest = false, readQuorum } = {}) {
    const tree = this.openForRead(id, readQuorum)?.tree;
    if (revs === 'all') return tree?.leaves() ?? [];
    /** @type {Set<RevNode | string>} */
    const results = new Set();
    for (const { rev } of revs) {
      const node = tree?.get(rev);
      if (latest && node) {
        for (const leaf of tree.leavesFrom(rev)) results.add(leaf);
      } else {
        results.add(node?.content ? node : rev);
      }
    }
    return [...results];
  }

  /**
   * Makes reads with `r=1` miss documents, as if they were served by a replica that has not caught
   * up.
   *
   * @param {Iterable<string> | ((id: string) => boolean)} ids The IDs, or a predicate.
   * @param {{ times?: number }} [options] `times` limits the number of reads that miss.
   */
  simulateReplicaLag(ids, { times = Infinity } = {}) {
    if (typeof ids === 'function') {
      this.#replicaLag = { isAffected: ids, remainingReads: times };
    } else {
      const idSet = new Set(ids);
      this.#replicaLag = { isAffected: (id) => idSet.has(id), remainingReads: times };
    }
  }

  /**
   * Writes documents synchronously, with the semantics of `_bulk_docs`.
   *
   * @param {object[]} docs
   * @param {WriteOptions} [options]
   * @returns {import('./writes.mjs').WriteResult[]} The response body of `_bulk_docs`.
   */
  bulkDocs(docs, { new_edits: newEdits = true, user = ADMIN } = {}) {
    const incomingDocs = docs.map((doc) => documentFromJson(structuredClone(doc)));
    return newEdits
      ? writeEdits(this, incomingDocs, user)
      : writeReplicatedDocs(this, incomingDocs, user);
  }

  /**
   * Writes one document synchronously.
   *
   * @param {Record<string, any>} doc
   * @param {WriteOptions} [options]
   * @returns {import('./writes.mjs').WriteResult}
   * @throws An error with `id`, `error` and `reason` if the write is rejected.
   */
  put(doc, options = {}) {
    if (doc._id?.startsWith('_local/')) {
      return writeLocalDoc(this, documentFromJson(structuredClone(doc)));
    }
    const [result] = this.bulkDocs([doc], options);
    if (result?.error) throw Object.assign(new Error(`${result.error}: ${result.reason}`), result);
    // With `new_edits: false`, a successful write has no result.
    return result ?? { ok: true, id: doc._id, rev: doc._rev };
  }

  /**
   * Returns a revision with its `_revisions`, even if it is deleted, or `undefined` if it is
   * missing.
   *
   * @param {string} id
   * @param {string} [rev] Default: the winning revision.
   * @returns {any}
   */
  get(id, rev) {
    if (id.startsWith('_local/')) {
      const localDoc = this.localDocs.get(id);
      return localDoc && { _id: id, _rev: `0-${localDoc.rev}`, ...localDoc.body };
    }
    const tree = this.docs.get(id)?.tree;
    const node = rev ? tree?.get(rev) : tree?.winner();
    return node?.content && documentToJson(id, node, { revs: true });
  }

  /**
   * Returns the leaves of a document, with the winner first.
   *
   * @param {string} id
   * @returns {{ rev: string, deleted: boolean, doc: Record<string, any> }[]}
   */
  leaves(id) {
    const nodes = this.docs.get(id)?.tree.rankedLeaves() ?? [];
    return nodes.map((node) => ({
      rev: node.rev,
      deleted: node.content?.deleted ?? false,
      doc: documentToJson(id, node, { revs: true }),
    }));
  }

  /**
   * Returns, by document ID, everything that must be equal in two databases after a replication.
   * Attachments are represented by their uncompressed bytes, because the digest of a compressed
   * attachment depends on how CouchDB compressed it.
   */
  dump() {
    const ids = [...this.docs.keys()].sort();
    return Object.fromEntries(
      ids.map((id) => {
        const { tree } = this.docs.get(id);
        const leaves = tree.rankedLeaves().map((leaf) => this.#dumpLeaf(leaf));
        return [id, { winner: tree.winner().rev, leaves }];
      }),
    );
  }

  /** @param {RevNode} leaf */
  #dumpLeaf(leaf) {
    const { deleted, body, atts } = leaf.content;
    const attachments = atts.map((attachment) => [
      attachment.name,
      { content_type: attachment.type, bytes: getUncompressedBytes(attachment).toString('base64') },
    ]);
    return {
      rev: leaf.rev,
      deleted,
      revisions: getRevPath(leaf, this.revsLimit),
      body,
      attachments: Object.fromEntries(attachments.sort()),
    };
  }

  /**
   * Removes a document without a tombstone, like `_purge` with all of its leaves.
   *
   * @param {string} id
   */
  purge(id) {
    if (!this.docs.delete(id)) return;
    this.#purgeCount += 1;
    // As in CouchDB, a purge also raises `update_seq`.
    this.seqs[this.shardOf(id)] += 1;
  }

  /** Returns an independent database with what a compacted copy of the files would contain. */
  copy() {
    const { name, revsLimit, limits, uuid, created, seqs, designIds, localDocs, security } = this;
    const copy = new Database(name, { revsLimit, limits });
    Object.assign(copy, structuredClone({ uuid, created, seqs, designIds, localDocs, security }));
    copy.replicaCount = this.replicaCount;
    for (const [id, doc] of this.docs) {
      const tree = new RevTree();
      for (const leaf of doc.tree.leaves()) tree.merge(getRevPath(leaf), leaf.content);
      copy.docs.set(id, { ...doc, tree });
    }
    return copy;
  }

  /** Discards the bodies of all non-leaf revisions. Reading them then results in `missing`. */
  compact() {
    for (const { tree } of this.docs.values()) tree.compact();
  }

  /** @param {number} limit */
  setRevsLimit(limit) {
    this.revsLimit = limit;
    this.#recordSettingChange();
  }

  /** @param {SecurityObject} security */
  setSecurity(security) {
    this.security = security;
    this.#recordSettingChange();
  }

  /** In CouchDB, changing a database setting increments the update counter of every shard. */
  #recordSettingChange() {
    this.seqs = this.seqs.map((seq) => seq + 1);
  }

  /** Ends the changes feeds that are waiting for updates to this database. */
  destroy() {
    this.#isDestroyed = true;
    this.events.emit('update');
  }
}

/**
 * Returns the winning revision of a document.
 *
 * @param {StoredDoc | undefined} doc
 * @returns {RevNode}
 * @throws 404 if the document does not exist or is deleted.
 */
export function requireUndeletedWinner(doc) {
  const winner = doc?.tree.winner();
  if (!winner) throw notFound('missing');
  if (winner.content?.deleted) throw notFound('deleted');
  return winner;
}
