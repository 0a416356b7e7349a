// Limits the requests for attachments. Their concurrency grows while responses are quick, and
// halves after a failure, whose backoff delays all of them.
import { isTimeout, markAsNetworkError, MAX_TRIES } from '../../http/retry-policy.js';
import { withRetries } from '../../http/retry.js';
import type { Log } from '../../log.js';
import type { StatsCollector } from '../../stats.js';
import { sleep, throwIfAborted } from '../../util/async.js';
import { Limiter } from '../../util/limiter.js';

/** The slots at the start. They leave two of a browser's six connections for other requests. */
const INITIAL_SLOTS = 4;

/** Enough for about as many small requests as PouchDB sends at once for a batch. */
const MAX_SLOTS = 16;

/** The slots that a quick response adds for each that it used. One round reaches the maximum. */
const GROWTH_PER_ROUND = MAX_SLOTS / INITIAL_SLOTS - 1;

/** A slower response shows a full link, on which further requests could wait until they time out. */
const QUICK_RESPONSE_MS = 1_000;

/** Up to this many small attachments can share one slot. Their download time is mostly latency. */
const SHARES_PER_SLOT = 8;

/** An attachment occupies one share for each this many bytes, and at most one whole slot. */
const BYTES_PER_SHARE = 32 * 1024;

/** After a failure, slots are shared and added again once this many requests have succeeded. */
const SUCCESSES_TO_RECOVER = 50;

/** Parallel requests may hit a limit or time out, and need some tries until there are few enough. */
const ATTACHMENT_TRIES = { network: MAX_TRIES.throttled, timeout: 3 };

export interface SchedulerOptions {
  /** The `concurrency` option. If it is set, there are never more requests than that. */
  concurrency: number | undefined;
  /** Ends backoffs, and rejects queued requests. */
  signal: AbortSignal;
  stats: StatsCollector;
  log: Log;
}

export class AttachmentScheduler {
  /** The number of large requests that may be in flight, whatever the speed of the link. */
  readonly concurrency: number;
  readonly #options: SchedulerOptions;
  /** It changes in fractions, and is rounded down. */
  #slots: number;
  #successesSinceFailure = Infinity;
  #backoffUntil = 0;
  readonly #limiter = new Limiter(() => Math.floor(this.#slots) * SHARES_PER_SLOT);

  constructor(options: SchedulerOptions) {
    this.#options = options;
    this.concurrency = options.concurrency ?? INITIAL_SLOTS;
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
  run<T>(request: (hasTimedOut: boolean) => Promise<T>, expectedBytes = Infinity): Promise<T> {
    const { signal, log } = this.#options;
    const getWeight = () => this.#sharesFor(expectedBytes);
    let hasTimedOut = false;
    let slot = this.#limiter.acquire({ getWeight });
    let release = () => {};
    const tryRequest = async () => {
      release = await slot;
      await this.#waitForBackoff();
      const startedAt = performance.now();
      try {
        const result = await request(hasTimedOut);
        this.#recordSuccess(getWeight() / SHARES_PER_SLOT, performance.now() - startedAt);
        return result;
      } catch (error) {
        // If the connection breaks while a body is read, the platform's error has no status.
        markAsNetworkError(error);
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

  /** Whether there may be more requests than {@link concurrency}. */
  get #mayExpand(): boolean {
    const isStable = this.#successesSinceFailure >= SUCCESSES_TO_RECOVER;
    return isStable && this.#options.concurrency === undefined;
  }

  #sharesFor(expectedBytes: number): number {
    if (!this.#mayExpand) return SHARES_PER_SLOT;
    return Math.min(Math.ceil(expectedBytes / BYTES_PER_SHARE) || 1, SHARES_PER_SLOT);
  }

  /** @throws if the scheduler is aborted. */
  async #waitForBackoff(): Promise<void> {
    const { signal } = this.#options;
    while (!signal.aborted && performance.now() < this.#backoffUntil) {
      await sleep(this.#backoffUntil - performance.now(), signal);
    }
    throwIfAborted(signal);
  }

  /** Unless the slots may expand, they return to {@link concurrency}, from below by one per round. */
  #recordSuccess(usedSlots: number, durationMs: number): void {
    this.#successesSinceFailure += 1;
    if (this.#mayExpand && durationMs < QUICK_RESPONSE_MS) {
      this.#slots = Math.min(MAX_SLOTS, this.#slots + usedSlots * GROWTH_PER_ROUND);
    } else {
      this.#slots = Math.min(this.concurrency, this.#slots + 1 / this.#slots);
    }
  }

  /** Halves the concurrency, and delays all requests. */
  #backOff(delayMs: number): void {
    this.#slots = Math.max(1, this.#slots / 2);
    this.#backoffUntil = Math.max(this.#backoffUntil, performance.now() + delayMs);
    this.#options.stats.recordRetry();
  }
}
