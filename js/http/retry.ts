// Retries a request that cannot be split. The planner retries those for lists of documents.
import { hasStatus } from '../core/errors.js';
import type { Log } from '../core/log.js';
import { sleep } from '../util/async.js';
import { classifyError, isNetworkError, MAX_TRIES } from './error-classes.js';
import type { OutageDetector } from './outage-detector.js';
import { MAX_RETRY_DELAY_MS, retryDelay } from './retry-delays.js';

export interface FailedTry {
  error: unknown;
  /** The number of tries so far, including this one. */
  tries: number;
  /** When the request first failed, as a value of `performance.now()`. */
  firstFailureAt: number;
}

export interface RetryOptions {
  /** Prevents further tries. It does not abort a request in flight. */
  signal: AbortSignal;
  log: Log;
  /** That of the server which receives the request, if it is known. */
  outages?: OutageDetector | undefined;
  /** Treat a proxy's 403 as throttling. Some proxies use it to limit parallel connections. */
  competesWithUploads?: boolean;
}

/**
 * Runs `request` until it succeeds.
 *
 * @param prepareRetry - Resolves when the next try may start, or rejects to give up.
 */
export async function retry<T>(
  request: (isRetry: boolean) => Promise<T>,
  prepareRetry: (failedTry: FailedTry) => Promise<void>,
): Promise<T> {
  let firstFailureAt: number | undefined;
  for (let tries = 1; ; tries++) {
    try {
      return await request(tries > 1);
    } catch (error) {
      firstFailureAt ??= performance.now();
      await prepareRetry({ error, tries, firstFailureAt });
    }
  }
}

/**
 * Runs `request`, and retries transient failures with exponential backoff.
 *
 * @throws The error of the last try.
 */
export function withRetries<T>(
  request: (isRetry: boolean) => Promise<T>,
  options: RetryOptions,
): Promise<T> {
  const { signal, log } = options;
  return retry(request, async (failedTry) => {
    const { error, tries } = failedTry;
    const delayMs = retryDelay(error, tries);
    const hasTriesLeft = tries < maxTriesFor(failedTry, options);
    if (signal.aborted || !hasTriesLeft || delayMs > MAX_RETRY_DELAY_MS) throw error;
    log.debug(`Retrying a request in ${delayMs} ms`, error);
    await sleep(delayMs, signal);
    if (signal.aborted) throw error;
  });
}

/**
 * Whether an error may be a 429 without CORS headers, which a browser reports as a network error.
 * Unlike in an outage, some requests still get responses.
 */
export function mayBeRateLimited(
  { error, firstFailureAt }: FailedTry,
  outages: OutageDetector | undefined,
): boolean {
  return isNetworkError(error) && Boolean(outages?.hasRespondedSince(firstFailureAt));
}

function maxTriesFor(failedTry: FailedTry, options: RetryOptions): number {
  const { error } = failedTry;
  const errorClass = classifyError(error);
  const mayBeConnectionLimit =
    options.competesWithUploads && errorClass === 'rejected' && hasStatus(error, 403);
  if (mayBeConnectionLimit || mayBeRateLimited(failedTry, options.outages))
    return MAX_TRIES.throttled;
  return MAX_TRIES[errorClass];
}
