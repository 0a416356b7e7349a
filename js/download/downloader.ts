// Fetches the documents of one attempt. It uses the engine if the source is a server and
// WebAssembly is available. Otherwise, and for revisions that the engine gives up on, it uses the
// requests of PouchDB's built-in replicator.
import type { HttpDatabase } from '../database/http-database.js';
import { loadEngine } from './engine/load-engine.js';
import { messageOf, RestartRequiredError } from '../errors.js';
import type { AdaptiveBatcher } from '../http/adaptive-batcher.js';
import { hasWebAssembly } from '../platform/environment.js';
import { keepsDataOfStubs } from '../pouchdb/attachment-storage.js';
import { isWrapped } from '../pouchdb/wrappers.js';
import type { Doc, RevisionRef } from '../protocol/types.js';
import { throwIfAborted } from '../util/async.js';
import { SimpleFetcher } from './simple/simple-fetcher.js';
import { applyBulkGetWrappers } from './engine/transforms.js';
import type { FetcherContext, FetchResult } from './types.js';
import { EngineFetcher } from './engine/engine-fetcher.js';

/**
 * The methods of the source that the engine bypasses. If the app replaces one, it must be called.
 */
const BYPASSED_METHODS = ['get', 'bulkGet', 'getAttachment'] as const;

export interface DownloaderOptions {
  /** From `createReadBatcher`. */
  batcher: AdaptiveBatcher;
  /** Nothing was ever written to the target, so it is not searched for attachments. */
  isTargetEmpty?: boolean;
  /** Include the data of attachments that the target has, instead of stubs. */
  needsAllData?: boolean;
  /** Aborts all requests. The fetcher holds WebAssembly memory until then. */
  signal: AbortSignal;
}

/** The revisions of one call of {@link Downloader.enqueue}. */
export interface FetchJob {
  readonly hasMore: boolean;
  /**
   * Returns the next documents. Jobs must be consumed in the order in which they were created.
   *
   * @param waitForAll - Wait for all revisions of the job, or for as many as fit into the buffer.
   *   Otherwise, documents are returned as soon as they are worth a write.
   * @throws {RestartRequiredError} if the engine can no longer be used.
   * @throws if the source fails for all revisions, or the signal aborts.
   */
  next(waitForAll: boolean): Promise<FetchResult>;
}

export class Downloader {
  readonly #context: FetcherContext;
  readonly #options: DownloaderOptions;
  /** Resolves with `undefined` if the engine cannot be used. */
  readonly #engineFetcher: Promise<EngineFetcher | undefined>;
  readonly #simpleFetcher: SimpleFetcher;
  #isTargetEmpty: boolean;
  /** Revisions that the engine has given up on, and that the fallback has not delivered yet. */
  #fallbackCount = 0;

  /** Starts to load the engine, so that it is ready when the first changes have been read. */
  constructor(context: FetcherContext, options: DownloaderOptions) {
    const { source } = context;
    const { batcher, signal } = options;
    this.#context = context;
    this.#options = options;
    this.#isTargetEmpty = options.isTargetEmpty ?? false;
    const isTargetEmpty = () => this.#isTargetEmpty;
    this.#simpleFetcher = new SimpleFetcher({ ...context, batcher, signal, isTargetEmpty });
    if (source.isRemote && !source.isHttp) {
      context.stats.recordEngineFallback("the adapter is not known to be PouchDB's own");
    }
    this.#engineFetcher = source.isHttp
      ? this.#tryCreateEngineFetcher(source)
      : Promise.resolve(undefined);
  }

