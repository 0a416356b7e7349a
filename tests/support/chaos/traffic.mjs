// Checks the requests of one replication as the server receives them. The final state of the
// databases shows neither their order nor their number.

import { hasLargeFiles } from './replicas.mjs';

/** @import { Oracle, Scope } from './oracle.mjs' */
/** @import { ObservedRequest } from './server.mjs' */

/** Allows for the requests in flight, and for their retries and fallbacks. */
const BASE_REFUSED_REQUESTS = 50;
/** Each error that the app has received allows for the requests of another attempt. */
const REFUSED_REQUESTS_PER_ERROR = 10;

export class TrafficChecker {
  #oracle;
  #scope;
  #local;
  #canAbort;
  #defersFiles;
  /**
   * The earliest position that each document may have had in the local feed during the replication.
   *
   * @type {Map<string, number>}
   */
  #firstSeqs = new Map();
  /** @type {number | undefined} */
  #lastSeq;
  /** @type {Set<number>} */
  #sentSeqs = new Set();
  /**
   * The changes that keep failing, unless the server has them: they were sent more than once, or to
   * a busy shard, which would fail a retry too.
   *
   * @type {Set<number>}
   */
  #failingSeqs = new Set();
  /** @type {ObservedRequest[]} */
  #openUploads = [];
  #refusedCount = 0;
  #errorCount = 0;

  /**
   * @param {object} params
   * @param {Oracle} params.oracle
   * @param {Scope} params.scope
   * @param {import('./replicas.mjs').LocalReplica} params.local
   * @param {boolean} params.canAbort If `false`, a request stays open after its timeout.
   * @param {boolean} params.defersFiles Whether the `filesLast` option has an effect.
   */
  constructor({ oracle, scope, local, canAbort, defersFiles }) {
    this.#oracle = oracle;
    this.#scope = scope;
    this.#local = local;
    this.#canAbort = canAbort;
    this.#defersFiles = defersFiles;
  }

  /** Call this before the replication starts, and after each edit. */
  async recordFeedPositions() {
    const { rows, lastSeq } = await this.#local.feed();
    for (const [id, { seq, leaves }] of rows) {
      if (this.#firstSeqs.has(id)) continue;
      const wasWrittenOnce = leaves.length === 1 && leaves[0].rev.startsWith('1-');
      const mayHaveMoved = this.#lastSeq !== undefined && !wasWrittenOnce;
      this.#firstSeqs.set(id, mayHaveMoved ? this.#lastSeq + 1 : seq);
    }
    this.#lastSeq = lastSeq;
  }

  /** Records that the app was told of a failed attempt. */
  recordError() {
    if (this.#refusedCount > 0) this.#errorCount += 1;
  }

  /** @param {ObservedRequest} request A request whose headers have just arrived. */
  checkRequest(request) {
    if (request.refusalStatus) this.#countRefusal();
    if (!request.isUpload) return;
    const maxUploads = this.#defersFiles ? 2 : 1;
    this.#openUploads = this.#openUploads.filter((upload) => upload.isOpen());
    if (this.#canAbort && this.#openUploads.length >= maxUploads)
      this.#oracle.report({ kind: 'parallel-uploads', detail: 'the previous one is still open' });
    this.#openUploads = [...this.#openUploads, request].slice(-maxUploads);
  }

  #countRefusal() {
    this.#refusedCount += 1;
    const limit = BASE_REFUSED_REQUESTS + this.#errorCount * REFUSED_REQUESTS_PER_ERROR;
    if (this.#refusedCount !== limit + 1) return;
    this.#oracle.report({
      kind: 'too-many-refused',
      detail: `more than ${limit} requests, with ${this.#errorCount} errors reported`,
    });
  }

  /**
   * Checks that an upload passes no document, except one that keeps failing. An edited document may
   * be sent at its old or its new position, so it passes others from the old one, and is passed at
   * the new one.
   *
   * @param {string[]} ids The documents of one request.
   */
  async checkOrder(ids) {
    await this.recordFeedPositions();
    const { rows } = await this.#local.feed();
    for (const id of ids) this.#recordUpload(id, rows.get(id).seq);
    const reachedSeq = Math.max(...ids.map((id) => this.#firstSeqs.get(id)));
    const sentIds = new Set(ids);
    const { covers = () => true } = this.#scope;
    await this.#oracle.checkNotPassed(
      (leaf) => this.#mayBeDeferred(leaf),
      (id) => {
        const { seq } = rows.get(id);
        return seq < reachedSeq && covers(id) && !sentIds.has(id) && !this.#failingSeqs.has(seq);
      },
    );
  }

  /**
   * Checks that no deletion passes an earlier change. That of a design document may, because a
   * validator that was removed should not deny the documents behind it.
   *
   * @param {any[]} docs The documents of one request, which the server is about to store.
   */
  async checkDeletions(docs) {
    const tombstones = docs
      .filter(({ _id: id, _deleted }) => _deleted && !id.startsWith('_design/'))
      .filter(({ _id: id, _rev: rev }) => !this.#oracle.isOnServer({ id, rev }));
    if (tombstones.length === 0) return;
    const { rows } = await this.#local.feed();
    const sentIds = new Set(docs.map(({ _id }) => _id));
    const sentRevs = new Set(docs.map(({ _rev }) => _rev));
    const isDelivered = (leaf) => sentRevs.has(leaf.rev) || this.#oracle.isOnServer(leaf);
    let deletionSeq = 0;
    for (const { _id: id } of tombstones) {
      const { seq, leaves } = rows.get(id);
      const isDeletion = leaves.every(isDelivered) && (await this.#oracle.isDeleted(id));
      if (isDeletion) deletionSeq = Math.max(deletionSeq, seq);
    }
    const { covers = () => true } = this.#scope;
    await this.#oracle.checkDeletionIsLast(
      (id) => rows.get(id).seq < deletionSeq && covers(id) && !sentIds.has(id),
    );
  }

  /**
   * A deletion goes last, and so does a document with large files if the app has `filesLast`.
   *
   * @param {import('./replicas.mjs').Leaf} leaf
   */
  async #mayBeDeferred({ id }) {
    const docs = await this.#local.leafDocs(id);
    return docs[0]._deleted || (this.#defersFiles && docs.some(hasLargeFiles));
  }

  /**
   * @param {string} id
   * @param {number} seq
   */
  #recordUpload(id, seq) {
    if (this.#sentSeqs.has(seq) || this.#oracle.isInBusyShard(id)) this.#failingSeqs.add(seq);
    this.#sentSeqs.add(seq);
  }
}
