// What the engine's failures look like to the user: errors with a stable `code`,
// the HTTP status and the URL, and never a password.
import { remoteIdentity } from './util/url.js';

/** @typedef {import('./index.d.ts').FastSyncError} PublicError */

/** @implements {PublicError} */
export class FastSyncError extends Error {
  /**
   * @param {string} message
   * @param {object} details
   * @param {string} details.code
   * @param {number} [details.status] HTTP status; 500 if absent or 0
   * @param {string} [details.serverError] the `error` field of the server's response
   * @param {string} [details.name]
   * @param {string} [details.url] without credentials
   * @param {any} [details.cause]
   */
  constructor(message, { code, status, serverError, name, url, cause }) {
    super(message, cause && { cause });
    this.name = name ?? serverError ?? 'fast_sync_error';
    this.code = /** @type {PublicError['code']} */ (code);
    this.status = status || 500;
    this.reason = message;
    this.url = url;
    /** @type {string | true} */
    this.error = serverError ?? true;
  }
}

/** The local database no longer exists. Ends a replication even with `retry`. */
export class DatabaseDeletedError extends FastSyncError {
  constructor() {
    super('The local database was deleted', { code: 'fast_sync_database_closed' });
  }
}

/**
 * @typedef {object} Failure as the engine rejects
 * @property {string} code
 * @property {string} kind
 * @property {number} status 0 where there was no answer
 * @property {string} reason
 * @property {any} [cause]
 */

/** @param {any} thrown */
export function isFailure(thrown) {
  return (
    typeof thrown?.code === 'string' &&
    thrown.code.startsWith('fast_sync_') &&
    !(thrown instanceof Error)
  );
}

/**
 * What a server said is told in its own words, as by PouchDB (pouchdb-errors,
 * `generateErrorFromResponse`). Everything else names what was being done and where.
 * @param {Failure} failure
 * @param {string} doing what was being done
 * @param {string} url
 */
export function toError({ code, kind, status, reason, cause }, doing, url) {
  const at = remoteIdentity(url);
  const own = kind === 'status' ? /^(\w+): (.*)$/s.exec(reason) : null;
  const message = own
    ? own[2]
    : `${doing} at ${at}${status ? ` (status ${status})` : ''}: ${reason}`;
  // A 401 or 403 in other words than a database's may be a proxy's, and pass: it does not end what tries again.
  return new FastSyncError(message, { code, status, serverError: own?.[1], url: at, cause });
}

/**
 * Why a document failed, for a message. CouchDB's `reason` alone may say nothing: that of
 * `document_too_large` is the document's id.
 * @param {any} failure an error, an error row, or an unsuccessful response
 */
export function reasonOf(failure) {
  const parts = [failure.error, failure.reason ?? failure.message].filter(
    (part) => part && typeof part === 'string',
  );
  if (parts.length > 0) return parts.join(': ');
  return failure.status ? `status ${failure.status}` : String(failure);
}

/** An answer of another shape than asked for. @param {string} reason */
export function badShape(reason) {
  return { code: 'fast_sync_bad_shape', kind: 'bad_shape', status: 0, reason };
}

/** A database says that less was reached than before. The replication reads the checkpoints again. */
export class WentBack extends Error {}

/** There was no answer. @param {any} error what `fetch` threw */
export function noAnswer(error) {
  return {
    code: 'fast_sync_network',
    kind: 'network',
    status: 0,
    reason: String(error?.message ?? error),
    cause: error,
  };
}

/** @type {WeakSet<object>} */
const appNetworkErrors = new WeakSet();

/**
 * Has an error of the app's `fetch` retried like a network error. The app still receives it unchanged.
 * @param {any} error ignored if it has an HTTP status, or is a denial
 */
export function markAsNetworkError(error) {
  if (error && typeof error === 'object' && !error.status && !isDenial(error))
    appNetworkErrors.add(error);
}

