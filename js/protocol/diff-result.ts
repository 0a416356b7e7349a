// The result of comparing rows of a feed with a target.
import { RevisionSet } from './revision-set.js';
import { isReplicable, leavesOfAll, missingRevisionsOf } from './revisions.js';
import type { BulkDocsResult, DocLeaves, RevsDiff, RevisionRef } from './types.js';

export interface DiffResult {
  /** In the order in which to write them. */
  missing: RevisionSet;
  /** The documents that could not be compared. */
  failed: BulkDocsResult[];
  /** The target was not asked, because the changes look like new local edits. */
  isAssumed?: boolean;
}

/** Rejects if the target fails for all documents, or the signal aborts. */
export type DiffFunction = (rows: readonly DocLeaves[], signal: AbortSignal) => Promise<DiffResult>;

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
