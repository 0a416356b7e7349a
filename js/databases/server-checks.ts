// Finds out whether a server has lost revisions that it has had.
//
// A cluster answers `_revs_diff` from whichever replica is first (fabric_doc_missing_revs), and that
// one may lag. A read with `latest=true` waits for all replicas (fabric_doc_open_revs). So a
// revision only counts as lost if that read does not find it either, and purges do not explain it.
//
// Only CouchDB gets that read. In PouchDB, `latest` throws an uncatchable error for a revision that
// a document lacks (pouchdb-merge), which ends the process of express-pouchdb.
import { BUILTIN_BATCH_SIZE } from '../core/options.js';
import { isBulkGetResult, matchByDocument } from '../protocol/bulk-get-results.js';
import { parseChangesResponse } from '../protocol/changes.js';
import { purgeCountOf } from '../protocol/database-info.js';
import { RevisionSet } from '../protocol/revision-set.js';
import { leavesOf, toDocLeaves, toRevsDiffRequest } from '../protocol/revisions.js';
import type { RevisionRef, Seq } from '../protocol/types.js';
import { throwIfAborted } from '../util/async.js';
import { getProperty, isArrayOf } from '../util/guards.js';
import { FIRST_PAGE_ROWS, MAX_PAGE_ROWS } from './common/changes-reader.js';
import type { RemoteDatabase } from './remote-database.js';

/** Reading a revision downloads its body, and one that is not found is enough. */
export const MAX_CONFIRMING_READS = 10;

const LISTING = 'Confirming pulled revisions';

/** Limits the rows for each revision. The feed has others too, and mixes shards in any order. */
const MAX_ROWS_PER_REVISION = 2;

/** `purgedOrLost`: every replica lacks a revision, but the database has had purges. */
export type Loss = 'none' | 'purgedOrLost' | 'lost';

export interface LossOptions {
  /**
   * A failed request or an old checkpoint points to a restore. Then only purges during this
   * replication explain a missing revision. Otherwise, any purge does.
   */
  isSuspected: boolean;
}

/**
 * Whether the database has lost any of a few revisions. Requests are not retried.
 *
 * @throws if the revisions cannot be compared.
 */
export async function findLoss(
  database: RemoteDatabase,
  revisions: RevisionRef[],
  options: LossOptions,
): Promise<Loss> {
  return confirmLoss(database, await findMissing(database, revisions), options);
}

/**
 * Returns those of a few revisions that one `_revs_diff` reports as missing.
 *
 * @throws if it fails. It is not retried.
 */
export async function findMissing(
  database: RemoteDatabase,
  revisions: RevisionRef[],
): Promise<RevisionRef[]> {
  const diff = await database.revsDiff(toRevsDiffRequest(revisions.map(toDocLeaves)));
  return revisions.filter(({ id, rev }) => diff[id]?.missing?.includes(rev));
}

/**
 * Whether revisions that a diff has reported as missing are lost. If a request fails, the diff is
 * believed. Never rejects.
 */
export async function confirmLoss(
  database: RemoteDatabase,
  missing: RevisionRef[],
  { isSuspected }: LossOptions,
): Promise<Loss> {
  if (missing.length === 0) return 'none';
  // The app's own `revsDiff` may encrypt IDs, and another request would reveal them.
  const mayRead = database.isUnmodified('revsDiff') && (await database.isCouchDB());
  if (mayRead && !(await lacksOnAllReplicas(database, missing))) return 'none';
  const purgeCount = await readPurgeCount(database);
  const earlierPurgeCount = isSuspected ? database.initialPurgeCount : 0;
  return purgeCount > earlierPurgeCount ? 'purgedOrLost' : 'lost';
}

async function lacksOnAllReplicas(
  database: RemoteDatabase,
  missing: RevisionRef[],
): Promise<boolean> {
  const docs = missing.slice(0, MAX_CONFIRMING_READS).map(({ id, rev }) => ({ id, rev }));
  const operation = 'Confirming that revisions are missing';
  const request = database.readFromAllReplicas(docs, operation);
  const response = await request.catch(database.log.ignoreFailureOf(operation));
  const results = getProperty(response, 'results');
  if (!isArrayOf(results, isBulkGetResult)) return true;
  const outcomeOf = matchByDocument(results, docs);
  return docs.some((revision) => outcomeOf(revision).type !== 'found');
}

/** Returns 0 if the number is unknown. */
async function readPurgeCount(database: RemoteDatabase): Promise<number> {
  database.forgetInfo?.();
  const info = await database
    .optionalInfo()
    .catch(database.log.ignoreFailureOf('Counting the purges'));
  return info ? purgeCountOf(info) : 0;
}

/**
 * Looks for revisions in a server's changes feed. For those that were pulled together, this proves
 * as much as `_revs_diff` does, but uses the downlink, which is usually several times faster.
 *
 * @param since - A sequence up to one page before the first of the revisions.
 * @returns The revisions that were not found. The server may still have them: they may have been
 *   edited, or a request has failed, or one `_revs_diff` is cheaper than a further page.
 * @throws if the signal aborts.
 */
export async function findUnlisted(
  remote: RemoteDatabase,
  revisions: RevisionRef[],
  since: Seq,
  signal: AbortSignal,
): Promise<RevisionRef[]> {
  const unlisted = new RevisionSet(revisions);
  let position = since;
  let rowsLeft = unlisted.size * MAX_ROWS_PER_REVISION;
  while (unlisted.size > BUILTIN_BATCH_SIZE && rowsLeft > 0) {
    throwIfAborted(signal);
    const limit = Math.min(unlisted.size + FIRST_PAGE_ROWS, MAX_PAGE_ROWS);
    // No row needs a sequence. The random part keeps a cache from repeating an earlier response.
    const seqInterval = limit + Math.ceil(Math.random() * 1e9);
    const reading = remote.readFeedPage({ since: position, limit, seqInterval }, LISTING, signal);
    const body = await reading.catch(remote.log.ignoreFailureOf(LISTING));
    const page = parseChangesResponse(body);
    if (!page) break;
    for (const leaf of page.results.flatMap(leavesOf)) unlisted.delete(leaf);
    if (page.results.length < limit || page.lastSeq === undefined) break;
    position = page.lastSeq;
    rowsLeft -= limit;
  }
  return unlisted.list();
}
