// A server on the plain route. PouchDB's methods send the requests, and one that fails ends the
// attempt. Its HTTP adapter passes on any JSON with a successful status, so results are validated.
import { hideMisparsedUrl, messageOf, type RequestContext, throwIfSet } from '../../core/errors.ts';
import type { Log } from '../../core/log.ts';
import { BUILTIN_BATCH_SIZE } from '../../core/options.ts';
import {
  concernsAllRequests,
  isThrottled,
  markAsNetworkError,
  mayBeOutage,
} from '../../http/error-classes.ts';
import { Liveness } from '../../http/liveness.ts';
import type { RequestFailures } from '../../http/request-failures.ts';
import { captureZone } from '../../platform/timers.ts';
import { getHttpOrigin } from '../../pouchdb-internals/builtin-code.ts';
import type { Method, PouchInstance } from '../../pouchdb-internals/members.ts';
import {
  bulkGetWithHistories,
  withoutWrappers,
  withWrappers,
} from '../../pouchdb-internals/wrappers.ts';
import { findRejections, uploadedAttachmentsOf } from '../../protocol/bulk-docs.ts';
import {
  matchByDocument,
  parseBulkGetResults,
  type RevisionRead,
} from '../../protocol/bulk-get-results.ts';
import { parseRevsDiff } from '../../protocol/diff-result.ts';
import type {
  BulkDocsResult,
  BulkGetResult,
  DatabaseInfo,
  Doc,
  NewDoc,
  RevisionRef,
  RevsDiff,
  RevsDiffRequest,
  WholeDocument,
} from '../../protocol/types.ts';
import {
  fromCallback,
  isCancelled,
  Notifier,
  resolveWithin,
  sleep,
  throwIfAborted,
} from '../../util/async.ts';
import { clone } from '../../util/clone.ts';
import { getProperty, isRecord, isString } from '../../util/guards.ts';
import { chunksOf } from '../../util/lists.ts';
import { canonicalUrl, hasMalformedCredentials, redactedUrl } from '../../util/url.ts';
import { type FetchResult, toResult } from '../common/fetch-result.ts';
import { createObservedAdapter } from '../common/private-adapter.ts';
import type { WriteRequest } from '../common/write.ts';
import { RemoteDatabase } from '../database.ts';
import { type PouchSource, prepareBulkDocs } from '../pouch/pouch-source.ts';

/** How long to wait for requests whose results are not needed. PouchDB has no timeouts. */
const MAX_OPTIONAL_WAIT_MS = 5_000;

/**
 * This route reaches a rate limit sooner than PouchDB does. So after a throttled request, each
 * result is delayed, and with it the next request. A delayed request could outlive a cancellation.
 */
const THROTTLED_DELAY_MS = 200;

/** How long results are delayed, so that one throttled request does not slow a sync for good. */
const THROTTLED_PERIOD_MS = 10_000;

export class PlainDatabase extends RemoteDatabase implements PouchSource {
  /** Why the planned route is not used. */
  readonly reason: string;
  readonly liveness: Liveness;

  /**
   * PouchDB's HTTP adapter, if the database has it. Writes call it directly, because the public
   * methods hide whether a write is confirmed: its status, and every result without an `error`.
   */
  readonly #adapter: PouchInstance | undefined;
  /** The app's own `bulkDocs` and `put` run in the zone in which the database was opened. */
  readonly #runInZone = captureZone();
  #pendingCallCount = 0;
  readonly #becameIdle = new Notifier();
  #throttledUntil = 0;
  /** Concurrent callers share it, because each request may count as a failed login. */
  #pendingId: Promise<string> | undefined;
  /** The ID after `GET /` has failed. That may be a failed login, which a restart must not repeat. */
  #fallbackId: string | undefined;

  constructor(pouch: PouchInstance, log: Log, reason: string) {
    super(pouch, log);
    this.reason = reason;
    this.liveness = new Liveness({ databaseUrl: canonicalUrl(pouch), log });
    const origin = getHttpOrigin(pouch);
    this.#adapter =
      origin && createObservedAdapter(pouch, origin, ({ status }) => this.recordStatus(status));
    log.warn("Using PouchDB's requests, without the engine", reason);
  }

  call<T>(operation: () => PromiseLike<T>): Promise<T> {
    return this.#request(operation, { isUpload: false });
  }

