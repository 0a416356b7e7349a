// Implements `bulkGet()`, which returns the same result as `db.bulkGet()`. index.ts documents it.
//
// For a server, the engine plans the requests. If it is unavailable or gives up on any entry, the
// whole list is requested at once, as by PouchDB.
import { isWrongPassword } from '../core/errors.ts';
import { Log } from '../core/log.ts';
import { StatsCollector } from '../core/stats.ts';
import type { Server } from '../databases/couch/server/server.ts';
import { openDatabase, serverOf } from '../databases/open.ts';
import { isSupportedRuntime } from '../platform/environment.ts';
import {
  type BulkGetQuery,
  isPouchInstance,
  type PouchInstance,
} from '../pouchdb-internals/members.ts';
import { isWrapped } from '../pouchdb-internals/wrappers.ts';
import type { BulkGetResponse } from '../protocol/types.ts';
import { isArray, isString } from '../util/guards.ts';
import { groupConsecutive, plannedBulkGet, unsplitBulkGet } from './planned-bulk-get.ts';

export async function bulkGet(db: unknown, query: BulkGetQuery): Promise<BulkGetResponse> {
  if (!isPouchInstance(db)) throw new TypeError('bulkGet: the first argument must be a database');
  if (!isArray(query?.docs)) throw new TypeError('bulkGet: "docs" must be an array');
  const hasOnlyValidIds = query.docs.every((entry) => isString(entry?.id));
  if (!db._remote || query.docs.length === 0 || !hasOnlyValidIds) return db.bulkGet(query);
  return (await tryEngine(db, query)) ?? db.bulkGet(query);
}

/**
 * @returns `undefined` if `db.bulkGet()` must handle the call.
 * @throws if the server rejects the password, or `_bulk_get` fails after it has worked.
 */
async function tryEngine(
  db: PouchInstance,
  query: BulkGetQuery,
): Promise<BulkGetResponse | undefined> {
  if (!isSupportedRuntime()) return undefined;
  const stats = new StatsCollector();
  const database = await openDatabase(db, { stats, log: new Log() });
  try {
    const source = serverOf(database);
    if (!source || !canUseEngine(source)) return undefined;
    return await request(source, query, stats);
  } finally {
    database.close?.();
  }
}

function canUseEngine(source: Server): boolean {
  const { pouch } = source;
  if (pouch._closed || pouch._destroyed) return false;
  return !isWrapped(pouch, 'bulkGet');
}

async function request(
  source: Server,
  query: BulkGetQuery,
  stats: StatsCollector,
): Promise<BulkGetResponse | undefined> {
  const { hasServedBulkGet } = source.capabilities;
  try {
    if (canSplit(query)) return await plannedBulkGet(source, query, stats);
  } catch (error) {
    // CouchDB locks a user out after five failed logins, and `db.bulkGet()` would add several.
    if (isWrongPassword(error)) throw error;
  }
  // `db.bulkGet()` has not seen the earlier success. It would take a failure for a lack of support,
  // and resolve without the documents.
  return hasServedBulkGet && !source.whyUnusable ? unsplitBulkGet(source, query) : undefined;
}

/** Servers other than CouchDB merge the results of one document, but only within one request. */
function canSplit({ docs }: BulkGetQuery): boolean {
  return groupConsecutive(docs).length === new Set(docs.map(({ id }) => id)).size;
}
