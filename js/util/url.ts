// URL helpers. They use regular expressions because React Native's `URL` is incomplete, and because
// PouchDB parses credentials differently from the URL standard.

const DEFAULT_PORTS: Record<string, string> = { http: '80', https: '443' };

/** The members of a PouchDB instance that determine its URL. */
interface NamedDatabase {
  name: string;
  __opts?: { prefix?: string };
}

/**
 * Returns the URL of a database without credentials, query, fragment or trailing slash, such as
 * `https://example.com/couch/notes`. Equivalent URLs give the same string. A name
 * that is not a URL is returned with its prefix.
 *
 * Use this for everything that is stored, logged or reported. `db.name` may contain a password, and
 * omits the `prefix` option.
 *
 * @param database - A PouchDB instance, or a name as passed to the constructor.
 * @param options - The constructor's options. Ignored if `database` is an instance.
 * @see `getHost` in pouchdb-adapter-http, which resolves names the same way.
 */
export function canonicalUrl(
  database: NamedDatabase | string,
  options?: { prefix?: string },
): string {
  const isName = typeof database === 'string';
  const name = isName ? database : String(database.name);
  const prefix = (isName ? options : database.__opts)?.prefix ?? '';
  if (!/^https?:\/\//.test(prefix)) return normalizeUrl(prefix + name);
  const serverUrl = prefix.replace(/\/$/, '');
  return normalizeUrl(`${serverUrl}/${encodeURIComponent(normalizeUrl(name))}`);
}

/** Whether PouchDB opens this name, with these options, as a remote database. */
export function isUrl(name: string, options: { prefix?: string }): boolean {
  return canonicalUrl(name, options).includes('://');
}

/**
 * Returns {@link canonicalUrl} without anything that may be part of a password. In
 * `https://anna:p@ss/word@host/db`, PouchDB takes `ss` for the host and `word@host` for a path.
 */
export function redactedUrl(database: NamedDatabase): string {
  const url = canonicalUrl(database);
  const hasLiteralAtSign = `${database.__opts?.prefix ?? ''}${database.name}`.includes('@');
  return hasLiteralAtSign ? url.replace(/:\/\/.*%40/s, '://<redacted>@') : url;
}

/** Returns the scheme, host and port of a URL that has no credentials. */
export function originOf(url: string): string {
  return /^[a-z]+:\/\/[^/]*/i.exec(url)?.[0] ?? '';
}

/**
 * Whether the user name or password in a URL contains an unescaped `:` or `@`. PouchDB then takes
 * part of the credentials for the host or path, so its request URLs must not be reported.
 */
export function hasMalformedCredentials(url: string): boolean {
  return /:\/\/([^:/@]*:(?!\d+\/)[^:@]*:[^@]*@|[^@]*@[^/]*@)/.test(url);
}

function normalizeUrl(name: string): string {
  const match = /([a-z-]*):\/\/(.*)/s.exec(name);
  if (!match) return name;
  const [, scheme = '', afterScheme = ''] = match;
  const [location = ''] = stripUserInfo(afterScheme).split(/[?#]/);
  const [authority = '', ...segments] = location.replace(/\/+$/, '').split('/');
  const host = stripDefaultPort(authority.toLowerCase(), scheme);
  const databaseName = segments.pop();
  if (databaseName) segments.push(normalizeEncoding(databaseName));
  // The result may be passed in again, and the text before a literal `@` would then be stripped.
  return [`${scheme}://${host}`, ...segments].join('/').replace(/@/g, '%40');
}

/**
 * Removes the credentials. PouchDB's `parseUri` takes everything up to the first `@` for
 * credentials, including `/`, `?` and `#`, if it contains at most one colon. Credentials with an
 * unescaped `:` or `@` do not work in PouchDB, but are removed as well.
 */
function stripUserInfo(afterScheme: string): string {
  const hasUserInfo = /^[^:@]*(:[^:@]*)?@/.test(afterScheme);
  const startsWithHost = /^[^:/@]+(:\d+)?\//.test(afterScheme);
  if (!hasUserInfo && startsWithHost) return afterScheme;
  return afterScheme.replace(/^[^@]*@([^/]*@)?/, '');
}

function stripDefaultPort(authority: string, scheme: string): string {
  return authority.replace(/:(\d*)$/, (suffix, port) =>
    port && port !== DEFAULT_PORTS[scheme] ? suffix : '',
  );
}

/** Percent-encodes a database name exactly once, whether or not it is already encoded. */
function normalizeEncoding(databaseName: string): string {
  try {
    return encodeURIComponent(decodeURIComponent(databaseName));
  } catch {
    return databaseName;
  }
}
