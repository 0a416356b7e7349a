// Implements the exported `verify()`, which is given two databases instead of a replication.
// index.ts documents it.
import { Log } from '../core/log.js';
import { LocalDatabase } from '../databases/local/local-database.js';
import { assertLocal, assertRemote, assertValid } from '../extensions/pending/find-pending.js';
import { findAppCode } from '../extensions/verify/app-code.js';
import { compareDatabases } from '../extensions/verify/comparison.js';
import { assertVerifyOptions } from '../extensions/verify/options.js';
import { planRepair } from '../extensions/verify/repair-guard.js';
import { rememberSetup, storeSetup } from '../extensions/verify/sync-setups.js';
import {
  type DatabaseArgument,
  type DatabaseOptions,
  isPouchInstance,
  type PouchConstructor,
  type PouchInstance,
  type ReplicateOptions,
} from '../pouchdb-internals/members.js';
import { normalizeOptions } from '../pouchdb-internals/replication-options.js';
import type { VerifyResult } from '../public-types.js';
import { canonicalUrl } from '../util/url.js';

export async function verify(
  db: unknown,
  remoteArgument: unknown,
  options: unknown = {},
): Promise<VerifyResult> {
  assertLocal('verify', db);
  assertRemote('verify', remoteArgument);
  assertVerifyOptions(options);
  const { signal, repair, onProgress } = options;
  const { plugin: pluginOptions = {}, copy, push, pull } = normalizeOptions(options);
  assertValid('verify', push);
  assertValid('verify', pull);
  const remote = openRemote(db.constructor, remoteArgument, copy);

  const isAppsRemote = remote === remoteArgument;
  const plans = repair
    ? await planRepair(new LocalDatabase(db, new Log(pluginOptions.logger)), remote, {
        push: { options: push, isStated: isAppsRemote && Boolean(copy.push) },
        pull: { options: pull, isStated: isAppsRemote && Boolean(copy.pull) },
      })
    : {
        push: { options: push, ids: undefined, repair: false },
        pull: { options: pull, ids: undefined, repair: false },
      };
  return compareDatabases({ db, remote, pluginOptions, plans, signal, onProgress });
}

function openRemote(
  PouchDB: PouchConstructor,
  remote: DatabaseArgument,
  options: DatabaseOptions,
): PouchInstance {
  if (typeof remote !== 'string') return remote;
  // Opening a name that is not a URL would create a local database.
  const isUrl = canonicalUrl(remote, { ...PouchDB.__defaults, ...options }).includes('://');
  const opened = isUrl ? new PouchDB(remote, { ...options, skip_setup: true }) : undefined;
  if (opened?._remote) return opened;
  throw new TypeError('verify: the second argument must be a remote database or its URL');
}

/**
 * Remembers one direction of a call with `fastSync: false`, which a repair has to match too.
 *
 * @param call.copy - The options with which PouchDB opens a URL.
 */
export function rememberBuiltinSetup(
  [source, target]: [DatabaseArgument, DatabaseArgument],
  options: ReplicateOptions,
  { copy, isSync }: { copy: DatabaseOptions; isSync: boolean },
): void {
  const isPush = isPouchInstance(source) && !source._remote;
  const [db, remote] = isPush ? [source, target] : [target, source];
  if (!isPouchInstance(db) || db._remote) return;
  if (!isPouchInstance(remote) && typeof remote !== 'string') return;
  const remoteOptions = { ...db.constructor.__defaults, ...copy };
  const url = canonicalUrl(remote, remoteOptions);
  if (!url.includes('://')) return;
  const direction = isPush ? 'push' : 'pull';
  const appCode = findAppCode(
    db,
    isPouchInstance(remote) ? remote : { fetch: remoteOptions.fetch },
  );
  rememberSetup({ db, url, direction, options, appCode, isSync });
  void storeSetup(new LocalDatabase(db, new Log()), url, direction);
}
