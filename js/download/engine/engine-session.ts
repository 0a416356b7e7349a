// Owns one `Engine` object: configures it for a source database, converts its errors, and frees it.
import type { CompletedBatch, Engine, EngineConfig } from '../../../pkg/engine.js';
import type { HttpDatabase } from '../../database/http-database.js';
import { inspectError, messageOf, RestartRequiredError } from '../../errors.js';
import { BUILTIN_BATCH_SIZE } from '../../http/adaptive-batcher.js';
import { WRONG_PASSWORD_REASON, wrongPasswordError } from '../../http/client.js';
import { DEFAULT_CONCURRENCY } from '../../options.js';
import { canGunzip } from '../../platform/gzip.js';
import { averageDocBytes } from '../../protocol/database-info.js';
import type { Options } from '../../public-types.js';
import type { EngineStats, StatsCollector } from '../../stats.js';
import { onAbort, throwIfAborted } from '../../util/async.js';
import type { EngineHost } from './host.js';
import type { EngineClass } from './load-engine.js';
import { hasTrapped, rejectOnTrap } from './trap-guard.js';

/** The engine counts revisions with 32 bits. A larger number would wrap around. */
const MAX_REVISION_COUNT = 2 ** 32 - 1;

export interface EngineSessionOptions {
  /** From `loadEngine`. */
  engineClass: EngineClass;
  source: HttpDatabase;
  host: EngineHost;
  /** See `EngineConfig`. By default, the engine chooses the parameters of each request. */
  fixedQuery?: string;
  pluginOptions: Options;
  stats: StatsCollector;
  /** Aborts all requests, and frees the engine. */
  signal: AbortSignal;
}

export class EngineSession {
  readonly #source: HttpDatabase;
  readonly #signal: AbortSignal;
  readonly #engine: Engine;

  constructor(options: EngineSessionOptions) {
    const { engineClass, source, host, fixedQuery, pluginOptions, stats, signal } = options;
    this.#source = source;
    this.#signal = signal;
    this.#engine = new engineClass({ ...createConfig(source, pluginOptions), fixedQuery }, host);
    const stopTracking = stats.trackEngine(() => this.#readStats());
    onAbort(signal, () => {
      stopTracking();
      this.#dispose();
    });
    // The server type only affects the parameters, so a fixed query need not wait for it.
    if (fixedQuery === undefined) void this.#identifyServer();
    else this.#engine.setServerType('other');
  }

  /** Queues the next `count` revisions. The engine starts to request them at once. */
  enqueue(count: number): void {
    if (this.#signal.aborted) return;
    // A response that cannot be cut off may be far larger than expected.
    if (!this.#source.transport.streamsResponses)
      this.#engine.limitDocsPerRequest(BUILTIN_BATCH_SIZE);
    this.#engine.enqueue(count);
  }

  /**
   * Waits for the next revisions in order. Only one call may be pending.
   *
   * @param waitForAll - Wait for `maxCount` revisions, or for as many as fit into the buffer.
   * @throws {RestartRequiredError} if the engine traps.
   * @throws if the source rejects the password, or the signal aborts.
   */
  async nextBatch(maxCount: number, waitForAll: boolean): Promise<CompletedBatch> {
    throwIfAborted(this.#signal);
    const count = Math.min(maxCount, MAX_REVISION_COUNT);
    try {
      return await rejectOnTrap(() => this.#engine.nextBatch(count, waitForAll));
    } catch (error) {
      throwIfAborted(this.#signal);
      if (hasTrapped()) throw new RestartRequiredError(messageOf(error));
      throw this.#convertLoginError(error);
    }
  }

  /** The engine waits for the server type, because the request parameters depend on it. */
  async #identifyServer(): Promise<void> {
    const [info, isCouchDB] = await Promise.all([
      this.#source.cachedInfo(),
      this.#source.isCouchDB(),
    ]);
    if (this.#signal.aborted) return;
    const docBytes = info && averageDocBytes(info);
    if (docBytes !== undefined) this.#engine.setAverageDocSize(docBytes);
    this.#engine.setServerType(isCouchDB ? 'couchdb' : 'other');
  }

  /** Converts the engine's plain error object, which only occurs if the password is wrong. */
  #convertLoginError(error: unknown): unknown {
    // If the app's `fetch` has thrown, the app expects that error, as it would from PouchDB.
    const { lastAppError } = this.#source.transport;
    if (lastAppError) return lastAppError;
    const isWrongPassword = inspectError(error).reason?.endsWith(WRONG_PASSWORD_REASON);
    return isWrongPassword ? wrongPasswordError(this.#source.baseUrl) : error;
  }

  #readStats(): EngineStats | undefined {
    const stats = this.#engine.stats();
    // After a trap, the engine returns nothing.
    if (!stats) return undefined;
    return {
      retries: stats.retries,
      failures: stats.failures,
    };
  }

  #dispose(): void {
    const multipartDisabledUntil = this.#engine.stats()?.multipartDisabledUntil;
    if (multipartDisabledUntil !== undefined) {
      this.#source.log.warn('Multipart responses failed; attachments were requested one by one');
      this.#source.capabilities.disableUntil('multipartDownload', multipartDisabledUntil);
    }
    this.#engine.cancel();
    // The engine refers to its host, and the garbage collector cannot see cycles through
    // WebAssembly.
    this.#engine.free();
  }
}

/** Multipart responses hold attachments as CouchDB stores them, which may be gzipped. */
function allowsMultipart(source: HttpDatabase): boolean {
  return canGunzip() && !source.transport.mayTransformBodies;
}

function createConfig(source: HttpDatabase, pluginOptions: Options): EngineConfig {
  return {
    baseUrl: source.baseUrl,
    headers: [...source.headers],
    useHostFetch: !source.transport.usesNativeFetch,
    maxConcurrency: pluginOptions.concurrency ?? DEFAULT_CONCURRENCY,
    maxBufferBytes: pluginOptions.maxBufferBytes,
    stallTimeoutMs: source.stallTimeoutMs,
    abortGracePeriodMs: source.abortGraceMs || undefined,
    bulkGetDisabledUntil: source.capabilities.disabledUntil('bulkGet'),
    allowMultipart: allowsMultipart(source),
    multipartDisabledUntil: source.capabilities.disabledUntil('multipartDownload'),
    jitterSeed: Math.ceil(Math.random() * 2 ** 31),
  };
}
