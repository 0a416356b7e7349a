// Downloads the documents of one attempt: it fetches them with attachment stubs, and then completes
// their attachments. The engine fetches from a server if WebAssembly is available. The simple
// fetcher serves in all other cases, and for revisions that the engine gives up on.
import type { HttpDatabase } from '../database/http-database.js';
import { messageOf, RestartRequiredError } from '../errors.js';
import type { AdaptiveBatcher } from '../http/adaptive-batcher.js';
import { hasWebAssembly } from '../platform/environment.js';
import type { Doc, RevisionRef } from '../protocol/types.js';
import { throwIfAborted } from '../util/async.js';
import { AttachmentCompleter } from './attachments/completer.js';
import { restoreAttachments } from './attachments/restore.js';
import { EngineFetcher } from './engine/engine-fetcher.js';
import { loadEngine } from './engine/load-engine.js';
import { FetchJob } from './fetch-job.js';
import { SimpleFetcher } from './simple/simple-fetcher.js';
import type { FetcherContext, FetcherOptions, StubResult } from './types.js';

/**
 * The methods of the source that the engine bypasses. If the app replaces one, it must be called.
 */
const BYPASSED_METHODS = ['get', 'bulkGet', 'getAttachment'] as const;

export interface DownloaderOptions {
  /** From `createReadBatcher`. */
  batcher: AdaptiveBatcher;
  /** Nothing was ever written to the target, so it is not searched for attachments. */
  isTargetEmpty?: boolean;
  /** Aborts all requests. The downloader holds WebAssembly memory until then. */
  signal: AbortSignal;
}

export class Downloader {
  readonly #options: FetcherOptions;
  /** Resolves with `undefined` if the engine cannot be used. */
  readonly #engineFetcher: Promise<EngineFetcher | undefined>;
  readonly #simpleFetcher: SimpleFetcher;
  readonly #completer: AttachmentCompleter;
  #isTargetEmpty: boolean;
  /** Revisions that the engine has given up on, and that the simple fetcher has not delivered yet. */
  #fallbackCount = 0;

  /** Starts to load the engine, so that it is ready when the first changes have been read. */
  constructor(context: FetcherContext, options: DownloaderOptions) {
    const { source, target } = context;
    const { batcher, signal, isTargetEmpty = false } = options;
    const mayReuseAttachments = () => source.isRemote && !target.isRemote && !this.#isTargetEmpty;
    this.#isTargetEmpty = isTargetEmpty;
    this.#options = { ...context, batcher, signal, mayReuseAttachments };
    this.#simpleFetcher = new SimpleFetcher(this.#options);
    this.#completer = new AttachmentCompleter(this.#options);
    this.#engineFetcher = this.#tryCreateEngineFetcher();
  }

  /** Queues revisions, and starts to prefetch them. */
  async enqueue(revisions: readonly RevisionRef[]): Promise<FetchJob> {
    const engineFetcher = await this.#engineFetcher;
    throwIfAborted(this.#options.signal);
    (engineFetcher ?? this.#simpleFetcher).enqueue(revisions);
    return new FetchJob(revisions.length, {
      context: this.#options,
      completer: this.#completer,
      fetchNext: (maxCount, waitForAll) =>
        engineFetcher
          ? this.#nextWithFallback(engineFetcher, maxCount, waitForAll)
          : this.#simpleFetcher.next(maxCount, waitForAll),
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

  /** Never rejects. It resolves with `undefined` if the engine cannot be used. */
  async #tryCreateEngineFetcher(): Promise<EngineFetcher | undefined> {
    const { source, stats, log, signal } = this.#options;
    if (!source.isRemote) return undefined;
    try {
      const server = this.#requireServer();
      if (!hasWebAssembly) throw new Error('there is no WebAssembly');
      const engineClass = await loadEngine();
      if (signal.aborted) return undefined;
      return new EngineFetcher({ ...this.#options, engineClass, source: server });
    } catch (error) {
      const reason = messageOf(error);
      stats.recordEngineFallback(reason);
      log.warn('Fetching documents without the engine', reason);
      return undefined;
    }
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
