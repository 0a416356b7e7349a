// The interface of a database, which is all that the pipeline knows of one. couch/ implements it
// with the plugin's own requests, and pouch/ with the methods of the app's PouchDB instance. open.ts
// chooses between them. The defaults here are for a database without the ability in question.
import type { Log } from '../core/log.js';
import type { LackingFiles } from '../core/progress.js';
import type { StatsCollector } from '../core/stats.js';
import type { Liveness } from '../http/liveness.js';
import type { RetryOptions } from '../http/retry.js';
import type { MethodName } from '../pouchdb-internals/builtin-code.js';
import type { ArgsOf, Method, PouchInstance } from '../pouchdb-internals/members.js';
import {
  isBuiltinHttpMethod,
  isBuiltinMethod,
  isWrapped,
  withWrappers,
} from '../pouchdb-internals/wrappers.js';
import { isEmptyDatabase } from '../protocol/database-info.js';
import { type DiffFunction, missingInFeedOrder } from '../protocol/diff-result.js';
import { toRevsDiffRequest } from '../protocol/revisions.js';
import { seqNumber } from '../protocol/sequences.js';
import type {
  DatabaseInfo,
  Doc,
  DocLeaves,
  NewDoc,
  RevisionRef,
  RevsDiff,
  RevsDiffRequest,
  Seq,
} from '../protocol/types.js';
import type { First } from '../public-types.js';
import { throwIfAborted } from '../util/async.js';
import { getProperty } from '../util/guards.js';
import type { ChangesReader, FeedOptions } from './common/changes-reader.js';
import type {
  Downloader,
  DownloaderOptions,
  Refresh,
  RefreshOptions,
} from './common/downloader.js';
import type { TransferSettings, WriteFunction, WriteRequest } from './common/transfer.js';

export type DatabaseRetryOptions = Omit<RetryOptions, 'log' | 'liveness'>;

export interface DownloadContext extends Omit<TransferSettings, 'options'> {
  /** The database that the documents are for. Attachments that it has are not downloaded. */
  target: Database;
}

/** What a database can tell if it shows the whole history of its documents. */
export interface RevisionTrees {
  /** Whether the database has a descendant of the revision. */
  hasDescendant(revision: RevisionRef): Promise<boolean>;
  /** Takes the place of `latest=true`, with which a server is asked. */
  followEdits(options: RefreshOptions): Refresh;
}

export abstract class Database {
  /** The app's instance. */
  readonly pouch: PouchInstance;
  readonly log: Log;
  /** Also true for a remote adapter that is not known to be PouchDB's own. */
  abstract readonly isRemote: boolean;
  /** `undefined` for a local database. */
  readonly liveness: Liveness | undefined;

  constructor(pouch: PouchInstance, log: Log) {
    this.pouch = pouch;
    this.log = log;
  }

  /** Whether the method is PouchDB's own, with or without wrappers. */
  isUnmodified(name: MethodName): boolean {
    return this.isRemote
      ? isBuiltinHttpMethod(this.pouch, name)
      : isBuiltinMethod(this.pouch, name);
  }

  // The connection

  /** Whether callers have to wait for one request before the next, as nothing else limits them. */
  get needsSequentialRequests(): boolean {
    return false;
  }

  /** The shortest wait for a response so far, or 0 if that is not measured. */
  get roundTripMs(): number {
    return 0;
  }

  /** Why the planned route has to be left, if it has to. Once it is set, it stays set. */
  get whyUnusable(): string | undefined {
    return undefined;
  }

  /**
   * Call this before a prefetched result is used.
   *
   * @throws {RestartRequiredError} if {@link whyUnusable} is set.
   */
  assertUsable(): void {}

  /** Aborts the plugin's own requests. The app's instance stays open. */
  close(): void {}

  /** Aborts the plugin's own requests and forgets their results, because the network has changed. */
  resetConnections(): void {}

  /** @throws if the app has closed its instance, which the plugin's own requests would not notice. */
  assertOpen(): void {
    // This is the error of PouchDB's methods (`adapterFun` in pouchdb-utils).
    if (this.isRemote && this.pouch._closed) throw new Error('database is closed');
  }

  /** Rewrites an error of the plugin's own requests in place, before the app sees it. */
  async explainError(_error: unknown): Promise<void> {}

  // Information

  /** Returns the same value as PouchDB's `id()`. */
  abstract id(): Promise<string>;

  abstract info(): Promise<DatabaseInfo>;

  /** Returns the latest sequence. Only that of a local database is exact. */
  async updateSeq(): Promise<number> {
    const info = await this.info();
    return seqNumber(info.update_seq);
  }

  /** Like {@link info}, but may give up and return `undefined`. */
  optionalInfo(): Promise<DatabaseInfo | undefined> {
    return this.info();
  }

