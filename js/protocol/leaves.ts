// The order in which the leaves of a document may reach a database, so that the loser of a conflict
// never wins there. An edit of the loser would disappear as soon as the winner arrives.
import { descendsFrom, generationOf, historyOf, toChange } from './revisions.js';
import type { Change, Doc, FeedRow, RevisionRef, Seq } from './types.js';

/** A leaf that the target still lacks. */
export interface WaitingLeaf {
  revision: RevisionRef;
  /** Is only known if the revision has been read. */
  isDeleted?: boolean;
}

/** Groups items by their document, in the order in which each document first appears. */
export function groupById<Item>(items: Item[], idOf: (item: Item) => string): Map<string, Item[]> {
  const groups = new Map<string, Item[]>();
  for (const item of items) {
    const group = groups.get(idOf(item));
    if (group) group.push(item);
    else groups.set(idOf(item), [item]);
  }
  return groups;
}

/** Returns one change for each document, with its last sequence. */
export function toChanges(leaves: { revision: RevisionRef; seq: Seq }[]): Change[] {
  const rows = new Map<string, FeedRow>();
  for (const { revision, seq } of leaves) {
    const { id, rev } = revision;
    rows.set(id, { id, seq, changes: [...(rows.get(id)?.changes ?? []), { rev }] });
  }
  return Array.from(rows.values(), toChange);
}

/**
 * Orders the leaves of each document for a write that may be divided between them. The winner comes
 * first. Tombstones come last, and the last one ends the branch that has won so far.
 */
export function withWinnersFirst(docs: Doc[]): Doc[] {
  const hasConflicts = new Set(docs.map(({ _id }) => _id)).size < docs.length;
  if (!hasConflicts) return docs;
  const groups = groupById(docs, ({ _id }) => _id);
  return Array.from(groups.values()).flatMap((leaves) => leaves.sort(compareForWriting));
}

/** Removes the first `count` revisions from `queue`, with the other leaves of the last one. */
export function takeWholeDocuments(queue: Doc[], count: number): Doc[] {
  let end = count;
  while (end < queue.length && queue[end]?._id === queue[end - 1]?._id) end += 1;
  return queue.splice(0, end);
}

/** Returns the waiting leaves that are neither among the `leaves` of their document, nor ancestors. */
export function otherBranchesOf(leaves: Doc[], waiting: WaitingLeaf[]): WaitingLeaf[] {
  return waiting.filter(({ revision }) => !leaves.some((doc) => descendsFrom(doc, revision.rev)));
}

/**
 * Returns those leaves of one document that must not be written before the waiting ones: each that
 * may lose against one of these, and each tombstone, which would let another branch win.
 */
export function findEarlyLeaves(leaves: Doc[], waiting: WaitingLeaf[]): Doc[] {
  const others = otherBranchesOf(leaves, waiting);
  return leaves.filter((doc) => others.some((other) => mustFollow(doc, other)));
}

function mustFollow(doc: Doc, { revision, isDeleted }: WaitingLeaf): boolean {
  return Boolean(doc._deleted) || (!isDeleted && compareRevs(doc._rev, revision.rev) < 0);
}

function compareForWriting(a: Doc, b: Doc): number {
  if (a._deleted && b._deleted) return compareRevs(parentOf(a), parentOf(b));
  if (a._deleted || b._deleted) return a._deleted ? 1 : -1;
  return compareRevs(b._rev, a._rev);
}

function parentOf(doc: Doc): string {
  return historyOf(doc)[1] ?? doc._rev;
}

/** The higher generation wins, and then the higher hash (`winningRev` in pouchdb-merge). */
function compareRevs(a: string, b: string): number {
  if (a === b) return 0;
  return generationOf(a) - generationOf(b) || (a < b ? -1 : 1);
}
