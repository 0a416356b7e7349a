// A server on the planned route. The plugin sends the requests itself, in place of the methods of
// PouchDB's HTTP adapter. This class adds diffs, checkpoints and the transfers of the folders next to
// it to the connection.
import { hasStatus, inspectError } from '../../core/errors.ts';
import { RestartRequiredError } from '../../core/restarts.ts';
import { globals, isNodeBuild } from '../../platform/environment.ts';
import type { Method } from '../../pouchdb-internals/members.ts';
import { isWrapped, withWrappers } from '../../pouchdb-internals/wrappers.ts';
import { toErrorResult } from '../../protocol/bulk-docs.ts';
import { skipToSortedRev } from '../../protocol/checkpoint.ts';
import {
  type DiffFunction,
  missingInFeedOrder,
  parseRevsDiff,
} from '../../protocol/diff-result.ts';
import { createDictionary, toRevsDiffRequest } from '../../protocol/revisions.ts';
import type { Doc, LackingFiles, NewDoc, RevsDiff, RevsDiffRequest } from '../../protocol/types.ts';
import { fromCallback, throwIfAborted } from '../../util/async.ts';
import { isRecord } from '../../util/guards.ts';
import { utf8Length } from '../../util/json.ts';
import type { ChangesReader, FeedOptions } from '../common/changes-reader.ts';
import type { DownloadContext, Downloader, DownloaderOptions } from '../common/downloader.ts';
import type {
  LookupRequest,
  RequestObservers,
  TransferSettings,
  WriteFunction,
} from '../common/write.ts';
import type { RepeatOptions } from '../database.ts';
import type { RemoteDatabase } from '../remote-database.ts';
import type { Source } from '../source.ts';
import type { Target } from '../target.ts';
import { CouchDownloader } from './documents/couch-downloader.ts';
import { CouchChangesReader } from './feed/couch-changes-reader.ts';
import { WrappedChangesReader } from './feed/wrapped-changes-reader.ts';
import { Job, lookUp, postOnce } from './job.ts';
import type { PlannedRequest } from './planned-request.ts';
import { sendWithRepeats } from './repeat.ts';
import { Server } from './server/server.ts';
import { fetchLeaves, findLargeUploads } from './upload/upload-stubs.ts';
import { createUploadFunction } from './upload/uploader.ts';

const PRIMING = 'Priming the preflight cache';

const COMPARING = 'Comparing revisions';

export class CouchDatabase extends Server implements Source, Target, RemoteDatabase {
  override withRepeats<T>(request: () => Promise<T>, options: RepeatOptions): Promise<T> {
    return sendWithRepeats(this, request, options);
  }

  // As a source

  openFeed(options: FeedOptions): ChangesReader {
    const reader = new CouchChangesReader({ ...options, source: this });
    if (isWrapped(this.pouch, 'changes'))
      return new WrappedChangesReader({ ...options, source: this, reader });
    return {
      next: async () => {
        const page = await reader.next();
        throwIfAborted(options.signal);
        if (this.hasCustomFeed)
          throw new RestartRequiredError('routeUnusable', 'the method changes was replaced');
        return { ...page, changes: page.changes.filter(options.filter) };
      },
      pollNow: (isNewNetwork) => reader.pollNow(isNewNetwork),
    };
  }

  /** Sends an empty `_bulk_get`, so that a browser has cached its CORS preflight, if it needs one. */
  prepareReads(): void {
    if (isNodeBuild() || !globals.origin || this.liveness.origin === globals.origin) return;
    lookUp(this, 'preflight', [], { operation: PRIMING }).catch(this.log.ignoreFailureOf(PRIMING));
  }

  createDownloader(context: DownloadContext, options: DownloaderOptions): Downloader {
    return new CouchDownloader({ ...context, source: this }, options);
  }

  releaseDownloads(): void {
    this.sharedDownloads.clear();
  }

  // As a target

  revsDiff(request: RevsDiffRequest): Promise<RevsDiff> {
    return this.#postRevsDiff(request);
  }

