// Checks that the writes of one direction follow the source's feed. The final state of the databases
// does not show their order.

import { DEFAULT_BATCH_SIZE } from './oracle.mjs';

/** @import { Direction, Oracle, Scope } from './oracle.mjs' */
/** @import { FeedRow, Leaf } from './replicas.mjs' */

/**
 * A row that the feed has had during the replication. Rows are numbered as they are observed, because
 * the sequences of different shards cannot be compared.
 *
 * @typedef {object} Position
 * @property {number} position
 * @property {number} earliestPosition It is lower if the document may have had rows that were not
 *   observed.
 */

/** @typedef {FeedRow & Position} ObservedRow */

/**
 * An edit moves a document to the end of the feed, and its new revision may be written in place of
 * the one that was listed. So a document passes others from its old position, and is passed at its
 * new one.
 */
export class OrderChecker {
  #oracle;
  #direction;
  #covers;
  #mayDeferFiles;
  #batchSize;
  /**
   * The rows of each document, with the current one last.
   *
   * @type {Map<string, ObservedRow[]>}
   */
  #rowsById = new Map();
  #rowCount = 0;
  #hasReadFeed = false;

  /**
   * @param {object} params
   * @param {Oracle} params.oracle
   * @param {Direction} params.direction
   * @param {Scope} params.scope
   */
  constructor({ oracle, direction, scope }) {
    this.#oracle = oracle;
    this.#direction = direction;
    this.#covers = scope.covers ?? (() => true);
    this.#mayDeferFiles = scope.mayDeferFiles;
    this.#batchSize = scope.batchSize ?? DEFAULT_BATCH_SIZE;
  }

