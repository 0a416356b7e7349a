// Supports plugins that wrap a database's methods with pouchdb-wrappers, such as transform-pouch
// and crypto-pouch. Each of their handlers receives the method below it, so the same handlers can
// be applied around this plugin's implementation of a method. Any other wrapper counts as a
// replacement, and is called as it is.
import { isMissingRevision } from '../core/errors.ts';
import { docsOf } from '../protocol/bulk-get-results.ts';
import { revisionKey, revisionOf } from '../protocol/revisions.ts';
import type { BulkGetResult, BulkGetRow, Doc } from '../protocol/types.ts';
import { getProperty } from '../util/guards.ts';
import { flatMap } from '../util/lists.ts';
import { getBuiltinMethod, type MethodName } from './builtin-code.ts';
import type {
  ArgsOf,
  BulkGetQuery,
  Method,
  NamedArgsOf,
  PouchInstance,
  V4Handler,
  V5Handler,
  WrappableMethods,
  WrappableName,
} from './members.ts';

/** Applies the handlers of one wrapper around a method. */
type Layer<Name extends WrappableName> = (inner: Method<Name>) => Method<Name>;

interface UnwrappedMethod<Name extends WrappableName> {
  method: Method<Name>;
  /** The wrappers, starting with the outermost. */
  layers: Layer<Name>[];
}

/**
 * pouchdb-wrappers 4 passes arguments to its handlers by name. These convert in both directions.
 */
const V4_ARGUMENTS: {
  [Name in WrappableName]: {
    toNamed: (...args: ArgsOf<Name>) => NamedArgsOf<Name>;
    toPositional: (named: NamedArgsOf<Name>) => ArgsOf<Name>;
  };
} = {
  changes: {
    toNamed: (options) => ({ options }),
    toPositional: ({ options }) => [options],
  },
  bulkGet: {
    toNamed: (options) => ({ options }),
    toPositional: ({ options }) => [options],
  },
  get: {
    toNamed: (docId, options = {}) => ({ docId, options }),
    toPositional: ({ docId, options }) => [docId, options],
  },
  put: {
    toNamed: (doc, options = {}) => ({ doc, options }),
    toPositional: ({ doc, options }) => [doc, options],
  },
  bulkDocs: {
    toNamed: ({ docs, new_edits }, options) => ({ docs, options: { ...options, new_edits } }),
    toPositional: ({ docs, options }) => [{ docs, new_edits: options.new_edits }, options],
  },
};

/** The method of the HTTP adapter that each of PouchDB's methods calls. */
const ADAPTER_METHODS: Partial<Record<MethodName, MethodName>> = {
  bulkDocs: '_bulkDocs',
  changes: '_changes',
  info: '_info',
  put: '_put',
};

export function isWrapped(db: PouchInstance, name: WrappableName): boolean {
  return unwrap(db, name).layers.length > 0;
}

/** Returns a method of `db` without its wrappers, bound to `db`. */
export function withoutWrappers<Name extends WrappableName>(
  db: PouchInstance,
  name: Name,
): Method<Name> {
  const { method } = unwrap(db, name);
  return (...args) => method.apply(db, args);
}

/**
 * Returns `implementation` with the wrappers of the method `name` around it.
 *
 * @param accepts - Whether `implementation` supports the arguments that the wrappers pass on. Other
 *   calls, and those with a callback, go to the method below the wrappers.
 */
export function withWrappers<Name extends WrappableName>(
  db: PouchInstance,
  name: Name,
  implementation: Method<Name>,
  accepts: (...args: ArgsOf<Name>) => boolean = () => true,
): Method<Name> {
  const { method, layers } = unwrap(db, name);
  const innermost: Method<Name> = (...args) => {
    const hasCallback = args.some((argument) => typeof argument === 'function');
    return !hasCallback && accepts(...args) ? implementation(...args) : method.apply(db, args);
  };
  return layers.reduceRight((inner, layer) => layer(inner), innermost);
}

/**
 * Whether a method is PouchDB's own, apart from wrappers. If it is not known to be, the plugin calls
 * it instead of using its own implementation.
 */
export function isBuiltinMethod(db: PouchInstance, name: MethodName): boolean {
  const method = isWrappableName(name) ? unwrap(db, name).method : getProperty(db, name);
  return method !== undefined && method === getBuiltinMethod(db, name);
}

/** Like {@link isBuiltinMethod}, for a remote database. It checks the adapter's method too. */
export function isBuiltinHttpMethod(db: PouchInstance, name: MethodName): boolean {
  const adapterMethod = ADAPTER_METHODS[name];
  return isBuiltinMethod(db, name) && (!adapterMethod || isBuiltinMethod(db, adapterMethod));
}

/** Returns a `get` that no code of the app sees, as far as the plugin can reach PouchDB's own. */
export function getRawReader(db: PouchInstance): Method<'get'> {
  return getBuiltinMethod(db, 'get') ?? withoutWrappers(db, 'get');
}