  /** If {@link info} is cached, starts it in the background, unless it was requested before. */
  prefetchInfo(): void {}

  /** Makes the next {@link info} call ask the database. */
  forgetInfo(): void {}

  /** Checks that the database exists, and creates it if PouchDB would. */
  async ensureExists(): Promise<void> {}

  /** Whether nothing was ever written to the database. False if that cannot be determined. */
  async isEmpty(): Promise<boolean> {
    try {
      const info = await this.optionalInfo();
      return info !== undefined && isEmptyDatabase(info);
    } catch (error) {
      this.log.debug('Checking for an empty database failed; assuming that it is not', error);
      return false;
    }
  }

  /** `undefined` unless the database shows them, as every local adapter does. */
  get revisionTrees(): RevisionTrees | undefined {
    return undefined;
  }

  // As a source

  /** Whether the app has replaced or wrapped `changes`, and so may hide or transform rows. */
  get hasCustomFeed(): boolean {
    return !this.isUnmodified('changes') || isWrapped(this.pouch, 'changes');
  }

  /** Returns a reader of the changes that pass the app's wrappers and the filter. */
  abstract openFeed(options: FeedOptions): ChangesReader;

  /** Returns the documents that the `first` option selects, or `undefined` if it does not apply. */
  listPriorityDocs(_first: First, _settings: TransferSettings): Promise<DocLeaves[] | undefined> {
    return Promise.resolve(undefined);
  }

  /** Prepares the connection, so that the first read of documents is faster. */
  prepareReads(): void {}

  /** Returns what reads documents and their attachments, for one attempt. */
  abstract createDownloader(context: DownloadContext, options: DownloaderOptions): Downloader;

  /**
   * Reads a revision with its history and attachment stubs, if that needs no request.
   *
   * @returns `undefined` if that fails, as after a compaction, or if the app's code may transform
   *   what a replication reads.
   */
  readUntransformed(_revision: RevisionRef): Promise<Doc | undefined> {
    return Promise.resolve(undefined);
  }

  // As a target

  /**
   * Compares revisions, without retries. A server gets one request.
   *
   * @param signal - Stops a local database between two slices.
   */
  abstract revsDiff(request: RevsDiffRequest, signal?: AbortSignal): Promise<RevsDiff>;

  /** The app's own `revsDiff` may exclude documents, so it has to see every change. */
  get canSkipDiff(): boolean {
    return this.isUnmodified('revsDiff');
  }

  /** @param _stats - Counts the retries. */
  createDiff(_stats?: StatsCollector): DiffFunction {
    return async (rows, signal) => {
      throwIfAborted(signal);
      const diff = await this.revsDiff(toRevsDiffRequest(rows), signal);
      return { missing: missingInFeedOrder(diff, rows), failed: [] };
    };
  }

  /**
   * Returns the documents that `filesLast` defers, because their uploads would have large files.
   *
   * @param _request - The data of its attachments is not read yet.
   */
  findLargeUploads(_request: WriteRequest): Promise<LackingFiles[]> {
    return Promise.resolve([]);
  }

  /** Lets the app's open indexes catch up with what was written. */
  async waitForIndexes(): Promise<void> {}

  /** Keep the function for all attempts, as it may adapt. Call it through {@link wrapBulkDocs}. */
  abstract createWrite(settings: TransferSettings, diff: DiffFunction): WriteFunction;

  /** Returns `bulkDocs` for one call, with the app's code around or instead of `implementation`. */
  wrapBulkDocs(implementation: Method<'bulkDocs'>): Method<'bulkDocs'> {
    return withWrappers(this.pouch, 'bulkDocs', implementation, isReplicatedWrite);
  }

  // Checkpoints

  /** Reads a checkpoint document. As with PouchDB's replicator, the app's wrappers see the call. */
  abstract getCheckpoint(id: string): Promise<Doc>;
  abstract putCheckpoint(checkpoint: NewDoc): Promise<void>;

  /** Runs a task that reads or writes a checkpoint. Only the plugin's own requests are retried. */
  withCheckpointRetries<T>(task: () => Promise<T>, _options: DatabaseRetryOptions): Promise<T> {
    return task();
  }

  /** An app that has replaced `put` expects to see a checkpoint for every batch. */
  get needsEveryCheckpoint(): boolean {
    return !this.isUnmodified('put');
  }

  /**
   * Returns the latest sequence up to `seq` before which no further change can appear, or
   * `undefined` while another tab may write at any sequence.
   */
  stableSeq(seq: Seq): Promise<Seq | undefined> {
    return Promise.resolve(seq);
  }
}

/** Whether the wrappers have left the call as it was, apart from its documents. */
function isReplicatedWrite(...[request, options]: ArgsOf<'bulkDocs'>): boolean {
  return request.new_edits === false && !getProperty(options, 'new_edits');
}
