// Sends a planned request for revisions with their histories and attachment stubs, and validates
// the response.
import {
  badShapeError,
  isMissingRevision,
  type RequestContext,
  requestError,
} from '../../../core/errors.ts';
import { ACCEPT_JSON } from '../../../http/types.ts';
import type { Method } from '../../../pouchdb-internals/members.ts';
import { bulkGetWithHistories, isWrapped } from '../../../pouchdb-internals/wrappers.ts';
import { isBulkGetResult, parseBulkGetResults } from '../../../protocol/bulk-get-results.ts';
import { documentPath, hasSafeDocumentPath } from '../../../protocol/paths.ts';
import { generationOf } from '../../../protocol/revisions.ts';
import type { BulkGetEntry, BulkGetResult, RevisionRef } from '../../../protocol/types.ts';
import { totalJsonLength } from '../../../util/json.ts';
import { FinalError } from '../failures.ts';
import {
  bulkGetInit,
  type DownloadContext,
  type ResultsPart,
  StreamedRequest,
  streamResults,
} from '../streamed-request.ts';

const OPERATION = 'Fetching documents';

export interface ReadOptions extends DownloadContext {
  /** Receives results that have passed the wrappers of `bulkGet`. */
  onPart: (part: ResultsPart) => void;
}

/** @throws if the request fails. The parts up to there remain valid. */
export async function readRevisions(revisions: RevisionRef[], options: ReadOptions): Promise<void> {
  const { source, onPart } = options;
  if (!isWrapped(source.pouch, 'bulkGet')) return send(revisions, options);

  let failure: { error: unknown } | undefined;
  let byteCount = 0;
  // The wrappers may change which revisions are requested. They see no failure that is retried.
  const respond: Method<'bulkGet'> = async ({ docs }) => {
    const results: BulkGetResult[] = [];
    const collect = (part: ResultsPart) => {
      results.push(...part.results);
      byteCount += part.byteCount;
    };
    await send(docs.filter(hasRev), { ...options, onPart: collect }).catch((error: unknown) => {
      failure ??= { error };
    });
    return { results };
  };
  const query = { docs: revisions, revs: true, latest: true };
  try {
    const results = await bulkGetWithHistories(source.pouch, query, respond);
    onPart({ results, byteCount, isLast: !failure });
  } catch (error) {
    // A repeat would not help against a wrapper that throws.
    if (!failure) throw new FinalError(error);
  }
  if (failure) throw failure.error;
}

async function send(revisions: RevisionRef[], options: ReadOptions): Promise<void> {
  const { bulkGetPath, method } = options.planned.plan;
  const context = { operation: OPERATION, url: options.source.baseUrl };
  const onPart = (part: ResultsPart) => {
    validateDocs(part, context);
    // Whatever else one replica says is not final.
    const results = method === 'readOneReplica' ? part.results.filter(hasDocs) : part.results;
    options.onPart({ ...part, results });
  };
  if (bulkGetPath) {
    const request = new StreamedRequest(OPERATION, options);
    await request.send(bulkGetPath, bulkGetInit(revisions), (response) =>
      streamResults(request, response, onPart),
    );
    return;
  }
  const results = await Promise.all(revisions.map((revision) => getOpenRevs(revision, options)));
  onPart({ results, byteCount: totalJsonLength(results), isLast: true });
}

/** Sends the GET with which PouchDB reads from a server without `_bulk_get`. */
async function getOpenRevs(
  { id, rev }: RevisionRef,
  options: DownloadContext,
): Promise<BulkGetResult> {
  const openRevs = encodeURIComponent(JSON.stringify([rev]));
  const path = `${documentPath(id)}?revs=true&latest=true&open_revs=${openRevs}`;
  const request = new StreamedRequest(OPERATION, options);
  const response = request.sendForJson(path, { settings: { headers: ACCEPT_JSON } });
  const rows: unknown = await response.catch((error: unknown) => {
    if (!isMissingRevision(error)) throw error;
    return [{ missing: rev }];
  });
  const result = { id, docs: rows };
  // Unlike `_bulk_get`, this request returns a row for a missing revision on every server.
  if (!isBulkGetResult(result) || result.docs.length === 0)
    throw badShapeError(request.context, 'the response has no valid results');
  if (hasDocs(result) || hasSafeDocumentPath(id)) return result;
  const reason = 'not found under its path, which a proxy may have decoded';
  throw requestError(request.context, reason, { code: 'fast_sync_status', status: 404 });
}

function validateDocs(part: ResultsPart, context: RequestContext): void {
  for (const { id, docs } of parseBulkGetResults(part, context)) {
    if (docs.some(({ ok }) => ok && !ok._revisions && generationOf(ok._rev) !== 1))
      throw badShapeError(context, `${id} has no \`_revisions\``);
  }
}

function hasDocs({ docs }: BulkGetResult): boolean {
  return docs.some(({ ok }) => ok);
}

function hasRev(entry: BulkGetEntry): entry is RevisionRef {
  return entry.rev !== undefined;
}
