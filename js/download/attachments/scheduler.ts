// Limits and retries the requests for single attachments. The concurrency grows by one for each
// round of successful requests, and halves after a failure.
import type { Database } from '../../database/database.js';
import { inspectError } from '../../errors.js';
import {
  backoffDelay,
  classifyError,
  isTimeout,
  MAX_RETRY_DELAY_MS,
  retryAfterOf,
} from '../../http/retry-policy.js';
import type { Log } from '../../log.js';
import { startInterval } from '../../platform/timers.js';
import type { Options } from '../../public-types.js';
import type { StatsCollector } from '../../stats.js';
import { cancelledError, sleep } from '../../util/async.js';
import { Limiter } from '../../util/limiter.js';

/** Tries after a network error or throttling. The delays between them add up to about 16 s. */
const MAX_TRIES = 6;

/** Tries after a timeout, a server error or an invalid response, which tend to recur. */
const MAX_TRIES_AFTER_ERROR = 3;

/** The first delay, unless the server names one. With jitter, it averages half a second. */
const INITIAL_BACKOFF_MS = 400;

/** How often activity is reported. It must be well below the shortest `stallTimeout` of 1 s. */
const ACTIVITY_INTERVAL_MS = 400;

/** Up to this many small attachments can share one slot. Their download time is mostly latency. */
const SHARES_PER_SLOT = 8;

/** An attachment occupies one share for each this many bytes, and at most one whole slot. */
const BYTES_PER_SHARE = 32 * 1024;

/** After a failure, slots are shared again once this many requests in a row have succeeded. */
const SUCCESSES_BEFORE_SHARING = 50;

export interface SchedulerOptions {
  maxConcurrency: number;
  /** While this returns true, small attachments may share a slot. */
  allowsSharing: () => boolean;
  /** Ends backoffs, and rejects queued requests. */
  signal: AbortSignal;
  stats: StatsCollector;
  log: Log;
}

export interface ScheduledRequest {
  /** Prevents further tries of this request. */
  signal?: AbortSignal;
  /** The expected size of the response. Without it, the request occupies a whole slot. */
  expectedBytes?: number;
}

export class AttachmentScheduler {
  readonly #options: SchedulerOptions;
  /** The current number of slots. It grows in fractions, and is rounded down. */
  #concurrency: number;
  #successesSinceFailure = Infinity;
  #backoffUntil = 0;
  #lastActivityAt = 0;
  readonly #limiter = new Limiter(() => Math.floor(this.#concurrency) * SHARES_PER_SLOT);

  constructor(options: SchedulerOptions) {
    this.#options = options;
    this.#concurrency = options.maxConcurrency;
  }

  get isAborted(): boolean {
    return this.#options.signal.aborted;
  }

  /** Records that data has arrived, so that the engine does not time out the parent request. */
  recordActivity(): void {
    this.#lastActivityAt = performance.now();
  }

