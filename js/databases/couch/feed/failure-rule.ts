// The rule for a failed request for a changes feed: retry it, fall back to PouchDB's request, halve
// that, and fail. So a feed only fails once the request that PouchDB would send has failed too,
// unless the server rejects the login or asks for a long delay.
//
// A large page or a long poll gets one try, and a page or a poll takes its place. Those two only
// differ in how many tries they get, and in whether they back off.
import { hasStatus } from '../../../core/errors.js';
import {
  isNetworkError,
  isPermanent,
  isThrottled,
  isTimeout,
  MAX_TRIES,
} from '../../../http/error-classes.js';
import { MAX_RETRY_DELAY_MS, retryDelay } from '../../../http/retry-delays.js';

/** Pages are read until a feed has caught up, and polls after that. */
export type RequestKind = 'largePage' | 'page' | 'longPoll' | 'poll';

export interface FeedFailure {
  kind: RequestKind;
  error: unknown;
  /** The number of tries so far, including this one. */
  tries: number;
  /** PouchDB would have sent the same request, or a larger one. */
  wasBuiltin: boolean;
  /** The error may be a 429 without CORS headers. */
  mayBeRateLimited: boolean;
}

/** `repeat` keeps the size of pages. `shrink` reduces it, but not below that of PouchDB. */
export type Step = 'repeat' | 'shrink' | 'fallBack' | 'halve' | 'fail';

interface Limits {
  triesBeforeFallback: number;
  /** Unless the server throttles, this only ends the tries of PouchDB's request. */
  maxTries: number;
}

/** One failure may be a closed connection, so a page is retried before it falls back. */
const PAGE_LIMITS: Limits = { triesBeforeFallback: 2, maxTries: 4 };

/** A feed that has caught up has no work to lose, and the app waits to hear of an outage. */
const POLL_LIMITS: Limits = { triesBeforeFallback: 1, maxTries: 1 };

/** A server that throttles gets more tries, because small pages mean more requests. */
const THROTTLED_LIMITS: Limits = { triesBeforeFallback: 5, maxTries: MAX_TRIES.throttled };

/**
 * Tries that end in a network error before PouchDB's page size is halved. The error may be a 429
 * without CORS headers, which smaller pages would make worse, so a delayed retry comes first.
 */
const TRIES_BEFORE_HALVING = 3;

export function chooseStep(failure: FeedFailure): Step {
  const { kind, error, tries, wasBuiltin } = failure;
  const { triesBeforeFallback, maxTries } = limitsOf(failure);
  // Any other request would be rejected too, and would count as another failed login.
  if (hasStatus(error, 401) || delayMsAfter(failure) > MAX_RETRY_DELAY_MS) return 'fail';
  // This says nothing about ordinary pages, one of which has succeeded before.
  if (kind === 'largePage') return 'repeat';
  // The poll that follows then shows with one request whether the server is down.
  if (kind === 'longPoll') return 'fallBack';
  if (isThrottled(error)) {
    if (tries >= maxTries) return 'fail';
    return tries >= triesBeforeFallback ? 'fallBack' : 'repeat';
  }
  if (!wasBuiltin) {
    // A gateway may reject a large `limit` or an unknown parameter with any status.
    const isRetryFutile = isPermanent(error) || isTimeout(error);
    return isRetryFutile || tries >= triesBeforeFallback ? 'fallBack' : 'shrink';
  }
  if (isPermanent(error) || tries >= maxTries) return 'fail';
  return isNetworkError(error) && tries < TRIES_BEFORE_HALVING ? 'repeat' : 'halve';
}

/** Returns the delay before the next try. Unless the server throttles, only pages back off. */
export function delayMsAfter({ kind, error, tries }: FeedFailure): number {
  if (isThrottled(error)) return retryDelay(error, tries);
  // The first retry is immediate.
  return kind === 'page' ? retryDelay(error, tries - 1) : 0;
}

function limitsOf({ kind, error, mayBeRateLimited }: FeedFailure): Limits {
  if (isThrottled(error)) return THROTTLED_LIMITS;
  if (kind === 'poll') return POLL_LIMITS;
  return mayBeRateLimited ? { ...PAGE_LIMITS, maxTries: THROTTLED_LIMITS.maxTries } : PAGE_LIMITS;
}
