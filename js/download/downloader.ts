// Downloads the documents of one attempt: it fetches them with attachment stubs, and then completes
// their attachments. The simple fetcher starts at once. If the source is a server, the engine takes
// over as soon as it has loaded, and the simple fetcher only gets the revisions that it gives up on.
import type { HttpDatabase } from '../database/http-database.js';
import { messageOf, RestartRequiredError } from '../errors.js';
import type { AdaptiveBatcher } from '../http/adaptive-batcher.js';
import { hasWebAssembly, isNodeBuild } from '../platform/environment.js';
import { averageDocBytes } from '../protocol/database-info.js';
import type { Doc, RevisionRef } from '../protocol/types.js';
import { throwIfAborted, whenSettled } from '../util/async.js';
import { AttachmentCompleter } from './attachments/completer.js';
import { restoreAttachments } from './attachments/restore.js';
import { EngineFetcher } from './engine/engine-fetcher.js';
import { getLoadedEngine, loadEngine, type EngineClass } from '../engine/load-engine.js';
import { FetchJob, type FetchJobOptions } from './fetch-job.js';
import { SimpleFetcher } from './simple/simple-fetcher.js';
import type { FetcherContext, FetcherOptions, StubResult } from './types.js';

/**
 * The methods of the source that the engine bypasses. If the app replaces one, it must be called.
 */
const BYPASSED_METHODS = ['get', 'bulkGet', 'getAttachment'] as const;

/**
 * From this average size on, documents probably have attachments, which arrive sooner with the
 * engine. Its download is then at most a tenth of that of the first 50 documents.
 */
const MIN_LARGE_DOC_BYTES = 8_000;

export interface DownloaderOptions {
  /** From `createReadBatcher`. */
  batcher: AdaptiveBatcher;
  /** Nothing was ever written to the target, so it is not searched for attachments. */
  isTargetEmpty?: boolean;
  /** See `FetcherOptions`. */
  startsSmall?: boolean;
  /** Aborts all requests. The downloader holds WebAssembly memory until then. */
  signal: AbortSignal;
}

export class Downloader {
  readonly #options: FetcherOptions;
  /** Set once the engine has taken over. */
  #engineFetcher: EngineFetcher | undefined;
  #simpleFetcher: SimpleFetcher;
  readonly #completer: AttachmentCompleter;
  #isTargetEmpty: boolean;
  /** Revisions that the engine has given up on, and that the simple fetcher has not delivered yet. */
  #fallbackCount = 0;
  /** Set while the simple fetcher collects a result, during which the engine cannot take over. */
  #pendingResult: Promise<StubResult> | undefined;

  constructor(context: FetcherContext, options: DownloaderOptions) {
    const { source, target } = context;
    const { batcher, signal, startsSmall, isTargetEmpty = false } = options;
    const mayReuseAttachments = () => source.isRemote && !target.isRemote && !this.#isTargetEmpty;
    this.#isTargetEmpty = isTargetEmpty;
    this.#options = { ...context, batcher, signal, mayReuseAttachments };
    this.#simpleFetcher = new SimpleFetcher({ ...this.#options, startsSmall });
    this.#completer = new AttachmentCompleter(this.#options);
    if (source.isRemote) void this.#tryToStartEngine();
  }

  /** Queues revisions, and starts to prefetch them. */
  enqueue(revisions: readonly RevisionRef[], refresh?: FetchJobOptions['refresh']): FetchJob {
    throwIfAborted(this.#options.signal);
    (this.#engineFetcher ?? this.#simpleFetcher).enqueue(revisions);
    return new FetchJob(revisions, {
      refresh,
      context: this.#options,
      completer: this.#completer,
      fetchNext: (maxCount, waitForAll) => this.#next(maxCount, waitForAll),
    });
  }

  /** From now on, attachments are looked up on the target before they are downloaded. */
  markTargetNonEmpty(): void {
    this.#isTargetEmpty = false;
  }

  /** See {@link restoreAttachments}. */
  restoreAttachments(docs: Doc[]): Promise<boolean> {
    return restoreAttachments(this.#options.target, docs, this.#completer);
  }

  /** Lets the engine take over: before this returns, if it has loaded already. Never rejects. */
  async #tryToStartEngine(): Promise<void> {
    const { stats, log, signal } = this.#options;
    try {
      const source = this.#requireServer();
      const engineClass = getLoadedEngine() ?? (await this.#loadEngine(source));
      log.debug('The engine is ready');
      while (this.#pendingResult) await whenSettled(this.#pendingResult);
      if (signal.aborted) return;
      // The app may have replaced a method in the meantime.
      this.#requireServer();
      this.#engineFetcher = new EngineFetcher({ ...this.#options, engineClass, source });
      this.#engineFetcher.takeOver(this.#simpleFetcher.handOver());
      this.#simpleFetcher = new SimpleFetcher(this.#options);
    } catch (error) {
      const reason = messageOf(error);
      stats.recordEngineFallback(reason);
      log.warn('Fetching documents without the engine', reason);
    }
  }

  /** Outside Node, the engine is downloaded, probably over the same link as the documents. */
  async #loadEngine(source: HttpDatabase): Promise<EngineClass> {
    if (!hasWebAssembly) throw new Error('there is no WebAssembly');
    if (isNodeBuild()) return loadEngine();
    const info = await source.cachedInfo();
    const docBytes = (info && averageDocBytes(info)) ?? 0;
    if (docBytes < MIN_LARGE_DOC_BYTES) await this.#simpleFetcher.allowsEngineDownload;
    return loadEngine();
  }

  /** @throws {RestartRequiredError} if the engine's requests would bypass code of the app. */
  #requireServer(): HttpDatabase {
    const { source } = this.#options;
    const server = source.serverFor();
    if (!server) throw new RestartRequiredError("the adapter is not known to be PouchDB's own");
    const replaced = BYPASSED_METHODS.find((name) => !source.serverFor(name));
    if (replaced) throw new RestartRequiredError(`the method ${replaced} was replaced`);
    return server;
  }

  async #next(maxCount: number, waitForAll: boolean): Promise<StubResult> {
    // The engine may take over during this wait.
    if (!this.#engineFetcher) await this.#simpleFetcher.prepareNext();
    if (this.#engineFetcher)
      return this.#nextWithFallback(this.#engineFetcher, maxCount, waitForAll);
    this.#pendingResult = this.#simpleFetcher.next(maxCount, waitForAll);
    try {
      return await this.#pendingResult;
    } finally {
      this.#pendingResult = undefined;
    }
  }

  async #nextWithFallback(
    engineFetcher: EngineFetcher,
    maxCount: number,
    waitForAll: boolean,
  ): Promise<StubResult> {
    // The app may have replaced a method since the attempt started.
    this.#requireServer();
    if (this.#fallbackCount === 0) {
      const { abandoned, ...result } = await engineFetcher.next(maxCount, waitForAll);
      throwIfAborted(this.#options.signal);
      if (abandoned.length > 0) this.#handOverToFallback(abandoned);
      if (result.count > 0) return result;
    }
    const result = await this.#simpleFetcher.next(this.#fallbackCount, waitForAll);
    this.#fallbackCount -= result.count;
    return result;
  }

  #handOverToFallback(revisions: RevisionRef[]): void {
    const { log, batcher } = this.#options;
    log.warn(`The engine could not fetch ${revisions.length} revisions; using PouchDB's requests`);
    this.#fallbackCount = revisions.length;
    batcher.degrade();
    this.#simpleFetcher.enqueue(revisions);
  }
}
