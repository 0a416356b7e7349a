// Implements the exported `verify()`, which is given two databases instead of a replication.
// index.ts documents it.
import { Log } from '../core/log.ts';
import { LocalDatabase } from '../databases/local/local-database.ts';
import { assertRemote, assertValid } from '../extensions/pending/find-pending.ts';
import { compareDatabases } from '../extensions/verify/comparison.ts';
import { assertMayRepair, assertVerifyOptions } from '../extensions/verify/options.ts';
import { planRepair } from '../extensions/verify/repair-guard.ts';
import {
  rememberSetup,
  type StartedReplication,
  storeSetup,
} from '../extensions/verify/sync-setups.ts';
import {
  type DatabaseArgument,
  type DatabaseOptions,
  isPouchInstance,
  type PouchConstructor,
  type PouchInstance,
} from '../pouchdb-internals/members.ts';
import { normalizeOptions } from '../pouchdb-internals/replication-options.ts';
import type { VerifyResult } from '../public-types.ts';
import { isUrl } from '../util/url.ts';

export async function verify(
  db: unknown,
  remoteArgument: unknown,
  options: unknown = {},
): Promise<VerifyResult> {
  if (!isPouchInstance(db)) throw new TypeError('verify: the first argument must be a database');
  assertRemote('verify', remoteArgument);
  assertVerifyOptions(options);
  assertMayRepair(db, options);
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
  const mayOpen = isUrl(remote, { ...PouchDB.__defaults, ...options });
  const opened = mayOpen ? new PouchDB(remote, { ...options, skip_setup: true }) : undefined;
  if (opened?._remote) return opened;
  throw new TypeError('verify: the second argument must be a remote database or its URL');
}

/** Remembers the directions of a call with `fastSync: false`, which a repair has to match too. */
export function rememberBuiltinCall(
  directions: Pick<StartedReplication, 'source' | 'target' | 'options'>[],
  openOptions: DatabaseOptions,
): void {
  for (const direction of directions) {
    const key = rememberSetup({ ...direction, isSync: directions.length > 1, openOptions });
    if (key) void storeSetup(new LocalDatabase(key.db, new Log()), key);
  }
}
