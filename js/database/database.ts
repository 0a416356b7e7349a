// Opens a PouchDB instance as one of the two kinds of database that the plugin works with.
import { loadEngine } from '../engine/load-engine.js';
import type { Log } from '../log.js';
import { DEFAULT_STALL_TIMEOUT_MS } from '../options.js';
import { getHttpOrigin } from '../pouchdb/builtin-code.js';
import type { PouchInstance } from '../pouchdb/internals.js';
import type { StatsCollector } from '../stats.js';
import { whenSettled } from '../util/async.js';
import { HttpDatabase } from './http-database.js';
import { PouchDatabase } from './pouch-database.js';
import { resolveEndpoint } from './private-adapter.js';

/** Either implementation of the interface in base-database.ts. */
export type Database = HttpDatabase | PouchDatabase;

export interface OpenOptions {
  /** Counts the requests to a remote database. */
  stats: StatsCollector;
  log: Log;
  stallTimeoutMs?: number;
}

/** Sends no request. Close the result when it is no longer needed. */
export async function openDatabase(pouch: PouchInstance, options: OpenOptions): Promise<Database> {
  const { stats, log, stallTimeoutMs = DEFAULT_STALL_TIMEOUT_MS } = options;
  const origin = getHttpOrigin(pouch);
  const endpoint = origin && (await resolveEndpoint(pouch, origin));
  if (!endpoint) return new PouchDatabase(pouch, log);
  await whenSettled(loadEngine(log));
  return new HttpDatabase({ pouch, origin, endpoint, stallTimeoutMs, stats, log });
}

/** Whether the database is on this device. A {@link PouchDatabase} may be remote too. */
export function isLocal(database: Database): database is PouchDatabase & { isRemote: false } {
  return !database.isRemote;
}

export function hasRevisionTrees(database: Database): database is PouchDatabase {
  return database instanceof PouchDatabase && database.pouch._getRevisionTree !== undefined;
}
