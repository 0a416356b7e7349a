// What the feed and the downloads of this folder need from a database, and the calls of PouchDB's
// methods that a local database and a server on the plain route both make.
import { reserveListeners } from '../../pouchdb-internals/listener-limit.ts';
import type {
  BulkDocsRequest,
  ChangesQuery,
  ChangesResult,
  WriteOptions,
} from '../../pouchdb-internals/members.ts';
import { withoutWrappers } from '../../pouchdb-internals/wrappers.ts';
import type { BulkDocsResult, BulkGetResult, Doc, RevisionRef } from '../../protocol/types.ts';
import { clone } from '../../util/clone.ts';
import type { Database } from '../database.ts';

export interface PouchSource extends Database {
  /** Only a local database can have a sequence counter for each tab. See per-tab-sequences.ts. */
  readonly hasPerTabSequences?: boolean;
  /** Whether the database shows the whole history of its documents, as every local adapter does. */
  readonly hasRevisionTrees?: boolean;
  /**
   * Calls the PouchDB instance.
   *
   * @param maxIdleMs - After how long a local adapter is assumed to have lost the call.
   */
  call<T>(operation: () => PromiseLike<T>, maxIdleMs?: number): Promise<T>;
  /** Calls `bulkGet` with its wrappers, for revisions with their histories and attachment stubs. */
  readRevisions(revisions: RevisionRef[]): Promise<BulkGetResult[]>;
}

/** Reads one page of the changes feed. */
export function queryChanges(source: PouchSource, query: ChangesQuery): Promise<ChangesResult> {
  const endReservation = reserveListeners(source.pouch, 1);
  return source.call(() => source.pouch.changes(query), Infinity).finally(endReservation);
}

/**
 * Returns a function that calls `bulkDocs` without its wrappers. The request is left as it is, so it
 * can be retried. A replacement gets a copy, because it may transform the documents in place.
 */
export function prepareBulkDocs(
  target: Database,
  docs: Doc[],
  { timeout }: WriteOptions,
): () => Promise<BulkDocsResult[]> {
  const request: BulkDocsRequest = { docs, new_edits: false };
  const bulkDocs = withoutWrappers(target.pouch, 'bulkDocs');
  const isOwnMethod = target.isUnmodified('bulkDocs');
  return () => bulkDocs(isOwnMethod ? request : clone(request), { timeout });
}
