// PouchDB's adapter `indexeddb` counts sequences in every tab by itself, and a tab begins with the
// sequence that was saved last, by any of them. That has two consequences:
//
// - A tab can write a document at a sequence that another tab's push has passed. So no checkpoint is
//   saved while others are there, and the next push finds it. Every tab holds a lock for each
//   database that it has opened.
// - If a tab that lags behind saved last, no new tab can write: the next sequence is taken, PouchDB
//   opens the database again after the failure, and begins with the same one.
import { remoteIdentity } from '../util/url.js';
import { openExisting } from './idb-identity.js';

/** Resolved once this tab holds the lock. @type {Map<string, Promise<void>>} */
const held = new Map();

const lockOf = (/** @type {string} */ name) => `pouchdb-fast-sync ${remoteIdentity(name)}`;

/**
 * Held until the tab is closed. Browsers without locks, and pages that came over http, have none.
 * @param {string} name of a database
 */
export function enter(name) {
  const locks = globalThis.navigator?.locks;
  if (!locks || /^https?:\/\//.test(name)) return undefined;
  const entered =
    held.get(name) ??
    new Promise((resolve) => {
      const hold = () => {
        resolve();
        return new Promise(() => {});
      };
      locks.request(lockOf(name), { mode: 'shared' }, hold).catch(resolve);
    });
  held.set(name, entered);
  return entered;
}

/**
 * Whether another tab, or a worker, has opened the database too.
 * @param {string} name
 * @returns {Promise<boolean>}
 */
export async function isShared(name) {
  await enter(name);
  const found = await globalThis.navigator?.locks?.query();
  return (found?.held ?? []).filter((lock) => lock.name === lockOf(name)).length > 1;
}

/**
 * The next tab, and this one after a failed write, begins to count behind the last document.
 * @param {any} handle of the adapter `indexeddb`
 * @returns {Promise<void>}
 */
export async function repairCounter(handle) {
  const db = await openExisting(handle).catch(() => null);
  if (!db) return;
  await new Promise((resolve) => {
    const change = db.transaction(['docs', 'meta'], 'readwrite');
    const meta = change.objectStore('meta');
    change.objectStore('docs').index('seq').openKeyCursor(null, 'prev').onsuccess = ({
      target,
    }) => {
      const last = /** @type {any} */ (target).result?.key ?? 0;
      const saved = meta.get('meta');
      saved.onsuccess = () => saved.result?.seq < last && meta.put({ ...saved.result, seq: last });
    };
    change.oncomplete = change.onabort = resolve;
  }).finally(() => db.close());
}
