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
import { findBypassedCode, Server } from './couch/server/server.ts';
import type { Database } from './database.ts';
import { LocalDatabase } from './local/local-database.ts';
import { PlainDatabase } from './plain/plain-database.ts';
import type { RemoteDatabase } from './remote-database.ts';
import type { Source } from './source.ts';
import type { Target } from './target.ts';

/** A database in all its roles, with the members that only its owner calls. */
export type OpenDatabase = Source &
  Target & {
    /** Aborts the plugin's own requests. The app's instance stays open. */
    close?(): void;
    /** Aborts the plugin's own requests and forgets their results, because the network has changed. */
    resetConnections?(): void;
  };

export type OpenServer = OpenDatabase & RemoteDatabase;

export interface OpenOptions {
  /** Counts the requests to a remote database. */
  stats: StatsCollector;
  log: Log;
  pluginOptions?: Options;
}

/** Waits for the engine, but sends no request. Close the result when it is no longer needed. */
export async function openDatabase(
  pouch: PouchInstance,
  options: OpenOptions,
): Promise<OpenDatabase> {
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

/** Returns the database, or a new one on the plain route if the planned one can no longer be used. */
export function usableDatabaseOf(database: OpenDatabase): OpenDatabase {
  const { pouch, log, whyUnusable: reason } = database;
  return reason ? new PlainDatabase(pouch, log, reason) : database;
}

/** Runs a task with a database, and once more if it fails because the planned route has ended. */
export async function withDatabase<T>(
  pouch: PouchInstance,
  options: OpenOptions,
  task: (database: OpenDatabase) => Promise<T>,
): Promise<T> {
  const database = await openDatabase(pouch, options);
  try {
    return await task(database);
  } catch (error) {
    if (!database.whyUnusable) throw error;
  } finally {
    database.close?.();
  }
  return task(usableDatabaseOf(database));
}

/** Returns the database if it is on the planned route. */
export function serverOf(database: Database): Server | undefined {
  return database instanceof Server ? database : undefined;
}

/** Whether the database is a server on the plain route. */
export function isPlainRemote(database: Database): database is PlainDatabase {
  return database instanceof PlainDatabase;
}

/** Whether the database is on this device. */
export function isLocal(database: Database): database is LocalDatabase {
  return !database.isRemote;
}
