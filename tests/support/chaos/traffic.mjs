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
   * Checks that no deletion passes a file that `filesLast` has deferred.
   *
   * @param {any[]} docs The documents of one request.
   */
  async checkDeletions(docs) {
    if (!this.#defersFiles) return;
    const { covers = () => true } = this.#scope;
    const isSent = (id) => docs.some(({ _id }) => _id === id);
    // The server is about to store the documents, and with them their ancestors.
    const tombstones = docs
      .filter(({ _id, _deleted }) => _deleted && !_id.startsWith('_design/'))
      .map((doc) => ({ doc, isParentOnServer: this.#oracle.isOnServer(getParent(doc)) }));
    for (const { doc, isParentOnServer } of tombstones) {
      await this.recordFeedPositions();
      const [winner] = await this.#local.leafDocs(doc._id);
      if (winner._rev !== doc._rev) continue;
      const { rows } = await this.#local.feed();
      const { seq, leaves } = rows.get(doc._id);
      // As in PouchDB, a tombstone may take the position of a parent that was still to be sent.
      const hasOwnPosition = isParentOnServer && leaves.length === 1;
      const reachedSeq = hasOwnPosition ? seq : this.#firstSeqs.get(doc._id);
      const precedes = (id) => rows.get(id).seq < reachedSeq && covers(id) && !isSent(id);
      await this.#oracle.checkNoFilePassed(precedes);
    }
  }

  /**
   * The leaves of a document wait together, and a deletion waits for the files before it.
   *
   * @param {import('./replicas.mjs').Leaf} leaf
   */
  async #mayBeDeferred({ id }) {
    if (!this.#defersFiles) return false;
    const docs = await this.#local.leafDocs(id);
    return docs.some((doc) => doc._deleted || hasLargeFiles(doc));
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

/** @param {any} doc A revision with its history. */
function getParent({ _id, _revisions: { start, ids } }) {
  return { id: _id, rev: `${start - 1}-${ids[1]}` };
}
