// Finds out whether the browser's storage is full by trying to write to it. Browsers do not report
// the free space accurately, and PouchDB does not always pass on why a transaction was aborted.

const PROBE_DATABASE_NAME = 'pouchdb-fast-sync-room';
const PROBE_STORE_NAME = 'room';

/** Together with the chunk count this is 16 MiB, more than one batch of documents needs. */
const CHUNK_BYTES = 1024 * 1024;
const CHUNK_COUNT = 16;

/**
 * How long a successful probe is valid. Concurrent writes from two tabs abort transactions too, and
 * must not cause a probe each time.
 */
const RESULT_VALID_MS = 10_000;

let lastSuccessAt = -Infinity;

export async function isStorageFull(): Promise<boolean> {
  if (performance.now() - lastSuccessAt < RESULT_VALID_MS) return false;
  const error = await tryWrite();
  if (!error) lastSuccessAt = performance.now();
  return error?.name === 'QuotaExceededError';
}

/** Writes to a temporary database, and returns the error if that fails. */
function tryWrite(): Promise<DOMException | null> {
  return new Promise((resolve) => {
    const request = indexedDB.open(PROBE_DATABASE_NAME);
    request.onupgradeneeded = () => request.result.createObjectStore(PROBE_STORE_NAME);
    request.onerror = () => resolve(request.error);
    request.onsuccess = () => {
      const connection = request.result;
      const transaction = connection.transaction(PROBE_STORE_NAME, 'readwrite');
      const chunk = createRandomChunk();
      for (let key = 0; key < CHUNK_COUNT; key++) {
        transaction.objectStore(PROBE_STORE_NAME).put(chunk, key);
      }
      const finish = () => {
        connection.close();
        indexedDB.deleteDatabase(PROBE_DATABASE_NAME);
        resolve(transaction.error);
      };
      transaction.oncomplete = finish;
      transaction.onabort = finish;
    };
  });
}

/** The data is random because browsers compress what they store. */
function createRandomChunk(): Uint8Array {
  return new Uint8Array(CHUNK_BYTES).map(() => Math.random() * 256);
}
