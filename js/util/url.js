// The credential-free identity of a remote database. Everything that is stored, named or reported
// uses it, never `handle.name`, which may hold a password and omits the `prefix` option.

/** @type {Record<string, string>} */
const DEFAULT_PORTS = { http: '80', https: '443' };

/**
 * Returns the URL of a database without credentials, query, fragment or trailing slash. All
 * spellings of one database give the same string. Names are resolved as in pouchdb-adapter-http
 * (`getHost`). A name that is not a URL is returned with its prefix.
 * @param {any} remote a PouchDB handle, or a name as passed to the constructor
 * @param {{ prefix?: string }} [options] the constructor's options; ignored for a handle
 * @returns {string} for example `https://example.com/couch/notes`
 */
export function remoteIdentity(remote, options) {
  const isName = typeof remote === 'string';
  const name = isName ? remote : String(remote.name);
  const prefix = (isName ? options : remote.__opts)?.prefix ?? '';
  if (!/^https?:\/\//.test(prefix)) return normalize(prefix + name);
  const server = prefix.replace(/\/$/, '');
  return normalize(`${server}/${encodeURIComponent(normalize(name))}`);
}

/** @param {string} name */
function normalize(name) {
  const url = /([a-z-]*):\/\/(.*)/s.exec(name);
  if (!url) return name;
  const [, scheme, rest] = url;
  const [location] = stripUserInfo(rest).split(/[?#]/);
  const [authority, ...segments] = location.replace(/\/+$/, '').split('/');
  const host = authority
    .toLowerCase()
    .replace(/:(\d*)$/, (suffix, port) => (port && port !== DEFAULT_PORTS[scheme] ? suffix : ''));
  const database = segments.pop();
  if (database) segments.push(normalizeEncoding(database));
  // Identities are also passed as names, where everything before a literal `@` would count as credentials.
  return [`${scheme}://${host}`, ...segments].join('/').replace(/@/g, '%40');
}

/**
 * Unlike the URL standard, PouchDB (`parseUri`) takes everything up to the first `@` for
 * credentials, including `/`, `?` and `#`, provided that it has at most one colon. An unescaped `:`
 * or `@` in a password does not work there, but is removed here as well.
 * @param {string} rest of a URL, after `://`
 */
function stripUserInfo(rest) {
  const hasUserInfo = /^[^:@]*(:[^:@]*)?@/.test(rest);
  const startsWithHost = /^[^:/@]+(:\d+)?\//.test(rest);
  if (!hasUserInfo && startsWithHost) return rest;
  return rest.replace(/^[^@]*@([^/]*@)?/, '');
}

/** @param {string} database a name, percent-encoded or not */
function normalizeEncoding(database) {
  try {
    return encodeURIComponent(decodeURIComponent(database));
  } catch {
    return database;
  }
}