  async #request<T>(
    operation: () => PromiseLike<T>,
    { isUpload, failures }: { isUpload: boolean; failures?: RequestFailures | undefined },
  ): Promise<T> {
    this.#pendingCallCount += 1;
    try {
      const result = await operation();
      // `id()` returns a string even if its request fails.
      if (!isString(result)) this.liveness.recordResponse();
      return result;
    } catch (error) {
      this.#recordFailure(error, failures);
      // A browser hides a 413 without CORS headers, so only the next request shows an outage.
      if (!isUpload) this.liveness.recordError(error);
      throw error;
    } finally {
      if (performance.now() < this.#throttledUntil) await sleep(THROTTLED_DELAY_MS);
      this.#pendingCallCount -= 1;
      if (this.#pendingCallCount === 0) this.#becameIdle.notifyAll();
    }
  }

  /** Delays all results for a few seconds, to stay below a rate limit. */
  slowDown(): void {
    this.#throttledUntil = performance.now() + THROTTLED_PERIOD_MS;
  }

  /** Waits for the pending requests, which cannot be aborted, but at most for a few seconds. */
  async waitUntilIdle(signal: AbortSignal): Promise<void> {
    if (this.#pendingCallCount > 0) await this.#becameIdle.wait(signal, MAX_OPTIONAL_WAIT_MS);
  }

  /** Call this before a retry, for which PouchDB sends `GET /` again too. */
  forgetId(): void {
    this.#fallbackId = undefined;
  }

  async id(): Promise<string> {
    if (this.#fallbackId) return this.#fallbackId;
    this.#pendingId ??= this.call(() => this.pouch.id()).finally(() => {
      this.#pendingId = undefined;
    });
    const id = await this.#pendingId;
    if (!id.includes('://')) return id;
    // If `GET /` fails, the ID is the URL, which must not be stored with a part of the password.
    this.#fallbackId = this.#mayBeMisparsed ? redactedUrl(this.pouch) : id;
    return this.#fallbackId;
  }

  /** PouchDB hides the response to `GET /`, but only CouchDB reports shards. */
  async isCouchDB(): Promise<boolean> {
    const info = await this.optionalInfo().catch(
      this.log.ignoreFailureOf('Identifying the server'),
    );
    return info?.cluster?.q !== undefined;
  }

  info(): Promise<DatabaseInfo> {
    return this.call(() => this.pouch.info());
  }

  /** With `skip_setup`, PouchDB's push never sends `GET /db`, so it must not depend on an answer. */
  override optionalInfo(): Promise<DatabaseInfo | undefined> {
    return resolveWithin(this.info(), MAX_OPTIONAL_WAIT_MS);
  }

  async revsDiff(request: RevsDiffRequest): Promise<RevsDiff> {
    if (Object.keys(request).length === 0) return {};
    const diff = await this.call(() => this.pouch.revsDiff(request));
    if (!this.isUnmodified('revsDiff')) return diff;
    return parseRevsDiff(diff, request, this.#contextOf('Comparing revisions'));
  }

  readRevisions(revisions: RevisionRef[]): Promise<BulkGetResult[]> {
    const bulkGet: Method<'bulkGet'> = async (query) => {
      const response = await this.call(() => withoutWrappers(this.pouch, 'bulkGet')(query));
      if (this.isUnmodified('bulkGet')) this.#validate(response);
      return response;
    };
    return bulkGetWithHistories(this.pouch, { docs: revisions, revs: true, latest: true }, bulkGet);
  }

  /** @param batchSize - The app's `batch_size`, if it has set one. */
  async readDocuments(
    revisions: RevisionRef[],
    batchSize: number | undefined,
    signal: AbortSignal,
  ): Promise<FetchResult> {
    // If the app's own `bulkGet` omits a revision from a call of the usual size, that is on purpose.
    const usualCount = Math.max(batchSize ?? 0, BUILTIN_BATCH_SIZE);
    const maxCredibleCount = this.isUnmodified('bulkGet') ? 1 : usualCount;
    return toResult(await this.#readWithOmitted(revisions, maxCredibleCount, signal));
  }

  /** A gateway may limit the number of results, so what a larger call omits is requested again. */
  async #readWithOmitted(
    revisions: RevisionRef[],
    maxCredibleCount: number,
    signal: AbortSignal,
  ): Promise<RevisionRead[]> {
    throwIfAborted(signal);
    const reads = matchByDocument(await this.readRevisions(revisions), revisions)(revisions);
    if (revisions.length <= maxCredibleCount) return reads;
    const omitted = reads.filter(({ outcome }) => outcome.type === 'omitted');
    const results = reads.filter(({ outcome }) => outcome.type !== 'omitted');
    for (const half of chunksOf(omitted, Math.ceil(omitted.length / 2) || 1)) {
      const again = half.map(({ revision }) => revision);
      results.push(...(await this.#readWithOmitted(again, maxCredibleCount, signal)));
    }
    return results;
  }

  /** Calls `bulkDocs` without its wrappers. */
  async write(documents: WholeDocument[], request: WriteRequest): Promise<BulkDocsResult[]> {
    const docs = documents.flat();
    throwIfAborted(request.signal);
    if (!this.#adapter || !this.isUnmodified('bulkDocs'))
      return this.#write(prepareBulkDocs(this, docs, request));
    const results = await this.#post(
      this.#adapter,
      docs.map(copyForUpload),
      false,
      request.failures,
    );
    return findRejections(results, docs, this.#contextOf('Writing documents'));
  }

  getCheckpoint(id: string): Promise<Doc> {
    return this.call(() => this.pouch.get(id));
  }

  async putCheckpoint(checkpoint: NewDoc): Promise<void> {
    const adapter = this.#adapter;
    if (!adapter || !this.isUnmodified('put')) {
      await this.#write(() => this.pouch.put(checkpoint));
      return;
    }
    const put: Method<'put'> = (doc) =>
      fromCallback((callback) => adapter._put?.({ ...doc }, {}, callback));
    await this.call(() => withWrappers(this.pouch, 'put', put)(checkpoint));
  }

  async probeQuorum(docs: NewDoc[]): Promise<void> {
    if (this.#adapter) await this.#post(this.#adapter, docs, undefined);
  }

  #write<T>(operation: () => Promise<T>): Promise<T> {
    return this.call(() => this.#runInZone(operation));
  }

  #post(
    adapter: PouchInstance,
    docs: NewDoc[],
    newEdits: false | undefined,
    failures?: RequestFailures,
  ): Promise<unknown> {
    const post = () =>
      fromCallback((callback) => adapter._bulkDocs({ docs }, { new_edits: newEdits }, callback));
    return this.#request(post, { isUpload: true, failures });
  }

  /** Whether PouchDB may have taken parts of the password for the host or the path. */
  get #mayBeMisparsed(): boolean {
    const { pouch } = this;
    return hasMalformedCredentials(pouch.name) || redactedUrl(pouch) !== canonicalUrl(pouch);
  }

  /** @param failures - Those of the direction that has sent the request, if that is known. */
  #recordFailure(error: unknown, failures?: RequestFailures): void {
    // The end of an attempt cancels its feed, which is no sign of an outage.
    if (isCancelled(error)) return;
    markAsNetworkError(error);
    if (isThrottled(error)) this.slowDown();
    if (mayBeOutage(error)) (failures ?? this.liveness).recordOutage(error);
    const mayShowPassword = this.#mayBeMisparsed && messageOf(error).includes('://');
    if (mayShowPassword && isRecord(error)) hideMisparsedUrl(error, redactedUrl(this.pouch));
  }

  #validate(response: unknown): void {
    const results = parseBulkGetResults(response, this.#contextOf('Fetching documents'));
    // Without `_bulk_get`, PouchDB calls `get`, and returns its error, which has a `docId`, as a row.
    const errors = results.flatMap(({ docs }) => docs.map(({ error }): unknown => error));
    const requestErrors = errors.filter((error) => getProperty(error, 'docId'));
    for (const error of requestErrors) {
      this.#recordFailure(error);
      this.liveness.recordError(error);
    }
    // As in PouchDB, the documents that have arrived are written.
    if (requestErrors.length < results.length) return;
    throwIfSet(requestErrors.find(concernsAllRequests));
  }

  #contextOf(operation: string): RequestContext {
    return { operation, url: canonicalUrl(this.pouch) };
  }
}

/** Does what `bulkDocs` does before it calls the adapter, which encodes attachments in place. */
function copyForUpload(doc: Doc): Doc {
  const copy = clone(doc);
  if (copy._deleted) delete copy._attachments;
  if (copy._attachments) copy._attachments = Object.fromEntries(uploadedAttachmentsOf(copy));
  return copy;
}
