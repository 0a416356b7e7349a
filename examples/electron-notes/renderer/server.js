// Opens the remote database, and puts its errors into words for users.
import PouchDB from 'pouchdb-browser';

/** @typedef {{ url: string, name: string }} Account The URL of a database, and a user name. */

/** The hosts that may be used without HTTPS. The Content-Security-Policy has the same list. */
const LOCAL_HOSTS = ['localhost', '127.0.0.1'];

/** PouchDB has no timeout, and a browser waits for minutes. */
const CHECK_TIMEOUT_MS = 8000;

/** By HTTP status, or by the plugin's error code. */
const EXPLANATIONS = {
  401: 'The name or the password is incorrect.',
  403: 'The server does not allow this user to use the database.',
  404: 'There is no database at this URL.',
  413: 'A note or a file is too large for the server.',
  fast_sync_storage_full: 'The storage of this device is full.',
  fast_sync_database_closed: 'The notes on this device cannot be read. Restart the app.',
  fast_sync_database_silent: 'The notes on this device cannot be read. Restart the app.',
};

/** An error's own message is for developers, such as that of the JSON parser for a proxy's page. */
export const explain = ({ code, status }) =>
  EXPLANATIONS[code] ??
  EXPLANATIONS[status] ??
  'The server cannot be reached, or is not working. Try again later.';

/** Checks a database URL, and returns it in a form that is the same for each login. */
export function normalizeUrl(text) {
  const { protocol, username, password, hostname, origin, pathname } = new URL(text);
  const isLocal = protocol === 'http:' && LOCAL_HOSTS.includes(hostname);
  if (protocol !== 'https:' && !isLocal) throw new Error('The URL must start with https://.');
  if (username || password) throw new Error('The URL must not contain a name or a password.');
  if (pathname === '/') throw new Error('The URL must end with the name of the database.');
  return origin + pathname.replace(/\/$/, '');
}

/**
 * The password is sent with each request. A session cookie would be cross-site on `file://`.
 *
 * @param {Account} account
 */
export const openRemote = ({ url, name }, password, options) =>
  new PouchDB(url, { skip_setup: true, auth: { username: name, password }, ...options });

/** Rejects within seconds unless the user can read the database. */
export async function checkAccess(account, password) {
  const signal = AbortSignal.timeout(CHECK_TIMEOUT_MS);
  async function fetchOrThrow(url, options) {
    const response = await fetch(url, { ...options, signal });
    // PouchDB would lose the status of a response that is not JSON.
    if (!response.ok) throw Object.assign(new Error(url), { status: response.status });
    return response;
  }
  await openRemote(account, password, { fetch: fetchOrThrow }).allDocs({ limit: 0 });
}
