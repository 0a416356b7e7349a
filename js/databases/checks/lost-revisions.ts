// Finds out whether a server has lost revisions that it has had.
//
// A cluster answers `_revs_diff` from whichever replica is first (fabric_doc_missing_revs), and that
// one may lag. A read with `latest=true` waits for all replicas (fabric_doc_open_revs). So a
// revision only counts as lost if that read does not find it either, and purges do not explain it.
//
// Only CouchDB gets that read. In PouchDB, `latest` throws an uncatchable error for a revision that
// a document lacks (pouchdb-merge), which ends the process of express-pouchdb.
import { isBulkGetResult, matchByDocument } from '../../protocol/bulk-get-results.js';
import { purgeCountOf } from '../../protocol/database-info.js';
import { toDocLeaves, toRevsDiffRequest } from '../../protocol/revisions.js';
import type { RevisionRef } from '../../protocol/types.js';
import { getProperty, isArrayOf } from '../../util/guards.js';
import type { Database } from '../database.js';

/** Reading a revision downloads its body, and one that is not found is enough. */
export const MAX_CONFIRMING_READS = 10;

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
  database: Database,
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
  database: Database,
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
  database: Database,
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

async function lacksOnAllReplicas(database: Database, missing: RevisionRef[]): Promise<boolean> {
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
async function readPurgeCount(database: Database): Promise<number> {
  database.forgetInfo();
  const info = await database
    .optionalInfo()
    .catch(database.log.ignoreFailureOf('Counting the purges'));
  return info ? purgeCountOf(info) : 0;
}
