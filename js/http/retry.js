// Abortable waits, and retries of requests that cannot be split.
import { isDenial, isNetworkError, LONGEST_MS, statusOf } from '../errors.js';

/** Tries of a request that the server throttles. The delays add up to about 16 s. */
export const MAX_THROTTLED_TRIES = 7;
/** Tries of a request that fails otherwise. Few, so that an outage is reported within a second. */
const MAX_TRIES = 3;
/** Tries of a request that times out, for example while the app's `fetch` waits for a login. */
const MAX_STALLED_TRIES = 2;
const FIRST_DELAY_MS = 250;
const THROTTLING_STATUSES = [408, 425, 429, 503];
/** The slowest transfer that timeouts allow for, where its progress cannot be observed. */
export const MIN_BYTES_PER_MS = 8;

/**
 * Resolves after `ms`, or as soon as `signal` aborts. Never rejects.
 * @param {number} ms
 * @param {AbortSignal} [signal]
 * @returns {Promise<void>}
 */
export function sleep(ms, signal) {
  if (signal?.aborted) return Promise.resolve();
  return new Promise((resolve) => {
    const finish = () => {
      clearTimeout(timer);
      signal?.removeEventListener('abort', finish);
      resolve();
    };
    const timer = setTimeout(finish, ms);
    signal?.addEventListener('abort', finish);
  });
}

/**
 * Parses `Retry-After`, which holds seconds or a date (RFC 9110, section 10.2.3).
 * @param {{ get?: (name: string) => string | null } | undefined} headers
 * @returns {number | undefined} milliseconds, or undefined unless the header names a time in the future
 */
export function parseRetryAfter(headers) {
  const value = headers?.get?.('retry-after');
  if (!value) return undefined;
  const seconds = Number(value);
  const delayMs = Number.isNaN(seconds) ? Date.parse(value) - Date.now() : seconds * 1000;
  return delayMs > 0 ? delayMs : undefined;
}

/** @typedef {{ competesWithUploads?: boolean }} RetryOptions if so, a proxy's 403 is taken for a connection limit */

/**
 * Runs `request`, and retries transient failures with exponential backoff.
 * @template T
 * @param {(isRetry: boolean) => Promise<T>} request
 * @param {AbortSignal} signal prevents further retries; does not abort a request in flight
 * @param {RetryOptions} [options]
 * @returns {Promise<T>}
 * @throws the last error
 */
export async function withRetries(request, signal, options = {}) {
  for (let tries = 1; ; tries++) {
    try {
      return await request(tries > 1);
    } catch (/** @type {any} */ error) {
      const delayMs = retryDelay(error, tries);
      if (tries >= maxTriesFor(error, options) || delayMs > LONGEST_MS) throw error;
      await sleep(delayMs, signal);
      if (signal.aborted) throw error;
    }
  }
}

/** @param {any} error @param {number} tries so far @returns {number} milliseconds until the next try */
export function retryDelay(error, tries) {
  return error.retryAfter ?? FIRST_DELAY_MS * 2 ** (tries - 1);
}

/** Whether the server asks for fewer requests. @param {any} error */
export function isThrottled(error) {
  return THROTTLING_STATUSES.includes(statusOf(error));
}

/** @param {any} error @param {RetryOptions} options */
function maxTriesFor(error, { competesWithUploads }) {
  const status = statusOf(error);
  if (isThrottled(error) || (competesWithUploads && status === 403 && !isDenial(error)))
    return MAX_THROTTLED_TRIES;
  if (error.code === 'fast_sync_stalled') return MAX_STALLED_TRIES;
  const isTransient = status >= 500 || isNetworkError(error) || error.code === 'fast_sync_bad_json';
  return isTransient ? MAX_TRIES : 1;
}
