// Tells PouchDB's own code from code that the app or another plugin has put in its place, without
// calling it. The plugin only ever replaces or probes the former.
//
// Most functions are recognized by their source text. The methods of a database are bound
// functions, which hide it, and a proxy or another bound function looks exactly the same. So they
// are recorded while the database is opened, and are later compared by identity. In case of doubt,
// code counts as the app's, which only costs time.
import { isSupportedRuntime } from '../platform/environment.ts';
import { clone } from '../util/clone.ts';
import { getProperty } from '../util/guards.ts';
import { HttpSetup } from './http-setup.ts';
import {
  type Adapter,
  type DatabaseOptions,
  getCorePrototype,
  type PouchConstructor,
  type PouchInstance,
} from './members.ts';

/** The methods that pouchdb-core gives every database. */
export const CORE_METHODS = [
  'bulkDocs',
  'bulkGet',
  'changes',
  'get',
  'getAttachment',
  'id',
  'info',
  'put',
  'revsDiff',
] as const;

/** The methods that pouchdb-adapter-http then adds or replaces. */
const HTTP_METHODS = [
  '_bulkDocs',
  '_changes',
  '_info',
  '_put',
  'bulkGet',
  'fetch',
  'get',
  'getAttachment',
  'id',
  'revsDiff',
] as const;

export type MethodName = (typeof CORE_METHODS | typeof HTTP_METHODS)[number];

/** How a database was opened by PouchDB's own HTTP adapter. */
export interface HttpOrigin {
  adapter: Adapter;
  /** What the adapter has received. A plugin that wraps it may have changed the app's options. */
  options: DatabaseOptions;
  setup: HttpSetup;
}

interface InstanceRecord {
  methods: Partial<Pick<PouchInstance, MethodName>>;
  httpOrigin?: HttpOrigin;
}

/**
 * The key of a function on each database that returns its record. Unlike a `WeakMap`, that also
 * works through a reactive proxy, and if an app loads two builds of the plugin.
 */
const RECORD_KEY = Symbol.for('pouchdb-fast-sync record');

/** A function of PouchDB 7.3 to 9.0. */
interface Signature {
  /** Matches its source text, even if that is minified. */
  source: RegExp;
  name: RegExp;
  parameterCount: number;
}

