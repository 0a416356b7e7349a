// Divides a list into requests for `_revs_diff`, `_bulk_get` or `_bulk_docs`, adapts their size to
// the connection, and handles their failures. It uses only the size of each item, not its content.
//
// An error rarely reveals its cause: a browser reports a 413 without CORS headers like an outage.
// So whatever the error, requests that keep failing are reduced to what PouchDB sends, which is 100
// documents and one request at a time. If the server still responds to other requests, they are
// split further, down to the single item that fails.
import { hasPluginCode, hasStatus, isLoginFailure } from '../errors.js';
import type { Log } from '../log.js';
import { BUILTIN_BATCH_SIZE } from '../options.js';
import { allowManyListeners } from '../platform/environment.js';
import type { StatsCollector } from '../stats.js';
import { cancelledError, sleep } from '../util/async.js';
import { getProperty } from '../util/guards.js';
import { Limiter } from '../util/limiter.js';
import { RequestSizer, type SizeLimits } from './request-sizer.js';
import {
  hasErrorClass,
  isNetworkError,
  isPermanent,
  isThrottled,
  isTimeout,
  MAX_RETRY_DELAY_MS,
  MAX_TRIES,
  mayBeOutage,
  MIN_BYTES_PER_MS,
  responseStatusOf,
  retryAfterOf,
  retryDelay,
} from './retry-policy.js';

/** Tries of a single item before it is reported as failed. Few, because it is retried later. */
const MAX_ITEM_TRIES = 3;

/** If no response arrives for this many idle timeouts, smaller requests will not get one either. */
const MAX_TIMEOUTS_WITHOUT_RESPONSE = 3;

/** Successful requests after which large and parallel ones are tried again. */
const SUCCESSES_TO_RECOVER = 20;

/** If more items than this fail in a row, the cause is probably not in the items. */
const MAX_CONSECUTIVE_ITEM_FAILURES = 10;

/** Extends the timeout of single items after one has timed out. It may be a very large document. */
const EXTENDED_TIMEOUT_FACTOR = 8;

/** A failed request is split into this many parts. Isolates one of 1,000 items in five rounds. */
const SPLIT_PARTS = 4;

/** Sizes are in the unit of `sizeOf`. */
export interface BatchLimits extends SizeLimits {
  maxItems: number;
  maxConcurrency: number;
}

/** The properties of the server that the batcher sends requests to. */
export interface BatchServer {
  readonly stallTimeoutMs: number;
  /** Sends a small request, and returns false if the server is down or refuses it. */
  isResponding(): Promise<boolean>;
  /** Sends a small request, and returns whether the server refuses it with a 4xx status. */
  isRefusing(): Promise<boolean>;
}

export interface BatcherOptions {
  limits: BatchLimits;
  stats: StatsCollector;
  log: Log;
  /** `undefined` for a local database. */
  server: BatchServer | undefined;
  /** Whether the app has replaced the method that sends the requests. */
  usesAppMethod?: () => boolean;
  /** Whether an error that would otherwise end the operation only concerns the requested item. */
  isItemError?: (error: unknown) => boolean;
}

export interface BatchOperation<Item, Response> {
  items: readonly Item[];
  sizeOf: (item: Item) => number;
  /** Sends one request. It should fail if no data arrives for `timeoutMs`. */
  send: (items: Item[], timeoutMs: number) => Promise<Response>;
  /** Lowers `maxItems` of the batcher's limits. */
  maxItems?: number;
  /** Is called for each of the result's `failedItems`, before the next request. */
  onItemFailure?: (item: Item, error: unknown) => void;
  /** Once this returns true, no further request is made. The result omits the remaining items. */
  shouldStop?: () => boolean;
  /** Ends backoffs and prevents further requests. */
  signal: AbortSignal;
}

export interface BatchResult<Item, Response> {
  /** The responses of the successful requests, in the order of their items. */
  responses: Response[];
  /** Items that fail when they are sent alone. */
  failedItems: { item: Item; error: unknown }[];
  /** If set, the operation has failed, and some items have neither a response nor an error. */
  fatalError: unknown;
}

/** Consecutive items, from the index `start` up to but excluding `end`. */
interface ItemRange {
  start: number;
  end: number;
  /** How often a request for these items has failed. */
  failures: number;
}

type RetryDecision =
  { type: 'retry'; ranges: ItemRange[] } | { type: 'failItem' } | { type: 'failOperation' };

const FAIL_OPERATION: RetryDecision = { type: 'failOperation' };

