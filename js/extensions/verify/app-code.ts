// Lists the code of the app through which documents pass between a local database and a server. Any
// of it may encrypt them, or keep them private.
import { isGlobalFetchReplaced } from '../../http/replaced-fetch.ts';
import { getHttpOrigin } from '../../pouchdb-internals/builtin-code.ts';
import type { PouchInstance } from '../../pouchdb-internals/members.ts';
import {
  isBuiltinHttpMethod,
  isBuiltinMethod,
  isWrapped,
} from '../../pouchdb-internals/wrappers.ts';
import { getProperty } from '../../util/guards.ts';
import { hash } from '../../util/hash.ts';

const WRAPPABLE_METHODS = ['bulkDocs', 'bulkGet', 'changes', 'get'] as const;

/** The methods that select, read or write documents. */
const DOCUMENT_METHODS = [...WRAPPABLE_METHODS, 'getAttachment', 'revsDiff'] as const;

/**
 * Returns an entry such as `remote.bulkDocs 123` for each function: its place, and the hash of its
 * source text. These entries are stored.
 *
 * @param remote - An instance, or the options with which PouchDB will open a URL.
 */
export function findAppCode(
  local: PouchInstance,
  remote: PouchInstance | { fetch: unknown },
  { transparentFetch = false } = {},
): string[] {
  const entries = findCustomMethods('db', local);
  const isOpen = 'changes' in remote;
  if (isOpen) entries.push(...findCustomMethods('remote', remote));
  if (transparentFetch) return entries;
  const options = isOpen ? (getHttpOrigin(remote)?.options ?? remote.__opts) : remote;
  if (options?.fetch) entries.push(toEntry('fetch', [options.fetch]));
  // Node implements its own in JavaScript, so the source text would change with each release.
  if (isGlobalFetchReplaced()) entries.push(toEntry('globalThis.fetch', []));
  return entries;
}

/** Returns the part of an entry that tells a developer where the code is. */
export function placeOf(entry: string): string {
  return entry.replace(/ \d+$/, '');
}

function findCustomMethods(role: string, db: PouchInstance): string[] {
  const isBuiltin = db._remote ? isBuiltinHttpMethod : isBuiltinMethod;
  const wrapped = new Set<string>(WRAPPABLE_METHODS.filter((name) => isWrapped(db, name)));
  const names = DOCUMENT_METHODS.filter((name) => wrapped.has(name) || !isBuiltin(db, name));
  return names.map((name) => {
    const method = getProperty(db, name);
    // Versions 4 and 5 of pouchdb-wrappers keep their handlers in these two places.
    const handlers = [getProperty(method, '_handlers'), getProperty(db._handlers, name)];
    return toEntry(`${role}.${name}`, [method, ...handlers]);
  });
}

function toEntry(place: string, functions: unknown[]): string {
  return `${place} ${hash(String(functions))}`;
}