  /**
   * Waits for `work`, and meanwhile calls `onActivity` at intervals in which there was activity.
   */
  async reportActivityDuring<T>(work: Promise<T>, onActivity: () => void): Promise<T> {
    let reportedAt = 0;
    const timer = startInterval(() => {
      if (this.isAborted) clearInterval(timer);
      else if (this.#lastActivityAt > reportedAt) onActivity();
      reportedAt = this.#lastActivityAt;
    }, ACTIVITY_INTERVAL_MS);
    try {
      return await work;
    } finally {
      clearInterval(timer);
    }
  }

  /**
   * Runs a request when a slot is free, and retries transient failures.
   *
   * @param request - Receives whether an earlier try has timed out.
   * @throws The error of the last try.
   */
  async run<T>(
    request: (hasTimedOut: boolean) => Promise<T>,
    { signal, expectedBytes = Infinity }: ScheduledRequest = {},
  ): Promise<T> {
    let hasTimedOut = false;
    const getWeight = () => this.#sharesFor(expectedBytes);
    let slot = this.#limiter.acquire({ getWeight });
    for (let tries = 1; ; tries++) {
      const release = await slot;
      try {
        await this.#waitForBackoff(signal);
        const result = await request(hasTimedOut);
        this.#recordSuccess();
        return result;
      } catch (error) {
        this.#successesSinceFailure = 0;
        if (this.isAborted || signal?.aborted || tries >= maxTriesFor(error)) throw error;
        hasTimedOut ||= isTimeout(error);
        this.#backOff(error, tries);
        // Retries go first. Otherwise no request would fail during an outage until all queued ones
        // had been tried as often.
        slot = this.#limiter.acquire({ getWeight, hasPriority: true });
      } finally {
        release();
      }
    }
  }

  #sharesFor(expectedBytes: number): number {
    const isStable = this.#successesSinceFailure >= SUCCESSES_BEFORE_SHARING;
    if (!this.#options.allowsSharing() || !isStable) return SHARES_PER_SLOT;
    return Math.min(Math.ceil(expectedBytes / BYTES_PER_SHARE) || 1, SHARES_PER_SLOT);
  }

  /** @throws if the scheduler or the request is aborted. */
  async #waitForBackoff(signal: AbortSignal | undefined): Promise<void> {
    while (!this.isAborted && !signal?.aborted) {
      const remainingMs = this.#backoffUntil - performance.now();
      if (remainingMs <= 0) return;
      // A backoff is intended, so it must not make the parent request time out.
      this.recordActivity();
      await sleep(Math.min(ACTIVITY_INTERVAL_MS, remainingMs), this.#options.signal);
    }
    throw cancelledError();
  }

  #recordSuccess(): void {
    this.#successesSinceFailure += 1;
    this.recordActivity();
    const increased = this.#concurrency + 1 / this.#concurrency;
    this.#concurrency = Math.min(this.#options.maxConcurrency, increased);
  }

  /** Halves the concurrency, and delays all requests. */
  #backOff(error: unknown, failures: number): void {
    const backoff = { initialMs: INITIAL_BACKOFF_MS, jitter: Math.random() };
    const delayMs = Math.min(
      retryAfterOf(error) ?? backoffDelay(failures, backoff),
      MAX_RETRY_DELAY_MS,
    );
    this.#concurrency = Math.max(1, this.#concurrency / 2);
    this.#backoffUntil = Math.max(this.#backoffUntil, performance.now() + delayMs);
    this.#options.stats.recordRetry();
    this.#options.log.debug(`Retrying an attachment in ${Math.round(delayMs)} ms`, error);
  }
}

/**
 * Whether the engine's small attachments should share slots. With a custom `fetch` there is no
 * multipart, so each attachment needs a request. PouchDB sends those of a whole batch at once, and
 * three at a time would be several times slower. An explicit `concurrency` is always respected.
 */
export function shouldShareSlots(source: Database, { concurrency }: Options): boolean {
  return concurrency === undefined && source.isHttp && source.transport.mayTransformBodies;
}

/** Whether another try of an attachment request may succeed. */
export function isTransient(error: unknown): boolean {
  return maxTriesFor(error) > 1;
}

function maxTriesFor(error: unknown): number {
  switch (classifyError(error)) {
    case 'network':
    case 'throttled':
      return MAX_TRIES;
    case 'timeout':
    case 'invalidResponse':
    case 'serverError':
    case 'gatewayError':
      return MAX_TRIES_AFTER_ERROR;
    case 'unknown':
      return mayBeBrokenBody(error) ? MAX_TRIES : 1;
    case 'tooLarge':
    case 'rejected':
    case 'unsupported':
    case 'permanent':
      return 1;
  }
}

/** If the connection breaks while a body is read, the platform throws an error without a status. */
function mayBeBrokenBody(error: unknown): boolean {
  const { status, name } = inspectError(error);
  return !status && name !== 'AbortError' && name !== 'URIError';
}
