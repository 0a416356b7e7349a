// A server on the plain route. PouchDB's methods send the requests, and one that fails ends the
// attempt. Its HTTP adapter passes on any JSON with a successful status, so results are validated.
import { badShapeError, hasStatus, type RequestContext } from '../errors.js';
import { hasErrorClass, markAsNetworkError, responseStatusOf } from '../http/retry-policy.js';
import type { Log } from '../log.js';
import { BUILTIN_BATCH_SIZE } from '../options.js';
import type { Method, PouchInstance } from '../pouchdb/internals.js';
import { bulkGetWithHistories, withoutWrappers } from '../pouchdb/wrappers.js';
import { findRejections } from '../protocol/bulk-docs.js';
import { docsOf, isBulkGetResult } from '../protocol/bulk-get.js';
import { isDesignDocId } from '../protocol/paths.js';
import { parseRevsDiff } from '../protocol/revs-diff.js';
import type {
  BulkGetResult,
  DatabaseInfo,
  Doc,
  RevisionRef,
  RevsDiff,
  RevsDiffRequest,
} from '../protocol/types.js';
import { throwIfAborted } from '../util/async.js';
import { getProperty, isArrayOf } from '../util/guards.js';
import { totalJsonLength } from '../util/json.js';
import { canonicalUrl } from '../util/url.js';
import { PouchDatabase } from './pouch-database.js';
import type { TransferSettings, WriteFunction } from './transfer.js';

/** Several of PouchDB's batches share an upload up to this size, a quarter of nginx's default limit. */
const MAX_JOINED_UPLOAD_BYTES = 250_000;

export class RemotePouchDatabase extends PouchDatabase {
  /** Why the planned route is not used. */
  readonly reason: string;
  /** Concurrent callers share it, because each request may count as a failed login. */
  #pendingId: Promise<string> | undefined;

  constructor(pouch: PouchInstance, log: Log, reason: string) {
    super(pouch, log);
    this.reason = reason;
    log.warn("Using PouchDB's requests, without the engine", reason);
  }

  override async call<T>(operation: () => PromiseLike<T>): Promise<T> {
    try {
      return await operation();
    } catch (error) {
      markAsNetworkError(error);
      throw error;
    }
  }

  override id(): Promise<string> {
    this.#pendingId ??= super.id().finally(() => {
      this.#pendingId = undefined;
    });
    return this.#pendingId;
  }

  override async info(): Promise<DatabaseInfo> {
    const info = await super.info();
    // PouchDB returns the body of an error response too.
    if (info.update_seq !== undefined) this.recordPurgeCount(info);
    return info;
  }

  override async revsDiff(request: RevsDiffRequest): Promise<RevsDiff> {
    if (Object.keys(request).length === 0) return {};
    const diff = await super.revsDiff(request);
    if (!this.isUnmodified('revsDiff')) return diff;
    return parseRevsDiff(diff, request, this.#contextOf('Comparing revisions'));
  }

  override readRevisions(revisions: RevisionRef[]): Promise<BulkGetResult[]> {
    const bulkGet: Method<'bulkGet'> = async (query) => {
      const response = await this.call(() => withoutWrappers(this.pouch, 'bulkGet')(query));
      if (this.isUnmodified('bulkGet')) this.#validateResults(response.results);
      return response;
    };
    return bulkGetWithHistories(this.pouch, { docs: revisions, revs: true, latest: true }, bulkGet);
  }

  override createWrite({ options }: TransferSettings): WriteFunction {
    const context = this.#contextOf('Writing documents');
    return async (tally, { signal }) => {
      try {
        for (const docs of splitIntoUploads(tally.unresolvedDocs, options.batch_size)) {
          throwIfAborted(signal);
          const results = await this.bulkDocsUnwrapped(docs, options);
          // The app's own `bulkDocs` may rename or drop documents, so they are no samples.
          if (!this.isUnmodified('bulkDocs')) tally.recordResponse(docs, results);
          else tally.recordUpload(docs, findRejections(results, docs, context), 0);
        }
        return undefined;
      } catch (error) {
        return error || new Error('The write failed without a reason');
      }
    };
  }

  #validateResults(results: unknown): void {
    const invalid = (reason: string) =>
      badShapeError(this.#contextOf('Fetching documents'), reason);
    if (!isArrayOf(results, isBulkGetResult)) throw invalid('the response has no valid `results`');
    for (const { id, docs: rows } of results) {
      if (docsOf(rows).some(({ _id }) => _id !== id))
        throw invalid(`the result for ${id} holds another document`);
      // Without `_bulk_get`, PouchDB calls `get`, and returns its error, which has a `docId`, as a row.
      const error: unknown = rows.find((row) => getProperty(row.error, 'docId'))?.error;
      markAsNetworkError(error);
      const endsAttempt = error !== undefined && affectsAllRequests(error);
      if (endsAttempt) throw error;
    }
  }

  #contextOf(operation: string): RequestContext {
    return { operation, url: canonicalUrl(this.pouch) };
  }
}

/** Whether the failed request for one document shows that the server is down or refuses the user. */
export function affectsAllRequests(error: unknown): boolean {
  if (responseStatusOf(error) === undefined || hasStatus(error, 401)) return true;
  return hasErrorClass(error, 'throttled', 'gatewayError');
}

/** Divides documents into PouchDB's batches, and joins those that are small. */
function splitIntoUploads(docs: Doc[], batchSize = BUILTIN_BATCH_SIZE): Doc[][] {
  const uploads: { docs: Doc[]; byteCount: number }[] = [];
  for (let start = 0; start < docs.length; start += batchSize) {
    const batch = docs.slice(start, start + batchSize);
    // With PouchDB, a design document validates the documents from the next batch on.
    const staysAlone = batch.some((doc) => doc._attachments ?? isDesignDocId(doc._id));
    const byteCount = staysAlone ? Infinity : totalJsonLength(batch);
    const previous = uploads[uploads.length - 1];
    if (previous && previous.byteCount + byteCount <= MAX_JOINED_UPLOAD_BYTES) {
      previous.docs.push(...batch);
      previous.byteCount += byteCount;
    } else {
      uploads.push({ docs: batch, byteCount });
    }
  }
  return uploads.map((upload) => upload.docs);
}