  get #replicas() {
    return this.#oracle.getReplicas(this.#direction);
  }

  /** Call this before the replication starts, and after each edit of the app. */
  async readFeed() {
    const { rows } = await this.#replicas.source.feed();
    const firstNewPosition = this.#rowCount;
    for (const [id, row] of rows) {
      const earlierRows = this.#rowsById.get(id) ?? [];
      const previous = earlierRows.at(-1);
      if (previous?.seq === row.seq || !this.#covers(id)) continue;
      const position = this.#rowCount;
      this.#rowCount += 1;
      const mayHaveMoved = this.#hasReadFeed && !isSingleEdit(previous, row);
      const earliestPosition = mayHaveMoved ? firstNewPosition : position;
      this.#rowsById.set(id, [...earlierRows, { ...row, position, earliestPosition }]);
    }
    this.#hasReadFeed = true;
  }

  /** @param {Leaf[]} revisions Those of one write, which the target is about to store. */
  async checkWrite(revisions) {
    await this.readFeed();
    const written = revisions.filter(({ id }) => this.#rowsById.has(id));
    const writtenIds = new Set(written.map(({ id }) => id));
    const others = [...this.#rowsById]
      .filter(([id]) => !writtenIds.has(id))
      .map(([, rows]) => rows.at(-1));
    await Promise.all([this.#checkOrder(writtenIds, others), this.#checkRemovals(written, others)]);
  }

  /**
   * Checks that a write passes no document, whether that has failed or not. The exceptions are what
   * `filesLast` skips, and the removals of a batch that is divided.
   *
   * @param {Set<string>} writtenIds
   * @param {ObservedRow[]} others The current rows of all other documents.
   */
  async #checkOrder(writtenIds, others) {
    const reached = Math.max(...[...writtenIds].map((id) => this.#getEarliestPosition(id)));
    const passed = [];
    for (const leaf of await this.#findOwedBefore(reached, others)) {
      const mayBeInLastPart = this.#mayBeInUnfinishedBatch(leaf.id, reached, others);
      if (mayBeInLastPart && (await this.#oracle.mayRemove(leaf))) continue;
      if (this.#mayDeferFiles && (await this.#oracle.mayWaitForFiles(leaf))) continue;
      passed.push(leaf);
    }
    this.#oracle.reportLeaves('out-of-order', passed);
  }

  /**
   * Returns whether a document may be in the same batch as a write that is not the batch's last part.
   * That part has the last document which is no deletion, so one must follow the write.
   *
   * @param {string} id
   * @param {number} reached The position of the write.
   * @param {ObservedRow[]} others
   */
  #mayBeInUnfinishedBatch(id, reached, others) {
    const { position } = this.#rowsById.get(id).at(-1);
    const rowsBetween = [...this.#rowsById.values()]
      .map((rows) => rows.at(-1))
      .filter((row) => row.position > position && row.position <= reached);
    const mayBeOtherDocument = (/** @type {ObservedRow} */ row) =>
      !row.isDeleted || this.#getEarliestPosition(row.id) < row.position;
    return (
      rowsBetween.length < this.#batchSize &&
      others.some((row) => row.position > reached && mayBeOtherDocument(row))
    );
  }

  /**
   * Checks that a write which takes something away from the target passes no document that is not
   * deleted, because that may have the only copy.
   *
   * @param {Leaf[]} written
   * @param {ObservedRow[]} others
   */
  async #checkRemovals(written, others) {
    let reached = -1;
    for (const [id, revisions] of Map.groupBy(written, (revision) => revision.id)) {
      const position = await this.#findPositionOfRemoval(id, revisions);
      reached = Math.max(reached, position ?? -1);
    }
    const liveRows = others.filter(({ isDeleted }) => !isDeleted);
    this.#oracle.reportLeaves('passed-by-removal', await this.#findOwedBefore(reached, liveRows));
  }

  /**
   * Returns the position of a write that deletes a document or drops one of its attachments. Only a
   * row that the target lacks can have led to it.
   *
   * @param {string} id
   * @param {Leaf[]} revisions Those of this document in the write.
   * @returns {Promise<number | undefined>}
   */
  async #findPositionOfRemoval(id, revisions) {
    const { target } = this.#replicas;
    const rows = this.#rowsById.get(id);
    const { isDeleted, leaves } = rows.at(-1);
    if (!isDeleted && !(await this.#dropsAttachment(id, leaves))) return undefined;
    const isWritten = (/** @type {Leaf} */ leaf) => revisions.some(({ rev }) => rev === leaf.rev);
    if (!(await target.findMissing(leaves)).every(isWritten)) return undefined;
    for (const row of rows) {
      if ((await target.findMissing(row.leaves)).length > 0) return row.earliestPosition;
    }
    return undefined;
  }

  /**
   * @param {string} id
   * @param {Leaf[]} leaves Those of the source. A conflict does not count, because it may lose.
   */
  async #dropsAttachment(id, leaves) {
    if (leaves.length > 1 || getGeneration(leaves[0]) === 1) return false;
    const { source, target } = this.#replicas;
    const [current, ...conflicts] = await target.leafDocs(id);
    if (!current?._attachments || conflicts.length > 0) return false;
    const [{ _attachments: kept = {} }] = await source.leafDocs(id);
    return Object.keys(current._attachments).some((name) => !(name in kept));
  }

  /** @param {string} id */
  #getEarliestPosition(id) {
    return this.#rowsById.get(id)[0].earliestPosition;
  }

  /**
   * @param {number} position
   * @param {ObservedRow[]} rows
   */
  #findOwedBefore(position, rows) {
    const leaves = rows.filter((row) => row.position < position).flatMap((row) => row.leaves);
    return this.#oracle.filterOwed(this.#direction, leaves);
  }
}

/**
 * Returns whether one write has led from a document's row to its next one.
 *
 * @param {FeedRow | undefined} previous
 * @param {FeedRow} row
 */
function isSingleEdit(previous, { leaves }) {
  const previousGeneration = previous ? getGeneration(previous.leaves[0]) : 0;
  return leaves.length === 1 && getGeneration(leaves[0]) === previousGeneration + 1;
}

/** @param {Leaf} leaf */
function getGeneration({ rev }) {
  return parseInt(rev, 10);
}
