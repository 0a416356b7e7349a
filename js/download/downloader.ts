// Downloads the documents of one attempt: it fetches them with attachment stubs, and then completes
// their attachments. The simple fetcher starts at once. If the source is a server, the engine takes
// over as soon as it has loaded, and the simple fetcher only gets the revisions that it gives up on.
import type { HttpDatabase } from '../database/http-database.js';
import { messageOf, RestartRequiredError, revisionError } from '../errors.js';
import { hasWebAssembly, isNodeBuild } from '../platform/environment.js';
import { averageDocBytes } from '../protocol/database-info.js';
import { revisionOf } from '../protocol/revisions.js';
import type { Doc, RevisionRef } from '../protocol/types.js';
import { throwIfAborted, whenSettled } from '../util/async.js';
import { AttachmentCompleter } from './attachments/completer.js';
import { restoreAttachments } from './attachments/restore.js';
import { EngineFetcher } from './engine/engine-fetcher.js';
import { getLoadedEngine, loadEngine, type EngineClass } from '../engine/load-engine.js';
import { PlainFetchJob } from './plain/fetch-job.js';
import { createResult } from './results.js';
import { createReadBatcher } from './simple/revision-reader.js';
import { SimpleFetcher } from './simple/simple-fetcher.js';
import type {
  Downloader,
  DownloaderOptions,
  FetcherContext,
  FetcherOptions,
  FetchJob,
  Refresh,
  StubResult,
} from './types.js';

/**
 * From this average size on, documents probably have attachments, which arrive sooner with the
 * engine. Its download is then at most a tenth of that of the first 50 documents.
 */
const MIN_LARGE_DOC_BYTES = 8_000;

export class HttpDownloader implements Downloader {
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
    const batcher = createReadBatcher(context);
    const { signal, startsSmall, isTargetEmpty = false } = options;
    const mayReuseAttachments = () => source.isRemote && !target.isRemote && !this.#isTargetEmpty;
    this.#isTargetEmpty = isTargetEmpty;
    this.#options = { ...context, batcher, signal, mayReuseAttachments };
    this.#simpleFetcher = new SimpleFetcher({ ...this.#options, startsSmall });
    this.#completer = new AttachmentCompleter(this.#options);
    if (source.isRemote) void this.#tryToStartEngine();
  }

  /** Queues revisions, and starts to prefetch them. */
  enqueue(revisions: readonly RevisionRef[], refresh?: Refresh): FetchJob {
    throwIfAborted(this.#options.signal);
    (this.#engineFetcher ?? this.#simpleFetcher).enqueue(revisions);
    let prefetched: StubResult['prefetched'] = new Map();
    return new PlainFetchJob(revisions, {
      refresh,
      context: this.#options,
      complete: async (docs) => {
        const completion = await this.#completer.complete(docs, prefetched);
        const missing = completion.missing.map(revisionOf);
        const failed = completion.failed.map(({ doc, error }) => {
          const revision = revisionOf(doc);
          return { revision, error: revisionError(revision, error, 'fast_sync_attachment') };
        });
        return createResult({ docs: completion.complete, missing, failed });
      },
      fetchNext: async (maxCount, waitForAll) => {
        const result = await this.#next(maxCount, waitForAll);
        ({ prefetched } = result);
        return result;
      },
    });
  }

  /** From now on, attachments are looked up on the target before they are downloaded. */
  markTargetNonEmpty(): void {
    this.#isTargetEmpty = false;
  }

  /** See {@link restoreAttachments}. */
  restoreAttachments(docs: Doc[]): Promise<boolean> {
    return restoreAttachments(this.#options.target, docs, async (doc) => {
      const { complete } = await this.#completer.readFromSource([doc]);
      return complete[0];
    });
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
    const server = source.server;
    if (!server) throw new RestartRequiredError("the adapter is not known to be PouchDB's own");
    server.assertUsable();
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
