// Validates the database URL that the user entered, and checks that the page can read the database.
// Uses plain `fetch`, because PouchDB would create a missing database.
import { whyUnreachable } from '../js/http/why-unreachable.ts';
import { decodeCredential } from '../tools/shared/url.js';

export const REQUEST_TIMEOUT_MS = 15_000;

/** @typedef {{ username: string, password: string }} Auth */

/** A problem that the user can fix. Its message is shown below the form. */
export class FormError extends Error {
  /**
   * @param {string} message
   * @param {string} [fieldId] - The ID of the input to highlight.
   */
  constructor(message, fieldId = 'url') {
    super(message);
    this.fieldId = fieldId;
  }
}

/**
 * Splits a database URL into one without credentials, and the credentials.
 *
 * @param {string} input
 * @returns {{ url: string, auth?: Auth }}
 * @throws {FormError} If the input is not the URL of a database.
 */
export function parseDatabaseUrl(input) {
  let url;
  try {
    url = new URL(input);
  } catch {
    // Do not echo the input: a malformed URL may contain a password anywhere.
    throw new FormError('This is not a URL. Expected something like https://host:6984/database.');
  }
  if (!/^https?:$/.test(url.protocol)) {
    throw new FormError(`The URL must begin with http or https, not ${url.protocol}`);
  }
  if (!/[^/]/.test(url.pathname)) {
    throw new FormError(
      `${url.origin} is a server. Add the name of a database, as in ${url.origin}/notes.`,
    );
  }
  const username = decodeCredential(url.username);
  const password = decodeCredential(url.password);
  return { url: url.origin + url.pathname, ...(username && { auth: { username, password } }) };
}

/**
 * @param {string} url
 * @param {Auth | undefined} auth
 * @param {AbortSignal} signal
 * @returns {Promise<{ totalDocs: number, updateSeq: string }>} `totalDocs` includes deleted
 *   documents.
 * @throws {FormError} If the page cannot read the database.
 */
export async function fetchDatabaseInfo(url, auth, signal) {
  const response = await requestInfo(url, auth, signal);
  const { status } = response;
  const body = await response.json().catch(() => undefined);
  if (status === 401 || status === 403) {
    if (!auth)
      throw new FormError(`The server requires a user and a password (${status}).`, 'user');
    throw new FormError(
      `The server does not accept “${auth.username}” and this password (${status}), or this user is not allowed to read the database.`,
      'password',
    );
  }
  if (status === 404) {
    throw new FormError(`There is no database at ${url} (404). Nothing was created.`);
  }
  if (!response.ok) {
    const reason = body?.reason ? `: ${body.reason}` : '';
    throw new FormError(`The server responded with ${status}${reason}.`);
  }
  if (!body?.db_name) {
    throw new FormError(
      `${url} responds, but not like a CouchDB database. Check that the URL ends with the name of the database.`,
    );
  }
  return {
    totalDocs: (body.doc_count ?? 0) + (body.doc_del_count ?? 0),
    updateSeq: String(body.update_seq),
  };
}

/**
 * Sends the request twice. The first one omits cookies, so that a 401 cannot open the browser's
 * login dialog. The second one includes them, as PouchDB does, to check that the server's CORS
 * settings allow that.
 *
 * @param {string} url
 * @param {Auth | undefined} auth
 * @param {AbortSignal} signal
 */
async function requestInfo(url, auth, signal) {
  const timeout = AbortSignal.timeout(REQUEST_TIMEOUT_MS);
  const headers = createHeaders(auth);
  /** @type {RequestInit} */
  const init = { headers, signal: AbortSignal.any([timeout, signal]), cache: 'no-store' };
  try {
    const response = await fetch(url, { ...init, credentials: 'omit' });
    return response.ok ? await fetch(url, { ...init, credentials: 'include' }) : response;
  } catch (error) {
    if (signal.aborted) throw error;
    if (timeout.aborted) {
      throw new FormError(`${url} did not respond within ${REQUEST_TIMEOUT_MS / 1000} s.`);
    }
    const cause = await whyUnreachable(url, { headers, signal });
    throw new FormError(
      cause?.message ?? `The connection to ${new URL(url).origin} was interrupted. Try again.`,
    );
  }
}

/**
 * Returns the headers that PouchDB sends. The server's CORS settings have to allow all of them.
 *
 * @param {Auth | undefined} auth
 * @returns {Record<string, string>}
 */
export function createHeaders(auth) {
  const headers = { accept: 'application/json', 'content-type': 'application/json' };
  if (!auth) return headers;
  const bytes = new TextEncoder().encode(`${auth.username}:${auth.password}`);
  const authorization = `Basic ${btoa(String.fromCharCode(...bytes))}`;
  return { ...headers, authorization };
}
