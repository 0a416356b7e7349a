// Finds out whether a server has lost revisions that it has had.
//
// A cluster answers `_revs_diff` from whichever replica is first (fabric_doc_missing_revs), and that
// one may lag. A read with `latest=true` waits for all replicas (fabric_doc_open_revs). So a
// revision only counts as lost if that read does not find it either, and purges do not explain it.
import { matchByDocument, isBulkGetResult } from '../protocol/bulk-get.js';
import { purgeCountOf } from '../protocol/database-info.js';
import { isMissingIn, toDocLeaves, toRevsDiffRequest } from '../protocol/revisions.js';
import type { RevisionRef, RevsDiff } from '../protocol/types.js';
import { isArrayOf } from '../util/guards.js';
import type { Database } from './database.js';
import type { HttpDatabase } from './http-database.js';
import { postRevsDiff } from './revs-diff.js';

/** Reading a revision downloads its body, and one that is not found is enough. */
const MAX_CONFIRMING_READS = 10;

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
  const diff = await compare(database, revisions);
  const missing = revisions.filter((revision) => isMissingIn(diff, revision));
  return confirmLoss(database, missing, options);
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
  const server = database.serverFor();
  if (!server) return 'lost';
  // The app's own `revsDiff` may encrypt IDs, and the plugin's request would reveal them.
  const mayRead = database.serverFor('revsDiff') !== undefined;
  if (mayRead && !(await lacksOnAllReplicas(server, missing))) return 'none';
  const purgeCount = await readPurgeCount(server);
  const earlierPurgeCount = isSuspected ? server.initialPurgeCount : 0;
  return purgeCount > earlierPurgeCount ? 'purgedOrLost' : 'lost';
}

async function lacksOnAllReplicas(
  database: HttpDatabase,
  missing: RevisionRef[],
): Promise<boolean> {
  const docs = missing.slice(0, MAX_CONFIRMING_READS).map(({ id, rev }) => ({ id, rev }));
  const operation = 'Confirming that revisions are missing';
  const response = await database
    .postJson('_bulk_get?revs=true&latest=true', JSON.stringify({ docs }), {
      operation,
      isOptional: true,
    })
    .catch(database.log.ignoreFailureOf(operation));
  const results = response?.results;
  if (!isArrayOf(results, isBulkGetResult)) return true;
  const outcomeOf = matchByDocument(results, docs);
  return docs.some((revision) => outcomeOf(revision).type !== 'found');
}

/** Returns 0 if the number is unknown. */
async function readPurgeCount(database: HttpDatabase): Promise<number> {
  database.forgetInfo();
  const info = await database.optionalInfo();
  return info ? purgeCountOf(info) : 0;
}

function compare(database: Database, revisions: RevisionRef[]): Promise<RevsDiff> {
  const request = toRevsDiffRequest(revisions.map(toDocLeaves));
  const server = database.serverFor('revsDiff');
  return server ? postRevsDiff(server, request) : database.pouch.revsDiff(request);
}
