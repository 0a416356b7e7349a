// Opens a PouchDB instance as a database, and chooses its route. The planned one needs a server, the
// engine, and methods that are PouchDB's own. Everything else takes the plain one.

import { messageOf } from '../core/errors.ts';
import type { Log } from '../core/log.ts';
import type { StatsCollector } from '../core/stats.ts';
import { loadEngine } from '../engine/load-engine.ts';
import { detectPouchBuild } from '../platform/environment.ts';
import { getHttpOrigin } from '../pouchdb-internals/builtin-code.ts';
import type { PouchInstance } from '../pouchdb-internals/members.ts';
import type { Options } from '../public-types.ts';
import { resolveEndpoint } from './common/private-adapter.ts';
import { CouchDatabase } from './couch/couch-database.ts';
import { findBypassedCode } from './couch/server/server.ts';
import type { Database } from './database.ts';
import { LocalDatabase } from './local/local-database.ts';
import { PlainDatabase } from './plain/plain-database.ts';

/** A database that is reached through the methods of its instance. */
export type PouchDatabase = LocalDatabase | PlainDatabase;

export interface OpenOptions {
  /** Counts the requests to a remote database. */
  stats: StatsCollector;
  log: Log;
  pluginOptions?: Options;
}

/** Waits for the engine, but sends no request. Close the result when it is no longer needed. */
export async function openDatabase(pouch: PouchInstance, options: OpenOptions): Promise<Database> {
  const { stats, log, pluginOptions = {} } = options;
  if (!pouch._remote) return new LocalDatabase(pouch, log);

  const origin = getHttpOrigin(pouch);
  const endpoint = origin && (await resolveEndpoint(pouch, origin));
  if (!endpoint)
    return new PlainDatabase(pouch, log, "the adapter is not known to be PouchDB's own");
  detectPouchBuild(endpoint.headers);
  const reason =
    findBypassedCode(pouch) ?? (await loadEngine(log).then(() => undefined, messageOf));
  if (reason !== undefined) return new PlainDatabase(pouch, log, reason);
  return new CouchDatabase({ pouch, origin, endpoint, pluginOptions, stats, log });
}

/** Returns the databases on a route that all of them can take. Those that need no change stay. */
export function onUsableRoute<Databases extends Database[]>(databases: Databases): Databases {
  const reasons = databases.map((each) => (isPlainRemote(each) ? each.reason : each.whyUnusable));
  const reason = reasons.find(Boolean);
  if (!reason) return databases;
  const toPlain = (each: Database) =>
    serverOf(each) ? new PlainDatabase(each.pouch, each.log, reason) : each;
  return Object.assign([], databases, databases.map(toPlain));
}

/** Runs a task with some databases, and once more if it fails because the planned route has ended. */
export async function withDatabases<T>(
  [first, second]: [PouchInstance, PouchInstance],
  options: OpenOptions,
  task: (databases: [Database, Database]) => Promise<T>,
): Promise<T> {
  const opened = await Promise.all([openDatabase(first, options), openDatabase(second, options)]);
  const databases = onUsableRoute(opened);
  try {
    return await task(databases);
  } catch (error) {
    if (!databases.some(({ whyUnusable }) => whyUnusable)) throw error;
  } finally {
    for (const database of opened) database.close?.();
  }
  return task(onUsableRoute(databases));
}

/** Returns the database if it is on the planned route. */
export function serverOf(database: Database): CouchDatabase | undefined {
  return database instanceof CouchDatabase ? database : undefined;
}

/** @throws {TypeError} if the database is on the planned route. */
export function asPouchDatabase(database: Database): PouchDatabase {
  if (isLocal(database) || isPlainRemote(database)) return database;
  throw new TypeError("The database is not reached through PouchDB's methods");
}

/** Whether the database is a server on the plain route. */
export function isPlainRemote(database: Database): database is PlainDatabase {
  return database instanceof PlainDatabase;
}

/** Whether the database is on this device. */
export function isLocal(database: Database): database is LocalDatabase {
  return !database.isRemote;
}
