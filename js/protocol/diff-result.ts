// The result of comparing rows of a feed with a target. It has one object for each missing revision,
// which the download and the progress refer to.
import { RevisionSet } from './revision-set.js';
import { isReplicable, leavesOfAll, missingRevisionsOf } from './revisions.js';
import type { BulkDocsResult, DocLeaves, RevisionRef, RevsDiff } from './types.js';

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
 * Returns what a server lacks, in the order of the rows, which CouchDB's response does not keep.
 *
 * @throws like {@link missingRevisionsOf}.
 */
export function missingInFeedOrder(diff: RevsDiff, rows: readonly DocLeaves[]): RevisionSet {
  const positions = new Map(rows.map(({ id }, index) => [id, index]));
  const positionOf = ({ id }: RevisionRef) => positions.get(id) ?? 0;
  return new RevisionSet(missingRevisionsOf(diff).sort((a, b) => positionOf(a) - positionOf(b)));
}
