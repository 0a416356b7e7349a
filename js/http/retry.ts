// The rule for a failed request that cannot be split. The planner has that for lists of documents.
//
// It is retried a few times, after growing delays or the one that the server has asked for. Once
// its failure is lasting, a replication with `retry` gives up instead, and its next attempt is the
// retry. Either way, a request that PouchDB would not send falls back to one that it would.
import { hasStatus } from '../core/errors.js';
import type { Log } from '../core/log.js';
import { Notifier } from '../util/async.js';
import { classifyError, isNetworkError, isThrottled, MAX_TRIES } from './error-classes.js';
import type { WorkKind } from './failure-clock.js';
import type { Liveness } from './liveness.js';
import { retryAfterOf } from './retry-after.js';

/** The delay after the first failure. Short, because most failures affect a single request. */
const INITIAL_RETRY_DELAY_MS = 250;

/** Each call of an app that is offline costs this many requests. PouchDB sends one. */
const MAX_OFFLINE_TRIES = 2;

/** If the server asks for a longer delay, the attempt fails. */
export const MAX_RETRY_DELAY_MS = 60_000;

export interface FailedTry {
  error: unknown;
  /** The number of tries so far, including this one. */
  tries: number;
  /** The rule allows no further try. */
  isLast: boolean;
}

export interface RetryOptions {
  kind: WorkKind;
  /** Prevents further tries. It does not abort a request in flight. */
  signal: AbortSignal;
  log: Log;
  /** That of the server which receives the request. */
  liveness: Liveness | undefined;
  /** Treat a proxy's 403 as throttling. Some proxies use it to limit parallel connections. */
  competesWithUploads?: boolean;
  /** Returns the tries that an error allows, or `undefined` for those of its class. */
  maxTriesOf?: (error: unknown) => number | undefined;
  /** Returns whether the failed try has delivered something, so that the count starts again. */
  hasProgressed?: () => boolean;
  /** Changes the next request. Returns true if it has fallen back, which earns it another try. */
  adapt?: (failedTry: FailedTry) => Promise<boolean>;
  /** Is called before the delay of each retry. */
  onFailure?: (() => void) | undefined;
  /** Is notified to end a delay. */
  retryRequested?: Notifier;
}

/**
 * Runs `request` until it succeeds, or the rule gives up.
 *
 * @throws The error of the last try, or that of `adapt`.
 */
export async function withRetries<T>(
  request: (isRetry: boolean) => Promise<T>,
  options: RetryOptions,
): Promise<T> {
  const { kind, signal, log, liveness, retryRequested = new Notifier() } = options;
  const clock = liveness?.clock;
  const work = { kind };
  let firstFailureAt: number | undefined;
  try {
    for (let tries = 1; ; tries++) {
      try {
        const result = await request(firstFailureAt !== undefined);
        clock?.recordSuccess(kind);
        return result;
      } catch (error) {
        firstFailureAt ??= performance.now();
        if (options.hasProgressed?.()) tries = 1;
        const delayMs = retryAfterOf(error) ?? retryDelay(tries);
        // After a 401, any other request would count as another failed login.
        if (signal.aborted || hasStatus(error, 401) || delayMs > MAX_RETRY_DELAY_MS) throw error;
        const leavesItToBackoff = clock?.isLasting(work) && clock.hasNextAttempt(work);
        const isLast = leavesItToBackoff || tries >= maxTriesFor(error, firstFailureAt, options);
        const hasFallenBack = await options.adapt?.({ error, tries, isLast });
        if (isLast && !hasFallenBack) throw error;
        clock?.recordFailure(work, error);
        options.onFailure?.();
        log.debug(`Retrying a request in ${delayMs} ms`, error);
        // Another request is no repetition, so only a server that throttles needs the delay.
        if (!hasFallenBack || asksForDelay(error)) await retryRequested.wait(signal, delayMs);
        if (signal.aborted) throw error;
      }
    }
  } finally {
    if (signal.aborted) clock?.abort(work);
    else clock?.end(work);
  }
}

/** Returns the delay in milliseconds after `failures` failures in a row. It doubles each time. */
export function retryDelay(failures: number): number {
  return failures < 1 ? 0 : INITIAL_RETRY_DELAY_MS * 2 ** (failures - 1);
}

function asksForDelay(error: unknown): boolean {
  return isThrottled(error) || retryAfterOf(error) !== undefined;
}

function maxTriesFor(error: unknown, firstFailureAt: number, options: RetryOptions): number {
  const errorClass = classifyError(error);
  const mayBeConnectionLimit =
    options.competesWithUploads && errorClass === 'rejected' && hasStatus(error, 403);
  // A browser reports a 429 without CORS headers as a network error. Unlike in an outage, some
  // requests still get responses.
  const mayBeRateLimit =
    isNetworkError(error) && options.liveness?.hasRespondedSince(firstFailureAt);
  if (mayBeConnectionLimit || mayBeRateLimit) return MAX_TRIES.throttled;
  const hasNeverResponded = options.liveness?.hasRespondedSince(-Infinity) === false;
  if (isNetworkError(error) && hasNeverResponded) return MAX_OFFLINE_TRIES;
  return options.maxTriesOf?.(error) ?? MAX_TRIES[errorClass];
}
