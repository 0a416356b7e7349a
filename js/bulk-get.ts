// Implements `bulkGet()`. index.ts documents it.
import pMap from 'p-map';
import { isPouchInstance, type BulkGetQuery } from './pouchdb/internals.js';
import type { BulkGetResponse } from './protocol/types.js';

/** Entries of one request. They take a server about 0.3 s. */
const ENTRIES_PER_REQUEST = 250;

/** Parallel requests. A browser has six connections to a server. */
const CONCURRENCY = 4;

type Entry = BulkGetQuery['docs'][number];

export async function bulkGet(db: unknown, query: BulkGetQuery): Promise<BulkGetResponse> {
  if (!isPouchInstance(db)) throw new TypeError('bulkGet: the first argument must be a database');
  const batches = db._remote ? splitIntoBatches(query.docs) : [];
  if (batches.length < 2) return db.bulkGet(query);
  const send = (docs: Entry[]) => db.bulkGet({ ...query, docs });
  const responses = await pMap(batches, send, { concurrency: CONCURRENCY });
  return { results: responses.flatMap(({ results }) => results) };
}

/**
 * Keeps the entries of one document together, because PouchDB groups their results if the server has
 * no `_bulk_get`. Returns no batches if a document's entries are not adjacent.
 */
function splitIntoBatches(entries: Entry[]): Entry[][] {
  const batches: Entry[][] = [];
  const seenIds = new Set<string>();
  for (const [index, entry] of entries.entries()) {
    const isNewDoc = entry.id !== entries[index - 1]?.id;
    if (isNewDoc && seenIds.has(entry.id)) return [];
    seenIds.add(entry.id);
    const batch = batches[batches.length - 1];
    if (!batch || (isNewDoc && batch.length >= ENTRIES_PER_REQUEST)) batches.push([entry]);
    else batch.push(entry);
  }
  return batches;
}