/** The progress of one call of {@link AdaptiveBatcher.run}. */
interface RunState<Item, Response> extends Omit<BatchResult<Item, Response>, 'responses'> {
  readonly sizes: number[];
  /** The items that still have to be sent. */
  readonly queue: ItemRange[];
  readonly responses: { start: number; response: Response }[];
}

/** Lives as long as the replication, so that a new attempt starts with sizes that have worked. */
export class AdaptiveBatcher {
  readonly #options: BatcherOptions;
  readonly #limits: BatchLimits;
  readonly #sizer: RequestSizer;
  #concurrency: number;
  #itemTimeoutFactor = 1;
  #successesUntilRecovery = 0;
  #consecutiveItemFailures = 0;
  #hasSucceeded = false;
  #backoffUntil = 0;
  /** Since when requests have only timed out. `undefined` once one has succeeded in this run. */
  #unresponsiveSince: number | undefined;

  constructor(options: BatcherOptions) {
    this.#options = options;
    this.#limits = options.limits;
    this.#sizer = new RequestSizer(options.limits, options.server?.stallTimeoutMs);
    this.#concurrency = options.limits.maxConcurrency;
  }

  /** Whether requests are currently limited to what PouchDB sends. */
  get isDegraded(): boolean {
    return this.#successesUntilRecovery > 0;
  }

  /** Limits requests to what PouchDB sends, until enough of them have succeeded. */
  degrade(cause?: unknown): void {
    if (!this.isDegraded)
      this.#options.log.warn('Falling back to small, sequential requests', cause);
    this.#successesUntilRecovery = SUCCESSES_TO_RECOVER;
    this.#concurrency = 1;
  }

  /** Sends all items. Never rejects: failures are part of the result. */
  async run<Item, Response>(
    operation: BatchOperation<Item, Response>,
  ): Promise<BatchResult<Item, Response>> {
    const { items, sizeOf, signal } = operation;
    allowManyListeners(signal);
    this.#unresponsiveSince = performance.now();
    const state: RunState<Item, Response> = {
      sizes: items.map(sizeOf),
      queue: items.length > 0 ? [{ start: 0, end: items.length, failures: 0 }] : [],
      responses: [],
      failedItems: [],
      fatalError: undefined,
    };
    await this.#drainQueue(operation, state);
    const responses = state.responses.sort((a, b) => a.start - b.start);
    return {
      responses: responses.map(({ response }) => response),
      failedItems: state.failedItems,
      fatalError: state.fatalError,
    };
  }

