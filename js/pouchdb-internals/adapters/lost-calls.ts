// Detects calls to a local database that will never settle. PouchDB loses some calls whose
// IndexedDB transaction was aborted. A call that is queued after other transactions is not lost,
// however long it takes, so only the time in which the database is idle counts.
import { FastSyncError } from '../../core/errors.ts';
import { sleep } from '../../util/async.ts';
import type { PouchInstance } from '../members.ts';
import { assertSameDatabase } from './idb-identity.ts';
import { isConnectionClosed } from './idb-recovery.ts';
import { usesIndexedDb, waitForWrites } from './indexed-db.ts';

/** The interval between checks of a pending call. Most calls settle before the first one. */
const CHECK_INTERVAL_MS = 5_000;

/** The database counts as busy if calls that have nothing to do take this long. */
const BUSY_THRESHOLD_MS = 250;

/** A document that is never stored, so removing it changes nothing. */
const ABSENT_DOC_ID = '_local/fast-sync-absent';

/**
 * Settles like `call`, unless the database has been idle for `maxIdleMs` without settling it.
 *
 * @throws {FastSyncError} with the code `fast_sync_database_silent` if the call is lost.
 */
export function rejectIfLost<T>(
  db: PouchInstance,
  call: PromiseLike<T>,
  maxIdleMs: number,
): Promise<T> {
  return new Promise((resolve, reject) => {
    const settled = new AbortController();
    // Passing a reason avoids the cost of creating a DOMException for every call.
    void Promise.resolve(call)
      .then(resolve, reject)
      .finally(() => settled.abort('settled'));
    monitorCall(db, maxIdleMs, settled.signal).catch(reject);
  });
}

async function monitorCall(
  db: PouchInstance,
  maxIdleMs: number,
  settled: AbortSignal,
): Promise<void> {
  const initialMeta = db._meta;
  let idleMs = 0;
  while (idleMs < maxIdleMs) {
    await sleep(CHECK_INTERVAL_MS, settled);
    if (settled.aborted) return;
    // The database is still being opened, which may include a long migration.
    if (!db.taskqueue?.isReady) continue;
    const startedAt = performance.now();
    await waitForQueuedWork(db);
    const wasReopened = usesIndexedDb(db) && initialMeta && initialMeta !== db._meta;
    if (wasReopened || isConnectionClosed(db)) break;
    const isBusy = performance.now() - startedAt >= BUSY_THRESHOLD_MS;
    idleMs = isBusy ? 0 : idleMs + CHECK_INTERVAL_MS;
  }
  throw new FastSyncError('The local database did not respond, although it is not busy', {
    code: 'fast_sync_database_silent',
  });
}

async function waitForQueuedWork(db: PouchInstance): Promise<void> {
  if (usesIndexedDb(db)) {
    await assertSameDatabase(db);
    await waitForWrites(db);
  } else {
    // Unlike `info`, `allDocs` is queued after LevelDB's pending calls.
    await db.allDocs({ limit: 0 });
    await waitForEmptyWrite(db);
  }
}

/** An adapter may let reads pass its queued writes, as pouchdb-adapter-react-native-sqlite does. */
function waitForEmptyWrite(db: PouchInstance): Promise<unknown> {
  return new Promise((resolve) => {
    // The result is always a 404.
    if (db._removeLocal) db._removeLocal({ _id: ABSENT_DOC_ID, _rev: '0-1' }, {}, resolve);
    else resolve(undefined);
  });
}
