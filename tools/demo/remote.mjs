// Checks a database URL that the user supplied. Uses plain `fetch`, because PouchDB would create a
// missing database. No message contains the password.
import { CliError } from '../shared/cli-error.js';
import { describeRequestError } from '../shared/request-error.js';
import { decodeCredential } from '../shared/url.js';

const REQUEST_TIMEOUT_MS = 15_000;

/**
 * @typedef {object} RemoteInfo
 * @property {string} displayUrl - The URL without credentials.
 * @property {number} totalDocs - Including deleted documents.
 * @property {number} bytes - Uncompressed size of the data, or 0 if the server does not report it.
 * @property {string} updateSeq
 */

/**
 * @param {string} input - A database URL, optionally with credentials.
 * @returns {Promise<RemoteInfo>}
 * @throws {CliError} If the URL is invalid or the database cannot be read.
 */
export async function fetchRemoteInfo(input) {
  const { url, authorization } = parseDatabaseUrl(input);
  const response = await fetch(url, {
    headers: { accept: 'application/json', ...(authorization && { authorization }) },
    signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
  }).catch((error) => {
    throw new CliError(`${url} cannot be reached: ${describeFetchError(error)}`);
  });
  const { status } = response;
  const body = await response.json().catch(() => undefined);
  if (status === 401 || status === 403) {
    throw new CliError(
      authorization
        ? `${url} does not accept this user and password (${status}). In a URL, the characters @ / : % in a password must be percent-encoded.`
        : `${url} requires a user and a password (${status}), as in http://user:password@host/database`,
    );
  }
  if (status === 404) {
    throw new CliError(`There is no database at ${url} (404). Nothing was created.`);
  }
  if (!response.ok) {
    throw new CliError(`${url} responded with ${status}${body?.reason ? `: ${body.reason}` : ''}`);
  }
  if (!body?.db_name) throw new CliError(`${url} does not respond like a CouchDB database`);
  return {
    displayUrl: url,
    totalDocs: (body.doc_count ?? 0) + (body.doc_del_count ?? 0),
    bytes: body.sizes?.external ?? 0,
    updateSeq: String(body.update_seq),
  };
}

/**
 * Replaces the password of `url`, whether percent-encoded or not, with an ellipsis in `text`.
 *
 * @param {string} text
 * @param {string} url
 */
export function redactPassword(text, url) {
  const { password } = new URL(url);
  if (!password) return text;
  return text.replaceAll(password, '…').replaceAll(decodeCredential(password), '…');
}

/**
 * Splits a URL into one without credentials and the value of an `Authorization` header.
 *
 * @param {string} input
 * @returns {{ url: string, authorization?: string }}
 */
function parseDatabaseUrl(input) {
  if (!URL.canParse(input)) {
    // Do not echo the input: a malformed URL may contain a password anywhere.
    throw new CliError(
      'This is not a URL. Expected something like http://user:password@host:5984/database',
    );
  }
  const url = new URL(input);
  if (!/^https?:$/.test(url.protocol)) {
    throw new CliError(`The URL must begin with http or https, not ${url.protocol}`);
  }
  if (!/[^/]/.test(url.pathname)) {
    throw new CliError(
      `${url.origin} is a server. Add the name of a database, as in ${url.origin}/notes`,
    );
  }
  const { username, password } = url;
  url.username = '';
  url.password = '';
  if (!username) return { url: url.href };
  const credentials = `${decodeCredential(username)}:${decodeCredential(password)}`;
  return { url: url.href, authorization: `Basic ${Buffer.from(credentials).toString('base64')}` };
}

/** @param {any} error */
function describeFetchError(error) {
  if (error.name === 'TimeoutError') return `no response within ${REQUEST_TIMEOUT_MS / 1000} s`;
  const { code } = error.cause ?? error;
  const description = describeRequestError(error);
  return code ? `${description} (${code})` : description;
}
