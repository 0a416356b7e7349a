// When a browser's storage fails: the disk is full, or the browser closed the database.
import { localError, unanswered } from '../errors.js';
import { sleep } from '../http/retry.js';
import { assertSameDatabase, deletionError, usesIndexedDb, waitForWrites } from './idb-identity.js';
import { repairCounter } from './multi-tab.js';

/** Databases that are being opened again, and why they cannot be. @type {WeakMap<any, Promise<any>>} */
const opening = new WeakMap();

/** The last write that was queued for each handle of `indexeddb`. @type {WeakMap<any, Promise<unknown>>} */
const lastWrites = new WeakMap();

/** ms before a database that the browser closed is opened again. */
const DELETED_MS = 500;
/** More than one write needs. In pieces, and random: browsers compress what they store. */
const PIECE = 1 << 20,
  PIECES = 16;
/** ms that a look at the room holds: two tabs that write at once have transactions aborted, too. */
const KNOWN_MS = 10_000;
let hadRoom = -KNOWN_MS;
/** Interval between checks of a call that has not settled. */
const CHECK_INTERVAL_MS = 5_000;
/** A call is lost if it is still pending after the database has been idle for this long. */
const MAX_IDLE_MS = 60_000;
/** The same for a `_local` document, which is small. */
export const MAX_IDLE_LOCAL_DOC_MS = 15_000;
/** A database counts as busy if a read has to wait this long. */
const BUSY_MS = 250;

/**
 * Calls a method of a local database, unless the database was deleted.
 * @template T
 * @param {any} handle
 * @param {() => Promise<T>} call
 * @param {number} [maxIdleMs]
 * @returns {Promise<T>}
 * @throws what {@link storageError} returns
 */
export async function callLocal(handle, call, maxIdleMs = MAX_IDLE_MS) {
  // `indexeddb` reopens by name on any call. `idb` stays closed until `reopen`.
  const reopensItself = usesIndexedDb(handle) && handle.adapter === 'indexeddb';
  try {
    if (opening.has(handle)) await opening.get(handle);
    if (reopensItself || deletionError(handle)) await assertSameDatabase(handle);
    return await rejectIfLost(handle, call(), maxIdleMs);
  } catch (error) {
    throw await storageError(handle, error);
  }
}

/**
 * Runs the writes to a database of the adapter `indexeddb` one at a time. That adapter updates its document
 * count before it commits, and if a full disk aborts one write, an overlapping one stores the wrong count.
 * @template T @param {any} handle @param {() => Promise<T>} write @returns {Promise<T>}
 */
export function queueWrite(handle, write) {
  if (handle.adapter !== 'indexeddb') return write();
  const previous = lastWrites.get(handle) ?? Promise.resolve();
  const result = previous.then(write);
  lastWrites.set(
    handle,
    result.catch(() => {}),
  );
  return result;
}

/**
 * PouchDB never settles some calls whose IndexedDB transaction was aborted. A call that waits behind
 * other transactions is not lost, however long that takes.
 * @template T @param {any} handle @param {Promise<T>} pending @param {number} maxIdleMs @returns {Promise<T>}
 */
function rejectIfLost(handle, pending, maxIdleMs) {
  if (handle._remote) return pending;
  return new Promise((resolve, reject) => {
    const settled = new AbortController();
    // A reason saves the construction of a DOMException.
    Promise.resolve(pending)
      .then(resolve, reject)
      .finally(() => settled.abort('settled'));
    monitorCall(handle, maxIdleMs, settled.signal).catch(reject);
  });
}

/** @param {any} handle @param {number} maxIdleMs @param {AbortSignal} settled @throws once the call is lost */
async function monitorCall(handle, maxIdleMs, settled) {
  // `idb` replaces this object whenever it opens a connection.
  const { _meta: connection } = handle;
  let idleMs = 0;
  while (idleMs < maxIdleMs) {
    await sleep(CHECK_INTERVAL_MS, settled);
    if (settled.aborted) return;
    // Still opening, which may include a migration.
    if (!handle.taskqueue?.isReady) continue;
    const startedAt = performance.now();
    if (usesIndexedDb(handle)) {
      await assertSameDatabase(handle);
      await waitForWrites(handle);
      const wasReopened = connection && connection !== handle._meta;
      if (wasReopened || isConnectionClosed(handle)) break;
    } else {
      // Unlike `info`, it queues behind LevelDB's writes.
      await handle.allDocs({ limit: 0 });
    }
    idleMs = performance.now() - startedAt < BUSY_MS ? idleMs + CHECK_INTERVAL_MS : 0;
  }
  throw unanswered();
}

