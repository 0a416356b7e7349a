// What the target lacks of a page of the feed, and what of that is worth fetching.
import { revsOf } from '../databases/changes.js';

/** Up to so many rows, an upload is not compared first, and a download always is. */
const FEW = 50;

/**
 * @typedef {object} Known what is known without asking
 * @property {boolean} targetEmpty nothing was ever written there
 * @property {boolean} isSame the replication ran before, between the same databases
 * @property {boolean} skipsDeleted the caller wants it, and the feed's end was never reached
 * @property {import('../replication/uploads.js').Uploads | null} uploads of a push: what the server is known to have
 * @property {import('../replication/uploads.js').Uploads | null} all the same, once the feed's end was reached
 * @property {Promise<Set<string>>} [first] revisions that were written before all others (first.js)
 *
 * @typedef {object} Compared
 * @property {Record<string, { missing: string[] }>} missing as `revsDiff` answers
 * @property {any[]} refused the target says nothing of these: errors with an `id`
 * @property {any[]} skipped deletions that are not fetched, if the target never had the documents
 */

export class Comparison {
  /**
   * @param {import('./index.js').Place} place
   * @param {import('./target.js').Target} target
   * @param {Known} known
   */
  constructor({ target: database, stats }, target, known) {
    this.database = database;
    this.target = target;
    this.stats = stats;
    this.known = known;
    this.skipsDeleted = known.skipsDeleted;
  }

  /**
   * @param {any[]} rows
   * @param {AbortSignal} signal
   * @returns {Promise<Compared>}
   */
  async of(rows, signal) {
    // One that was deleted while the feed was read may have both rows here.
    const living = new Set(this.skipsDeleted ? rows.filter(({ deleted }) => !deleted).map(({ id }) => id) : []);
    const skipped = this.skipsDeleted ? rows.filter(({ id }) => !living.has(id)) : [];
    const rest = this.skipsDeleted ? rows.filter(({ id }) => living.has(id)) : rows;
    const first = await this.known.first;
    // A few may have been written here a moment ago, and uploaded by another replication.
    const isEmpty = this.known.targetEmpty && rest.length > FEW && this.database.isUnmodified('revsDiff');
    return { skipped, ...isEmpty ? forEmpty(rest, first) : await this.ask(rest, signal) };
  }

  /**
   * To a server, what was written here goes first. In a first sync, documents that exist come before
   * those that were deleted.
   * @param {any[]} rows @returns {Promise<{ first: any[], later: any[] }>}
   */
  async order(rows) {
    const { targetEmpty, skipsDeleted, uploads, isSame } = this.known;
    if (targetEmpty && !skipsDeleted) {
      return { first: rows.filter(({ deleted }) => !deleted), later: rows.filter(({ deleted }) => deleted) };
    }
    if (!uploads || !isSame) return { first: rows, later: [] };
    const { fresh, unsure } = await uploads.divide(rows);
    return { first: fresh, later: unsure };
  }

  /** @param {any[]} rows @param {AbortSignal} signal */
  async ask(rows, signal) {
    const { uploads, isSame } = this.known;
    // What was written here since the checkpoint, the server cannot have.
    const areFresh = uploads && isSame && rows.length <= FEW && (await uploads.divide(rows)).unsure.length === 0;
    if (areFresh) return { missing: allOf(rows), refused: [] };
    const began = performance.now();
    const answer = await this.target.missing(rows, signal);
    this.stats.diffMs += performance.now() - began;
    return answer;
  }

  /**
   * Which of the documents the target has after all. Looked up when their turn has come: they may
   * have arrived since they were skipped.
   * @param {any[]} rows
   * @returns {Promise<string[]>}
   */
  async held(rows) {
    if (rows.length === 0) return [];
    const { rows: found } = await this.database.handle.allDocs({ keys: rows.map(({ id }) => id) });
    return found.flatMap((/** @type {any} */ { key, value }) => (value ? [key] : []));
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