  /** Queues revisions, and starts to prefetch them. */
  async enqueue(revisions: readonly RevisionRef[]): Promise<FetchJob> {
    const engineFetcher = await this.#engineFetcher;
    throwIfAborted(this.#options.signal);
    (engineFetcher ?? this.#simpleFetcher).enqueue(revisions);
    let remainingCount = revisions.length;
    return {
      get hasMore() {
        return remainingCount > 0;
      },
      next: async (waitForAll) => {
        const result = engineFetcher
          ? await this.#nextWithFallback(engineFetcher, remainingCount, waitForAll)
          : await this.#simpleFetcher.next(remainingCount, waitForAll);
        remainingCount -= result.count;
        return result;
      },
    };
  }

  /** From now on, attachments are looked up on the target before they are downloaded. */
  markTargetNonEmpty(): void {
    this.#isTargetEmpty = false;
  }

  /**
   * Downloads the data of stubs for which the target has rejected `docs`. These are stubs in `docs`,
   * or in other revisions of the same documents that the target has stored.
   *
   * @returns Whether there were any.
   */
  async downloadStubs(docs: Doc[]): Promise<boolean> {
    const engineFetcher = await this.#engineFetcher;
    if (await engineFetcher?.downloadStubs(docs)) return true;
    return this.#simpleFetcher.restoreLostAttachments(docs);
  }

  /** Never rejects. It resolves with `undefined` if the engine cannot be used. */
  async #tryCreateEngineFetcher(source: HttpDatabase): Promise<EngineFetcher | undefined> {
    try {
      return await this.#createEngineFetcher(source);
    } catch (error) {
      const reason = messageOf(error);
      this.#context.stats.recordEngineFallback(reason);
      this.#context.log.warn('Fetching documents without the engine', reason);
      return undefined;
    }
  }

  /** Returns `undefined` if the signal aborts while the engine is loading. */
  async #createEngineFetcher(source: HttpDatabase): Promise<EngineFetcher | undefined> {
    const { signal, needsAllData = false } = this.#options;
    const reason = this.#whyEngineIsUnusable();
    if (reason) throw new Error(reason);
    const engineClass = await loadEngine();
    if (signal.aborted) return undefined;
    const { target } = this.#context;
    // Wrappers expect to see the data of all attachments.
    const hasWrappers = isWrapped(source.pouch, 'bulkGet') || isWrapped(target.pouch, 'bulkDocs');
    const acceptsStubs = keepsDataOfStubs(target.pouch) && target.isUnmodified('bulkDocs');
    return new EngineFetcher({
      ...this.#context,
      engineClass,
      source,
      isTargetEmpty: () => this.#isTargetEmpty,
      needsAllData: needsAllData || hasWrappers || !acceptsStubs,
      signal,
    });
  }

  #whyEngineIsUnusable(): string | undefined {
    if (!hasWebAssembly) return 'there is no WebAssembly';
    const replaced = BYPASSED_METHODS.find((name) => !this.#context.source.isUnmodified(name));
    return replaced && `the method ${replaced} was replaced`;
  }

  async #nextWithFallback(
    engineFetcher: EngineFetcher,
    maxCount: number,
    waitForAll: boolean,
  ): Promise<FetchResult> {
    // The app may have replaced a method since the attempt started.
    const reason = this.#whyEngineIsUnusable();
    if (reason) throw new RestartRequiredError(reason);

    if (this.#fallbackCount === 0) {
      const { abandoned, ...result } = await engineFetcher.next(maxCount, waitForAll);
      throwIfAborted(this.#options.signal);
      if (abandoned.length > 0) this.#handOverToFallback(abandoned);
      if (result.count > 0) return this.#applyWrappers(result);
    }
    const result = await this.#simpleFetcher.next(this.#fallbackCount, waitForAll);
    this.#fallbackCount -= result.count;
    return result;
  }

  #handOverToFallback(revisions: RevisionRef[]): void {
    this.#context.log.warn(
      `The engine could not fetch ${revisions.length} revisions; using PouchDB's requests`,
    );
    this.#fallbackCount = revisions.length;
    this.#options.batcher.degrade();
    this.#simpleFetcher.enqueue(revisions);
  }

  /** Only the engine's documents need this. The fallback calls `bulkGet` with its wrappers. */
  async #applyWrappers(result: FetchResult): Promise<FetchResult> {
    const { pouch } = this.#context.source;
    if (!isWrapped(pouch, 'bulkGet')) return result;
    return { ...result, docs: await applyBulkGetWrappers(pouch, result.docs) };
  }
}
