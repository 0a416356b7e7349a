// Recovers from failures of local storage: the disk is full, or the browser has closed the
// database.
import {
  DatabaseDeletedError,
  FastSyncError,
  hasPluginCode,
  inspectError,
} from '../../core/errors.ts';
import type { Log } from '../../core/log.ts';
import type { ErrorCode } from '../../public-types.ts';
import { fromCallback, sleep } from '../../util/async.ts';
import type { PouchInstance } from '../members.ts';
import { assertSameDatabase, isKnownToBeDeleted } from './idb-identity.ts';
import { usesIndexedDb } from './indexed-db.ts';
import { repairSeqCounter } from './per-tab-sequences.ts';

/**
 * The delay before a closed database is reopened. If the browser closed it in order to delete it,
 * the deletion has to finish first: PouchDB hangs if a database is deleted while it is being
 * opened.
 */
const REOPEN_DELAY_MS = 500;

const STORAGE_FULL_PATTERN = /quota|disk is full|ENOSPC/i;

const DATABASE_CLOSED_PATTERN =
  /InvalidStateError|connection (is closing|was closed)|database is not open|version change transaction|deleted while open/i;

/** For each instance that is being reopened, a promise of the error, or of `undefined`. */
const reopenings = new WeakMap<PouchInstance, Promise<unknown>>();

/** Returns a promise if `db` is being reopened. The promise never rejects. */
export function runningReopen(db: PouchInstance): Promise<unknown> | undefined {
  return reopenings.get(db);
}

/**
 * Makes a local database usable again after a call has failed, if the database still exists.
 *
 * @returns The error to report. A full disk and a closed database get an error code, because an app
 *   can react to them.
 */
export async function recoverFromStorageError(
  db: PouchInstance,
  error: unknown,
  log: Log,
): Promise<unknown> {
  const { status } = inspectError(error);
  if (!usesIndexedDb(db) || status === 404 || status === 409) return withStorageCode(error);

  const reopenError = await reopenIfClosed(db, log);
  if (db.adapter === 'indexeddb') {
    await assertSameDatabase(db).catch(log.ignoreFailureOf('Checking the local database'));
  }
  if (isKnownToBeDeleted(db)) return new DatabaseDeletedError();

  const cause = reopenError ?? error;
  const { code, reason = '' } = inspectError(cause);
  const isUnexplained = code === 'fast_sync_database_silent' || /\baborted\b/.test(reason);
  if (isUnexplained && db.adapter === 'indexeddb') {
    await repairSeqCounter(db).catch(log.ignoreFailureOf('Repairing the sequence counter'));
  }
  return withStorageCode(cause);
}

/**
 * Whether the `idb` adapter has lost its connection. It closes the database after an aborted
 * transaction, and does not reopen one that the browser has closed.
 */
export function isConnectionClosed(db: PouchInstance): boolean {
  if (db.adapter !== 'idb' || !db.taskqueue?.isReady) return false;
  // With a closed connection, `_info` fails synchronously.
  let isClosed = false;
  db._info((error) => {
    isClosed = Boolean(error);
  });
  return isClosed;
}

/**
 * Resolves with the error if the database cannot be reopened. Concurrent calls share one reopen.
 */
async function reopenIfClosed(db: PouchInstance, log: Log): Promise<unknown> {
  if (!reopenings.has(db) && !isKnownToBeDeleted(db) && isConnectionClosed(db)) {
    log.warn('The connection to the local database was closed; reopening it');
    const reopening = reopen(db).catch((error: unknown) => error);
    reopenings.set(
      db,
      reopening.finally(() => reopenings.delete(db)),
    );
  }
  return reopenings.get(db);
}

/** @throws if the database was deleted, or cannot be opened. */
async function reopen(db: PouchInstance): Promise<void> {
  await sleep(REOPEN_DELAY_MS);
  await assertSameDatabase(db);
  if (db._closed || db._destroyed) return;
  await reconnect(db);
  try {
    // The database may have been deleted between the first check and PouchDB's request.
    await assertSameDatabase(db);
  } catch (error) {
    db._close(() => {});
    throw error;
  }
}

/** Runs the constructor of the `idb` adapter again, which opens a new connection. */
async function reconnect(db: PouchInstance): Promise<void> {
  // The constructor clears `_meta`. Calls would then throw outside of any promise, and never
  // settle.
  const previousMeta = db._meta;
  const restoreMeta = () => {
    db._meta ??= previousMeta;
  };
  await fromCallback((callback) => {
    const open = () => {
      db.constructor.adapters?.idb?.call(db, db.__opts ?? {}, (error) => {
        restoreMeta();
        callback(error);
      });
      restoreMeta();
    };
    try {
      db._close(open);
    } catch {
      // `_close` throws if the previous attempt to open the database failed.
      open();
    }
  });
}

function withStorageCode(error: unknown): unknown {
  if (hasPluginCode(error)) return error;
  const { name, reason, message } = inspectError(error);
  const text = [name, reason, message].join(' ');
  if (STORAGE_FULL_PATTERN.test(text)) {
    return wrapError(
      error,
      'fast_sync_storage_full',
      'This device has no space left for the database',
    );
  }
  // If PouchDB could not open the database, it calls `transaction()` on `null`.
  const wasNeverOpened = name === 'TypeError' && text.includes('transaction');
  if (wasNeverOpened || DATABASE_CLOSED_PATTERN.test(text)) {
    const summary =
      'The browser closed the local database. If the next sync fails too, reload the page';
    return wrapError(error, 'fast_sync_database_closed', summary);
  }
  return error;
}

function wrapError(cause: unknown, code: ErrorCode, summary: string): FastSyncError {
  const { name, status, reason, message } = inspectError(cause);
  const details = Array.from(new Set([message, reason, summary])).filter(Boolean);
  return new FastSyncError(details.join(': '), {
    code,
    name,
    status,
    cause,
  });
}
