// Classifies the errors of all requests, including the engine's.
import { hasStatus, inspectError, isDenial } from '../core/errors.ts';
import { getNumber, isRecord } from '../util/guards.ts';

export type ErrorClass =
  /** There was no response. */
  | 'network'
  /** No data arrived within the idle timeout. */
  | 'timeout'
  /** The body is not JSON, is truncated, or has the wrong shape. */
  | 'invalidResponse'
  | 'serverError'
  /** A proxy got no valid response in time. A smaller request may succeed. */
  | 'gatewayError'
  /** The server asks for fewer requests. */
  | 'throttled'
  | 'tooLarge'
  /** The server or a firewall objects to the content. Other documents may succeed. */
  | 'rejected'
  /** The server lacks the endpoint, or the database. */
  | 'unsupported'
  /** Every retry would fail the same way. */
  | 'permanent'
  /** Not an HTTP failure, or a status that has no class. */
  | 'unknown';

/** Statuses that are not listed here are `permanent` (4xx) or `serverError` (5xx). */
const CLASS_BY_STATUS: Record<number, ErrorClass> = {
  400: 'rejected',
  // CouchDB's own 403 is a denial, which is classified by its name. Any other 403 comes from a
  // firewall.
  403: 'rejected',
  404: 'unsupported',
  405: 'unsupported',
  406: 'unsupported',
  408: 'throttled',
  413: 'tooLarge',
  414: 'tooLarge',
  415: 'unsupported',
  425: 'throttled',
  429: 'throttled',
  431: 'tooLarge',
  501: 'unsupported',
  502: 'gatewayError',
  503: 'throttled',
  504: 'gatewayError',
};

/** The codes of errors that no `status` describes. */
const CLASS_BY_CODE = new Map<string | undefined, ErrorClass>([
  ['fast_sync_network', 'network'],
  ['fast_sync_stalled', 'timeout'],
  ['fast_sync_bad_json', 'invalidResponse'],
  ['fast_sync_bad_shape', 'invalidResponse'],
  ['fast_sync_response_too_large', 'permanent'],
  ['fast_sync_restarts', 'permanent'],
  ['fast_sync_events_withheld', 'permanent'],
  ['fast_sync_storage_full', 'permanent'],
  ['fast_sync_database_closed', 'permanent'],
]);

const appNetworkErrors = new WeakSet<object>();

/**
 * Classifies an error of the platform or the app's `fetch` as `network` without modifying it, because
 * the app must receive it unchanged. Errors with a status, and denials, keep their class.
 */
export function markAsNetworkError(error: unknown): void {
  if (isRecord(error) && !error.status && !isDenial(error)) appNetworkErrors.add(error);
}

/** @param error - Anything that a request threw, or an unsuccessful response. */
export function classifyError(error: unknown): ErrorClass {
  if (isRecord(error) && appNetworkErrors.has(error)) return 'network';
  if (isDenial(error)) return 'permanent';
  const { code, status = 0 } = inspectError(error);
  const listedClass = CLASS_BY_CODE.get(code) ?? CLASS_BY_STATUS[status];
  if (listedClass) return listedClass;
  if (status >= 500) return 'serverError';
  return status >= 400 ? 'permanent' : 'unknown';
}

export function hasErrorClass(error: unknown, ...classes: ErrorClass[]): boolean {
  return classes.includes(classifyError(error));
}

/** Whether the request would fail again, even if it were smaller or had other documents. */
export function isPermanent(error: unknown): boolean {
  return hasErrorClass(error, 'permanent', 'unsupported');
}

export function isThrottled(error: unknown): boolean {
  return hasErrorClass(error, 'throttled');
}

export function isTimeout(error: unknown): boolean {
  return hasErrorClass(error, 'timeout');
}

export function isNetworkError(error: unknown): boolean {
  return hasErrorClass(error, 'network');
}

/**
 * Whether `fetch` or `Response.json` has failed, rather than a method that the app has replaced. The
 * names are those of the Fetch Standard, and of node-fetch. An attachment's error loses its name.
 */
export function isFetchFailure(error: unknown): boolean {
  if (!isNetworkError(error)) return false;
  return inspectError(error).code === 'fast_sync_attachment' || hasFetchErrorName(error);
}

/** Whether the app's code has thrown an error of its own, before the server has ever responded. */
export function isAppError(error: unknown): boolean {
  return hasErrorClass(error, 'unknown') && !hasFetchErrorName(error);
}

function hasFetchErrorName(error: unknown): boolean {
  return ['TypeError', 'SyntaxError', 'FetchError'].includes(inspectError(error).name ?? '');
}

/** Returns the status of the response, or `undefined` if there was no valid response. */
export function responseStatusOf(error: unknown): number | undefined {
  if (hasErrorClass(error, 'network', 'timeout', 'invalidResponse')) return undefined;
  return getNumber(error, 'status') || undefined;
}

/** Whether the server may be down: there was no valid response, or one with a 5xx status. */
export function mayBeOutage(error: unknown): boolean {
  const status = responseStatusOf(error);
  return status === undefined || status >= 500;
}

/** Whether the server is down or refuses the user, so that no single document is the cause. */
export function concernsAllRequests(error: unknown): boolean {
  return hasStatus(error, 401) || hasErrorClass(error, 'network', 'throttled', 'gatewayError');
}
