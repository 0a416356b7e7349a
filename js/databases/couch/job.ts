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
import { hasPluginCode, hasStatus, InvalidPartError, isWrongPassword } from '../../core/errors.ts';
import { BUILTIN_BATCH_SIZE, DEFAULT_MAX_BUFFER_BYTES } from '../../core/options.ts';
import { RestartRequiredError } from '../../core/restarts.ts';
import type { StatsCollector } from '../../core/stats.ts';
import { plannerOf } from '../../engine/planners.ts';
import { onTrap } from '../../engine/trap-guard.ts';
import { MIN_WORK_DELAY_MS } from '../../http/backoff.ts';
import { CutoffError } from '../../http/body.ts';
import {
  classifyError,
  hasErrorClass,
  isThrottled,
  mayBeOutage,
  responseStatusOf,
} from '../../http/error-classes.ts';
import type { RequestFailures, RequestKind } from '../../http/request-failures.ts';
import { retryAfterOf } from '../../http/retry-after.ts';
import { ResponseTooLargeError } from '../../http/size-limits.ts';
import type { RequestBody } from '../../http/types.ts';
import { isNodeBuild } from '../../platform/environment.ts';
import { isWrapped } from '../../pouchdb-internals/wrappers.ts';
import type { BulkGetEntry } from '../../protocol/types.ts';
import {
  cancelledError,
  createChildController,
  createDeferred,
  onAbort,
} from '../../util/async.ts';
import { PlannedRequest } from './planned-request.ts';
import type { JsonRequest, Server } from './server/server.ts';

/** Over HTTP/1.1, browsers open this many connections to a server. Node has no limit. */
const BROWSER_CONNECTIONS = 6;

const BUILTIN_READS: RequestPlan['method'][] = ['readLatest', 'readSingle'];

const REQUEST_KIND_BY_JOB: Partial<Record<JobKind['kind'], RequestKind>> = {
  read: 'download',
  attachment: 'download',
  diff: 'diff',
  write: 'upload',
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
  stats?: StatsCollector | undefined;
  failures?: RequestFailures | undefined;
  /** Only for a `single` request. `RepeatOptions` documents these two. */
  requestKind?: RequestKind;
  competesWithUploads?: boolean;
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
  readonly #kind: RequestKind | undefined;
  /** The items that are not delivered yet. */
  readonly #entries: Entry<Item>[] = [];
  /** The planner's index of the first entry. */
  #firstIndex = 0;
  #delivery = createDeferred<Item[]>();
  #error: unknown;
  /** The items of failed requests that PouchDB would have sent too, until they are transferred. */
  readonly #failedItems = new Set<number>();
  /** A request from before this time does not show that a failure has ended. */
  #failedAt = -Infinity;
  /** The items that keep failing on their own. */
  readonly #abandoned = new Set<Item>();
  /** The requests in flight that the planner has cut off. */
  readonly #cutOffIds = new Set<number>();
  #latestRequest: Promise<unknown> | undefined;

  /** @throws {RestartRequiredError} if the engine has trapped. */
  constructor(options: JobOptions<Item>) {
    const { server, settings, signal } = options;
    this.#options = options;
    this.#engine = plannerOf(server.pouch);
    this.#controller = createChildController(signal);
    this.#kind = options.requestKind ?? REQUEST_KIND_BY_JOB[settings.kind];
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
      this.#delivery.resolve([]);
      this.#engine.close(this.#id);
    });
  }

  /**
   * Requests `items` up to the first that fails, and ends the job.
   *
   * @returns The item that has failed, and all later ones.
   * @throws like {@link next}, but only once an upload in flight has been reported.
   */
  async run(items: readonly Item[]): Promise<Item[]> {
    try {
      this.enqueue(items);
      while (this.#entries.length > 0) {
        const delivered = await this.next(this.#entries.length, true);
        const failed = delivered.find((item) => this.#abandoned.has(item));
        if (failed !== undefined) return items.slice(items.indexOf(failed));
      }
      return [];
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
    if (this.#kind === 'download') void server.liveness.watchForSilence(waiting.signal);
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
        this.#abandoned.add(item);
        onItemFailure?.(item, error);
      },
      deliver: (count) => {
        this.#firstIndex += count;
        this.#delivery.resolve(this.#entries.splice(0, count).map(({ item }) => item));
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
    const { server, send, failures } = this.#options;
    const { signal } = this.#controller;
    if (signal.aborted) return undefined;
    const entries = plan.items.map((index) => this.#entryAt(index));
    const indexes = new Map(plan.items.map((index) => [this.#entryAt(index).item, index]));
    const job = { engine: this.#engine, jobId: this.#id, server, signal };
    const isCutOff = () => this.#cutOffIds.has(plan.id);
    const sentAt = performance.now();
    const onProgress = () => {
      const hasRecovered = sentAt >= this.#failedAt && this.#failedItems.size === 0;
      if (this.#kind && hasRecovered)
        failures?.recordSuccess(this.#kind, server.liveness.databaseUrl);
    };
    const request = new PlannedRequest({ ...job, plan, indexes, fetch, isCutOff, onProgress });
    try {
      server.assertUsable();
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
    if (error instanceof ResponseTooLargeError) this.end(error);
    if (this.#controller.signal.aborted || error instanceof CutoffError) return;
    const { server, stats, failures, batchSize = 0 } = this.#options;
    stats?.recordRetry();
    server.log.debug('A request failed', error);
    // A size limit only shows how to divide the work. A single request may expect its status.
    const isExpected = method === 'single' && !mayBeOutage(error) && !isThrottled(error);
    if (!this.#kind || isExpected || hasErrorClass(error, 'tooLarge')) return;
    this.#failedAt = performance.now();
    failures?.record(this.#kind, error, server.liveness.databaseUrl);
    // A download that breaks may have delivered some of its items.
    const isRefusedRead = BUILTIN_READS.includes(method) && hasErrorClass(error, 'serverError');
    const hasBuiltinSize = items.length <= Math.max(batchSize, BUILTIN_BATCH_SIZE);
    if ((method === 'write' || isRefusedRead) && hasBuiltinSize)
      for (const index of items) this.#failedItems.add(index);
  }

  #describeFailure(error: unknown, keptBytes: number): HostFailure {
    const { failures } = this.#options;
    const hasNextAttempt = failures?.retries ?? false;
    const isLasting = hasNextAttempt && failures?.isLasting(this.#kind);
    return {
      errorClass: this.#classify(error),
      status: responseStatusOf(error),
      retryAfterMs: retryAfterOf(error),
      isFromApp: !hasPluginCode(error),
      keptBytes,
      hasNextAttempt,
      // The planner's steps are few, and the app's `back_off_function` applies after the last one.
      backoffMs: isLasting ? MIN_WORK_DELAY_MS : undefined,
    };
  }

  #classify(error: unknown): HostFailure['errorClass'] {
    const { server, competesWithUploads } = this.#options;
    if (error instanceof InvalidPartError) return 'invalidPart';
    const isRead = this.#kind !== 'upload' && this.#kind !== 'checkpointWrite';
    const mayRenewToken = server.transport.usesAppFetch && !server.usesPassword;
    if (hasStatus(error, 401) && hasPluginCode(error) && isRead && mayRenewToken)
      return 'expiredToken';
    const errorClass = classifyError(error);
    const mayBeConnectionLimit = errorClass === 'rejected' && hasStatus(error, 403);
    return competesWithUploads && mayBeConnectionLimit ? 'throttled' : errorClass;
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
    maxDocs: undefined,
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