/**
 * Calls `bulkGet` with its wrappers, and restores the `_revisions` that a wrapper has dropped, as
 * crypto-pouch does. Without its history, each edit would conflict with the previous revision.
 *
 * @param implementation - Replaces PouchDB's own `bulkGet` below the wrappers, unless they ask for
 *   something else than the revisions' histories and attachment stubs.
 */
export async function bulkGetWithHistories(
  db: PouchInstance,
  query: BulkGetQuery,
  implementation: Method<'bulkGet'> = withoutWrappers(db, 'bulkGet'),
): Promise<BulkGetResult[]> {
  const histories = new Map<string, Doc['_revisions']>();
  const readAndSaveHistories: Method<'bulkGet'> = async (...args) => {
    const response = await implementation(...args);
    for (const doc of docsOf(rowsOf(response.results))) {
      histories.set(revisionKey(revisionOf(doc)), doc._revisions);
    }
    return response;
  };
  const restoreHistory = async (row: BulkGetRow) => {
    // transform-pouch 1 returns the promise of an asynchronous transform instead of its result.
    const doc = await Promise.resolve(row.ok);
    if (!doc) return;
    row.ok = doc;
    try {
      doc._revisions ??=
        histories.get(revisionKey(revisionOf(doc))) ?? (await readHistory(db, doc));
    } catch (error) {
      if (!isMissingRevision(error)) throw error;
      // The revision was replaced and compacted while the wrappers ran.
      delete row.ok;
      row.missing = doc._rev;
    }
  };

  const isPlainRead = ({ docs, attachments }: BulkGetQuery) =>
    !attachments && docs.every(({ rev }) => rev);
  const read = isWrapped(db, 'bulkGet') ? readAndSaveHistories : implementation;
  // The app's code may change the entries in place.
  const docs = query.docs.map((entry) => ({ ...entry }));
  const { results } = await withWrappers(db, 'bulkGet', read, isPlainRead)({ ...query, docs });
  const incompleteRows = rowsOf(results).filter(({ ok }) => ok && !ok._revisions);
  await Promise.all(incompleteRows.map(restoreHistory));
  return results;
}

/** A local `bulkGet` calls `get`, whose wrappers may have dropped the history even earlier. */
async function readHistory(db: PouchInstance, doc: Doc): Promise<Doc['_revisions']> {
  const stored = await getRawReader(db)(doc._id, { rev: doc._rev, revs: true });
  return stored._revisions;
}

function rowsOf(results: BulkGetResult[]): BulkGetRow[] {
  return flatMap(results, ({ docs }) => docs);
}

function isWrappableName(name: string): name is WrappableName {
  return Object.hasOwn(V4_ARGUMENTS, name);
}

function unwrap<Name extends WrappableName>(db: PouchInstance, name: Name): UnwrappedMethod<Name> {
  const methods: WrappableMethods = db;
  const v5Handlers: V5Handler<Name>[] | undefined = db._handlers?.[name];
  const v5Original: Method<Name> | undefined = db._originals?.[name];
  const layers: Layer<Name>[] = [];
  let method: Method<Name> = methods[name];
  while (true) {
    const v4Handlers = method._handlers;
    if (method._original && Array.isArray(v4Handlers) && isV4Wrapper(method)) {
      layers.push((inner) => applyV4Handlers(db, name, v4Handlers, inner));
      method = method._original;
    } else if (v5Handlers && v5Original && method !== v5Original && isV5Wrapper(method)) {
      layers.push((inner) => applyV5Handlers(db, v5Handlers, inner));
      method = v5Original;
    } else {
      return { method, layers };
    }
  }
}

/** A proxy or a spy around a wrapper has the same properties, but not the same source text. */
function isV4Wrapper(method: unknown): boolean {
  return /\breturn callHandlers\(handlers,/.test(String(method));
}

/** Distinguishes the wrapper from a function that the app has put in its place. */
function isV5Wrapper(method: unknown): boolean {
  const source = String(method);
  return ['._originals[', '._handlers[', '.taskqueue.addTask('].every((part) =>
    source.includes(part),
  );
}

/** In version 4, the first handler is the outermost. */
function applyV4Handlers<Name extends WrappableName>(
  db: PouchInstance,
  name: Name,
  handlers: V4Handler<Name>[],
  inner: Method<Name>,
): Method<Name> {
  const { toNamed, toPositional } = V4_ARGUMENTS[name];
  return (...args) => {
    const namedArgs = { base: db, ...toNamed(...args) };
    let call = () => inner(...toPositional(namedArgs));
    for (const handler of [...handlers].reverse()) {
      const next = call;
      call = () => handler(next, namedArgs);
    }
    return call();
  };
}

/** In version 5, the last handler is the outermost. */
function applyV5Handlers<Name extends WrappableName>(
  db: PouchInstance,
  handlers: V5Handler<Name>[],
  inner: Method<Name>,
): Method<Name> {
  let method = inner;
  for (const handler of handlers) {
    const next = method;
    method = (...args) => handler.call(db, next, ...args);
  }
  return method;
}
