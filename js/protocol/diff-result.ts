// The result of comparing rows of a feed with a target.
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
 * Returns the leaves that a diff lists.
 *
 * @param order - CouchDB's response does not keep the order of the rows, which uploads need.
 * @throws like {@link missingRevisionsOf}.
 */
export function selectMissing(
  diff: RevsDiff,
  rows: readonly DocLeaves[],
  order: 'rows' | 'diff',
): RevisionSet {
  const rowsById = new Map(rows.map(({ id, leaves }, index) => [id, { leaves, index }]));
  const missing = missingRevisionsOf(diff, (id) => rowsById.get(id)?.leaves);
  const indexOf = ({ id }: RevisionRef) => rowsById.get(id)?.index ?? 0;
  if (order === 'rows') missing.sort((a, b) => indexOf(a) - indexOf(b));
  return new RevisionSet(missing);
}
