// The first question, and the one with which a wrong URL or password shows. It is
// asked once: CouchDB locks an account after a few refusals.
import { whyUnreachable } from 'pouchdb-fast-sync';

/**
 * @typedef {'unreachable' | 'unauthorized' | 'forbidden' | 'not_found' | 'not_couchdb'} Code
 * @typedef {{ username: string, password: string }} Auth
 * @typedef {{ living: number, deleted: number, bytes: number }} Database `bytes` is 0 where the server does not tell
 */

/**
 * @param {import('./requests.js').Requests} requests
 * @param {string} at the URL without a password
 * @param {Auth | undefined} auth of the handle
 * @returns {Promise<Database>}
 * @throws an Error whose message is one clear sentence, with `code` and `status`
 */
export async function lookAt(requests, at, auth) {
  let answer;
  try {
    answer = await requests.ask('');
  } catch (/** @type {any} */ error) {
    if (requests.signal.aborted) throw error;
    // A handle that was not set up yet looks for its database first, and throws what the server said.
    if (!(error.status >= 400)) {
      const why = await whyUnreachable(at, {
        headers: headersOf(auth),
        signal: requests.signal,
      }).catch(() => null);
      throw failure('unreachable', 0, why?.message ?? `${at} cannot be reached: ${reason(error)}.`);
    }
    answer = { status: error.status, ok: false, json: error };
  }
  const { status, ok, json } = answer;
  if (status === 401)
    throw failure(
      'unauthorized',
      status,
      `${at} ${auth ? 'does not accept this' : 'requires a'} user and password (401).`,
    );
  if (status === 403)
    throw failure('forbidden', status, `This user is not allowed to read ${at} (403).`);
  if (status === 404 && json?.error)
    throw failure('not_found', status, `There is no database at ${at} (404).`);
  if (!ok || typeof json?.db_name !== 'string') {
    throw failure(
      'not_couchdb',
      status,
      `${at} does not respond like a CouchDB database (status ${status}).`,
    );
  }
  return {
    living: json.doc_count ?? 0,
    deleted: json.doc_del_count ?? 0,
    bytes: json.sizes?.external ?? json.data_size ?? 0,
  };
}

/** @param {Code} code @param {number} status @param {string} message */
const failure = (code, status, message) => Object.assign(new Error(message), { code, status });

/** @param {Auth | undefined} auth @returns {Record<string, string>} */
function headersOf(auth) {
  if (!auth) return {};
  const bytes = new TextEncoder().encode(`${auth.username}:${auth.password}`);
  return { authorization: `Basic ${btoa(String.fromCharCode(...bytes))}` };
}

/** @type {Record<string, string>} */
const words = {
  ECONNREFUSED: 'the connection was refused',
  ENOTFOUND: 'there is no such host',
  EAI_AGAIN: 'the host name could not be looked up',
  ECONNRESET: 'the connection was closed',
  ETIMEDOUT: 'there was no answer',
  EHOSTUNREACH: 'there is no route to the host',
  EPROTO: 'it does not speak HTTPS, perhaps HTTP',
};

/** Why a request got no answer. @param {any} error */
export function reason(error) {
  const { code, message } = error.cause ?? error;
  return (
    words[code] ??
    String(message)
      .replace(/^request to .* failed, reason: /, '')
      .replace(/\.$/, '')
  );
}
