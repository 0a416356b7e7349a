// Finds out whether a server has lost revisions that it has had.
//
// A cluster answers `_revs_diff` from whichever replica is first (fabric_doc_missing_revs), and that
// one may lag. A read with `latest=true` waits for all replicas (fabric_doc_open_revs). So a
// revision only counts as lost if that read does not find it either.
import { matchByDocument, isBulkGetResult } from '../protocol/bulk-get.js';
import { isMissingIn, toDocLeaves, toRevsDiffRequest } from '../protocol/revisions.js';
import { seqNumber } from '../protocol/sequences.js';
import type { RevisionRef, RevsDiff } from '../protocol/types.js';
import { getProperty, isArray, isArrayOf } from '../util/guards.js';
import type { Database } from './database.js';

/** Reading a revision downloads its body, and one that is not found is enough. */
const MAX_CONFIRMING_READS = 10;

/**
 * Whether the database has lost any of a few revisions. Requests are not retried.
 *
 * @throws if the revisions cannot be compared.
 */
export async function hasLostAny(database: Database, revisions: RevisionRef[]): Promise<boolean> {
  const diff = await compare(database, revisions);
  const missing = revisions.filter((revision) => isMissingIn(diff, revision));
  return confirmLoss(database, missing);
}

/**
 * Whether a second request agrees with a diff that has reported these revisions as missing. If that
 * request fails, the diff is believed. Never rejects.
 */
export async function confirmLoss(database: Database, missing: RevisionRef[]): Promise<boolean> {
  if (missing.length === 0) return false;
  if (!database.isHttp) return true;
  const docs = missing.slice(0, MAX_CONFIRMING_READS).map(({ id, rev }) => ({ id, rev }));
  const operation = 'Confirming that revisions are missing';
  const response = await database
    .postJson('_bulk_get?revs=true&latest=true', JSON.stringify({ docs }), {
      operation,
      kind: 'other',
      isOptional: true,
    })
    .catch(database.log.ignoreFailureOf(operation));
  const results = response?.results;
  if (!isArrayOf(results, isBulkGetResult)) return true;
  const outcomeOf = matchByDocument(results);
  return docs.some((revision) => outcomeOf(revision).type !== 'found');
}

/** Whether documents were ever purged from the database. Returns false if that is unknown. */
export async function hasPurged(database: Database): Promise<boolean> {
  if (database.isHttp) database.forgetInfo();
  const info = await database.info().catch(database.log.ignoreFailureOf('Checking for purges'));
  return seqNumber(info?.purge_seq ?? 0) > 0;
}

async function compare(database: Database, revisions: RevisionRef[]): Promise<RevsDiff> {
  const request = toRevsDiffRequest(revisions.map(toDocLeaves));
  if (!database.isHttp || !database.isUnmodified('revsDiff'))
    return database.pouch.revsDiff(request);
  const details = { operation: 'Comparing revisions', kind: 'diff' } as const;
  const response = await database.postJson('_revs_diff', JSON.stringify(request), details);
  const entries = Object.entries(response).map(([id, entry]) => {
    const missing = getProperty(entry, 'missing');
    return [id, { missing: isArray(missing) ? missing.map(String) : [] }] as const;
  });
  return Object.fromEntries(entries);
}
