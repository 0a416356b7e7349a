// Opens a PouchDB instance as one of the two kinds of database that the plugin works with.
import type { Log } from '../log.js';
import { DEFAULT_STALL_TIMEOUT_MS } from '../options.js';
import { getHttpOrigin } from '../pouchdb/builtin-code.js';
import type { PouchInstance } from '../pouchdb/internals.js';
import { isEmptyDatabase } from '../protocol/database-info.js';
import type { StatsCollector } from '../stats.js';
import { HttpDatabase } from './http-database.js';
import { PouchDatabase } from './pouch-database.js';
import { resolveEndpoint } from './private-adapter.js';

/**
 * `isHttp` distinguishes the two classes. `isRemote` is also true for a {@link PouchDatabase} with
 * a remote adapter that is not known to be PouchDB's own.
 */
export type Database = HttpDatabase | PouchDatabase;

export interface OpenOptions {
  /** Counts the requests to a remote database. */
  stats: StatsCollector;
  log: Log;
  stallTimeoutMs?: number;
}

/** Sends no request. Pass the result to {@link closeDatabase} when it is no longer needed. */
export async function openDatabase(pouch: PouchInstance, options: OpenOptions): Promise<Database> {
  const { stats, log, stallTimeoutMs = DEFAULT_STALL_TIMEOUT_MS } = options;
  const origin = getHttpOrigin(pouch);
  const endpoint = origin && (await resolveEndpoint(pouch, origin));
  if (!endpoint) return new PouchDatabase(pouch, log);
  return new HttpDatabase({ pouch, origin, endpoint, stallTimeoutMs, stats, log });
}

/** Aborts the plugin's requests to a database. The app's instance stays open. */
export function closeDatabase(database: Database): void {
  if (database.isHttp) database.close();
}

/** A {@link PouchDatabase} may be remote too, so `isHttp` does not answer this. */
export function isLocal(database: Database): database is PouchDatabase & { isRemote: false } {
  return !database.isRemote;
}

/** Narrows a list of databases to those that the plugin sends requests to. */
export function httpDatabasesOf(...databases: Database[]): HttpDatabase[] {
  return databases.filter((database) => database.isHttp);
}

/** Whether nothing was ever written to the database. Returns false if that cannot be determined. */
export async function isEmpty(database: Database): Promise<boolean> {
  try {
    const info = await (database.isHttp ? database.optionalInfo() : database.info());
    return info !== undefined && isEmptyDatabase(info);
  } catch (error) {
    database.log.debug('Checking for an empty database failed; assuming that it is not', error);
    return false;
  }
}
