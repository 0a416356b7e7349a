// Connects a list of items to the planner, which decides how they are requested (src/planner.rs).
//
// The planner only sees their indexes and sizes. IDs, bodies and errors stay here, because another
// JSON parser could change large integers, lone surrogates or the order of keys.
import type {
  DownloadLimits,
  Engine,
  EngineFetch,
  HostFailure,
  JobHost,
  JobKind,
  JobPriority,
  Lookup,
  ReadSettings,
  RequestPlan,
} from '../../../pkg/engine.js';
import { hasPluginCode, InvalidPartError, isWrongPassword } from '../../core/errors.js';
import { BUILTIN_BATCH_SIZE, DEFAULT_MAX_BUFFER_BYTES } from '../../core/options.js';
import { RestartRequiredError } from '../../core/restarts.js';
import type { StatsCollector } from '../../core/stats.js';
import { plannerOf } from '../../engine/planners.js';
import { onTrap } from '../../engine/trap-guard.js';
import { MIN_WORK_DELAY_MS } from '../../http/backoff.js';
import { CutoffError } from '../../http/body.js';
import { classifyError, hasErrorClass, responseStatusOf } from '../../http/error-classes.js';
import type { Work, WorkKind } from '../../http/failure-clock.js';
import { retryAfterOf } from '../../http/retry-after.js';
import type { RequestBody } from '../../http/types.js';
import { isNodeBuild } from '../../platform/environment.js';
import { isWrapped } from '../../pouchdb-internals/wrappers.js';
import type { BulkGetEntry } from '../../protocol/types.js';
import {
  cancelledError,
  createChildController,
  createDeferred,
  onAbort,
} from '../../util/async.js';
import { PlannedRequest } from './planned-request.js';
import type { JsonRequest, Server } from './server/server.js';

/** Over HTTP/1.1, browsers open this many connections to a server. Node has no limit. */
const BROWSER_CONNECTIONS = 6;

const BUILTIN_READS: RequestPlan['method'][] = ['readLatest', 'readSingle'];

/** The caller of a `postOnce` retries it, and so times its failures. */
const WORK_BY_JOB: Record<JobKind['kind'], WorkKind | undefined> = {
  read: 'download',
  attachment: 'download',
  diff: 'diff',
  write: 'upload',
  postOnce: undefined,
};

export interface JobOptions<Item> {
  server: Server;
  settings: JobKind;
  /** Returns the bytes that an item adds to a request or a response, if they are known. */
  sizeOf?: (item: Item) => number;
  /** Sends one request without retries, and reports the outcome of each item to it. */
  send: (request: PlannedRequest<Item>) => Promise<void>;
  /** Is called before the next request if an item keeps failing on its own. Must not throw. */
  onItemFailure?: (item: Item, error: unknown) => void;
  /** The app's `batch_size`. */
  batchSize?: number | undefined;
  /** Counts the retries. */
  stats?: StatsCollector;
  /** Ends the job. It holds WebAssembly memory until then, or until {@link Job.end} is called. */
  signal: AbortSignal;
}

interface Entry<Item> {
  readonly item: Item;
  /** The error of the item's latest failed request. */
  error?: unknown;
}

/** The items must be distinct values. */
export class Job<Item> {
  readonly #options: JobOptions<Item>;
  readonly #engine: Engine;
  readonly #id: number;
  readonly #controller: AbortController;
  readonly #work: Work | undefined;
  /** The items that are not delivered yet. */
  readonly #entries: Entry<Item>[] = [];
  /** The planner's index of the first entry. */
  #firstIndex = 0;
  #delivery = createDeferred<Item[]>();
  #error: unknown;
  /** The items of failed requests that PouchDB would have sent too, until they are transferred. */
  readonly #failedItems = new Set<number>();
  /** The requests in flight that the planner has cut off. */
  readonly #cutOffIds = new Set<number>();
  #latestRequest: Promise<unknown> | undefined;

  /** @throws {RestartRequiredError} if the engine has trapped. */
  constructor(options: JobOptions<Item>) {
    const { server, settings, signal } = options;
    this.#options = options;
    this.#engine = plannerOf(server.pouch);
    this.#controller = createChildController(signal);
    const workKind = WORK_BY_JOB[settings.kind];
    this.#work = workKind && { kind: workKind, hasFailedPart: () => this.#failedItems.size > 0 };
    const timing = {
      stallTimeoutMs: server.liveness.stallTimeoutMs,
      roundTripMs: server.roundTripMs,
    };
    this.#id = this.#engine.open({ ...settings, ...timing }, this.#createHost());
    const removeTrapListener = onTrap(({ message }) =>
      this.end(new RestartRequiredError('routeUnusable', message)),
    );
    onAbort(this.#controller.signal, () => {
      removeTrapListener();
      if (this.#work && signal.aborted) server.liveness.clock.abort(this.#work);
      this.#stopClock();
      this.#delivery.resolve([]);
      this.#engine.close(this.#id);
    });
  }