  override createDiff(observers?: RequestObservers): DiffFunction {
    return async (rows, signal) => {
      const diff: RevsDiff = createDictionary();
      const errors = new Map<string, unknown>();
      const job = new Job<[id: string, revs: string[]]>({
        server: this,
        settings: { kind: 'diff' },
        sizeOf: (entry) => utf8Length(JSON.stringify(entry)),
        send: async (request) => {
          // With this many keys, `Object.fromEntries` is several times slower.
          const body: RevsDiffRequest = createDictionary();
          for (const [id, revs] of request.items) body[id] = revs;
          Object.assign(diff, await this.#postRevsDiff(body, request));
          request.report(request.items);
        },
        onItemFailure: ([id], error) => errors.set(id, error),
        stats: observers?.stats,
        failures: observers?.failures,
        signal,
      });
      // An object would list IDs that are numbers first.
      const request = toRevsDiffRequest(rows);
      const ids = new Set(rows.map(({ id }) => id).filter((id) => id in request));
      const uncompared = await job.run(Array.from(ids, (id) => [id, request[id] ?? []]));
      for (const [id] of uncompared) delete diff[id];
      const failed = uncompared.map(([id]) => toErrorResult({ id }, errors.get(id)));
      return { missing: missingInFeedOrder(diff, rows), failed };
    };
  }

  /**
   * Asks which revisions the server lacks, with one request and without retries.
   * See https://docs.couchdb.org/en/stable/api/database/misc.html#db-revs-diff
   *
   * @throws {FastSyncError} if it fails, or the response is not about the requested documents.
   */
  async #postRevsDiff(request: RevsDiffRequest, planned?: PlannedRequest): Promise<RevsDiff> {
    const settings = { operation: COMPARING };
    const body = JSON.stringify(request);
    const response = await (planned
      ? planned.postJson('_revs_diff', body, settings)
      : postOnce(this, '_revs_diff', body, settings));
    return parseRevsDiff(response, request, { operation: COMPARING, url: this.baseUrl });
  }

  findLargeUploads(request: LookupRequest): Promise<LackingFiles[]> {
    return findLargeUploads(this, request);
  }

  readCurrent(ids: string[]): Promise<Doc[]> {
    return fetchLeaves(ids, this);
  }

  createWrite(settings: TransferSettings): WriteFunction {
    return createUploadFunction(this, settings);
  }

  async probeQuorum(docs: NewDoc[]): Promise<void> {
    await postOnce(this, '_bulk_docs', JSON.stringify({ docs }), {
      operation: 'Checking the write quorum',
    });
  }

  // Checkpoints

  /** Sends one request, without retries. */
  async getCheckpoint(id: string): Promise<Doc> {
    this.assertUsable();
    const get: Method<'get'> = (...args) => {
      this.metadata.recordCheckpointId(args[0]);
      return this.adapter.get(...args);
    };
    return withWrappers(this.pouch, 'get', get)(id).catch(rethrowWithCode);
  }

  /** Does not retry a failed request. */
  async putCheckpoint(checkpoint: NewDoc): Promise<void> {
    const put: Method<'put'> = (doc) => this.#putInTextOrder(doc);
    await withWrappers(this.pouch, 'put', put)(checkpoint).catch(rethrowWithCode);
  }

  /** Writes a `_local` document so that a cluster prefers it to a replica's older copy. */
  async #putInTextOrder(doc: NewDoc): Promise<unknown> {
    const sortedRev = skipToSortedRev(doc._rev);
    if (sortedRev === undefined || !(await this.isCouchDB())) return this.#sendPut(doc);
    try {
      return await this.#sendPut({ ...doc, _rev: sortedRev });
    } catch (error) {
      // CouchDB 1 and some gateways only accept the stored revision.
      if (hasStatus(error, 409)) return this.#sendPut(doc);
      throw error;
    }
  }

  #sendPut(doc: NewDoc): Promise<unknown> {
    return fromCallback((callback) => {
      this.assertUsable();
      if (!this.adapter._put) throw new TypeError('The adapter has no _put method');
      this.adapter._put({ ...doc }, {}, callback);
    });
  }
}

/** Adds the plugin's error code to an error that PouchDB's adapter has created from a response. */
function rethrowWithCode(error: unknown): never {
  const { status, code } = inspectError(error);
  if (status && !code && isRecord(error)) error.code = 'fast_sync_status';
  throw error;
}
