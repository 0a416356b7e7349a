// Reads the delay that a server asks for.
import { getNumber, getProperty, isString } from '../util/guards.ts';

/** If the server asks for a longer delay, the attempt fails. It equals the planner's limit. */
export const MAX_RETRY_DELAY_MS = 60_000;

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
