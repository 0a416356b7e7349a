// The result of comparing rows of a feed with a target.
import { badShapeError, type RequestContext } from '../core/errors.ts';
import { getProperty, isArray, isRecord, isString } from '../util/guards.ts';
import { RevisionSet } from './revision-set.ts';
import { createDictionary, isReplicable, leavesOfAll, missingRevisionsOf } from './revisions.ts';
import type { BulkDocsResult, DocLeaves, RevisionRef, RevsDiff, RevsDiffRequest } from './types.ts';

export interface DiffResult {
  /** In the order in which to write them. */
  missing: RevisionSet;
  /** A document that could not be compared, and all later ones. The first entry has the error. */
  failed: BulkDocsResult[];
}

/** Returns what a target without any of these revisions would lack. */
export function allMissing(rows: readonly DocLeaves[]): RevisionSet {
  return new RevisionSet(leavesOfAll(rows.filter(isReplicable)));
}

/**
 * Returns the leaves that a diff lists, in the order of the rows. Neither CouchDB's nor PouchDB's
 * diff keeps that order.
 *
 * @throws like {@link missingRevisionsOf}.
 */
export function missingInFeedOrder(diff: RevsDiff, rows: readonly DocLeaves[]): RevisionSet {
  const reported = new RevisionSet(missingRevisionsOf(diff));
  const missing = new RevisionSet(leavesOfAll(rows).filter((leaf) => reported.has(leaf)));
  // The app's own `revsDiff` may name other revisions than it was asked about.
  if (missing.size < reported.size) for (const other of reported.list()) missing.add(other);
  return missing;
}

/**
 * Checks a `_revs_diff` response against its request.
 * See https://docs.couchdb.org/en/stable/api/database/misc.html#db-revs-diff
 *
 * @throws {FastSyncError} if the response is not about the requested documents.
 */
export function parseRevsDiff(
  response: unknown,
  request: RevsDiffRequest,
  context: RequestContext,
): RevsDiff {
  const invalid = (reason: string) => badShapeError(context, reason);
  if (!isRecord(response)) throw invalid('the response is not an object');
  const diff = createDictionary<RevsDiff[string]>();
  for (const [id, entry] of Object.entries(response)) {
    const missing = getProperty(entry, 'missing');
    const requested = Object.hasOwn(request, id) ? request[id] : undefined;
    if (!isArray(missing) || getProperty(entry, 'error'))
      throw invalid('an entry has an error, or no `missing`');
    if (!requested) throw invalid('the response names a document that was not sent');
    diff[id] = { missing: toRequestedRevs(missing, requested) };
  }
  // PHP encodes an empty object as `[]`, which PouchDB accepts. It confirms no revision.
  if (isArray(response)) {
    for (const [id, missing] of Object.entries(request)) diff[id] = { missing };
  }
  return diff;
}

/**
 * CouchDB normalizes some revisions, such as those in upper case, which would then appear to be
 * present. If the response names a revision that was not requested, all requested ones are missing.
 */
function toRequestedRevs(missing: unknown[], requested: string[]): string[] {
  const hasUnknownRev = missing.some((rev) => !isString(rev) || !requested.includes(rev));
  return hasUnknownRev ? requested : missing.filter(isString);
}

/** Returns the leaves that a diff did not find on the target, or could not compare. */
export function unconfirmedLeaves(
  changes: DocLeaves[],
  { missing, failed }: DiffResult,
): RevisionRef[] {
  const failedIds = new Set(failed.map(({ id }) => id));
  return leavesOfAll(changes).filter((leaf) => failedIds.has(leaf.id) || missing.has(leaf));
}

/**
 * Returns the leaves that the target has of documents that are about to get another one. That write
 * lists them in the target's feed again.
 */
export function otherLeavesOfConflicts(rows: DocLeaves[], { missing }: DiffResult): RevisionRef[] {
  const conflicts = rows.filter(({ id, leaves }) => leaves.length > 1 && missing.hasDocument(id));
  return leavesOfAll(conflicts).filter((leaf) => !missing.has(leaf));
}