  /**
   * Requests all of `items`, and ends the job.
   *
   * @throws like {@link next}, but only once an upload in flight has been reported.
   */
  async run(items: readonly Item[]): Promise<void> {
    try {
      this.enqueue(items);
      while (this.#entries.length > 0) await this.next(this.#entries.length, true);
    } finally {
      if (this.#options.settings.kind === 'write') await this.#latestRequest;
      this.end();
    }
  }

  /** Queues items. The planner starts to request them at once. */
  enqueue(items: readonly Item[]): void {
    const { sizeOf = () => 0 } = this.#options;
    const sizes = items.map(sizeOf);
    for (const item of items) this.#entries.push({ item });
    this.#engine.enqueue(this.#id, sizes);
  }

  /**
   * Releases the previous items, and returns the next ones that need no further request, in order.
   * Only one call may be pending.
   *
   * @param waitForAll - Wait for `maxCount` items, or for as many as fit into half of the buffer.
   * @throws {RestartRequiredError} if the planned route can no longer be used.
   * @throws if the server fails for all items, or the signal aborts.
   */
  async next(maxCount: number, waitForAll: boolean): Promise<Item[]> {
    const { server } = this.#options;
    this.#throwIfEnded();
    this.#delivery = createDeferred();
    this.#engine.awaitDelivery(this.#id, maxCount, waitForAll);
    const waiting = createChildController(this.#controller.signal);
    if (this.#work?.kind === 'download') void server.liveness.watchForSilence(waiting.signal);
    const items = await this.#delivery.promise;
    waiting.abort();
    this.#throwIfEnded();
    return items;
  }

  /** Plans no further request, aborts the downloads, and makes {@link next} throw `error`. */
  end(error?: unknown): void {
    if (this.#controller.signal.aborted) return;
    this.#error = error;
    this.#controller.abort();
  }

  #throwIfEnded(): void {
    if (!this.#controller.signal.aborted) return;
    const error: unknown = this.#error ?? cancelledError();
    throw error;
  }

  #createHost(): JobHost {
    const { server, onItemFailure } = this.#options;
    return {
      send: (plan, fetch) => {
        const request = this.#send(plan, fetch);
        this.#latestRequest = request;
        return request;
      },
      cutOff: (id) => this.#cutOffIds.add(id),
      probe: () => server.liveness.probe(),
      disable: (method) => {
        server.log.warn(`${method} requests failed; avoiding them for a while`);
      },
      failItem: (index) => {
        const { item, error } = this.#entryAt(index);
        this.#failedItems.delete(index);
        onItemFailure?.(item, error);
      },
      deliver: (count) => {
        this.#firstIndex += count;
        for (const index of this.#failedItems)
          if (index < this.#firstIndex) this.#failedItems.delete(index);
        this.#delivery.resolve(this.#entries.splice(0, count).map(({ item }) => item));
        // A job for downloads stays open, although nothing is retried any more.
        if (this.#entries.length === 0) this.#stopClock();
      },
      fail: (index) => this.end(this.#entryAt(index).error),
    };
  }

  #entryAt(index: number): Entry<Item> {
    const entry = this.#entries[index - this.#firstIndex];
    if (!entry) throw new RangeError(`The planner referred to the unknown item ${index}`);
    return entry;
  }

  async #send(plan: RequestPlan, fetch: EngineFetch): Promise<HostFailure | undefined> {
    const { server, send } = this.#options;
    const { signal } = this.#controller;
    if (signal.aborted) return undefined;
    const entries = plan.items.map((index) => this.#entryAt(index));
    const indexes = new Map(plan.items.map((index) => [this.#entryAt(index).item, index]));
    const job = { engine: this.#engine, jobId: this.#id, server, signal };
    const isCutOff = () => this.#cutOffIds.has(plan.id);
    const sentAt = performance.now();
    const onProgress = () => {
      if (this.#work) server.liveness.clock.recordSuccess(this.#work.kind, sentAt);
    };
    const request = new PlannedRequest({ ...job, plan, indexes, fetch, isCutOff, onProgress });
    try {
      server.assertUsable();
      if (this.#work) server.liveness.clock.recordTry(this.#work);
      await send(request);
      for (const index of plan.items) this.#failedItems.delete(index);
      onProgress();
      return undefined;
    } catch (thrown) {
      const error = thrown || new Error('The request failed without a reason');
      for (const entry of entries) entry.error = error;
      this.#handleFailure(error, plan);
      return this.#describeFailure(error, request.keptBytes);
    } finally {
      this.#cutOffIds.delete(plan.id);
    }
  }

  #handleFailure(error: unknown, { method, items }: RequestPlan): void {
    // A password must not be sent again, because CouchDB locks the account after repeated failures.
    if (isWrongPassword(error) || error instanceof RestartRequiredError) this.end(error);
    if (this.#controller.signal.aborted || error instanceof CutoffError) return;
    const { server, stats, batchSize = 0 } = this.#options;
    stats?.recordRetry();
    server.log.debug('A request failed', error);
    // A size limit only shows how to divide the work.
    if (!this.#work || hasErrorClass(error, 'tooLarge')) return;
    server.liveness.clock.recordFailure(this.#work, error);
    // A download that breaks may have delivered some of its items.
    const isRefusedRead = BUILTIN_READS.includes(method) && hasErrorClass(error, 'serverError');
    const hasBuiltinSize = items.length <= Math.max(batchSize, BUILTIN_BATCH_SIZE);
    if ((method === 'write' || isRefusedRead) && hasBuiltinSize)
      for (const index of items) this.#failedItems.add(index);
  }

  #describeFailure(error: unknown, keptBytes: number): HostFailure {
    const { clock } = this.#options.server.liveness;
    const work = this.#work;
    const hasNextAttempt = work !== undefined && clock.hasNextAttempt(work);
    const isLasting = hasNextAttempt && clock.isLasting(work);
    return {
      errorClass: error instanceof InvalidPartError ? 'invalidPart' : classifyError(error),
      status: responseStatusOf(error),
      retryAfterMs: retryAfterOf(error),
      isFromApp: !hasPluginCode(error),
      keptBytes,
      hasNextAttempt,
      // The planner's steps are few, and the app's `back_off_function` applies after the last one.
      backoffMs: isLasting ? MIN_WORK_DELAY_MS : undefined,
    };
  }

  #stopClock(): void {
    if (this.#work) this.#options.server.liveness.clock.end(this.#work);
  }
}

export function defaultDownloadLimits(): JobPriority & DownloadLimits {
  return {
    isLowPriority: false,
    concurrency: undefined,
    connections: isNodeBuild() ? BUILTIN_BATCH_SIZE : BROWSER_CONNECTIONS,
    maxBufferBytes: DEFAULT_MAX_BUFFER_BYTES,
  };
}

/** Returns settings that assume nothing about the server. */
export function defaultReadSettings(server: Server): JobPriority & DownloadLimits & ReadSettings {
  return {
    ...defaultDownloadLimits(),
    reportedDocBytes: undefined,
    isCouchDB: false,
    allowsMultipart: false,
    streamsResponses: server.transport.streamsResponses,
    streamsResults: server.transport.streamsResponses && !isWrapped(server.pouch, 'bulkGet'),
    maxFailures: undefined,
  };
}

/**
 * Sends a small POST whose body is JSON, without retries. It passes through the planner, so that it
 * waits while the server throttles. See {@link Server.requestJson}.
 */
export async function postOnce(
  server: Server,
  path: string,
  body: RequestBody,
  request: JsonRequest,
): Promise<Record<string, unknown>> {
  let response = {};
  const job = new Job<string>({
    server,
    settings: { kind: 'postOnce' },
    send: async (planned) => {
      response = await planned.postJson(path, body, { timeoutMs: undefined, ...request });
      planned.report(planned.items);
    },
    signal: server.client.signal,
  });
  await job.run([path]);
  return response;
}

/** Like {@link postOnce}, for an optional `_bulk_get` whose query the engine chooses. */
export async function lookUp(
  server: Server,
  lookup: Lookup,
  docs: BulkGetEntry[],
  request: JsonRequest,
): Promise<Record<string, unknown>> {
  const path = `_bulk_get?${plannerOf(server.pouch).queryOf(lookup)}`;
  return postOnce(server, path, JSON.stringify({ docs }), { ...request, isOptional: true });
}