/** Whether a request ended without a response, other than by a timeout. @param {any} error */
export function isNetworkError(error) {
  return error.code === 'fast_sync_network' || appNetworkErrors.has(error);
}

/** The failure of a request whose signal aborted. */
export function abortFailure() {
  return noAnswer(new Error('the request was aborted'));
}

/**
 * What a server answered with; 0 where it did not, or not in JSON. Our errors have a status in
 * any case, since PouchDB's have one.
 * @param {any} error
 */
export function statusOf({ code, status = 0 }) {
  return /^fast_sync_(network|stalled|bad_json|bad_shape)$/.test(code) ? 0 : status;
}

/** Whether a request got no usable response, or a server error. @param {any} error */
export function mayBeOutage(error) {
  const status = statusOf(error);
  return status === 0 || status >= 500;
}

/**
 * Whether a source says of a revision that it does not have it any more. A gateway answers
 * 404 too, in other words or in none, while it cannot reach its server.
 * @param {any} error as CouchDB writes it in an answer, or as PouchDB throws it
 */
export function tellsGone({ error, name, reason, message, status = 404 }) {
  return (
    status === 404 &&
    [error, name].includes('not_found') &&
    /^(missing|deleted)$/.test(reason ?? message)
  );
}

/**
 * Whether somebody may not write a document, as PouchDB's replicator tells it: by the name
 * alone. Couchbase Sync Gateway writes it with a capital.
 * @param {any} error
 */
export function isDenial(error) {
  return /^(unauthorized|forbidden)$/i.test(error?.name ?? '');
}

/** Whether the database rejected the credentials. No other request may follow: CouchDB locks accounts. @param {any} error */
export function isLoginFailure(error) {
  return error.status === 401 && isDenial(error);
}

/** A server that asks for a longer pause (ms) is left to the replication's own. */
export const LONGEST_MS = 60_000;

/**
 * A repeat would be answered the same, whatever it is for: log in, there is no such database. A
 * 403 in other words than the database's comes from something on the way that dislikes what it
 * read.
 * @param {any} error
 */
export function isFinal(error) {
  const { status = 0, code } = error;
  if (
    isDenial(error) ||
    status === 501 ||
    code === 'fast_sync_storage_full' ||
    code === 'fast_sync_database_closed'
  )
    return true;
  return (
    status >= 400 && status < 500 && ![400, 403, 408, 413, 414, 425, 429, 431].includes(status)
  );
}

/**
 * What a database of this process threw. A full device, and a database that the browser closed,
 * have codes: an app can do something about them.
 * @param {any} error
 */
export function localError(error) {
  if (error?.code?.startsWith?.('fast_sync_')) return error;
  const words = [error?.name, error?.reason, error?.message].join(' ');
  if (/quota|disk is full|ENOSPC/i.test(words))
    return coded(error, 'fast_sync_storage_full', 'This device has no room left for the database');
  // Where PouchDB could not open the database, it calls `transaction` of null.
  const isUnopened = error?.name === 'TypeError' && words.includes('transaction');
  if (
    isUnopened ||
    /InvalidStateError|connection (is closing|was closed)|database is not open|version change transaction|deleted while open/i.test(
      words,
    )
  ) {
    return coded(
      error,
      'fast_sync_database_closed',
      'The browser closed the local database. If the next sync fails too, reload the page',
    );
  }
  return error;
}

/** @param {any} error @param {string} code @param {string} text */
function coded(error, code, text) {
  const words = error.reason ?? error.message;
  const message = words ? `${text}: ${words}` : text;
  return new FastSyncError(message, { code, name: error.name, status: error.status, cause: error });
}

export function unanswered() {
  return new FastSyncError('The local database did not respond, although it is not busy', {
    code: 'fast_sync_database_silent',
  });
}

/** React Native's URL has no `origin`. @param {string} url without a password */
export function originOf(url) {
  return /^[a-z]+:\/\/[^/]*/i.exec(url)?.[0] ?? '';
}
