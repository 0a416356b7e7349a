// A database that a person names: is it there, may this page read it, and in which words is a mistake told?
//
// Decides the words. Only reads, by plain requests: a handle of PouchDB would create a database that is missing.
import { whyUnreachable } from '../js/http/why-unreachable.js';

/** How long a server may take to say something, in ms. */
const PATIENCE = 15_000;

/** What a person can put right, in words for that person. */
export class Mistake extends Error {
  /** @param {string} message @param {string} [field] the input to look at */
  constructor(message, field = 'url') {
    super(message);
    this.field = field;
  }
}

/** @typedef {{username: string, password: string}} Auth */
/** @typedef {{url: string, auth?: Auth, docs: number, updateSeq: string}} Database */

/**
 * The parts of what was typed. A login in the URL is taken out of it.
 * @param {string} text
 * @returns {{url: string, auth?: Auth}}
 */
export function parse(text) {
  let url;
  try {
    url = new URL(text);
  } catch {
    // Not repeated: what cannot be parsed may hold a password anywhere.
    throw new Mistake('This is not a URL. It looks like https://host:6984/database.');
  }
  if (!/^https?:$/.test(url.protocol))
    throw new Mistake(`The URL must begin with http or https, not ${url.protocol}`);
  const [username, password] = [decode(url.username), decode(url.password)];
  url.username = url.password = url.hash = url.search = '';
  if (!/[^/]/.test(url.pathname))
    throw new Mistake(
      `${url.origin} is a server. Add the name of a database, as in ${url.origin}/notes.`,
    );
  return { url: url.href, ...(username && { auth: { username, password } }) };
}

/** @param {string} url @param {Auth} [auth] @param {AbortSignal} [signal] @returns {Promise<Database>} */
export async function lookAt(url, auth, signal) {
  const response = await ask(url, auth, signal);
  const body = await response.json().catch(() => undefined);
  const { status } = response;
  if (status === 401 || status === 403) {
    throw new Mistake(
      auth
        ? `The server does not accept “${auth.username}” and this password (${status}), or this user is not allowed to read the database.`
        : `The server requires a user and a password (${status}).`,
      auth ? 'password' : 'user',
    );
  }
  if (status === 404)
    throw new Mistake(`There is no database at ${url} (404). Nothing was created.`);
  if (!response.ok)
    throw new Mistake(
      `The server responded with ${status}${body?.reason ? `: ${body.reason}` : ''}.`,
    );
  if (!body?.db_name)
    throw new Mistake(
      `${url} responds, but not like a CouchDB database. Is the name of the database the last part of the URL?`,
    );
  return {
    url,
    auth,
    docs: (body.doc_count ?? 0) + (body.doc_del_count ?? 0),
    updateSeq: String(body.update_seq),
  };
}

/**
 * As PouchDB asks later: with cookies, which the server's CORS settings have to allow. But first without, because a server
 * that wants a login could make the browser open its own dialog.
 * @param {string} url @param {Auth} [auth] @param {AbortSignal} [cancelled]
 */
async function ask(url, auth, cancelled) {
  const patience = AbortSignal.timeout(PATIENCE);
  const signal = cancelled ? AbortSignal.any([patience, cancelled]) : patience;
  const headers = headersOf(auth);
  try {
    const response = await fetch(url, { headers, signal, credentials: 'omit', cache: 'no-store' });
    return response.ok
      ? await fetch(url, { headers, signal, credentials: 'include', cache: 'no-store' })
      : response;
  } catch (error) {
    if (cancelled?.aborted) throw error;
    if (patience.aborted) throw new Mistake(`${url} did not respond within ${PATIENCE / 1000} s.`);
    const why = await whyUnreachable(url, { headers, signal: cancelled });
    throw new Mistake(
      why?.message ?? `The connection to ${new URL(url).origin} was interrupted. Try again.`,
    );
  }
}

/** @param {Auth} [auth] @returns {Record<string, string>} */
function headersOf(auth) {
  return {
    accept: 'application/json',
    ...(auth && { authorization: `Basic ${base64(`${auth.username}:${auth.password}`)}` }),
  };
}

/** @param {string} text */
function base64(text) {
  return btoa(String.fromCharCode(...new TextEncoder().encode(text)));
}

/** A stray % in a password is no reason to fail. @param {string} part */
function decode(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}