const SIGNATURES = {
  replicate: {
    source: /filter parameter is not a list/,
    name: /^replicateWrapper$/,
    parameterCount: 4,
  },
  sync: {
    // The second part excludes a wrapper that repeats this assignment.
    source: /\.PouchConstructor\s*\|\|=?\s*this\b(?!.*\.(?:call|apply)\().*\bnew /s,
    name: /^sync(\$\d+)?$/,
    parameterCount: 4,
  },
  changes: { source: /return_docs.*\bnew /s, name: /^(changes)?$/, parameterCount: 2 },
  httpAdapter: {
    source: /skip_setup.*_bulk_get.*Attachment is not a valid base64 string/s,
    name: /^HttpPouch$/,
    parameterCount: 2,
  },
} satisfies Record<string, Signature>;

/** The end of a warning that a function was not recognized as PouchDB's own. */
export const HIDDEN_SOURCE_ADVICE =
  'If your bundle is compiled to bytecode or obfuscated, keep PouchDB out of it.';

export function isBuiltinFunction(value: unknown, kind: keyof typeof SIGNATURES): boolean {
  const { source, name, parameterCount } = SIGNATURES[kind];
  if (typeof value !== 'function' || value.length !== parameterCount) return false;
  const text = String(value);
  // Hermes, the engine of React Native, keeps no source text. Code for it is not minified.
  return /^[^{]*\{ \[bytecode\] \}$/.test(text) ? name.test(value.name) : source.test(text);
}

/** Records the methods of every database that is opened from now on, whatever its adapter. */
export function recordNewDatabases(PouchDB: PouchConstructor): void {
  const { adapters = {}, adapter: registerAdapter } = PouchDB;
  for (const [name, adapter] of Object.entries(adapters)) {
    if (adapter) adapters[name] = withRecording(adapter);
  }
  PouchDB.adapter = function (name, adapter, isPreferred) {
    registerAdapter.call(this, name, withRecording(adapter), isPreferred);
  };
}

/**
 * Returns PouchDB's own implementation of a method. It is `undefined` if the database was opened
 * before the plugin was installed, or if the method was replaced before the database was opened.
 */
export function getBuiltinMethod<Name extends MethodName>(
  db: PouchInstance,
  name: Name,
): PouchInstance[Name] | undefined {
  const methods: Partial<Pick<PouchInstance, Name>> | undefined = readRecord(db)?.methods;
  return methods?.[name];
}

/** Returns `undefined` unless PouchDB's own HTTP adapter was seen to open the database. */
export function getHttpOrigin(db: PouchInstance): HttpOrigin | undefined {
  return readRecord(db)?.httpOrigin;
}

/** The proxy keeps the adapter's properties, such as `valid`. */
function withRecording(adapter: Adapter): Adapter {
  const isHttpAdapter = isBuiltinFunction(adapter, 'httpAdapter');
  return new Proxy(adapter, {
    apply(_adapter, db: PouchInstance, [options, callback]: Parameters<Adapter>) {
      if (!isSupportedRuntime()) return adapter.call(db, options, callback);
      // An adapter also runs again to reconnect a database, whose methods may have been replaced.
      const isOpening = db.taskqueue?.isReady === false;
      const record = isOpening ? (readRecord(db) ?? createRecord(db)) : undefined;
      const setup = isHttpAdapter ? new HttpSetup() : undefined;
      adapter.call(db, setup?.createAdapterOptions(options) ?? options, callback);
      if (!record) return;
      if (setup) {
        record.httpOrigin = { adapter, options: clone(options), setup };
        Object.assign(record.methods, pickMethods(db, HTTP_METHODS));
      }
      // An adapter that replaces a method of pouchdb-core need not support the original.
      for (const name of CORE_METHODS) {
        if (record.methods[name] !== db[name]) delete record.methods[name];
      }
    },
  });
}

function createRecord(db: PouchInstance): InstanceRecord {
  const names = CORE_METHODS.filter((name) => isCoreMethod(db, name));
  const record = { methods: pickMethods(db, names) };
  Object.defineProperty(db, RECORD_KEY, { value: () => record });
  return record;
}

function readRecord(db: PouchInstance): InstanceRecord | undefined {
  const holder: PouchInstance & { [RECORD_KEY]?: () => InstanceRecord } = db;
  return holder[RECORD_KEY]?.();
}

function pickMethods(db: PouchInstance, names: readonly MethodName[]): InstanceRecord['methods'] {
  return Object.fromEntries(names.map((name) => [name, getProperty(db, name)]));
}

/** Whether a method of a database that its adapter has not opened yet is that of pouchdb-core. */
function isCoreMethod(db: PouchInstance, name: MethodName): boolean {
  const isOwnProperty = Object.hasOwn(db, name);
  if (isOwnProperty && !db[name]?.name.startsWith('bound ')) return false;

  // PouchDB 8 and later create all methods but `changes` for each database.
  const corePrototype = getCorePrototype(db);
  const coreMethod = getProperty(corePrototype, name);
  if (typeof coreMethod !== 'function') return isOwnProperty;

  // The others come from a prototype, where a plugin or a subclass may have replaced them.
  if (getProperty(Reflect.getPrototypeOf(db), name) !== coreMethod) return false;
  if (name === 'changes') return isBuiltinFunction(coreMethod, 'changes');
  // `adapterFun` of pouchdb-utils has created all of these, so they have the same source text.
  return String(coreMethod) === String(getProperty(corePrototype, 'registerDependentDatabase'));
}
