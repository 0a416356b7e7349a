// Owns one `Engine` object: configures it for a source database, acts as its host, and frees it.
import type {
  CompletedBatch,
  Engine,
  EngineConfig,
  Host,
  PlannedRequest,
  RevisionResult,
} from '../../../pkg/engine.js';
import type { HttpDatabase } from '../../database/http-database.js';
import { RestartRequiredError } from '../../errors.js';
import { BUILTIN_BATCH_SIZE, DEFAULT_CONCURRENCY } from '../../options.js';
import { canGunzip } from '../../platform/gzip.js';
import { startTimeout, type Timer } from '../../platform/timers.js';
import { isWrapped } from '../../pouchdb/wrappers.js';
import { averageDocBytes } from '../../protocol/database-info.js';
import type { Options } from '../../public-types.js';
import type { StatsCollector } from '../../stats.js';
import { cancelledError, createChildController, onAbort } from '../../util/async.js';
import { maxBufferBytesOf } from '../read-sizer.js';
import { EngineRequest, type RequestContent } from './engine-request.js';
import type { EngineClass } from '../../engine/load-engine.js';
import { hasTrapped, onTrap } from '../../engine/trap-guard.js';

/** The engine counts revisions with 32 bits. A larger number would wrap around. */
const MAX_REVISION_COUNT = 2 ** 32 - 1;

export interface EngineSessionOptions {
  /** From `loadEngine`. */
  engineClass: EngineClass;
  source: HttpDatabase;
  createContent: (plan: PlannedRequest) => RequestContent;
  pluginOptions: Options;
  stats: StatsCollector;
  /** Aborts all requests, and frees the engine. */
  signal: AbortSignal;
}

/** The outcome of a request that the engine has not sent itself. */
export interface AdoptedResponse {
  /** One for each revision, in order. */
  results: RevisionResult[];
  /** The size of the documents. */
  byteCount: number;
}

/** Sends no request before {@link identifyServer} or {@link skipIdentification} is called. */
export class EngineSession {
  readonly #source: HttpDatabase;
  /** Also aborts if the engine traps or the password is wrong, which sets `#fatalError`. */
  readonly #controller: AbortController;
  readonly #signal: AbortSignal;
  readonly #engine: Engine;
  #fatalError: unknown;
  /** The engine has one timer at a time. */
  #timer: Timer | undefined;

