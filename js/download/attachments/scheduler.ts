// Limits the requests for attachments. The faster the link, the more of them share a slot. A failure
// halves the number of slots, and its backoff delays all requests.
import { isTimeout, MAX_TRIES } from '../../http/retry-policy.js';
import { withRetries } from '../../http/retry.js';
import type { Log } from '../../log.js';
import type { StatsCollector } from '../../stats.js';
import { sleep, throwIfAborted } from '../../util/async.js';
import { Limiter } from '../../util/limiter.js';

/** These leave two of a browser's six connections for other requests. */
const DEFAULT_SLOTS = 4;

/** The most requests in one slot. In total that is just below the 100 of a batch of PouchDB. */
const SHARES_PER_SLOT = 24;

/** The bytes that the requests in one slot may ask for, unless the link is known to be fast. */
const MIN_SLOT_BYTES = 256 * 1024;

/** A smaller attachment counts as this size, because its request takes time too. */
const MIN_REQUEST_BYTES = 32 * 1024;

/** More is requested as far as it arrives within this time, which is well below the timeout. */
const MAX_BACKLOG_MS = 5_000;

/** After a failure, slots are shared again once this many requests in a row have succeeded. */
const SUCCESSES_BEFORE_SHARING = 50;

/**
 * Parallel requests may time out, or hit a proxy's limit, which can look like a rejection or a
 * network error. They need some tries until there are few enough of them.
 */
const ATTACHMENT_TRIES = { network: MAX_TRIES.throttled, timeout: 3, rejected: 3 };

export interface SchedulerOptions {
  /** The `concurrency` option. If it is set, there are never more requests than that. */
  concurrency: number | undefined;
  /** Ends backoffs, and rejects queued requests. */
  signal: AbortSignal;
  stats: StatsCollector;
  log: Log;
}

export class AttachmentScheduler {
  /** The number of slots while no request fails. */
  readonly concurrency: number;
  readonly #options: SchedulerOptions;
  /** It changes in fractions, and is rounded down. */
  #slots: number;
  #successesSinceFailure = Infinity;
  #backoffUntil = 0;
  #completedBytes = 0;
  /** The speed at which responses were completed during the latest request. */
  #bytesPerMs = 0;
  readonly #limiter = new Limiter(() => Math.floor(this.#slots) * SHARES_PER_SLOT);

  constructor(options: SchedulerOptions) {
    this.#options = options;
    this.concurrency = options.concurrency ?? DEFAULT_SLOTS;
    this.#slots = this.concurrency;
  }

  get isAborted(): boolean {
    return this.#options.signal.aborted;
  }

  /**
   * Runs a request when a slot is free, and retries transient failures.
   *
   * @param request - Receives whether an earlier try has timed out.
   * @param expectedBytes - The size of the response. By default, it occupies a whole slot.
   * @throws The error of the last try.
   */
  run<T>(request: (hasTimedOut: boolean) => Promise<T>, expectedBytes?: number): Promise<T> {
    const { signal, log } = this.#options;
    const getWeight = () => this.#sharesFor(expectedBytes);
    let hasTimedOut = false;
    let slot = this.#limiter.acquire({ getWeight });
    let release = () => {};
    const tryRequest = async () => {
      release = await slot;
      await this.#waitForBackoff();
      try {
        const result = await this.#measure(request(hasTimedOut), expectedBytes);
        this.#recordSuccess();
        return result;
      } catch (error) {
        this.#successesSinceFailure = 0;
        hasTimedOut ||= isTimeout(error);
        throw error;
      }
    };
    const onRetry = (delayMs: number) => {
      this.#backOff(delayMs);
      // Retries go first. Otherwise no request would fail during an outage until all queued ones
      // had been tried as often.
      slot = this.#limiter.acquire({ getWeight, hasPriority: true });
      release();
    };
    const options = { signal, log, maxTries: ATTACHMENT_TRIES, onRetry };
    return withRetries(tryRequest, options).finally(() => void slot.then((free) => free()));
  }

  async #measure<T>(request: Promise<T>, expectedBytes = 0): Promise<T> {
    const startedAt = performance.now();
    const bytesBefore = this.#completedBytes;
    const result = await request;
    this.#completedBytes += expectedBytes;
    const durationMs = Math.max(1, performance.now() - startedAt);
    this.#bytesPerMs = (this.#completedBytes - bytesBefore) / durationMs;
    return result;
  }

  #sharesFor(expectedBytes = Infinity): number {
    const isStable = this.#successesSinceFailure >= SUCCESSES_BEFORE_SHARING;
    if (!isStable || this.#options.concurrency !== undefined) return SHARES_PER_SLOT;
    const backlogBytes = this.#bytesPerMs * MAX_BACKLOG_MS;
    const slotBytes = Math.max(MIN_SLOT_BYTES, backlogBytes / this.concurrency);
    const slots = Math.max(MIN_REQUEST_BYTES, expectedBytes) / slotBytes;
    return slots < 1 ? Math.ceil(slots * SHARES_PER_SLOT) : SHARES_PER_SLOT;
  }

  /** @throws if the scheduler is aborted. */
  async #waitForBackoff(): Promise<void> {
    const { signal } = this.#options;
    while (!signal.aborted && performance.now() < this.#backoffUntil) {
      await sleep(this.#backoffUntil - performance.now(), signal);
    }
    throwIfAborted(signal);
  }

  /** Adds one slot for each round of responses. */
  #recordSuccess(): void {
    this.#successesSinceFailure += 1;
    this.#slots = Math.min(this.concurrency, this.#slots + 1 / this.#slots);
  }

  /** Halves the concurrency, and delays all requests. */
  #backOff(delayMs: number): void {
    this.#slots = Math.max(1, this.#slots / 2);
    this.#backoffUntil = Math.max(this.#backoffUntil, performance.now() + delayMs);
    this.#options.stats.recordRetry();
  }
}
