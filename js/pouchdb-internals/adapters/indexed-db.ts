// Direct access to the IndexedDB database behind PouchDB's `idb` and `indexeddb` adapters.
import { globals } from '../../platform/environment.ts';
import type { PouchInstance } from '../members.ts';

export function usesIndexedDb(db: PouchInstance): boolean {
  return Boolean(globals.indexedDB) && (db.adapter === 'idb' || db.adapter === 'indexeddb');
}

/** The name of the IndexedDB database, which includes PouchDB's prefix. */
export function getIndexedDbName(db: PouchInstance): string {
  return db.__opts?.name ?? db.name;
}

/**
 * Opens another connection to the database of `db`, without creating it. The caller closes it.
 *
 * @returns `undefined` if the database does not exist.
 */
export async function openExisting(db: PouchInstance): Promise<IDBDatabase | undefined> {
  const request = indexedDB.open(getIndexedDbName(db));
  let isMissing = false;
  request.onupgradeneeded = () => {
    isMissing = true;
    request.transaction?.abort();
  };
  try {
    return await promisifyRequest(request);
  } catch (error) {
    if (isMissing) return undefined;
    throw error;
  }
}

/** Resolves when the writes that any tab has started so far have finished. */
export async function waitForWrites(db: PouchInstance): Promise<void> {
  const connection = await openExisting(db);
  if (!connection) return;
  try {
    const storeNames = Array.from(connection.objectStoreNames);
    const [firstStoreName] = storeNames;
    if (firstStoreName === undefined) return;
    // A transaction over all stores starts after every earlier write transaction.
    await promisifyRequest(connection.transaction(storeNames).objectStore(firstStoreName).get(''));
  } finally {
    connection.close();
  }
}

export function promisifyRequest<T>(request: IDBRequest<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = (event) => {
      // Firefox would otherwise also report the error to `window.onerror`.
      event.preventDefault();
      reject(request.error ?? new Error('The IndexedDB request failed'));
    };
  });
}
