// Finds the revisions of a page of the feed that the target lacks.
import { revsOf } from '../protocol/changes.js';

/** Up to this many rows, new local edits are uploaded without a diff, and even an empty target is diffed. */
const SMALL_BATCH_ROWS = 50;

/**
 * @typedef {object} Hints what is known without a request
 * @property {boolean} [targetEmpty] nothing was ever written to the target
 * @property {boolean} [isSame] the replication ran before, between the same databases
 * @property {import('../uploads/push-tracker.js').PushTracker} [push] if the target is a server
 * @property {boolean} [isRetry] an earlier attempt failed, so everything is diffed until the end of the feed
 * @property {Promise<Set<string>>} [first] revisions that were written before all others (first.js)
 *
 * @typedef {object} Compared
 * @property {Record<string, { missing: string[] }>} missing as `revsDiff` returns it
 * @property {any[]} refused errors, with an `id`, for documents that could not be compared
 * @property {boolean} [isAssumed] the server was not asked, because the rows look like new local edits
 */

export class Comparison {
  #place;
  #target;
  #hints;

  /**
   * @param {import('./pipeline.js').Place} place
   * @param {import('./writer.js').Target} target
   * @param {Hints} hints
   */
  constructor(place, target, hints) {
    this.#place = place;
    this.#target = target;
    this.#hints = hints;
  }

  /** Called at the end of the feed: both databases have been compared up to there. */
  markCaughtUp() {
    this.#hints = { push: this.#hints.push, isSame: true };
  }

  /** Whether the pull of the same `sync` has just fetched this change from the target. @param {any} row */
  isEcho(row) {
    const { push, isRetry } = this.#hints;
    return Boolean(!isRetry && push?.isEcho(row));
  }

  /**
   * @param {any[]} rows
   * @param {AbortSignal} signal
   * @returns {Promise<Compared>}
   */
  async of(rows, signal) {
    const { targetEmpty, isSame, push, isRetry, first } = this.#hints;
    const writtenFirst = await first;
    const isSmall = rows.length <= SMALL_BATCH_ROWS;
    // A few rows may have been written a moment ago, and uploaded by another replication.
    if (targetEmpty && !isSmall && this.#place.target.isUnmodified('revsDiff'))
      return forEmpty(rows, writtenFirst);
    if (isSmall && isSame && !isRetry && (await push?.areNewEdits(rows)))
      return { missing: allOf(rows), refused: [], isAssumed: true };
    const startedAt = performance.now();
    const compared = await this.#target.missing(rows, signal);
    this.#place.stats.diffMs += performance.now() - startedAt;
    return compared;
  }
}

/** Everything, but for what came first. @param {any[]} rows @param {Set<string>} [first] as `id rev` */
function forEmpty(rows, first) {
  const missing = allOf(rows);
  for (const [id, own] of first?.size ? Object.entries(missing) : []) {
    own.missing = own.missing.filter((rev) => !first?.has(`${id} ${rev}`));
    if (own.missing.length === 0) delete missing[id];
  }
  return { missing, refused: [] };
}

/** @param {any[]} rows @returns {Record<string, { missing: string[] }>} as if the target lacked everything */
export function allOf(rows) {
  const all = Object.create(null);
  for (const [id, missing] of Object.entries(revsOf(rows))) all[id] = { missing };
  return all;
}
