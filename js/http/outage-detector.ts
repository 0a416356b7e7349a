// Notices that a server is down while requests to it are still being retried. A download falls back
// in several steps, each with its own retries and timeouts, which together can take minutes.
import { type RequestContext, requestError } from '../core/errors.js';
import { startTimeout } from '../platform/timers.js';
import { sleep } from '../util/async.js';
import { hasQueueMovedSince } from './deadline.js';
import { MAX_RETRY_DELAY_MS, retryAfterOf } from './retry-delays.js';
import type { HttpResponse } from './types.js';

/** The server is probed once it has been silent for this share of the `stallTimeout` option. */
const SILENCE_SHARE = 0.8;

/** The time for the probe's response, so that an outage is reported within `stallTimeout`. */
const PROBE_SHARE = 0.15;

/** Receives an error when an outage begins, and `undefined` when it ends. */
export type OutageListener = (error: Error | undefined) => void;

export class OutageDetector {
  readonly #context: RequestContext;
  readonly #stallTimeoutMs: number;
  #listener: OutageListener | undefined;
  #isReported = false;
  /** Times are values of `performance.now()`. */
  #lastDataAt = -Infinity;
  /** The end of the delay that the server has asked for with `Retry-After`. */
  #retryAt = -Infinity;
  /** A request has failed, and no data has arrived since. */
  #isFailing = false;
  #failureCount = 0;

  constructor(databaseUrl: string, stallTimeoutMs: number) {
    this.#context = { operation: 'Waiting for the server', url: databaseUrl };
    this.#stallTimeoutMs = stallTimeoutMs;
  }

  /** Grows whenever the server may have been down. One request may count more than once. */
  get failureCount(): number {
    return this.#failureCount;
  }

  setListener(listener: OutageListener): void {
    this.#listener = listener;
  }

  /** @param time - A value of `performance.now()`. */
  hasRespondedSince(time: number): boolean {
    return this.#lastDataAt > time;
  }

  /** Call this when the headers or a part of the body of a response have arrived. */
  recordResponse(response: Pick<HttpResponse, 'status' | 'headers'>): void {
    if (response.status < 500) this.recordData();
    else this.recordFailure();
    const delayMs = response.status >= 400 ? retryAfterOf(response) : undefined;
    if (delayMs) this.#retryAt = performance.now() + Math.min(delayMs, MAX_RETRY_DELAY_MS);
  }

  /** Call this when a part of a successful response has arrived. */
  recordData(): void {
    this.#lastDataAt = performance.now();
    this.#isFailing = false;
    if (!this.#isReported) return;
    this.#isReported = false;
    this.#listener?.(undefined);
  }

  /** Call this when a request has failed without a response, unless it was aborted. */
  recordFailure(): void {
    this.#isFailing = true;
    this.#failureCount += 1;
  }

  /** Call this for a failure that does not prove an outage, but may hide one, such as a timeout. */
  recordInterruption(): void {
    this.#failureCount += 1;
  }

  /** Tells the listener that the server does not respond. That holds until data arrives. */
  reportSilence(): void {
    if (this.#isReported) return;
    this.#isReported = true;
    const details = { code: 'fast_sync_stalled' } as const;
    this.#listener?.(requestError(this.#context, 'it does not respond', details));
  }

  /**
   * Probes the server whenever it is silent, until `signal` aborts. A probe without a response is
   * only reported, because it may be queued behind a download that shows no progress.
   *
   * @param probe - Sends a small request, and throws unless its status is below 500.
   * @throws The error of a probe, if other requests have failed too.
   */
  async watch(probe: () => Promise<unknown>, signal: AbortSignal): Promise<void> {
    let silentSince = performance.now();
    while (!signal.aborted) {
      silentSince = Math.max(silentSince, this.#lastDataAt, this.#retryAt);
      const delayMs = silentSince + this.#stallTimeoutMs * SILENCE_SHARE - performance.now();
      if (delayMs > 0) {
        await sleep(delayMs, signal);
      } else {
        await this.#check(probe, signal);
        silentSince = performance.now();
      }
    }
  }

  async #check(probe: () => Promise<unknown>, signal: AbortSignal): Promise<void> {
    const lastDataAt = this.#lastDataAt;
    const startedAt = performance.now();
    const wasFailing = this.#isFailing;
    const isStillSilent = () => !signal.aborted && this.#lastDataAt === lastDataAt;
    const timer = startTimeout(() => {
      // The probe may be queued behind the attachments of another replication.
      const isQueued = hasQueueMovedSince(this.#context.url, startedAt);
      if (isStillSilent() && !isQueued) this.reportSilence();
    }, this.#stallTimeoutMs * PROBE_SHARE);
    try {
      await probe();
    } catch (error) {
      if (!isStillSilent()) return;
      if (wasFailing) throw error;
      this.reportSilence();
    } finally {
      clearTimeout(timer);
    }
  }
}
