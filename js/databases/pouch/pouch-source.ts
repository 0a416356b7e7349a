// What the feed and the downloads of this folder need from pouch-database.ts, which creates them.
import type { ChangesQuery, ChangesResult } from '../../pouchdb-internals/members.js';
import type { BulkGetResult, RevisionRef } from '../../protocol/types.js';
import type { Database } from '../database.js';

/** Revision trees to read at once. The `indexeddb` adapter reads their bodies too. */
export const MAX_CONCURRENT_TREE_READS = 20;

export interface TreeEntry {
  isLeaf: boolean;
  isDeleted: boolean;
  /** `undefined` for the oldest revision that a branch has kept. */
  parent: string | undefined;
}

/** `PouchDatabase` documents the members. */
export interface PouchSource extends Database {
  readonly hasPerTabSequences: boolean;
  call<T>(operation: () => PromiseLike<T>, maxIdleMs?: number): Promise<T>;
  changes(query: ChangesQuery): Promise<ChangesResult>;
  readRevisions(revisions: RevisionRef[], latest?: boolean): Promise<BulkGetResult[]>;
  readRevisionTree(id: string): Promise<Map<string, TreeEntry>>;
}
