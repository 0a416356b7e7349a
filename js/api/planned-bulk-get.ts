// Runs one `bulkGet` call as an attempt of the engine.
//
// The engine decides the size, concurrency and retries of the requests, and restores their order.
// Unlike in a replication, the caller's options fix the query, and the server's results are
// returned as they are, including those for missing revisions.
import { badShapeError } from '../core/errors.ts';
import type { StatsCollector } from '../core/stats.ts';
import { FinalError } from '../databases/couch/failures.ts';
import type { PlannedRequest } from '../databases/couch/planned-request.ts';
import type { Server } from '../databases/couch/server/server.ts';
import {
  bulkGetInit,
  type ResultsPart,
  StreamedRequest,
  streamResults,
} from '../databases/couch/streamed-request.ts';
import { isTimeout } from '../http/error-classes.ts';
import { decodeBase64 } from '../platform/binary.ts';
import type { BulkGetQuery } from '../pouchdb-internals/members.ts';
import { docsOf, isBulkGetResult } from '../protocol/bulk-get-results.ts';
import { listedChangeOf } from '../protocol/revisions.ts';
import type { BulkGetEntry, BulkGetResponse, BulkGetResult } from '../protocol/types.ts';
import { standaloneContextOf, startTransfer } from '../transfer/transfer.ts';
import { createAbortController } from '../util/async.ts';
import { isArrayOf } from '../util/guards.ts';

const OPERATION = 'Fetching documents';

/** The options that become query parameters, in the order of `bulkGet` in pouchdb-adapter-http. */
const QUERY_OPTIONS = ['revs', 'attachments', 'latest'] as const;

/** The entries of one document, which stay in one request. */
interface Lookup {
  readonly entries: BulkGetEntry[];
  results: BulkGetResult[];
}

/** Groups consecutive entries with the same ID. */
export function groupConsecutive(entries: readonly BulkGetEntry[]): BulkGetEntry[][] {
  const groups: BulkGetEntry[][] = [];
  for (const entry of entries) {
    const previous = groups[groups.length - 1];
    if (previous?.[0]?.id === entry.id) previous.push(entry);
    else groups.push([entry]);
  }
  return groups;
}

/** @throws unless `_bulk_get` delivers a result for every entry. */
export async function plannedBulkGet(
  source: Server,
  query: BulkGetQuery,
  stats: StatsCollector,
): Promise<BulkGetResponse> {
  const lookups = groupConsecutive(query.docs).map((entries): Lookup => ({ entries, results: [] }));
  const path = pathOf(query);
  await startTransfer({
    context: standaloneContextOf(source, source, { stats, log: source.log }),
    task: 'fetch',
    list: lookups.map(({ entries }) => listedChangeOf({ id: entries[0]?.id ?? '', leaves: [] })),
    read(indexes) {
      if (indexes.plan.method === 'readSingle') throw new FinalError(new Error('_bulk_get fails'));
      const planned = indexes.withItems(indexes.items.flatMap((index) => lookups[index] ?? []));
      return send(new StreamedRequest(OPERATION, { source, planned, stats }), path, planned);
    },
    signal: createAbortController().signal,
  }).run({});
  const results = lookups.flatMap((lookup) => lookup.results);
  return toResponse(results, query);
}

/**
 * Sends the one request that `db.bulkGet()` would send.
 *
 * @returns `undefined` if the response is not understood, or is late: PouchDB has no timeout.
 * @throws if the request fails.
 */
export async function unsplitBulkGet(
  source: Server,
  query: BulkGetQuery,
): Promise<BulkGetResponse | undefined> {
  const body = JSON.stringify({ docs: query.docs });
  try {
    const { results } = await source.postJson(pathOf(query), body, { operation: OPERATION });
    return isArrayOf(results, isBulkGetResult) ? toResponse(results, query) : undefined;
  } catch (error) {
    if (isTimeout(error)) return undefined;
    throw error;
  }
}

function toResponse(results: BulkGetResult[], query: BulkGetQuery): BulkGetResponse {
  if (query.attachments && query.binary) results.forEach(decodeAttachments);
  return { results };
}

function pathOf(query: BulkGetQuery): string {
  const params = QUERY_OPTIONS.filter((name) => query[name]).map((name) => `${name}=true`);
  return params.length > 0 ? `_bulk_get?${params.join('&')}` : '_bulk_get';
}

function send(
  request: StreamedRequest,
  path: string,
  planned: PlannedRequest<Lookup>,
): Promise<void> {
  const entries = planned.items.flatMap((lookup) => lookup.entries);
  const pending = planned.items.flatMap((lookup) =>
    lookup.entries.map(({ id }) => ({ id, lookup })),
  );
  // An earlier request may have ended between the results of one document.
  for (const lookup of planned.items) lookup.results = [];
  const storeResults = ({ results, byteCount, isLast }: ResultsPart) => {
    const isInOrder = results.every(({ id }, index) => id === pending[index]?.id);
    if (!isInOrder || (isLast && results.length < pending.length))
      throw badShapeError(request.context, 'the results do not match the request');
    const lookups = pending.splice(0, results.length).map(({ lookup }) => lookup);
    for (const [index, result] of results.entries()) lookups[index]?.results.push(result);
    const answered = Array.from(new Set(lookups)).filter((lookup) => lookup !== pending[0]?.lookup);
    planned.report(answered, () => 'done', byteCount);
  };
  const init = bulkGetInit(entries);
  return request.send(path, init, (response) => streamResults(request, response, storeResults));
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
