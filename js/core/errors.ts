// The plugin's error class, and the functions that create and inspect errors.
import type { ErrorCode } from '../public-types.ts';
import { getNumber, getString, isRecord, isString } from '../util/guards.ts';
import { canonicalUrl } from '../util/url.ts';

/** CouchDB's reason for a failed login (couch_httpd_auth). Only this 401 counts toward a lockout. */
const WRONG_PASSWORD_REASON = 'Name or password is incorrect.';

interface ErrorDetails {
  code: ErrorCode;
  status?: number;
  serverError?: string;
  name?: string;
  url?: string;
  id?: string;
  retryAfterMs?: number;
  cause?: unknown;
}

/**
 * An error of the plugin, with which a replication rejects, or which it emits. All other errors
 * come from PouchDB or from the app's own `fetch`. It never contains credentials.
 *
 * @example
 * ```ts
 * import type { FastSyncError } from 'pouchdb-fast-sync';
 *
 * // The class is only exported as a type, so check the `code` instead of using `instanceof`.
 * await db.replicate.from(url).catch((error: Partial<FastSyncError>) => {
 *   if (error.code !== 'fast_sync_row') throw error;
 *   console.error(`The server cannot read ${error.id}`);
 * });
 * ```
 */
export class FastSyncError extends Error {
  /**
   * The server's or the browser's name for the error, such as `unauthorized` or `not_found`.
   * Otherwise `Error`, as in PouchDB.
   */
  override readonly name: string;
  /** A stable identifier. docs/troubleshooting.md explains each code. */
  readonly code: ErrorCode;
  /** The HTTP status of an error response. As in PouchDB, there is none without a response. */
  readonly status: number | undefined;
  /** The same text as `message`. */
  readonly reason: string;
  /** The `error` field of the server's response, such as `not_found`. Otherwise `true`. */
  readonly error: string | true;
  /** The URL of the database or of the request. Errors of a local database have none. */
  readonly url: string | undefined;
  /** The ID of the document that could not be read or written, if the error concerns one. */
  readonly id: string | undefined;
  /** The delay that the server asked for with `Retry-After`, in milliseconds. */
  readonly retryAfterMs: number | undefined;

  /** @hidden */
  constructor(message: string, details: ErrorDetails) {
    super(message, details.cause ? { cause: details.cause } : undefined);
    this.name = details.name ?? 'Error';
    this.code = details.code;
    this.status = details.status;
    this.reason = message;
    this.error = details.serverError ?? true;
    this.url = details.url;
    this.id = details.id;
    this.retryAfterMs = details.retryAfterMs;
  }
}

/** The local database no longer exists. This ends a replication even if `retry` is set. */
export class DatabaseDeletedError extends FastSyncError {
  constructor() {
    super('The local database was deleted', { code: 'fast_sync_database_closed' });
  }
}

/**
 * A wrapper of `db.changes()` has not emitted all rows of its result, so it is unknown which ones
 * may be transferred. A replication continues with the built-in replicator, and `verify()` rejects.
 */
export class WithheldEventsError extends FastSyncError {
  constructor() {
    const message = 'A wrapper of db.changes() withholds or delays `change` events';
    super(message, { code: 'fast_sync_events_withheld' });
  }
}

/** A multipart response is malformed. The planner then requests its attachments in another way. */
export class InvalidPartError extends Error {}

/** Describes a request for error messages. */
export interface RequestContext {
  /** What the request is for, such as `Fetching documents`. */
  operation: string;
  /** The URL of the database or request. Credentials and the query are removed from it. */
  url: string;
}

/** Creates an error whose message has the form `<operation> at <url> (status <n>): <reason>`. */
export function requestError(
  context: RequestContext,
  reason: string,
  details: Pick<ErrorDetails, 'code' | 'status' | 'retryAfterMs'>,
): FastSyncError {
  const url = canonicalUrl(context.url);
  const statusText = details.status ? ` (status ${details.status})` : '';
  const message = `${context.operation} at ${url}${statusText}: ${reason}`;
  return new FastSyncError(message, { ...details, url });
}

/**
 * Creates the error for an unsuccessful response. A JSON body provides the name and the message, as
 * in `generateErrorFromResponse` of pouchdb-errors.
 *
 * Any other body gets the generic name. A proxy's 401 or 403 is therefore not mistaken for a
 * denial, and does not end a replication that has `retry` set.
 *
 * @param body - The parsed response body, or `undefined` if it is not JSON.
 */
export function statusError(
  context: RequestContext,
  body: unknown,
  details: Pick<ErrorDetails, 'status' | 'retryAfterMs'>,
): FastSyncError {
  const code = 'fast_sync_status';
  if (!isRecord(body)) {
    return requestError(context, 'the response is not from CouchDB', { ...details, code });
  }
  const { error: serverError, name = serverError ?? 'unknown' } = inspectError(body);
  const reason = body.message ?? body.reason ?? name;
  const message = isString(reason) ? reason : JSON.stringify(reason);
  const url = canonicalUrl(context.url);
  return new FastSyncError(message, { ...details, code, name, serverError, url });
}

/** Creates the error for a request that got no response. It has the message that `fetch` threw. */
export function networkError(context: RequestContext, cause: unknown): FastSyncError {
  const url = canonicalUrl(context.url);
  return new FastSyncError(messageOf(cause), { code: 'fast_sync_network', url, cause });
}

/** Creates the error for a request whose signal aborted. It is retried like a network error. */
export function abortedError(context: RequestContext): FastSyncError {
  return networkError(context, new Error('the request was aborted'));
}

