// Conversions between documents, changes, diffs and lists of revisions.
import { hash } from '../util/hash.ts';
import { flatMap, groupBy } from '../util/lists.ts';
import { isDesignDocId } from './paths.ts';
import type {
  Attachment,
  Change,
  Doc,
  DocLeaves,
  FeedRow,
  RawFeedRow,
  RevisionRef,
  RevsDiff,
  RevsDiffRequest,
  WholeDocument,
} from './types.ts';

/** Returns a key that identifies a revision in maps and sets. */
export function revisionKey({ id, rev }: RevisionRef): string {
  // Both parts may contain any character, so only the length separates them.
  return `${id.length} ${id}${rev}`;
}

export function revisionOf(doc: Doc): RevisionRef {
  return { id: doc._id, rev: doc._rev };
}

export function leavesOf({ id, changes }: RawFeedRow): RevisionRef[] {
  return changes.map(({ rev }) => ({ id, rev }));
}

export function toChange(row: FeedRow): Change {
  return { id: row.id, leaves: leavesOf(row), seq: row.seq, row };
}

/** Returns a change for leaves that no feed has listed. */
export function listedChangeOf({ id, leaves }: DocLeaves): Change {
  return { id, leaves, seq: 0, row: { id, changes: [], seq: 0 } };
}

/** Returns a change of the same document and position, with other leaves. */
export function withLeaves({ row }: Change, leaves: readonly RevisionRef[]): Change {
  return toChange({ ...row, changes: leaves.map(({ rev }) => ({ rev })) });
}

/**
 * Whether all leaves of a document are tombstones. A design document does not count: it holds none
 * of the user's data, and a validator that was removed should not deny the documents behind it.
 */
export function isDeletion({ id, row }: Change): boolean {
  return Boolean(row.deleted) && !isDesignDocId(id);
}

export function leavesOfAll(rows: readonly DocLeaves[]): RevisionRef[] {
  return flatMap(rows, ({ leaves }) => leaves);
}

function toDocLeaves(revision: RevisionRef): DocLeaves {
  return { id: revision.id, leaves: [revision] };
}

export function docsToLeaves(docs: readonly Doc[]): DocLeaves[] {
  return docs.map(revisionOf).map(toDocLeaves);
}

/** Returns one entry for each document, in the order in which they first appear. */
export function groupRevisions(revisions: readonly RevisionRef[]): DocLeaves[] {
  const groups = groupBy(revisions, ({ id }) => id);
  return Array.from(groups, ([id, leaves]) => ({ id, leaves }));
}

/** Returns the leaves of each document, in the order in which the documents first appear. */
export function groupLeaves(docs: readonly Doc[]): WholeDocument[] {
  return Array.from(groupBy(docs, ({ _id }) => _id).values());
}

/** Returns the number before the dash: 3 for `3-abc`. */
export function generationOf(rev: string): number {
  return parseInt(rev, 10);
}

/** Returns the revisions in a document's `_revisions`, newest first. */
export function historyOf(doc: Doc): string[] {
  if (!doc._revisions) return [];
  const { start, ids } = doc._revisions;
  return ids.map((hash, index) => `${start - index}-${hash}`);
}

/** Whether `doc` is the revision `rev`, or has it in its history. */
export function descendsFrom(doc: Doc, rev: string): boolean {
  if (doc._rev === rev) return true;
  const hash = rev.slice(rev.indexOf('-') + 1);
  return Boolean(doc._revisions?.ids.includes(hash));
}

/** Lists the attachments by name. A deleted document has none, because PouchDB drops them. */
export function attachmentsOf(doc: Doc): [string, Attachment][] {
  return doc._attachments && !doc._deleted ? Object.entries(doc._attachments) : [];
}

/** Couchbase Sync Gateway lists a pseudo-document in its feed. PouchDB skips it too. */
export function isReplicable({ id }: DocLeaves): boolean {
  return id !== '_user/';
}

export function toRevsDiffRequest(rows: readonly DocLeaves[]): RevsDiffRequest {
  const request = createDictionary<string[]>();
  for (const { id, leaves } of rows.filter(isReplicable)) {
    // A lagging replica can repeat a document with different leaves.
    const revs = request[id] ?? [];
    for (const { rev } of leaves) if (!revs.includes(rev)) revs.push(rev);
    request[id] = revs;
  }
  return request;
}

/** @throws {TypeError} if an entry has no `missing`, as PouchDB's replicator does. */
export function missingRevisionsOf(diff: RevsDiff): RevisionRef[] {
  return flatMap(Object.keys(diff), (id) => {
    const missing = diff[id]?.missing;
    if (!missing) throw new TypeError(`The diff of ${id} has no \`missing\``);
    return missing.map((rev) => ({ id, rev }));
  });
}

/** Creates an object without a prototype, so that IDs such as `constructor` are ordinary keys. */
export function createDictionary<T>(): Record<string, T> {
  const dictionary: Record<string, T> = {};
  Object.setPrototypeOf(dictionary, null);
  return dictionary;
}

/** Approximates CouchDB's default `compressible_types`, whose attachments it stores gzipped. */
export function isCompressibleType(contentType = ''): boolean {
  return /^text\/|^application\/(javascript|json|xml)\b/.test(contentType);
}

/** The result is stored in the upload records, so it must not change. */
export function hashRevision({ id, rev }: RevisionRef): number {
  return hash(`${rev} ${id}`);
}
