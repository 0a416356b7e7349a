// Ties a PouchDB instance to the IndexedDB database that it first opened. Opening a database by
// name creates it, and after a logout the same name may belong to the next user's database.
import { DatabaseDeletedError, inspectError } from '../../core/errors.ts';
import { unrefTimer } from '../../platform/environment.ts';
import { startTimeout } from '../../platform/timers.ts';
import { getString } from '../../util/guards.ts';
import { getBuiltinMethod } from '../builtin-code.ts';
import type { PouchInstance } from '../members.ts';
import { getIndexedDbName, openExisting, promisifyRequest } from './indexed-db.ts';

/**
 * How long the connection of a successful check stays open. It is notified of a deletion, so calls
 * in that time need no check of their own.
 */
const WATCH_DURATION_MS = 5_000;

const deletedInstances = new WeakSet<PouchInstance>();

/** What PouchDB's `id()` returned at the first check of each instance. */
const originalIds = new WeakMap<PouchInstance, string | undefined>();

/** Checks that are running, or whose result is still valid. */
const currentChecks = new WeakMap<PouchInstance, Promise<void>>();

/** Whether an earlier check has found that the database of `db` was deleted. */
export function isKnownToBeDeleted(db: PouchInstance): boolean {
  return deletedInstances.has(db);
}

/**
 * Checks that the IndexedDB database of `db` still exists, without creating it.
 *
 * @throws {DatabaseDeletedError} if it was deleted or replaced.
 * @throws The browser's error if it cannot be read.
 */
export function assertSameDatabase(db: PouchInstance): Promise<void> {
  if (deletedInstances.has(db)) return Promise.reject(new DatabaseDeletedError());
  const currentCheck = currentChecks.get(db);
  if (currentCheck) return currentCheck;
  const invalidate = () => {
    if (currentChecks.get(db) === check) currentChecks.delete(db);
  };
  const check = checkAndWatch(db, invalidate);
  currentChecks.set(db, check);
  check.catch(invalidate);
  return check;
}

/** @param invalidate - Is called as soon as a deletion could go unnoticed. */
async function checkAndWatch(db: PouchInstance, invalidate: () => void): Promise<void> {
  if (!originalIds.has(db)) originalIds.set(db, await readOriginalId(db));
  const connection = await openExisting(db);
  if (connection) {
    const stopWatching = () => {
      connection.close();
      invalidate();
    };
    connection.onversionchange = stopWatching;
    connection.onclose = stopWatching;
    unrefTimer(startTimeout(stopWatching, WATCH_DURATION_MS));
    const storedId = await readStoredId(db, connection);
    if (storedId && storedId === originalIds.get(db)) return;
  }
  deletedInstances.add(db);
  throw new DatabaseDeletedError();
}

/** Returns `undefined` if the database was already deleted. */
async function readOriginalId(db: PouchInstance): Promise<string | undefined> {
  // An app's own `id()` need not return the stored ID.
  const builtinId = getBuiltinMethod(db, 'id');
  try {
    return await (builtinId ? builtinId.call(db) : db.id());
  } catch (error) {
    // The `indexeddb` adapter aborts the upgrade when it reopens a database that was deleted.
    if (inspectError(error).name !== 'AbortError') throw error;
    return undefined;
  }
}

/** Reads the ID from the metadata of pouchdb-adapter-idb or pouchdb-adapter-indexeddb. */
async function readStoredId(
  db: PouchInstance,
  connection: IDBDatabase,
): Promise<string | undefined> {
  const { storeName, field } =
    db.adapter === 'idb'
      ? { storeName: 'meta-store', field: `${getIndexedDbName(db)}_id` }
      : { storeName: 'meta', field: 'db_uuid' };
  if (!connection.objectStoreNames.contains(storeName)) return undefined;
  // Both adapters use the name of the store as the key of the metadata.
  const request = connection.transaction(storeName).objectStore(storeName).get(storeName);
  return getString(await promisifyRequest<unknown>(request), field);
}
