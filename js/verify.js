// `verify()`: the exact difference between a local and a remote database.
import { remoteIdentity } from './util/url.js';
import { open } from './database/database.js';
import { callListener } from './util/listeners.js';
import { settings } from './options.js';
import { recognize } from './platform/environment.js';
import { emitterOf } from './replication/emitters.js';
import { LeafComparison } from './uploads/leaf-comparison.js';
import { checkDatabases, scanPending } from './uploads/pending.js';
import { RemoteState } from './uploads/remote-state.js';

/**
 * Documented in index.d.ts.
 * @param {any} db a local PouchDB
 * @param {any} remote a PouchDB or a URL
 * @param {any} [options]
 * @returns {Promise<{ missingOnLocal: string[], missingOnRemote: string[] }>}
 */
export async function verify(db, remote, options = {}) {
  checkDatabases('verify', db, remote);
  checkOptions(options);
  const {
    signal = new AbortController().signal,
    repair,
    onProgress,
    fastSync,
    push,
    pull,
    ...shared
  } = options;
  const chosen = settings(fastSync, {}) || {};
  const PouchDB = db.constructor;
  recognize(PouchDB, emitterOf(PouchDB));
  // Opening any other name would create a local database.
  if (
    typeof remote === 'string' &&
    !remoteIdentity(remote, { ...PouchDB.__defaults, ...shared }).includes('://')
  ) {
    throw new TypeError('verify: the second argument must be a remote database or its URL');
  }
  const handle =
    typeof remote === 'string' ? new PouchDB(remote, { ...shared, skip_setup: true }) : remote;
  const [local, server] = await Promise.all(
    [db, handle].map((each) => open(each, PouchDB, () => {}, chosen.stallTimeout)),
  );
  const params = { remoteState: new RemoteState(local, server), chosen, signal, repair };
  try {
    return await unlessAborted(signal, async () => {
      const missingOnLocal = await findMissing(
        { ...params, direction: 'pull', options: { ...shared, ...pull } },
        onProgress,
      );
      // Uploads come last, so that the result includes edits made in the meantime.
      const missingOnRemote = await findMissing(
        { ...params, direction: 'push', options: { ...shared, ...push } },
        onProgress,
      );
      return { missingOnLocal, missingOnRemote };
    });
  } finally {
    server.close();
    local.close();
  }
}

/**
 * @param {import('./uploads/leaf-comparison.js').Params} params
 * @param {((progress: object) => void) | undefined} onProgress
 * @returns {Promise<string[]>} sorted
 */
async function findMissing(params, onProgress) {
  const options = { ...params.options, style: 'all_docs' };
  const ids = new Set();
  let checked = 0;
  const comparison = new LeafComparison({
    ...params,
    options,
    onBatch({ rows, missing, pending }) {
      for (const { id } of missing) ids.add(id);
      checked += rows.length;
      if (onProgress)
        callListener(onProgress, undefined, [
          { direction: params.direction, checked, pending, missing: ids.size },
        ]);
    },
  });
  const { isTruncated } = await comparison.run();
  if (isTruncated) {
    const { local, remote } = params.remoteState;
    const pending = await scanPending(local, remote.handle, options, params.signal);
    for (const id of pending.ids) ids.add(id);
  }
  return [...ids].sort();
}

/** @param {any} options @throws {TypeError} */
function checkOptions(options) {
  if (options === null || typeof options !== 'object')
    throw new TypeError('verify: the options must be an object');
  const { repair = false, onProgress, signal, push, pull } = options;
  if (typeof repair !== 'boolean') throw new TypeError('verify: "repair" must be true or false');
  if (onProgress !== undefined && typeof onProgress !== 'function')
    throw new TypeError('verify: "onProgress" must be a function');
  if (signal !== undefined && typeof signal?.addEventListener !== 'function')
    throw new TypeError('verify: "signal" must be an AbortSignal');
  if (![options, push, pull].every((each) => Array.isArray(each?.doc_ids ?? [])))
    throw new TypeError('verify: "doc_ids" must be an array');
}

/**
 * Rejects as soon as the signal aborts.
 * @template T @param {AbortSignal} signal @param {() => Promise<T>} task @returns {Promise<T>}
 */
function unlessAborted(signal, task) {
  return new Promise((resolve, reject) => {
    // React Native's signals have no `reason`.
    const abort = () =>
      reject(
        signal.reason ??
          Object.assign(new Error('The operation was aborted'), { name: 'AbortError' }),
      );
    if (signal.aborted) {
      abort();
      return;
    }
    signal.addEventListener('abort', abort);
    task()
      .then(resolve, reject)
      .finally(() => signal.removeEventListener('abort', abort));
  });
}
