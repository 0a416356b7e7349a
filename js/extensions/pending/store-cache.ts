// Keeps what is costly to read again for all record stores of one PouchDB instance and one server.
// Each replication and each scan has a store of its own.
import type { PouchInstance } from '../../pouchdb-internals/members.ts';
import type { LeafSnapshot } from './leaf-snapshot.ts';
import type { MissingPage } from './missing-list.ts';

export interface StoreCache {
  pages: readonly MissingPage[];
  /** The leaves of the documents with missing revisions. */
  leaves?: LeafSnapshot;
}

const cachesByInstance = new WeakMap<PouchInstance, Map<string, StoreCache>>();

export function storeCacheOf(db: PouchInstance, recordsDocId: string): StoreCache {
  const caches = cachesByInstance.get(db) ?? new Map<string, StoreCache>();
  cachesByInstance.set(db, caches);
  const cache = caches.get(recordsDocId) ?? { pages: [] };
  caches.set(recordsDocId, cache);
  return cache;
}
