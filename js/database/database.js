// How an operation reaches a database: decided here and in `isUnmodified`, per call.
import { rowOf } from '../protocol/revisions.js';
import { revsOf } from '../protocol/changes.js';
import { Local } from './pouch-database.js';
import { Remote } from './http-database.js';

/** @typedef {Local | Remote} Database */
/** @typedef {(what: string, bytes: number, sent?: number) => void} Count requests, the bytes of their answers, and those of documents that were sent */

/**
 * @param {any} handle
 * @param {any} PouchDB
 * @param {Count} count
 * @param {number} [stallMs] how long an answer may take
 * @returns {Promise<Database>}
 */
export async function open(handle, PouchDB, count, stallMs) {
  if (
    handle._remote === true &&
    typeof handle.fetch === 'function' &&
    PouchDB.adapters?.[handle.adapter]
  ) {
    const remote = new Remote(handle, PouchDB, count, stallMs);
    if (await remote.reach()) return remote;
    remote.close();
  }
  return new Local(handle);
}

/**
 * Nothing was ever written there, as far as can be told.
 * @param {Database} db
 */
export async function isEmpty(db) {
  try {
    const info = await db.info();
    return parseInt(info.update_seq, 10) === 0 && info.doc_count === 0 && !info.doc_del_count;
  } catch {
    return false;
  }
}

/**
 * Whether a database lacks any of a few revisions. Sends one request, without retries.
 * @param {Database} db @param {import('../protocol/revisions.js').Revision[]} revisions
 */
export async function lacksAny(db, revisions) {
  const revs = revsOf(revisions.map(rowOf));
  const missing =
    db.isRemote && db.isUnmodified('revsDiff')
      ? await db.post('_revs_diff', JSON.stringify(revs), {
          doing: 'Comparing revisions',
          what: 'diff',
        })
      : await db.handle.revsDiff(revs);
  return Object.values(missing).some((each) => each?.missing?.length > 0);
}