/** Creates the error for a JSON response that does not have the expected shape. */
export function badShapeError(context: RequestContext, reason: string): FastSyncError {
  return requestError(context, reason, { code: 'fast_sync_bad_shape' });
}

/** One revision could not be read. It is no denial, because it must not end a retrying replication. */
class RevisionError extends FastSyncError {}

/**
 * Creates the error for one revision. PouchDB passes on what `fetch` throws, and the server's error
 * for a request for documents, so those keep their message. Any other message names the revision.
 */
export function revisionError(
  { id, rev }: { id: string; rev: string },
  cause: unknown,
  code?: ErrorCode,
): Error {
  const { name, status, url } = inspectError(cause);
  const causeCode = cause instanceof FastSyncError ? cause.code : undefined;
  const details = { code: code ?? causeCode ?? 'fast_sync_row', status, url, id };
  if (details.code === 'fast_sync_status') {
    return new RevisionError(messageOf(cause), { ...details, name });
  }
  const isPlatformError = cause instanceof Error && !causeCode && !status;
  const keepsMessage = isPlatformError || causeCode === 'fast_sync_network';
  const message = keepsMessage ? messageOf(cause) : `${id} at ${rev}: ${summarizeError(cause)}`;
  return new RevisionError(message, details);
}

/**
 * Rewrites in place an error whose URL has parts of a password that PouchDB has misparsed.
 *
 * @param url - From `redactedUrl`.
 */
export function hideMisparsedUrl(error: object, url: string): void {
  const message = `A request to ${url} failed. Percent-encode ":" and "@" in the user name and password`;
  Object.assign(error, { message, reason: message, stack: message, url, cause: undefined });
}

/** The properties that errors of this plugin, PouchDB, CouchDB and the platform may have. */
export interface ErrorFields {
  name: string | undefined;
  message: string | undefined;
  reason: string | undefined;
  /** CouchDB's name for the error. */
  error: string | undefined;
  code: string | undefined;
  status: number | undefined;
  url: string | undefined;
}

/**
 * Reads the common properties of a caught value. PouchDB also throws plain objects and `Response`s,
 * and CouchDB reports errors as rows of a response, so `instanceof Error` cannot be relied on.
 */
export function inspectError(error: unknown): ErrorFields {
  return {
    name: getString(error, 'name'),
    message: getString(error, 'message'),
    reason: getString(error, 'reason'),
    error: getString(error, 'error'),
    code: getString(error, 'code'),
    status: getNumber(error, 'status'),
    url: getString(error, 'url'),
  };
}

/** Throws an error that was stored earlier, if there is one. */
export function throwIfSet(error: unknown): void {
  const isSet = Boolean(error);
  if (isSet) throw error;
}

export function hasStatus(error: unknown, status: number): boolean {
  return getNumber(error, 'status') === status;
}

/** Whether the error has one of the plugin's codes. */
export function hasPluginCode(error: unknown): boolean {
  return getString(error, 'code')?.startsWith('fast_sync_') ?? false;
}

/** Whether the local database is full, closed or does not respond. */
export function isStorageError(error: unknown): boolean {
  return /^fast_sync_(storage|database)_/.test(getString(error, 'code') ?? '');
}

export function messageOf(error: unknown): string {
  return getString(error, 'message') ?? String(error);
}

/**
 * Summarizes an error, an error row or a response for use in another message. It includes CouchDB's
 * `error` because `reason` alone can be meaningless: for `document_too_large`, it is the document
 * ID.
 */
function summarizeError(error: unknown): string {
  const fields = inspectError(error);
  const parts = [fields.error, fields.reason ?? fields.message].filter(Boolean);
  if (parts.length > 0) return parts.join(': ');
  return fields.status ? `status ${fields.status}` : String(error);
}

/**
 * Whether the source reports that it no longer has a revision. The status is not enough, because a
 * gateway may also return 404 while it cannot reach its server.
 *
 * @param error - An error row of CouchDB, which has no status, or an error thrown by PouchDB.
 */
export function isMissingRevision(error: unknown): boolean {
  const fields = inspectError(error);
  const isNotFound = fields.error === 'not_found' || fields.name === 'not_found';
  const reason = fields.reason ?? fields.message;
  const hasMatchingReason = reason === 'missing' || reason === 'deleted';
  return (fields.status ?? 404) === 404 && isNotFound && hasMatchingReason;
}

/**
 * Whether the database denied access. Like PouchDB's replicator, this checks only the name, and
 * ignores its case because Couchbase Sync Gateway capitalizes it.
 */
export function isDenial(error: unknown): boolean {
  if (error instanceof RevisionError) return false;
  return /^(unauthorized|forbidden)$/i.test(getString(error, 'name') ?? '');
}

/** Whether the database rejected the credentials. Do not retry: CouchDB may lock the account. */
export function isLoginFailure(error: unknown): boolean {
  return hasStatus(error, 401) && isDenial(error);
}

/** Whether failed logins have locked the account (`couch_auth_lockout` in CouchDB 3.4 and later). */
export function isLockout(error: unknown): boolean {
  return hasStatus(error, 403) && /\blocked\b/.test(getString(error, 'reason') ?? '');
}

/** Whether CouchDB has rejected the password. Any other 401 may come from a gateway. */
export function isWrongPassword(error: unknown): boolean {
  return getString(error, 'reason') === WRONG_PASSWORD_REASON;
}
