// Finds the documents that are not known to be on the server, without a request.
import { remoteIdentity } from '../util/url.js';
import { Local } from '../database/pouch-database.js';
import { leavesOf } from '../protocol/revisions.js';
import { Evidence } from './evidence.js';
import { scopeOf } from './ledger.js';
import { readChanges } from './read-changes.js';
import { findLedger } from './remote-state.js';

/** After this many confirmed changes the watermark is advanced, so that they are not read again. */
const MIN_COMPACTED_CHANGES = 1_000;

/**
 * @param {any} db a local PouchDB
 * @param {any} remote a PouchDB or a URL
 * @param {any} [options] the filter of the push
 * @returns {Promise<string[]>} the ids of documents with a leaf that is not known to be on the server
 */
export async function pendingUploads(db, remote, options = {}) {
  checkDatabases('pendingUploads', db, remote);
  const pushOptions = { ...options, ...options.push };
  const resolved =
    typeof remote === 'string'
      ? remoteIdentity(remote, { ...db.constructor.__defaults, ...options })
      : remote;
  const { ids } = await scanPending(new Local(db), resolved, pushOptions);
  return [...ids];
}

/**
 * The same for a replication, or for both directions of a `sync`.
 * @param {{ source: any, target: any, options: any }[]} directions
 */
export function pendingOf(directions) {
  const push = directions.find(({ source, target }) => target._remote && !source._remote);
  if (push) return pendingUploads(push.source, push.target, push.options);
  const [{ source, target }] = directions;
  return source._remote && !target._remote ? pendingUploads(target, source) : [];
}

/**
 * @param {string} caller @param {any} db @param {any} remote
 * @throws {TypeError} unless `db` is a local database, and `remote` a remote one or a string
 */
export function checkDatabases(caller, db, remote) {
  if (typeof db?.changes !== 'function' || db._remote)
    throw new TypeError(`${caller}: the first argument must be a local database`);
  if (typeof remote !== 'string' && !remote?._remote)
    throw new TypeError(`${caller}: the second argument must be a remote database or its URL`);
}

/**
 * @param {Local} local
 * @param {any} remote a PouchDB or a URL
 * @param {any} options the filter of the push
 * @param {AbortSignal} [signal]
 * @returns {Promise<{ ids: Set<string>, lastSeq: number }>} `lastSeq`: of the last pending change that has no record, or 0
 */
export async function scanPending(local, remote, options, signal) {
  const scope = scopeOf(options);
  const ledger = await findLedger(local.handle, remote);
  // Before the scan, so that it finds the revisions that replaced them.
  await ledger?.removeObsolete();
  const evidence = await new Evidence(ledger, scope).load();
  const { watermark, epoch } = evidence;
  const ids = new Set();
  let lastSeq = 0;
  let confirmedSeq = watermark;
  await readChanges(local, options, watermark, async (rows) => {
    if (signal?.aborted) throw new Error('cancelled');
    // A pull records revisions before it writes them, so load the records after the rows.
    await evidence.load();
    for (const row of rows) {
      const pending = leavesOf(row).filter((leaf) => !evidence.isOnServer(leaf, row.seq));
      if (pending.length > 0) ids.add(row.id);
      if (pending.some((leaf) => !evidence.isRecordedMissing(leaf)))
        lastSeq = Math.max(lastSeq, row.seq);
      if (ids.size === 0 && row.seq !== Infinity) confirmedSeq = row.seq;
    }
  });
  const isStale = ledger
    ? evidence.epoch !== epoch
    : (await findLedger(local.handle, remote)) !== undefined;
  if (isStale) return scanPending(local, remote, options, signal);

  for (const { id } of evidence.missing) ids.add(id);
  // With `indexeddb`, another tab may still write at an earlier sequence (databases/tabs.js).
  if (confirmedSeq - watermark >= MIN_COMPACTED_CHANGES && !local.countsAlone)
    await ledger?.compact(scope, confirmedSeq, epoch);
  return { ids, lastSeq };
}
