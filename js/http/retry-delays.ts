// Computes how long to wait before a retry: with exponential backoff, or as the server has asked.
import { getNumber, getProperty, isString } from '../util/guards.js';

/** The delay after the first failure. Short, because most failures affect a single request. */
const INITIAL_RETRY_DELAY_MS = 250;

/**
 * The longest delay before a request is retried. If the server asks for more, the attempt fails and
 * the replication's own backoff takes over, so that the app is informed.
 */
export const MAX_RETRY_DELAY_MS = 60_000;

export interface BackoffOptions {
  /** The delay after the first failure. */
  initialMs: number;
  maxMs?: number;
}

/**
 * Returns the delay in milliseconds after `failures` consecutive failures. It doubles each time.
 */
export function backoffDelay(failures: number, options: BackoffOptions): number {
  const { initialMs, maxMs = MAX_RETRY_DELAY_MS } = options;
  if (failures < 1) return 0;
  return Math.min(maxMs, initialMs * 2 ** (failures - 1));
}

/** Returns the delay in milliseconds before the next try. `Retry-After` takes precedence. */
export function retryDelay(error: unknown, failures: number): number {
  return retryAfterOf(error) ?? backoffDelay(failures, { initialMs: INITIAL_RETRY_DELAY_MS });
}

/**
 * Parses a `Retry-After` header, which holds seconds or a date (RFC 9110, section 10.2.3).
 *
 * @returns The delay in milliseconds, or `undefined` unless the header names a time in the future.
 */
export function parseRetryAfter(
  value: string | undefined,
  nowEpochMs = Date.now(),
): number | undefined {
  if (!value) return undefined;
  const seconds = Number(value);
  const delayMs = Number.isNaN(seconds) ? Date.parse(value) - nowEpochMs : seconds * 1000;
  return delayMs > 0 ? delayMs : undefined;
}

/**
 * Returns the delay in milliseconds that the server asked for, if any.
 *
 * @param failure - An error or a response. PouchDB's `getAttachment` throws the response itself.
 */
export function retryAfterOf(failure: unknown): number | undefined {
  return getNumber(failure, 'retryAfterMs') ?? parseRetryAfter(readRetryAfterHeader(failure));
}

function readRetryAfterHeader(response: unknown): string | undefined {
  const headers = getProperty(response, 'headers');
  const get = getProperty(headers, 'get');
  const value: unknown = typeof get === 'function' ? get.call(headers, 'retry-after') : undefined;
  return isString(value) ? value : undefined;
}
