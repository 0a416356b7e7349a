// Fetches the database's info. This is the first request of a diagnosis, so it is the one that
// detects a wrong URL or password. A 401 is not retried, because CouchDB locks an account after a
// few failed logins.
import { whyUnreachable } from 'pouchdb-fast-sync';
import { describeRequestError } from '../../shared/request-error.js';
import { createDiagnosisError } from './errors.js';

/** @typedef {import('./timing-client.js').TimingClient} TimingClient */
/** @typedef {{ username: string, password: string }} Auth */

/**
 * @typedef {object} DatabaseInfo
 * @property {number} docCount - Documents that are not deleted.
 * @property {number} deletedCount
 * @property {number} bytes - Uncompressed size of the data, or 0 if the server does not report it.
 * @property {number} replicas - Copies of each shard, or 1 if the server does not report it.
 */

/** Only its reason tells the lockout of CouchDB 3.4 and later from another 403 (couch_httpd_auth). */
const LOCKOUT_REASON_PATTERN = /^Account is temporarily locked/;

/**
 * @param {TimingClient} client
 * @param {string} url - The database's URL without credentials.
 * @param {Auth | undefined} auth - The credentials that `client` sends.
 * @returns {Promise<DatabaseInfo>}
 * @throws {import('../index.js').DiagnosisError} If the database cannot be read.
 */
export async function fetchDatabaseInfo(client, url, auth) {
  const { status, ok, json } = await requestInfo(client, url, auth);
  if (status === 401) {
    const problem = auth
      ? 'does not accept this user and password'
      : 'requires a user and password';
    throw createDiagnosisError('unauthorized', status, `${url} ${problem} (401).`);
  }
  if (status === 403 && LOCKOUT_REASON_PATTERN.test(json?.reason)) {
    const message = `${url} has locked this account after too many failed logins (403). By default, that lasts up to five minutes. Stop any app that still sends an old password, and try again then.`;
    throw createDiagnosisError('locked', status, message);
  }
  if (status === 403) {
    const message = `This user is not allowed to read ${url} (403).`;
    throw createDiagnosisError('forbidden', status, message);
  }
  if (status === 404 && json?.error) {
    throw createDiagnosisError('not_found', status, `There is no database at ${url} (404).`);
  }
  if (!ok || typeof json?.db_name !== 'string') {
    const message = `${url} does not respond like a CouchDB database (status ${status}).`;
    throw createDiagnosisError('not_couchdb', status, message);
  }
  return {
    docCount: json.doc_count ?? 0,
    deletedCount: json.doc_del_count ?? 0,
    bytes: json.sizes?.external ?? json.data_size ?? 0,
    replicas: json.cluster?.n ?? 1,
  };
}

/**
 * @param {TimingClient} client
 * @param {string} url
 * @param {Auth | undefined} auth
 * @returns {Promise<{ status: number, ok: boolean, json: any }>}
 */
async function requestInfo(client, url, auth) {
  try {
    return await client.request('');
  } catch (error) {
    if (client.signal.aborted) throw error;
    // Without `skip_setup`, PouchDB first checks that the database exists, and throws the server's
    // error response.
    if (error.status >= 400) return { status: error.status, ok: false, json: error };

    const options = { headers: getAuthHeaders(auth), signal: client.signal };
    const cause = await whyUnreachable(url, options).catch(() => null);
    const message = cause?.message ?? `${url} cannot be reached: ${describeRequestError(error)}.`;
    throw createDiagnosisError('unreachable', 0, message);
  }
}

/**
 * @param {Auth | undefined} auth
 * @returns {Record<string, string>}
 */
function getAuthHeaders(auth) {
  if (!auth) return {};
  const bytes = new TextEncoder().encode(`${auth.username}:${auth.password}`);
  return { authorization: `Basic ${btoa(String.fromCharCode(...bytes))}` };
}