  constructor(options: EngineSessionOptions) {
    const { engineClass, source, pluginOptions, signal } = options;
    this.#source = source;
    this.#controller = createChildController(signal);
    this.#signal = this.#controller.signal;
    this.#engine = new engineClass(createConfig(source, pluginOptions), this.#createHost(options));
    const removeTrapListener = onTrap(({ message }) =>
      this.#fail(new RestartRequiredError(message)),
    );
    onAbort(this.#signal, () => {
      removeTrapListener();
      this.#dispose();
    });
  }

  /** Lets the engine choose parameters and sizes that suit the server. Never rejects. */
  async identifyServer(): Promise<void> {
    const [info, isCouchDB] = await Promise.all([
      this.#source.cachedInfo(),
      this.#source.isCouchDB(),
    ]);
    if (this.#signal.aborted) return;
    const docBytes = info && averageDocBytes(info);
    if (docBytes !== undefined) this.#engine.setAverageDocSize(docBytes);
    this.#engine.setServerType(isCouchDB ? 'couchdb' : 'other');
  }

  /** Saves that round trip, for a caller that chooses the parameters itself. */
  skipIdentification(): void {
    this.#engine.setServerType('other');
  }

  /** Queues the next `count` revisions. The engine starts to request them at once. */
  enqueue(count: number): void {
    if (this.#signal.aborted) return;
    this.#limitRequestSize();
    this.#engine.enqueue(count);
  }

  /**
   * Queues the next `count` revisions, which the caller has already requested.
   *
   * @param response - If it rejects, so does {@link nextBatch}.
   */
  adoptRequest(count: number, response: Promise<AdoptedResponse>): void {
    const finish = ({ results, byteCount }: AdoptedResponse) => {
      if (!this.#signal.aborted) this.#engine.finishAdoptedRequest(id, results, byteCount);
    };
    response.then(finish, (error: unknown) => this.#fail(error));
    if (this.#signal.aborted) return;
    this.#limitRequestSize();
    const id = this.#engine.adoptRequest(count);
  }

  /** Counts documents that the caller holds toward the buffer, until it calls {@link nextBatch}. */
  setDeliveredBytes(byteCount: number): void {
    if (!this.#signal.aborted) this.#engine.setDeliveredBytes(byteCount);
  }

  /**
   * Waits for the next revisions in order. Only one call may be pending.
   *
   * @param waitForAll - Wait for `maxCount` revisions, or for as many as fit into the buffer.
   * @throws {RestartRequiredError} if the engine traps.
   * @throws if the source rejects the password, or the signal aborts.
   */
  nextBatch(maxCount: number, waitForAll: boolean): Promise<CompletedBatch> {
    return new Promise((resolve, reject) => {
      const unlink = onAbort(this.#signal, () => {
        const error: unknown = this.#fatalError ?? cancelledError();
        reject(error);
      });
      if (this.#signal.aborted) return;
      const batch = this.#engine.nextBatch(Math.min(maxCount, MAX_REVISION_COUNT), waitForAll);
      // A call that traps does not return a promise.
      void Promise.resolve(batch).then(resolve).finally(unlink);
    });
  }

  /** A response that cannot be cut off may be far larger than expected. */
  #limitRequestSize(): void {
    if (!this.#source.transport.streamsResponses)
      this.#engine.limitDocsPerRequest(BUILTIN_BATCH_SIZE);
  }

  #createHost({ source, stats, createContent }: EngineSessionOptions): Host {
    return {
      createRequest: (plan) =>
        new EngineRequest({
          content: createContent(plan),
          isMultipart: plan.multipart,
          source,
          stats,
          signal: this.#signal,
          // It must not be sent again, because CouchDB locks the account after repeated failures.
          onWrongPassword: (error) => this.#fail(error),
        }),
      setTimer: (callback, delayMs) => {
        this.#timer = startTimeout(callback, delayMs);
        return () => clearTimeout(this.#timer);
      },
    };
  }

  #fail(error: unknown): void {
    this.#fatalError ??= error;
    this.#controller.abort();
  }

  #dispose(): void {
    clearTimeout(this.#timer);
    if (hasTrapped()) return;
    const multipartDisabledUntil = this.#engine.multipartDisabledUntil();
    if (multipartDisabledUntil !== undefined) {
      this.#source.log.warn('Multipart responses failed; attachments were requested separately');
      this.#source.capabilities.disableUntil('multipartDownload', multipartDisabledUntil);
    }
    this.#engine.cancel();
    // The engine refers to its host, and the garbage collector cannot see cycles through
    // WebAssembly.
    this.#engine.free();
  }
}

/**
 * Multipart responses hold attachments as CouchDB stores them, which may be gzipped. They are
 * requested before a wrapper of `bulkGet` has seen the stubs, and it may remove some.
 */
function allowsMultipart({ transport, pouch }: HttpDatabase): boolean {
  return canGunzip() && !transport.mayTransformBodies && !isWrapped(pouch, 'bulkGet');
}

function createConfig(source: HttpDatabase, pluginOptions: Options): EngineConfig {
  return {
    maxConcurrency: pluginOptions.concurrency ?? DEFAULT_CONCURRENCY,
    maxBufferBytes: maxBufferBytesOf(pluginOptions),
    bulkGetDisabledUntil: source.capabilities.disabledUntil('bulkGet'),
    allowMultipart: allowsMultipart(source),
    multipartDisabledUntil: source.capabilities.disabledUntil('multipartDownload'),
    jitterSeed: Math.ceil(Math.random() * 2 ** 31),
  };
}