  async #drainQueue<Item, Response>(
    operation: BatchOperation<Item, Response>,
    state: RunState<Item, Response>,
  ): Promise<void> {
    // Within one run, the concurrency only decreases. A server that has just throttled would
    // otherwise get parallel requests again after a single success.
    let concurrency = this.#concurrency;
    const limiter = new Limiter(() => {
      concurrency = Math.min(concurrency, this.#concurrency);
      return concurrency;
    });
    const requests = new Set<Promise<void>>();
    while (true) {
      const release = await limiter.acquire();
      const hasEnded = state.fatalError || operation.shouldStop?.();
      const range = hasEnded
        ? undefined
        : this.#dequeue(state.queue, state.sizes, operation.maxItems);
      if (range) {
        const request = this.#sendRange(operation, state, range).finally(() => {
          requests.delete(request);
          release();
        });
        requests.add(request);
        continue;
      }
      release();
      if (requests.size === 0) return;
      // A request in flight may fail, and put its items back into the queue.
      // The UMD build of zone.js replaces `Promise.race` with one that only accepts arrays.
      await Promise.race(Array.from(requests));
    }
  }

  /** Removes as many items from the front of the queue as fit into one request, at least one. */
  #dequeue(
    queue: ItemRange[],
    sizes: readonly number[],
    itemLimit = Infinity,
  ): ItemRange | undefined {
    const range = queue.shift();
    if (!range) return undefined;
    const maxSize = this.#sizer.chooseSize(sizes[range.start] ?? 0);
    const maxItems = Math.min(
      this.#limits.maxItems,
      itemLimit,
      this.isDegraded ? BUILTIN_BATCH_SIZE : Infinity,
    );
    let end = range.start;
    let totalSize = 0;
    for (const size of sizes.slice(range.start, Math.min(range.end, range.start + maxItems))) {
      totalSize += size;
      if (totalSize > maxSize && end > range.start) break;
      end += 1;
    }
    if (end < range.end) queue.unshift({ ...range, start: end });
    return { ...range, end };
  }

  async #sendRange<Item, Response>(
    { items, send, onItemFailure, signal }: BatchOperation<Item, Response>,
    state: RunState<Item, Response>,
    range: ItemRange,
  ): Promise<void> {
    const backoffMs = this.#backoffUntil - performance.now();
    if (backoffMs > 0) await sleep(backoffMs, signal);
    if (signal.aborted) state.fatalError ??= cancelledError();
    if (state.fatalError) return;

    const batch = items.slice(range.start, range.end);
    const size = state.sizes.slice(range.start, range.end).reduce((sum, next) => sum + next, 0);
    const startedAt = performance.now();
    const endRequest = this.#sizer.startRequest(size, batch.length);
    try {
      const response = await send(batch, this.#timeoutFor(range, size));
      state.responses.push({ start: range.start, response });
      endRequest('success');
      this.#recordSuccess(performance.now() - startedAt);
    } catch (thrown) {
      endRequest('failure');
      const error = thrown || new Error('The request failed without a reason');
      const hasEnded = signal.aborted || state.fatalError;
      const decision = hasEnded ? FAIL_OPERATION : await this.#decideRetry(error, range, size);
      this.#applyDecision(decision, state, batch, error);
      if (decision.type === 'failItem') for (const item of batch) onItemFailure?.(item, error);
    }
  }

  #applyDecision<Item, Response>(
    decision: RetryDecision,
    state: RunState<Item, Response>,
    batch: Item[],
    error: unknown,
  ): void {
    switch (decision.type) {
      case 'retry':
        this.#options.stats.recordRetry();
        this.#options.log.debug(
          `Retrying ${batch.length} items in ${decision.ranges.length} requests`,
          error,
        );
        state.queue.unshift(...decision.ranges);
        break;
      case 'failItem':
        state.failedItems.push(...batch.map((item) => ({ item, error })));
        break;
      case 'failOperation':
        state.fatalError ??= error;
        break;
    }
  }

  get #stallTimeoutMs(): number {
    return this.#options.server?.stallTimeoutMs ?? Infinity;
  }

  /** Several items are split after a timeout. A single one cannot be, so it gets more time. */
  #timeoutFor(range: ItemRange, size: number): number {
    if (lengthOf(range) > 1) return this.#stallTimeoutMs;
    const baseMs = this.#stallTimeoutMs + size / MIN_BYTES_PER_MS;
    return baseMs * this.#itemTimeoutFactor * 2 ** range.failures;
  }

  #recordSuccess(durationMs: number): void {
    const { maxConcurrency } = this.#limits;
    if (this.isDegraded) this.#successesUntilRecovery -= 1;
    else this.#concurrency = Math.min(maxConcurrency, this.#concurrency + 1);
    this.#hasSucceeded = true;
    this.#consecutiveItemFailures = 0;
    this.#unresponsiveSince = undefined;
    if (durationMs < this.#stallTimeoutMs) this.#itemTimeoutFactor = 1;
  }

  async #decideRetry(error: unknown, range: ItemRange, size: number): Promise<RetryDecision> {
    const { server, usesAppMethod, isItemError } = this.#options;
    const isOwnRequest = server !== undefined && !usesAppMethod?.();
    const isAppException = !isOwnRequest && !responseStatusOf(error) && !getProperty(error, 'code');
    if (isLoginFailure(error) || isAppException) return FAIL_OPERATION;
    if (isItemError?.(error)) return this.#failItem({ isRejection: true });
    if (isPermanent(error)) {
      // A gateway may reject a large request with any status, so try PouchDB's size first.
      const mayBeTooLarge = isOwnRequest && lengthOf(range) > BUILTIN_BATCH_SIZE;
      return mayBeTooLarge ? { type: 'retry', ranges: this.#split(range, error) } : FAIL_OPERATION;
    }
    if (isThrottled(error)) return this.#decideAfterThrottling(error, range);

    if (!isTimeout(error)) this.#unresponsiveSince = performance.now();
    else if (lengthOf(range) > 1 && this.#isUnresponsive) return FAIL_OPERATION;
    // The first network error usually means a closed keep-alive connection, or a rate limit.
    if (isNetworkError(error) && range.failures === 0) return this.#backOff(range, error);
    // Only another request can distinguish an outage from a rejection without CORS headers.
    if (isOwnRequest && mayBeOutage(error) && !(await server.isResponding())) {
      return this.#decideDuringOutage(error, range);
    }
    // It may still be a 429 without CORS headers. The items must not be blamed for that.
    if (isNetworkError(error)) this.#delayRequests(retryDelay(error, range.failures + 1));
    return this.#isolateFailure(error, range, size);
  }

  get #isUnresponsive(): boolean {
    if (this.#unresponsiveSince === undefined) return false;
    const elapsedMs = performance.now() - this.#unresponsiveSince;
    return elapsedMs >= MAX_TIMEOUTS_WITHOUT_RESPONSE * this.#stallTimeoutMs;
  }

  #decideAfterThrottling(error: unknown, range: ItemRange): RetryDecision {
    const retryAfterMs = retryAfterOf(error);
    const decision = this.#backOff(range, error);
    // Gateways also send 408 and 503 if a request takes too long.
    const mayBeTooSlow = !hasStatus(error, 429) && retryAfterMs === undefined;
    const failures = range.failures + 1;
    const shouldSplit = mayBeTooSlow && lengthOf(range) > 1 && failures >= MAX_ITEM_TRIES;
    if (decision.type !== 'retry' || !shouldSplit) return decision;
    // The first part keeps the count, so that the backoff ends if the server is really overloaded.
    const ranges = this.#split(range, error).map((part, index) =>
      index === 0 ? { ...part, failures } : part,
    );
    return { type: 'retry', ranges };
  }

  #decideDuringOutage(error: unknown, range: ItemRange): RetryDecision {
    this.degrade(error);
    // The app's `fetch` may throw on purpose, which PouchDB reports at once. It gets fewer retries.
    const shouldRetry = hasPluginCode(error)
      ? !isTimeout(error)
      : isNetworkError(error) && range.failures < MAX_ITEM_TRIES;
    return shouldRetry ? this.#backOff(range, error) : FAIL_OPERATION;
  }

  /** The server responds to other requests, so the size or one of the items caused the failure. */
  async #isolateFailure(error: unknown, range: ItemRange, size: number): Promise<RetryDecision> {
    const isAboutContent = hasErrorClass(error, 'rejected');
    if (lengthOf(range) > 1) {
      if (!isAboutContent) this.#sizer.recordRejection(size);
      return { type: 'retry', ranges: this.#split(range, error) };
    }
    const isRejection = isAboutContent || hasErrorClass(error, 'tooLarge');
    const failures = range.failures + 1;
    const hadExtendedTimeout = isTimeout(error) && this.#itemTimeoutFactor > 1;
    if (!isRejection && !hadExtendedTimeout && failures < MAX_ITEM_TRIES) {
      return { type: 'retry', ranges: [{ ...range, failures }] };
    }
    if (isTimeout(error)) this.#itemTimeoutFactor = EXTENDED_TIMEOUT_FACTOR;
    return this.#failItem({ isRejection });
  }

  /** Delays all requests, and retries the range unchanged. */
  #backOff(range: ItemRange, error: unknown): RetryDecision {
    const failures = range.failures + 1;
    const delayMs = retryDelay(error, failures);
    this.#concurrency = 1;
    if (failures >= MAX_TRIES.throttled || delayMs > MAX_RETRY_DELAY_MS) return FAIL_OPERATION;
    this.#delayRequests(delayMs);
    return { type: 'retry', ranges: [{ ...range, failures }] };
  }

  #delayRequests(delayMs: number): void {
    this.#backoffUntil = Math.max(this.#backoffUntil, performance.now() + delayMs);
  }

  #split(range: ItemRange, cause: unknown): ItemRange[] {
    this.degrade(cause);
    const partLength = Math.ceil(lengthOf(range) / SPLIT_PARTS);
    const parts: ItemRange[] = [];
    for (let start = range.start; start < range.end; start += partLength) {
      parts.push({ start, end: Math.min(range.end, start + partLength), failures: 0 });
    }
    return parts;
  }

  /** @param isRejection - The server rejected the item explicitly. */
  async #failItem({ isRejection }: { isRejection: boolean }): Promise<RetryDecision> {
    // This is not asked before a split: a proxy that limits parallel requests may refuse it too.
    if (isRejection && (await this.#options.server?.isRefusing())) return FAIL_OPERATION;
    this.#consecutiveItemFailures += 1;
    // Once the server has accepted other items, any number of rejections is plausible.
    const isPlausible = isRejection && this.#hasSucceeded;
    if (isPlausible || this.#consecutiveItemFailures <= MAX_CONSECUTIVE_ITEM_FAILURES) {
      return { type: 'failItem' };
    }
    // Reset the count, so that the next attempt gets past more of these items.
    this.#consecutiveItemFailures = 0;
    return FAIL_OPERATION;
  }
}

function lengthOf({ start, end }: ItemRange): number {
  return end - start;
}