/**
 * The error as an app can use it. The database is usable again afterwards, if it still exists.
 * @param {any} handle of a database of this process
 * @param {any} error that one of its methods threw, or that it did not answer
 */
export async function storageError(handle, error) {
  if (!usesIndexedDb(handle) || error?.status === 404 || error?.status === 409)
    return localError(error);
  if (!opening.has(handle) && !deletionError(handle) && isConnectionClosed(handle)) {
    opening.set(
      handle,
      reopen(handle)
        .catch((failure) => failure)
        .finally(() => opening.delete(handle)),
    );
  }
  const openError = await opening.get(handle);
  if (handle.adapter === 'indexeddb') await assertSameDatabase(handle).catch(() => {});
  const cause = deletionError(handle) ?? openError ?? error;
  // PouchDB does not always say why a transaction was aborted.
  const isUnclear =
    cause?.code === 'fast_sync_database_silent' || /\baborted\b/.test(cause?.reason);
  if (isUnclear && (await isFull()))
    return localError({ name: cause.name, reason: 'QuotaExceededError' });
  if (isUnclear && handle.adapter === 'indexeddb') await repairCounter(handle).catch(() => {});
  return localError(cause);
}

/**
 * PouchDB's `idb` closes a database of which a transaction was aborted, or leaves it closed if the
 * browser did so. Its `_info` then fails synchronously.
 * @param {any} handle
 */
function isConnectionClosed(handle) {
  if (handle.adapter !== 'idb' || !handle.taskqueue.isReady) return false;
  let isClosed = false;
  handle._info((/** @type {any} */ error) => {
    isClosed = Boolean(error);
  });
  return isClosed;
}

/**
 * Reconnects a handle of `idb` to the same database.
 * @param {any} handle
 * @returns {Promise<any>} why PouchDB cannot open it
 * @throws if the database was deleted, or cannot be checked
 */
async function reopen(handle) {
  // A browser that deletes the database needs a moment. PouchDB never opens another one if it is
  // deleted while it is being opened.
  await sleep(DELETED_MS);
  await assertSameDatabase(handle);
  if (handle._closed || handle._destroyed) return undefined;
  const openError = await connect(handle);
  if (openError) return openError;
  // It may have been deleted between the check and PouchDB's request.
  return assertSameDatabase(handle).catch((error) => {
    handle._close(() => {});
    throw error;
  });
}

/** @param {any} handle of `idb` @returns {Promise<any>} the error, if it fails */
function connect(handle) {
  const { _meta: known } = handle;
  // Without it, calls throw outside of any promise, and are never answered.
  const keep = () => {
    handle._meta ??= known;
  };
  return new Promise((resolve) => {
    const open = () => {
      handle.constructor.adapters.idb.call(handle, handle.__opts, (/** @type {any} */ error) => {
        keep();
        resolve(error);
      });
      keep();
    };
    try {
      handle._close(open);
    } catch {
      // It could not be opened the last time.
      open();
    }
  });
}

/** Tries it out: browsers do not tell a page how much room there is. @returns {Promise<boolean>} */
function isFull() {
  if (performance.now() - hadRoom < KNOWN_MS) return Promise.resolve(false);
  const name = 'pouchdb-fast-sync-room';
  return new Promise((resolve) => {
    const request = globalThis.indexedDB.open(name);
    const end = (/** @type {any} */ error) => {
      request.result?.close();
      globalThis.indexedDB.deleteDatabase(name);
      resolve(error?.name === 'QuotaExceededError');
    };
    request.onupgradeneeded = () => request.result.createObjectStore('room');
    request.onerror = () => resolve(request.error?.name === 'QuotaExceededError');
    request.onsuccess = () => {
      const write = request.result.transaction('room', 'readwrite');
      const piece = new Uint8Array(PIECE);
      for (let at = 0; at < PIECE; at += 65_536)
        crypto.getRandomValues(piece.subarray(at, at + 65_536));
      for (let at = 0; at < PIECES; at++) write.objectStore('room').put(piece, at);
      write.oncomplete = () => {
        hadRoom = performance.now();
        end(null);
      };
      write.onabort = () => end(write.error);
    };
  });
}
