// Retries a request that cannot be split. For lists of documents, see adaptive-batcher.ts.
import { hasStatus } from '../errors.js';
import type { Log } from '../log.js';
import { sleep } from '../util/async.js';
import type { OutageDetector } from './outage-detector.js';
import {
  backoffDelay,
  classifyError,
  isNetworkError,
  MAX_RETRY_DELAY_MS,
  retryAfterOf,
} from './retry-policy.js';

/** Tries of a request that the server throttles. The delays between them add up to about 16 s. */
export const MAX_THROTTLED_TRIES = 7;

/** Tries after other transient errors. Few, so that an outage is reported within a second. */
const MAX_TRIES = 3;

/** Tries of a request that times out, for example while the app's `fetch` waits for a login. */
const MAX_TIMEOUT_TRIES = 2;

/** The delay after the first failure. Short, because most failures affect a single request. */
const INITIAL_DELAY_MS = 250;

export interface RetryOptions {
  /** Prevents further tries. It does not abort a request in flight. */
  signal: AbortSignal;
  log: Log;
  /** That of the server which receives the request. `undefined` for other databases. */
  outages: OutageDetector | undefined;
  /** Treat a proxy's 403 as throttling. Some proxies use it to limit parallel connections. */
  competesWithUploads?: boolean;
}

/**
 * Runs `request`, and retries transient failures with exponential backoff.
 *
 * @throws The error of the last try.
 */
export async function withRetries<T>(
  request: (isRetry: boolean) => Promise<T>,
  options: RetryOptions,
): Promise<T> {
  let firstFailureAt: number | undefined;
  for (let tries = 1; ; tries++) {
    try {
      return await request(tries > 1);
    } catch (error) {
      firstFailureAt ??= performance.now();
      const maxTries = maxTriesFor(error, firstFailureAt, options);
      const delayMs = retryDelay(error, tries);
      if (tries >= maxTries || delayMs > MAX_RETRY_DELAY_MS) throw error;
      options.log.debug(`Retrying a request in ${delayMs} ms`, error);
      await sleep(delayMs, options.signal);
      if (options.signal.aborted) throw error;
    }
  }
}

/** Returns the delay in milliseconds before the next try. `Retry-After` takes precedence. */
export function retryDelay(error: unknown, failures: number): number {
  return retryAfterOf(error) ?? backoffDelay(failures, { initialMs: INITIAL_DELAY_MS });
}

/**
 * Whether an error may be a 429 without CORS headers, which a browser reports as a network error.
 * Unlike in an outage, some requests still get responses.
 *
 * @param firstFailureAt - When the request first failed, as a value of `performance.now()`.
 */
export function mayBeRateLimited(
  error: unknown,
  firstFailureAt: number,
  outages: OutageDetector | undefined,
): boolean {
  return isNetworkError(error) && Boolean(outages?.hasRespondedSince(firstFailureAt));
}

function maxTriesFor(
  error: unknown,
  firstFailureAt: number,
  { outages, competesWithUploads }: RetryOptions,
): number {
  switch (classifyError(error)) {
    case 'throttled':
      return MAX_THROTTLED_TRIES;
    case 'rejected':
      return competesWithUploads && hasStatus(error, 403) ? MAX_THROTTLED_TRIES : 1;
    case 'timeout':
      return MAX_TIMEOUT_TRIES;
    case 'network':
      return mayBeRateLimited(error, firstFailureAt, outages) ? MAX_THROTTLED_TRIES : MAX_TRIES;
    case 'invalidResponse':
    case 'serverError':
    case 'gatewayError':
      return MAX_TRIES;
    case 'tooLarge':
    case 'unsupported':
    case 'permanent':
    case 'unknown':
      return 1;
  }
}
