// Implements `bulkGet()`, which returns the same result as `db.bulkGet()`. index.ts documents it.
//
// For a server, the engine plans the requests. If it gives up on any entry, the call is repeated
// with `db.bulkGet()`, so that errors and their handling are PouchDB's own. Without the engine, a
// long list is divided among parallel calls of `db.bulkGet()`.
import pMap from 'p-map';
import { closeDatabase, openDatabase } from './database/database.js';
import type { HttpDatabase } from './database/http-database.js';
import { loadEngine } from './engine/load-engine.js';
import { bulkGetWithEngine } from './fetcher/wasm-bulk-get.js';
import { Log } from './log.js';
import { detectBuild } from './pouchdb/detect-build.js';
import { isPouchInstance, type BulkGetQuery, type PouchInstance } from './pouchdb/internals.js';
import { isWrapped } from './pouchdb/wrappers.js';
import type { BulkGetResponse } from './protocol/types.js';
import { StatsCollector } from './stats.js';
import { isArray, isString } from './util/guards.js';

/** The entries of one call of `db.bulkGet()`. A server takes about 0.3 s for them. */
const ENTRIES_PER_CALL = 250;

/** Parallel calls of `db.bulkGet()`. This leaves the app two of a browser's six connections. */
const MAX_PARALLEL_CALLS = 4;

type Entries = BulkGetQuery['docs'];

export async function bulkGet(db: unknown, query: BulkGetQuery): Promise<BulkGetResponse> {
  if (!isPouchInstance(db)) throw new TypeError('bulkGet: the first argument must be a database');
  if (!isArray(query?.docs)) throw new TypeError('bulkGet: "docs" must be an array');
  const hasOnlyValidIds = query.docs.every((entry) => isString(entry?.id));
  if (!db._remote || query.docs.length === 0 || !hasOnlyValidIds) return db.bulkGet(query);
  return bulkGetRemote(db, query);
}

async function bulkGetRemote(db: PouchInstance, query: BulkGetQuery): Promise<BulkGetResponse> {
  const PouchDB = db.constructor;
  const stats = new StatsCollector();
  detectBuild(PouchDB);
  const source = await openDatabase(db, { PouchDB, stats, log: new Log() });
  try {
    if (!source.isHttp || !(await canUseEngine(source))) return await callInParallel(db, query);
    // Other servers merge the results of one document, which only works within a single request.
    if (hasRepeatedIds(query.docs) && !(await source.isCouchDB())) return await db.bulkGet(query);
    const response = await bulkGetWithEngine(source, query, stats).catch(() => undefined);
    // One call only, because CouchDB locks a user out after five requests with a wrong password.
    return response ?? (await db.bulkGet(query));
  } finally {
    closeDatabase(source);
  }
}

async function canUseEngine(source: HttpDatabase): Promise<boolean> {
  const { pouch } = source;
  if (pouch._closed || pouch._destroyed) return false;
  if (!source.isUnmodified('bulkGet') || isWrapped(pouch, 'bulkGet')) return false;
  return loadEngine().then(
    () => true,
    () => false,
  );
}

function hasRepeatedIds(entries: Entries): boolean {
  return new Set(entries.map(({ id }) => id)).size < entries.length;
}

async function callInParallel(db: PouchInstance, query: BulkGetQuery): Promise<BulkGetResponse> {
  const batches = splitIntoBatches(query.docs);
  if (batches.length < 2) return db.bulkGet(query);
  const call = (docs: Entries) => db.bulkGet({ ...query, docs });
  const responses = await pMap(batches, call, { concurrency: MAX_PARALLEL_CALLS });
  return { results: responses.flatMap(({ results }) => results) };
}

/**
 * Keeps the entries of one document together, because their results may be merged. Returns no
 * batches if a document's entries are not adjacent.
 */
function splitIntoBatches(entries: Entries): Entries[] {
  const batches: Entries[] = [];
  const seenIds = new Set<string>();
  for (const [index, entry] of entries.entries()) {
    const isNewDoc = entry.id !== entries[index - 1]?.id;
    if (isNewDoc && seenIds.has(entry.id)) return [];
    seenIds.add(entry.id);
    const batch = batches[batches.length - 1];
    if (!batch || (isNewDoc && batch.length >= ENTRIES_PER_CALL)) batches.push([entry]);
    else batch.push(entry);
  }
  return batches;
}
