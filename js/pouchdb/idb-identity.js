// Ties a PouchDB handle to the IndexedDB database that it first opened. Opening a database by name
// creates it, and after a logout the name may belong to the next user's database.
import { DatabaseDeletedError } from '../errors.js';

/** How long the connection of a successful check stays open, and so spares further checks. */
const WATCH_MS = 5_000;

/** @type {WeakSet<any>} */
const deletedHandles = new WeakSet();
/** What `id()` of each handle returned first. @type {WeakMap<any, string | undefined>} */
const instanceIds = new WeakMap();
/** Checks that are running or still valid. @type {WeakMap<any, Promise<void>>} */
const checks = new WeakMap();

/** @param {any} handle */
export function usesIndexedDb(handle) {
  return Boolean(globalThis.indexedDB) && /^(idb|indexeddb)$/.test(handle.adapter);
}

/**
 * @param {any} handle
 * @returns {DatabaseDeletedError | undefined} an error if a check has found its database deleted
 */
export function deletionError(handle) {
  return deletedHandles.has(handle) ? new DatabaseDeletedError() : undefined;
}

/**
 * Checks that the database of a handle still exists, without creating it.
 * @param {any} handle of the adapter `idb` or `indexeddb`
 * @returns {Promise<void>}
 * @throws {DatabaseDeletedError} if it was deleted or replaced; the browser's error if it cannot be read
 */
export function assertSameDatabase(handle) {
  if (deletedHandles.has(handle)) return Promise.reject(new DatabaseDeletedError());
  const current = checks.get(handle);
  if (current) return current;
  const invalidate = () => {
    if (checks.get(handle) === check) checks.delete(handle);
  };
  const check = checkAndWatch(handle, invalidate);
  checks.set(handle, check);
  check.catch(invalidate);
  return check;
}

/** @param {any} handle @param {() => void} invalidate called once a deletion could go unnoticed */
async function checkAndWatch(handle, invalidate) {
  if (!instanceIds.has(handle)) instanceIds.set(handle, await initialId(handle));
  const connection = await openExisting(handle);
  if (connection) {
    const stopWatching = () => {
      connection.close();
      invalidate();
    };
    connection.onversionchange = stopWatching;
    connection.onclose = stopWatching;
    /** @type {any} */ (setTimeout(stopWatching, WATCH_MS)).unref?.();
    const storedId = await readInstanceId(handle, connection);
    if (storedId && storedId === instanceIds.get(handle)) return;
  }
  deletedHandles.add(handle);
  throw new DatabaseDeletedError();
}

/** @param {any} handle @returns {Promise<string | undefined>} undefined if the database is gone already */
async function initialId(handle) {
  try {
    return await handle.id();
  } catch (/** @type {any} */ error) {
    // `indexeddb` aborts the upgrade when it reopens a database that another tab deleted.
    if (error.name !== 'AbortError') throw error;
    return undefined;
  }
}

/**
 * Reads the id where pouchdb-adapter-idb and pouchdb-adapter-indexeddb store it.
 * @param {any} handle @param {IDBDatabase} connection
 * @returns {Promise<string | undefined>}
 */
async function readInstanceId(handle, connection) {
  const [store, field] =
    handle.adapter === 'idb' ? ['meta-store', `${handle.__opts.name}_id`] : ['meta', 'db_uuid'];
  if (!connection.objectStoreNames.contains(store)) return undefined;
  const metadata = await resultOf(connection.transaction(store).objectStore(store).get(store));
  return metadata?.[field];
}

/**
 * Opens another connection to the database of a handle. The caller closes it.
 * @param {any} handle
 * @returns {Promise<IDBDatabase | null>} null if there is no such database
 */
export async function openExisting(handle) {
  const request = globalThis.indexedDB.open(handle.__opts.name);
  let isMissing = false;
  request.onupgradeneeded = () => {
    isMissing = true;
    request.transaction?.abort();
  };
  try {
    return await resultOf(request);
  } catch (error) {
    if (isMissing) return null;
    throw error;
  }
}

/**
 * Resolves when the writes that any tab has started so far have finished.
 * @param {any} handle
 */
export async function waitForWrites(handle) {
  const connection = await openExisting(handle);
  if (!connection) return;
  try {
    const stores = Array.from(connection.objectStoreNames);
    await resultOf(connection.transaction(stores).objectStore(stores[0]).get(''));
  } finally {
    connection.close();
  }
}

/** @template T @param {IDBRequest<T>} request @returns {Promise<T>} */
function resultOf(request) {
  return new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = (event) => {
      // Firefox would also report it to `window.onerror`.
      event.preventDefault();
      reject(request.error);
    };
  });
}
