// Implements `verify()`, which finds the exact difference between a local and a remote database.
// index.ts documents it.
import { Log } from '../core/log.js';
import { StatsCollector } from '../core/stats.js';
import { LocalDatabase } from '../databases/local/local-database.js';
import { type OpenDatabase, withDatabase } from '../databases/open.js';
import { isRemote } from '../databases/remote-database.js';
import { compressionHooksOf } from '../extensions/compression/index.js';
import {
  assertLocal,
  assertRemote,
  assertValid,
  scanPending,
} from '../extensions/pending/find-pending.js';
import { compareLeaves, type ComparisonParams } from '../extensions/pending/leaf-comparison.js';
import { RemoteState } from '../extensions/pending/remote-state.js';
import { hasWriteQuorum } from '../extensions/pending/write-quorum.js';
import {
  type DatabaseArgument,
  type DatabaseOptions,
  detectBuild,
  type PouchConstructor,
  type PouchInstance,
} from '../pouchdb-internals/members.js';
import { normalizeOptions } from '../pouchdb-internals/replication-options.js';
import type { VerifyOptions, VerifyResult } from '../public-types.js';
import { ServerPair } from '../replication/server-pair.js';
import { onAbort } from '../util/async.js';
import { hasMethod, isRecord } from '../util/guards.js';
import { callListener } from '../util/listeners.js';
import { canonicalUrl, redactedUrl } from '../util/url.js';

const NOT_REMOTE = 'verify: the second argument must be a remote database or its URL';

export async function verify(
  db: unknown,
  remote: unknown,
  options: unknown = {},
): Promise<VerifyResult> {
  assertLocal('verify', db);
  assertRemote('verify', remote);
  validateVerifyOptions(options);
  const { signal = new AbortController().signal, repair, onProgress } = options;
  const { plugin: pluginOptions = {}, copy, push, pull } = normalizeOptions(options);
  assertValid('verify', push);
  assertValid('verify', pull);
  const PouchDB = db.constructor;
  detectBuild(PouchDB);

  const remotePouch = openRemote(PouchDB, remote, copy);
  const log = new Log(pluginOptions.logger).child(`${redactedUrl(remotePouch)} verify`);
  const openOptions = { stats: new StatsCollector(), log, pluginOptions };
  const compareBothWays = async (database: OpenDatabase) => {
    if (!isRemote(database)) throw new TypeError(NOT_REMOTE);
    const remoteState = new RemoteState(new ServerPair(new LocalDatabase(db, log), database));
    const params = { remoteState, pluginOptions, signal, repair, createHooks: compressionHooksOf };
    return {
      missingOnLocal: await findMissing(
        { ...params, direction: 'pull', options: pull },
        onProgress,
      ),
      // Local changes come last, so that the result includes the edits that were made in the
      // meantime.
      missingOnRemote: await findMissing(
        { ...params, direction: 'push', options: push },
        onProgress,
      ),
    };
  };
  return withDatabase(remotePouch, openOptions, (database) =>
    rejectOnAbort(signal, () => compareBothWays(database)),
  );
}

function openRemote(
  PouchDB: PouchConstructor,
  remote: DatabaseArgument,
  options: DatabaseOptions,
): PouchInstance {
  if (typeof remote !== 'string') return remote;
  // Opening a name that is not a URL would create a local database.
  if (!canonicalUrl(remote, { ...PouchDB.__defaults, ...options }).includes('://')) {
    throw new TypeError(NOT_REMOTE);
  }
  return new PouchDB(remote, { ...options, skip_setup: true });
}

/** Returns the sorted IDs of the documents with a leaf that the target lacks. */
async function findMissing(
  params: ComparisonParams,
  onProgress: VerifyOptions['onProgress'],
): Promise<string[]> {
  const { direction, remoteState, repair, signal } = params;
  const options = { ...params.options, style: 'all_docs' };
  const isPush = direction === 'push';
  if (isPush && (await remoteState.lacksQuorum())) await remoteState.resumeIfQuorum(signal);
  const ids = new Set<string>();
  let checked = 0;
  const { isTruncated } = await compareLeaves({
    ...params,
    options,
    onBatch({ changeCount, missing, pending }) {
      for (const { id } of missing) ids.add(id);
      checked += changeCount;
      if (onProgress)
        callListener(onProgress, undefined, [{ direction, checked, pending, missing: ids.size }]);
    },
  });
  // Only some writes reveal a missing quorum, so any earlier response may have come from that node.
  const mayLackQuorum = isPush && repair && (await remoteState.remote.isCouchDB());
  if (mayLackQuorum && !(await hasWriteQuorum(remoteState.remote, signal)))
    await remoteState.handleLostQuorum(0);
  if (isTruncated || (isPush && (await remoteState.lacksQuorum()))) {
    // The latest local changes were not compared, or only with a node that is cut off. Unless
    // confirmed as uploaded, they count as missing.
    const pending = await scanPending(remoteState.local, remoteState.remote.pouch, options, {
      signal,
    });
    for (const id of pending.revsById.keys()) ids.add(id);
  }
  return Array.from(ids).sort();
}

/** @throws {TypeError} */
function validateVerifyOptions(options: unknown): asserts options is VerifyOptions {
  if (!isRecord(options)) throw new TypeError('verify: the options must be an object');
  const { repair = false, onProgress, signal } = options;
  if (typeof repair !== 'boolean') throw new TypeError('verify: "repair" must be true or false');
  if (onProgress !== undefined && typeof onProgress !== 'function') {
    throw new TypeError('verify: "onProgress" must be a function');
  }
  if (signal !== undefined && !hasMethod(signal, 'addEventListener')) {
    throw new TypeError('verify: "signal" must be an AbortSignal');
  }
}

/** Runs `task`, but rejects with the signal's reason as soon as it aborts. */
function rejectOnAbort<T>(signal: AbortSignal, task: () => Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const removeListener = onAbort(signal, () => reject(abortReasonOf(signal)));
    if (!signal.aborted) void task().then(resolve, reject).finally(removeListener);
  });
}

/** React Native's signals have no `reason`. */
function abortReasonOf(signal: AbortSignal): unknown {
  if (signal.reason !== undefined) return signal.reason;
  const error = new Error('The operation was aborted');
  error.name = 'AbortError';
  return error;
}
