// Decides when a request has stalled, and aborts it then. Other code only reports what happens.
//
// The browser's connection pool, a proxy or the app's `fetch` may queue a request behind earlier
// ones, also those of other databases. It is not stalled while that queue moves. The wait is bounded,
// because later requests and the heartbeats of a feed do not count.
import { abortedError, type RequestContext, requestError } from '../core/errors.ts';
import { MAX_TIMER_MS } from '../core/options.ts';
import { unrefTimer } from '../platform/environment.ts';
import { startTimeout, type Timer } from '../platform/timers.ts';
import { onAbort } from '../util/async.ts';
import { originOf } from '../util/url.ts';
import { ResponseTooLargeError } from './size-limits.ts';

/** What a request shows about the queue of its origin. Times are values of `performance.now()`. */
interface QueueEntry {
  readonly origin: string;
  readonly isAttachment: boolean;
  /** When its headers arrived or, for attachments, the latest part of its body. */
  movedAt: number;
  /** When it was sent, or later while the app's `fetch` may be holding it back. */
  heldUntil: number;
}

export interface DeadlineOptions {
  context: RequestContext;
  /** How long the request may go without receiving data. */
  timeoutMs: number;
  /** How long a request that ignores the abort after a timeout may still succeed. Default: 0. */
  graceMs?: number;
  /** Aborts the request. */
  signal: AbortSignal;
}

type Limits = Pick<DeadlineOptions, 'timeoutMs' | 'graceMs'>;

const openRequests = new Set<QueueEntry>();

/** The timeout of one request. Call {@link run} for each step, and in any case {@link end}. */
export class Deadline {
  readonly #options: DeadlineOptions;
  readonly #controller = new AbortController();
  readonly #unlink: () => void;
  /** The start of the current step, the end of a suspension, or the latest data. */
  #idleSince = 0;
  /** Above zero while the plugin itself makes the request wait. */
  #suspensionCount = 0;
  /** The requests to the origin that were open when it was sent, including itself. */
  #queue: readonly QueueEntry[] = [];
  /** That of the latest try. */
  #entry: QueueEntry | undefined;
  #hasTimedOut = false;
  #timer: Timer | undefined;
  #rejectStep: ((error: unknown) => void) | undefined;
  /** Returns true if the request continues in spite of a timeout. */
  #toleratesTimeout: (() => boolean) | undefined;

  constructor(options: DeadlineOptions) {
    this.#options = options;
    this.#unlink = onAbort(options.signal, () => this.abort());
  }

  /** The signal for `fetch`. */
  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  get hasTimedOut(): boolean {
    return this.#hasTimedOut;
  }

  /**
   * Runs one step of the request, such as reading a part of the body. Steps must not overlap.
   *
   * @throws {FastSyncError} with the code `fast_sync_stalled` after a timeout, or with
   *   `fast_sync_network` after an abort. Errors of `step` are passed on.
   */
  async run<T>(step: () => Promise<T>, limits: Limits = this.#options): Promise<T> {
    const { context, signal } = this.#options;
    const { timeoutMs, graceMs = 0 } = limits;
    if (signal.aborted) throw abortedError(context);
    let timeoutError: Error | undefined;
    this.#idleSince = performance.now();
    this.#watch(timeoutMs, () => {
      const reason = `no response for ${timeoutMs / 1000} s`;
      timeoutError = requestError(context, reason, { code: 'fast_sync_stalled' });
      this.#hasTimedOut = true;
      this.#controller.abort();
      if (graceMs > 0) this.#watch(timeoutMs + graceMs, () => this.abort(), graceMs);
      else this.abort();
    });
    try {
      return await new Promise((resolve, reject) => {
        this.#rejectStep = reject;
        step().then(resolve, reject);
      });
    } catch (error) {
      // The rest of the response would occupy the connection.
      if (error instanceof ResponseTooLargeError) this.#controller.abort();
      throw timeoutError ?? error;
    } finally {
      clearTimeout(this.#timer);
      this.#rejectStep = undefined;
    }
  }

  /** Waits for `task`, and does not count that time. */
  async suspendDuring<T>(task: Promise<T>): Promise<T> {
    this.#suspensionCount += 1;
    try {
      return await task;
    } finally {
      this.#suspensionCount -= 1;
      this.#idleSince = performance.now();
    }
  }

  /** Waits for `task`. If `tolerates()` returns true at a timeout, that time starts anew. */
  async tolerateTimeouts<T>(task: Promise<T>, tolerates: () => boolean): Promise<T> {
    this.#toleratesTimeout = tolerates;
    try {
      return await task;
    } finally {
      this.#toleratesTimeout = undefined;
    }
  }

  /**
   * Call this for each try, at the moment that it is sent.
   *
   * @param maxHoldMs - How long the app's `fetch` may hold back a request for attachments.
   */
  async track<T>(response: Promise<T>, isAttachment: boolean, maxHoldMs: number): Promise<T> {
    const sentAt = performance.now();
    const origin = originOf(this.#options.context.url);
    const heldUntil = isAttachment ? sentAt + maxHoldMs : sentAt;
    const entry = { origin, isAttachment, movedAt: -Infinity, heldUntil };
    this.#leaveQueue();
    this.#entry = entry;
    openRequests.add(entry);
    this.#queue = listOpenRequests(origin);
    await response;
    entry.movedAt = performance.now();
    entry.heldUntil = sentAt;
    return response;
  }

  recordData(): void {
    this.#idleSince = performance.now();
    if (this.#entry?.isAttachment) this.#entry.movedAt = performance.now();
  }

  /** Fails the current step at once, because the app's `fetch` may ignore the signal. */
  abort(): void {
    this.#rejectStep?.(abortedError(this.#options.context));
    this.#controller.abort();
  }

  end(): void {
    this.#unlink();
    this.#leaveQueue();
  }

  /** The timeout counts from this time. */
  get #lastActiveAt(): number {
    if (this.#suspensionCount > 0) return Infinity;
    return this.#queue.reduce(
      (time, { movedAt, heldUntil }) => Math.max(time, movedAt, heldUntil),
      this.#idleSince,
    );
  }

  #leaveQueue(): void {
    if (!this.#entry) return;
    this.#entry.heldUntil = Math.min(this.#entry.heldUntil, performance.now());
    openRequests.delete(this.#entry);
  }

  /** No event brings the deadline closer than `timeoutMs`, so none has to restart the timer. */
  #watch(timeoutMs: number, onTimeout: () => void, remainingMs = timeoutMs): void {
    if (timeoutMs > MAX_TIMER_MS) return;
    const check = () => {
      const leftMs = this.#lastActiveAt + timeoutMs - performance.now();
      if (leftMs > 0) this.#watch(timeoutMs, onTimeout, Math.ceil(leftMs));
      else if (this.#toleratesTimeout?.()) this.#watch(timeoutMs, onTimeout);
      else onTimeout();
    };
    this.#timer = startTimeout(check, Math.min(remainingMs, timeoutMs));
    if (this.signal.aborted) unrefTimer(this.#timer);
  }
}

/** Whether an open request to `origin` has got headers or attachments since `time`. */
export function hasQueueMovedSince(origin: string, time: number): boolean {
  return listOpenRequests(origin).some(({ movedAt }) => movedAt > time);
}

function listOpenRequests(origin: string): QueueEntry[] {
  return Array.from(openRequests).filter((entry) => entry.origin === origin);
}
