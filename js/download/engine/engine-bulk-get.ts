// Runs one `bulkGet` call through the engine.
//
// The engine decides the size, concurrency and retries of the requests, and restores their order.
// Unlike in a replication, the caller's options fix the query, and the server's results are
// returned as they are, including those for missing revisions.
import type { RevisionResult } from '../../../pkg/engine.js';
import type { HttpDatabase } from '../../database/http-database.js';
import { EngineSession } from './engine-session.js';
import type { RequestContent } from './engine-request.js';
import { loadEngine } from '../../engine/load-engine.js';
import { decodeBase64 } from '../../platform/binary.js';
import type { BulkGetQuery } from '../../pouchdb/internals.js';
import { docsOf, isBulkGetResult, type RawBulkGetResult } from '../../protocol/bulk-get.js';
import type { BulkGetResponse, BulkGetResult } from '../../protocol/types.js';
import type { StatsCollector } from '../../stats.js';
import { createAbortController } from '../../util/async.js';

/** The options that become query parameters, in the order of `bulkGet` in pouchdb-adapter-http. */
const QUERY_OPTIONS = ['revs', 'attachments', 'latest'] as const;

/**
 * @returns `undefined` if the engine has given up on any entry.
 * @throws if the engine cannot be loaded or traps, or the source rejects the password.
 */
export async function bulkGetWithEngine(
  source: HttpDatabase,
  query: BulkGetQuery,
  stats: StatsCollector,
): Promise<BulkGetResponse | undefined> {
  const results = new Array<BulkGetResult>(query.docs.length);
  const controller = createAbortController();
  try {
    const session = new EngineSession({
      engineClass: await loadEngine(),
      source,
      createContent: ({ revisions }) => createContent(revisions, query, results),
      pluginOptions: {},
      stats,
      signal: controller.signal,
    });
    session.skipIdentification();
    session.enqueue(query.docs.length);
    let remainingCount = query.docs.length;
    while (remainingCount > 0) {
      const batch = await session.nextBatch(remainingCount, true);
      if (batch.failed.length > 0) return undefined;
      remainingCount -= batch.count;
    }
  } finally {
    controller.abort();
  }
  if (query.attachments && query.binary) results.forEach(decodeAttachments);
  return { results };
}

function toQueryString(query: BulkGetQuery): string {
  const params = QUERY_OPTIONS.filter((name) => query[name]).map((name) => `${name}=true`);
  return params.length > 0 ? `?${params.join('&')}` : '';
}

/** @param allResults - Receives each result at the index of its entry. */
function createContent(
  indexes: number[],
  query: BulkGetQuery,
  allResults: BulkGetResult[],
): RequestContent {
  const pendingIndexes = [...indexes];
  const storeResults = (results: RawBulkGetResult[], isComplete: boolean): RevisionResult[] => {
    if (
      results.length > pendingIndexes.length ||
      (isComplete && results.length < pendingIndexes.length)
    ) {
      throw new TypeError(`expected ${pendingIndexes.length} results, got ${results.length}`);
    }
    const matchedIndexes = pendingIndexes.slice(0, results.length);
    for (const [position, index] of matchedIndexes.entries()) {
      const result = results[position];
      if (!isBulkGetResult(result) || result.id !== query.docs[index]?.id) {
        throw new TypeError('the results are not in the order of the request');
      }
      allResults[index] = result;
    }
    pendingIndexes.splice(0, results.length);
    // Every result is final, so the engine must not request its entry again.
    return matchedIndexes.map(() => 'found');
  };
  return {
    path: `_bulk_get${toQueryString(query)}`,
    entries: indexes.flatMap((index) => query.docs[index] ?? []),
    storeResults,
  };
}

/**
 * Replaces base64 with binary data, like `readAttachmentsAsBlobOrBuffer` in pouchdb-adapter-http.
 */
function decodeAttachments(result: BulkGetResult): void {
  const attachments = docsOf(result.docs).flatMap((doc) => Object.values(doc._attachments ?? {}));
  for (const attachment of attachments) {
    if (typeof attachment.data !== 'string') continue;
    attachment.data = decodeBase64(attachment.data, attachment.content_type);
  }
}
