// The requests that fetch documents without the engine: the two of PouchDB's built-in replicator,
// and a cheaper one for CouchDB.
import type { HttpDatabase } from '../../database/http-database.js';
import { badShapeError, isMissingRevision, isWrongPassword, requestError } from '../../errors.js';
import { CutoffError } from '../../http/body.js';
import { hasErrorClass, isPermanent } from '../../http/retry-policy.js';
import { ACCEPT_JSON } from '../../http/types.js';
import {
  docsOf,
  isBulkGetResult,
  matchByDocument,
  ONE_REPLICA_BULK_GET_PATH,
} from '../../protocol/bulk-get.js';
import { documentPath, hasSafeDocumentPath } from '../../protocol/paths.js';
import { descendsFrom, generationOf } from '../../protocol/revisions.js';
import type { BulkGetResponse, BulkGetResult, RevisionRef } from '../../protocol/types.js';
import { isArray, isArrayOf } from '../../util/guards.js';
import { totalJsonLength } from '../../util/json.js';

const OPERATION = 'Fetching documents';

const BUILTIN_BULK_GET_PATH = '_bulk_get?revs=true&latest=true';

export interface RequestLimits {
  timeoutMs: number;
  /** A larger response may be cut off. It then omits the remaining revisions. */
  maxBytes: number;
  /** The response is also cut off once this returns true. */
  isTooSlow: () => boolean;
  onCutoff: () => void;
}

/**
 * Fetches revisions with their histories and attachment stubs, without retries.
 *
 * @throws {FastSyncError} if the request fails, or the response does not match it.
 */
export type DocumentRequest = (
  source: HttpDatabase,
  revisions: RevisionRef[],
  limits: RequestLimits,
) => Promise<BulkGetResponse>;

/** Sends PouchDB's `_bulk_get`. In a cluster, `latest=true` makes it wait for all replicas. */
export const postBulkGet: DocumentRequest = async (source, revisions, limits) => {
  const { results } = await sendBulkGet(source, BUILTIN_BULK_GET_PATH, revisions, limits);
  return { results };
};

/**
 * Reads exactly these revisions from one replica of CouchDB. Only the documents of that response
 * count. Whatever it lacks is requested with {@link postBulkGet}, because the replica may lag, or
 * the revision may have been updated and compacted.
 */
export const postBulkGetToOneReplica: DocumentRequest = async (source, revisions, limits) => {
  let response: PartialResponse;
  try {
    response = await sendBulkGet(source, ONE_REPLICA_BULK_GET_PATH, revisions, limits);
  } catch (error) {
    if (!mayRejectParameter(error)) throw error;
    const builtinResponse = await postBulkGet(source, revisions, limits);
    source.log.warn("_bulk_get failed with r=1; using PouchDB's parameters", error);
    source.capabilities.disable('oneReplica');
    return builtinResponse;
  }
  const found = response.results.filter(({ docs }) => docsOf(docs).length > 0);
  const outcomeOf = matchByDocument(found, revisions);
  const lacking = revisions.filter((revision) => outcomeOf(revision).type !== 'found');
  if (lacking.length === 0 || response.isCutOff) return { results: found };

  const maxBytes = Math.max(0, limits.maxBytes - totalJsonLength(found));
  const { results } = await postBulkGet(source, lacking, { ...limits, maxBytes });
  return { results: [...found, ...results] };
};

interface PartialResponse extends BulkGetResponse {
  isCutOff: boolean;
}

async function sendBulkGet(
  source: HttpDatabase,
  path: string,
  revisions: RevisionRef[],
  { timeoutMs, maxBytes, isTooSlow, onCutoff }: RequestLimits,
): Promise<PartialResponse> {
  const body = JSON.stringify({ docs: revisions });
  const results: BulkGetResult[] = [];
  const onResults = (next: unknown) => {
    results.push(...validateResults(source, revisions, next));
  };
  const earlyResults =
    revisions.length > 1 ? { onResults, maxBytes, isTooSlow, cutsOff: true } : undefined;
  const request = { operation: OPERATION, timeoutMs, earlyResults };
  try {
    const response = await source.postJson(path, body, request);
    onResults(response.error ? undefined : response.results);
    return { results, isCutOff: false };
  } catch (error) {
    if (!(error instanceof CutoffError)) throw error;
    onCutoff();
    return { results, isCutOff: true };
  }
}

/** A gateway may reject an unknown parameter with any status, even with 401. */
function mayRejectParameter(error: unknown): boolean {
  return !isWrongPassword(error) && (isPermanent(error) || hasErrorClass(error, 'rejected'));
}

/** Sends one `GET /db/doc?open_revs=...` for each revision, for servers without `_bulk_get`. */
export const getOpenRevs: DocumentRequest = async (source, revisions, { timeoutMs }) => {
  const results = await Promise.all(
    revisions.map((revision) => getRevision(source, revision, timeoutMs)),
  );
  return { results: results.flat() };
};

async function getRevision(
  source: HttpDatabase,
  { id, rev }: RevisionRef,
  timeoutMs: number,
): Promise<BulkGetResult[]> {
  const context = { operation: OPERATION, url: source.baseUrl };
  const openRevs = encodeURIComponent(JSON.stringify([rev]));
  const path = `${documentPath(id)}?revs=true&latest=true&open_revs=${openRevs}`;
  const request = { operation: OPERATION, headers: ACCEPT_JSON, timeoutMs };
  const rows: unknown = await source.requestJson(path, request).catch((error: unknown) => {
    if (!isMissingRevision(error)) throw error;
    return [{ missing: rev }];
  });
  // Unlike `_bulk_get`, this request returns a row for a missing revision on every server.
  if (isArray(rows) && rows.length === 0) throw badShapeError(context, 'the response is empty');

  const results = validateResults(source, [{ id, rev }], [{ id, docs: rows }]);
  const isFound = results.some(({ docs }) => docsOf(docs).length > 0);
  if (isFound || hasSafeDocumentPath(id)) return results;
  const reason = 'not found under its path, which a proxy may have decoded';
  throw requestError(context, reason, { code: 'fast_sync_status', status: 404 });
}

function validateResults(
  source: HttpDatabase,
  revisions: RevisionRef[],
  results: unknown,
): BulkGetResult[] {
  const invalid = (reason: string) =>
    badShapeError({ operation: OPERATION, url: source.baseUrl }, reason);
  if (!isArrayOf(results, isBulkGetResult)) throw invalid('the response has no valid `results`');
  for (const { id, docs: rows } of results) {
    for (const doc of docsOf(rows)) {
      if (doc._id !== id) throw invalid(`the result for ${id} holds another document`);
      if (!doc._revisions && generationOf(doc._rev) !== 1)
        throw invalid(`${id} has no \`_revisions\``);
    }
  }
  // A revision that is omitted when it is requested alone is skipped. That must not happen
  // because a proxy has returned the response to another request.
  const [revision] = revisions;
  if (revision && revisions.length === 1) {
    const docs = results.flatMap((result) => docsOf(result.docs));
    const hasRequested = docs.some(
      (doc) => doc._id === revision.id && descendsFrom(doc, revision.rev),
    );
    if (docs.length > 0 && !hasRequested)
      throw invalid('the response holds other revisions than requested');
  }
  return results;
}
