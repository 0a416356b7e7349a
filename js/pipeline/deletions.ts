// Finds the deletions among the documents that a batch has read. A push sends those last.
import { groupLeaves, isDeletion, revisionOf, withLeaves } from '../protocol/revisions.js';
import type { Change, Doc } from '../protocol/types.js';

export interface Deletion {
  /** Lists the tombstones. */
  change: Change;
  /** If false, the tombstones were read in place of the revisions that the feed has listed. */
  isListed: boolean;
}

/** Returns the deletions by document ID. The tombstone of a conflict's loser is none. */
export function findDeletions(docs: Doc[], changes: Change[]): Map<string, Deletion> {
  const deletions = new Map<string, Deletion>();
  if (!docs.some((doc) => doc._deleted)) return deletions;
  const changesById = new Map(changes.map((change) => [change.id, change]));
  for (const leaves of groupLeaves(docs)) {
    // A wrapper may have renamed documents, which then cannot be read again.
    const listed = changesById.get(leaves[0]._id);
    if (!listed || !leaves.every((doc) => doc._deleted)) continue;
    const isListed = leaves.every((doc) => listed.leaves.some(({ rev }) => rev === doc._rev));
    const change = isListed ? listed : toDeletion(listed, leaves);
    if (isDeletion(change)) deletions.set(change.id, { change, isListed });
  }
  return deletions;
}

function toDeletion(listed: Change, tombstones: readonly Doc[]): Change {
  const row = { ...listed.row, deleted: true };
  return withLeaves({ ...listed, row }, tombstones.map(revisionOf));
}
