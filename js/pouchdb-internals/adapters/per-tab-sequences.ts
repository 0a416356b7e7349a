// Workarounds for PouchDB's `indexeddb` adapter (7.3 to 9.0) when several tabs use one database.
//
// That adapter keeps a sequence counter in each tab, and starts it at the value that any tab saved
// last. This has two consequences:
//
// - A tab can write at a sequence that another tab's push has already passed. The checkpoint must
//   therefore not advance while other tabs are open. To detect them, every tab holds a shared Web
//   Lock for each database that it has opened.
// - If the tab with the lowest counter saved last, a new tab cannot write at all: its next sequence
//   is taken, and after the failure PouchDB reopens the database with the same counter.
import { globals } from '../../platform/environment.ts';
import { getNumber, isRecord } from '../../util/guards.ts';
import { canonicalUrl } from '../../util/url.ts';
import { holdLock } from '../../util/web-locks.ts';
import type { PouchInstance } from '../members.ts';
import { openExisting } from './indexed-db.ts';

/**
 * How often a live feed checks for this tab's writes at earlier sequences. It bounds their delay.
 */
export const OWN_WRITES_INTERVAL_MS = 1_000;

/** For each database name, a promise that resolves once this tab holds the lock. */
const registrations = new Map<string, Promise<unknown>>();

/**
 * Acquires a shared lock for a local database, and holds it until the tab is closed. Does nothing
 * without Web Locks, which also require a secure context.
 */
export async function registerTab(databaseName: string): Promise<void> {
  if (!globals.navigator?.locks || /^https?:\/\//.test(databaseName)) return;
  const registration =
    registrations.get(databaseName) ?? holdLock(lockNameOf(databaseName), { mode: 'shared' });
  registrations.set(databaseName, registration);
  await registration;
}

/** Whether another tab or a worker has opened the database too. */
export async function isOpenInOtherTab(databaseName: string): Promise<boolean> {
  await registerTab(databaseName);
  const snapshot = await globals.navigator?.locks?.query();
  const holders = (snapshot?.held ?? []).filter(({ name }) => name === lockNameOf(databaseName));
  return holders.length > 1;
}

/**
 * Raises the saved sequence counter to the highest sequence in use. New tabs start from there, and
 * so does this one after a failed write.
 */
export async function repairSeqCounter(db: PouchInstance): Promise<void> {
  // If the database cannot be opened, the caller's next call to PouchDB reports that.
  const connection = await openExisting(db).catch(() => undefined);
  if (!connection) return;
  try {
    const transaction = connection.transaction(['docs', 'meta'], 'readwrite');
    const cursorRequest = transaction.objectStore('docs').index('seq').openKeyCursor(null, 'prev');
    cursorRequest.onsuccess = () => {
      raiseSavedSeq(transaction.objectStore('meta'), Number(cursorRequest.result?.key ?? 0));
    };
    await new Promise((resolve) => {
      transaction.oncomplete = resolve;
      transaction.onabort = resolve;
    });
  } finally {
    connection.close();
  }
}

function raiseSavedSeq(metaStore: IDBObjectStore, highestSeq: number): void {
  const request = metaStore.get('meta');
  request.onsuccess = () => {
    const metadata: unknown = request.result;
    const savedSeq = getNumber(metadata, 'seq') ?? Infinity;
    if (isRecord(metadata) && savedSeq < highestSeq)
      metaStore.put({ ...metadata, seq: highestSeq });
  };
}

function lockNameOf(databaseName: string): string {
  return `pouchdb-fast-sync ${canonicalUrl(databaseName)}`;
}
