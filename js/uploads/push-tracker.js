// Records in the ledger what one pass over the local feed finds out about the server.
import { asRows, revsOf } from '../protocol/changes.js';
import { leavesOf, revisionKey, revisionOf } from '../protocol/revisions.js';
import { Evidence } from './evidence.js';
import { scopeOf, watermarkOf } from './ledger.js';

/**
 * @typedef {import('../protocol/revisions.js').Revision} Revision
 * @typedef {import('../pipeline/diff-shortcuts.js').Compared} Compared
 */

/**
 * The leaves that a comparison did not find on the target.
 * @param {any[]} rows @param {Compared} compared @returns {Revision[]}
 */
export function unconfirmedLeaves(rows, { missing, refused }) {
  const failedIds = new Set(refused.map(({ id }) => id));
  return rows
    .flatMap(leavesOf)
    .filter(({ id, rev }) => failedIds.has(id) || missing[id]?.missing?.includes(rev));
}

export class PushTracker {
  #remoteState;
  #scope;
  #position;
  #isStale = false;
  /** The ledger as it was before the pass. @type {Evidence | undefined} */
  #earlierEvidence;
  /** Leaves of the current batch that the server has not confirmed. @type {Map<string, Revision>} */
  #unconfirmed = new Map();

  /**
   * @param {import('./remote-state.js').RemoteState} remoteState
   * @param {any} options of the push
   * @param {number} since the local sequence at which the pass starts
   */
  constructor(remoteState, options, since) {
    this.#remoteState = remoteState;
    this.#scope = scopeOf(options);
    this.#position = Number(since);
  }

  /** The local sequence up to which the pass is finished. */
  get position() {
    return this.#position;
  }

  async readWatermark() {
    const ledger = await this.#remoteState.ledger();
    return watermarkOf(await ledger.read(), this.#scope);
  }

  /** Lets {@link compared} notice if the server has lost a revision, until {@link markCaughtUp}. */
  async loadEarlierEvidence() {
    this.#earlierEvidence = await this.#loadEvidence(Infinity);
  }

  markCaughtUp() {
    this.#earlierEvidence = undefined;
  }

  /** Stops recording, because the responses of this pass may predate a restore. */
  markStale() {
    this.#isStale = true;
  }

  /** @param {number} maxChunks */
  async #loadEvidence(maxChunks) {
    const ledger = await this.#remoteState.ledger();
    return new Evidence(ledger, this.#scope).load(maxChunks);
  }

  /** @param {any} row */
  isEcho(row) {
    return this.#remoteState.wasPulled(row);
  }

  /** Whether the server most likely has none of these rows' revisions. @param {any[]} rows */
  async areNewEdits(rows) {
    if (rows.some(({ changes }) => changes.length > 1)) return false;
    // Another replication or tab may just have transferred them.
    const evidence = await this.#loadEvidence(1);
    return !rows.some((row) => leavesOf(row).some((leaf) => evidence.isOnServer(leaf, row.seq)));
  }

  /** Starts a batch. @param {any[]} rows @param {Compared} compared */
  async compared(rows, compared) {
    this.#unconfirmed = new Map(
      unconfirmedLeaves(rows, compared).map((leaf) => [revisionKey(leaf), leaf]),
    );
    const evidence = this.#earlierEvidence;
    if (!evidence) return;
    const hasLostRevisions = rows.some((row) =>
      leavesOf(row).some(
        (leaf) => evidence.isOnServer(leaf, row.seq) && this.#unconfirmed.has(revisionKey(leaf)),
      ),
    );
    if (!hasLostRevisions) return;
    this.#earlierEvidence = undefined;
    await this.#remoteState.rewind();
  }

  /** Takes the server's response to a part of the batch. @param {import('../pipeline/pipeline.js').WriteResult} written */
  async written({ docs, results, present = [] }) {
    for (const revision of present) this.#unconfirmed.delete(revisionKey(revision));
    const errors = results.filter(({ error }) => error);
    const ids = new Set(docs.map(({ _id }) => _id));
    // A wrapper around the target may have renamed the documents.
    if (errors.some(({ id }) => !ids.has(id))) return;
    const dropped = await this.#findDropped(docs);
    const missing = [];
    for (const revision of docs.map(revisionOf)) {
      const error = errors.find(
        ({ id, rev = revision.rev }) => id === revision.id && rev === revision.rev,
      );
      if (error || dropped[revision.id]?.missing?.includes(revision.rev)) missing.push(revision);
      else this.#unconfirmed.delete(revisionKey(revision));
    }
    for (const revision of missing) this.#unconfirmed.set(revisionKey(revision), revision);
    // The batch may never finish, and a denial has to outrank older evidence in any case.
    if (missing.length > 0) await this.#record({ missing }, this.#position);
  }

  /**
   * If the app has replaced `bulkDocs`, its result is not the server's.
   * @param {any[]} docs @returns {Promise<Record<string, { missing?: string[] }>>} as `revsDiff` returns it
   */
  async #findDropped(docs) {
    const { remote } = this.#remoteState;
    if (docs.length === 0 || !remote.isRemote || remote.isUnmodified('bulkDocs')) return {};
    return remote.through('revsDiff', remote.own('revsDiff'))(revsOf(asRows(docs)));
  }

  /**
   * Finishes a batch, or passes rows that needed no work.
   * @param {any[]} rows
   * @param {number | undefined} seq undefined while another tab may still write at earlier sequences
   */
  async advance(rows, seq) {
    const missing = [...this.#unconfirmed.values()];
    this.#unconfirmed.clear();
    // While the watermark cannot advance, every push reads the same rows. Store their hashes only once.
    const evidence = seq === undefined ? this.#earlierEvidence : undefined;
    const newRows = evidence
      ? rows.filter((row) => !leavesOf(row).every((leaf) => evidence.isOnServer(leaf, row.seq)))
      : rows;
    await this.#record({ ...presentLeaves(newRows, missing), missing }, seq ?? this.#position);
  }

  /** Records that the server now has the leaves of finished rows, except `missing`. @param {any[]} rows @param {Revision[]} missing */
  async recordArrivals(rows, missing) {
    await this.#record(presentLeaves(rows, missing), this.#position);
  }

  /** @param {import('./ledger.js').Findings} findings @param {number} to */
  async #record(findings, to) {
    const ledger = await this.#remoteState.ledger();
    if (this.#isStale) return;
    await ledger.record({ ...findings, scope: this.#scope, range: { from: this.#position, to } });
    this.#position = to;
  }
}

/** @param {any[]} rows @param {Revision[]} missing */
function presentLeaves(rows, missing) {
  const keys = new Set(missing.map(revisionKey));
  const present = rows
    .flatMap(leavesOf)
    .filter((leaf) => keys.size === 0 || !keys.has(revisionKey(leaf)));
  return { present, presentSeq: rows.reduce((max, { seq }) => Math.max(max, seq), 0) };
}
