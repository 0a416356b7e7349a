// Notifies the status of a sync when the upload records of its local database have changed.
import { globals } from '../../platform/environment.ts';
import { getIndexedDbName, usesIndexedDb } from '../../pouchdb-internals/adapters/indexed-db.ts';
import type { PouchInstance } from '../../pouchdb-internals/members.ts';

const listenersByInstance = new WeakMap<PouchInstance, Set<() => void>>();

/**
 * Calls `listener` whenever upload records are changed through this PouchDB instance, or by another
 * tab.
 *
 * @returns A function that removes the listener.
 */
export function onRecordsChange(db: PouchInstance, listener: () => void): () => void {
  const listeners = listenersByInstance.get(db) ?? new Set();
  listenersByInstance.set(db, listeners);
  listeners.add(listener);
  const channel = openChannel(db);
  channel?.addEventListener('message', listener);
  return () => {
    listeners.delete(listener);
    channel?.close();
  };
}

export function emitRecordsChange(db: PouchInstance): void {
  for (const listener of listenersByInstance.get(db) ?? []) listener();
  const channel = openChannel(db);
  channel?.postMessage(null);
  channel?.close();
}

function openChannel(db: PouchInstance): BroadcastChannel | undefined {
  if (!usesIndexedDb(db) || !globals.BroadcastChannel) return undefined;
  return new BroadcastChannel(`pouchdb-fast-sync records ${getIndexedDbName(db)}`);
}
