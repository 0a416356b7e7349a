// Runs one `bulkGet` call through the planner.
//
// The planner decides the size, concurrency and retries of the requests, and restores their order.
// Unlike in a replication, the caller's options fix the query, and the server's results are
// returned as they are, including those for missing revisions.
import type { HttpDatabase } from '../http-database.js';
import { Job } from '../job.js';
import type { PlannedRequest } from '../planned-request.js';
import { badShapeError } from '../../../errors.js';
import { decodeBase64 } from '../../../platform/binary.js';
import type { BulkGetQuery } from '../../../pouchdb/internals.js';
import { docsOf } from '../../../protocol/bulk-get.js';
import type { BulkGetEntry, BulkGetResponse, BulkGetResult } from '../../../protocol/types.js';
import type { StatsCollector } from '../../../stats.js';
import { StreamedRequest } from './streamed-request.js';
import { bulkGetInit, streamResults, type ResultsPart } from './results-stream.js';

/** Failed requests in a row, after which PouchDB's own method gets the call. */
const MAX_FAILURES = 3;

/** The size of a typical note. Asking the server for its average would cost a round trip. */
const ASSUMED_DOC_BYTES = 1_000;

/** The options that become query parameters, in the order of `bulkGet` in pouchdb-adapter-http. */
const QUERY_OPTIONS = ['revs', 'attachments', 'latest'] as const;

interface Lookup {
  readonly entry: BulkGetEntry;
  result?: BulkGetResult;
}

/** @throws unless `_bulk_get` delivers a result for every entry. */
export async function plannedBulkGet(
  source: HttpDatabase,
  query: BulkGetQuery,
  stats: StatsCollector,
): Promise<BulkGetResponse> {
  const lookups = query.docs.map((entry): Lookup => ({ entry }));
  const path = `_bulk_get${toQueryString(query)}`;
  const job: Job<Lookup> = new Job({
    server: source,
    settings: { kind: 'read', maxFailures: MAX_FAILURES, reportedDocBytes: ASSUMED_DOC_BYTES },
    send: async (planned) => {
      if (planned.plan.method === 'readSingle') return job.end(new Error('_bulk_get fails'));
      await send(
        new StreamedRequest('Fetching documents', { source, planned, stats }),
        path,
        planned,
      );
    },
    onItemFailure: (_lookup, error) => job.end(error),
    signal: new AbortController().signal,
  });
  await job.run(lookups);
  const results = lookups.flatMap(({ result }) => result ?? []);
  if (query.attachments && query.binary) results.forEach(decodeAttachments);
  return { results };
}

function toQueryString(query: BulkGetQuery): string {
  const params = QUERY_OPTIONS.filter((name) => query[name]).map((name) => `${name}=true`);
  return params.length > 0 ? `?${params.join('&')}` : '';
}

function send(
  request: StreamedRequest,
  path: string,
  planned: PlannedRequest<Lookup>,
): Promise<void> {
  const pending = [...planned.items];
  const storeResults = ({ results, byteCount, isLast }: ResultsPart) => {
    const isInOrder = results.every(({ id }, index) => id === pending[index]?.entry.id);
    if (!isInOrder || (isLast && results.length < pending.length))
      throw badShapeError(request.context, 'the results do not match the request');
    const answered = pending.splice(0, results.length);
    for (const [index, lookup] of answered.entries()) lookup.result = results[index];
    planned.report(answered, () => 'done', byteCount);
  };
  const init = bulkGetInit(pending.map(({ entry }) => entry));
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
