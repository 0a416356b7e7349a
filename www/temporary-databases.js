// Keeps the user's documents from staying in the browser. The page's local databases are deleted
// after use, when the page is closed, and, in case that was cut short, when it is loaded.

/** PouchDB adds this prefix to the names of its IndexedDB databases. */
const INDEXEDDB_PREFIX = '_pouch_';

/**
 * Waits until no other tab uses these databases, runs `use`, and deletes them.
 *
 * @template Result
 * @param {string[]} names - The names of PouchDB databases.
 * @param {() => Promise<Result>} use
 * @returns {Promise<Result>}
 */
export async function withTemporaryDatabases(names, use) {
  const deleteAll = () => Promise.all(names.map(deleteDatabase));
  async function useAndDelete() {
    addEventListener('pagehide', deleteAll);
    try {
      return await use();
    } finally {
      await deleteAll();
      removeEventListener('pagehide', deleteAll);
    }
  }
  // Web Locks are available only in secure contexts.
  return navigator.locks ? navigator.locks.request(names.join(), useAndDelete) : useAndDelete();
}

/**
 * Deletes what an earlier page has left of these databases.
 *
 * @param {string[]} names - As for {@link withTemporaryDatabases}.
 */
export function deleteLeftovers(names) {
  return withTemporaryDatabases(names, async () => {});
}

/** @param {string} name */
function deleteDatabase(name) {
  return new Promise((resolve) => {
    const request = indexedDB.deleteDatabase(INDEXEDDB_PREFIX + name);
    request.onsuccess = resolve;
    request.onerror = resolve;
  });
}
