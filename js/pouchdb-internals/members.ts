// The members of PouchDB that the plugin uses, including private ones, as of PouchDB 7.3 to 9.0.
// The published type definitions omit the private members, and require the app's document type.
import type { AdapterInit, Fetch, HttpResponse } from '../http/types.ts';
import type { BinaryData } from '../platform/binary.ts';
import type { ChangesOptions, FeedOptions } from '../protocol/changes.ts';
import type {
  BulkDocsResult,
  BulkGetEntry,
  BulkGetResponse,
  DatabaseInfo,
  Doc,
  FeedRow,
  NewDoc,
  RawFeedRow,
  RevsDiff,
  RevsDiffRequest,
  Seq,
} from '../protocol/types.ts';
import { hasMethod } from '../util/guards.ts';
import type { Listener } from '../util/listeners.ts';

export type Callback<T = unknown> = (error: unknown, result?: T) => void;

/** Node's `EventEmitter`, or the polyfill that PouchDB's browser build contains. */
export interface EventEmitter {
  /** The listeners of each event. Those of `once` are stored with the function that removes them. */
  readonly _events?: Record<string, Listener | Listener[] | undefined>;
  on(event: string, listener: Listener): this;
  once(event: string, listener: Listener): this;
  prependListener(event: string, listener: Listener): this;
  removeListener(event: string, listener: Listener): this;
  removeAllListeners(): this;
  rawListeners(event: string): Listener[];
  listenerCount(event: string): number;
  /** PouchDB's replicator does not need these two, so a database object may lack them. */
  getMaxListeners?(): number;
  setMaxListeners?(limit: number): unknown;
  emit(event: string, ...args: unknown[]): boolean;
}

export type EventEmitterClass = new () => EventEmitter;

// Options

/** The options of `new PouchDB()`. */
export interface DatabaseOptions {
  /** The name including the prefix. PouchDB sets it. */
  name?: string;
  prefix?: string;
  fetch?: Fetch;
  /** Do not check that a remote database exists, and do not create it. */
  skip_setup?: boolean;
  revs_limit?: number;
}

/** The options of `replicate()`. PouchDB also passes them to databases that it opens by name. */
export interface ReplicateOptions extends FeedOptions, DatabaseOptions {
  live?: boolean;
  /** An old name for `live`. */
  continuous?: boolean;
  retry?: boolean;
  /** Receives the previous delay, and returns the next one, in milliseconds. */
  back_off_function?: (previousDelayMs: number) => number;
  since?: Seq;
  batch_size?: number;
  /** How many batches may wait behind the one that is being written. */
  batches_limit?: number;
  /** Which databases store a checkpoint. By default, both do. */
  checkpoint?: boolean | 'source' | 'target';
  /** The constructor with which names are opened. */
  PouchConstructor?: PouchConstructor;
  fastSync?: unknown;
}

/** The options of `sync()`. `push` and `pull` override the others for one direction. */
export interface SyncOptions extends ReplicateOptions {
  push?: ReplicateOptions;
  pull?: ReplicateOptions;
}

export function isLive(options: ReplicateOptions): boolean {
  return Boolean(options.live || options.continuous);
}

// The changes feed

export interface ChangesQuery extends ChangesOptions {
  since?: Seq;
  limit?: number;
  batch_size?: number;
  live?: boolean;
  continuous?: boolean;
  return_docs?: boolean;
}

export interface ChangesResult {
  results: FeedRow[];
  last_seq: Seq;
}

/** Only the HTTP adapter passes `pending` and `lastSeq`. */
export type ChangeListener = (change: RawFeedRow, pending?: number, lastSeq?: Seq) => void;

/** What `db.changes()` returns. A replacement by the app may be a plain promise. */
export interface ChangesFeed extends Pick<Promise<ChangesResult>, 'then' | 'catch'> {
  on?(event: 'change' | 'error', listener: ChangeListener): unknown;
  cancel?(): void;
}

/** The options with which pouchdb-core calls a LevelDB adapter's `_changes`. */
export interface AdapterChangesOptions {
  since?: number;
  limit?: number;
  continuous?: boolean;
  descending?: boolean;
  filter?: string | ((doc: Doc, request: unknown) => unknown);
  processChange(
    doc: Doc | undefined,
    metadata: { id: string; seq: number },
    options: unknown,
  ): object;
  complete: Callback<{ results: unknown[] }>;
}

export type AdapterChanges = (options: AdapterChangesOptions) => { cancel(): void };

// Methods that pouchdb-wrappers can wrap

export interface BulkGetQuery {
  docs: BulkGetEntry[];
  revs?: boolean;
  latest?: boolean;
  attachments?: boolean;
  binary?: boolean;
}

export interface BulkDocsRequest {
  docs: Doc[];
  new_edits: boolean;
}

export interface GetOptions {
  rev?: string;
  revs?: boolean;
}

export interface WriteOptions {
  timeout?: number | false;
}

/** For each method: its arguments, the names that pouchdb-wrappers 4 gives them, and its result. */
export interface WrappableSignatures {
  changes: {
    args: [options: ChangesQuery];
    named: { options: ChangesQuery };
    result: ChangesFeed;
  };
  bulkGet: {
    args: [options: BulkGetQuery];
    named: { options: BulkGetQuery };
    result: Promise<BulkGetResponse>;
  };
  get: {
    args: [id: string, options?: GetOptions];
    named: { docId: string; options: GetOptions };
    result: Promise<Doc>;
  };
  put: {
    args: [doc: NewDoc, options?: WriteOptions];
    named: { doc: NewDoc; options: WriteOptions };
    result: Promise<unknown>;
  };
  bulkDocs: {
    args: [request: BulkDocsRequest, options: WriteOptions];
    named: { docs: Doc[]; options: WriteOptions & { new_edits: boolean } };
    result: Promise<BulkDocsResult[]>;
  };
}

export type WrappableName = keyof WrappableSignatures;
export type ArgsOf<Name extends WrappableName> = WrappableSignatures[Name]['args'];
export type NamedArgsOf<Name extends WrappableName> = WrappableSignatures[Name]['named'];
export type ResultOf<Name extends WrappableName> = WrappableSignatures[Name]['result'];

/** A method of a database. pouchdb-wrappers 4 adds the two properties to the methods it wraps. */
export interface Method<Name extends WrappableName> {
  (...args: ArgsOf<Name>): ResultOf<Name>;
  _original?: Method<Name>;
  _handlers?: V4Handler<Name>[];
}

/** A handler of pouchdb-wrappers 4. It may change `args` before it calls `next`. */
export type V4Handler<Name extends WrappableName> = (
  next: () => ResultOf<Name>,
  args: NamedArgsOf<Name> & { base: PouchInstance },
) => ResultOf<Name>;

/** A handler of pouchdb-wrappers 5. */
export type V5Handler<Name extends WrappableName> = (
  next: Method<Name>,
  ...args: ArgsOf<Name>
) => ResultOf<Name>;

export type WrappableMethods = { [Name in WrappableName]: Method<Name> };

export type V5Handlers = { [Name in WrappableName]?: V5Handler<Name>[] };

// Database instances

/** A node of a revision tree (pouchdb-merge). */
export type RevisionNode = [hash: string, status: unknown, children: RevisionNode[]];

/** A root of a revision tree. `pos` is its generation. */
export interface RevisionRoot {
  pos: number;
  ids: RevisionNode;
}

/** The result of `allDocs({ keys })`. A row has no `value` if the document was never stored. */
export interface KeyLookup {
  rows: { key: string; value?: { rev: string } }[];
}

export interface ActiveTaskEntry {
  name: string;
  total_items?: number;
  completed_items?: number;
}

/** `PouchDB.activeTasks`, which exists since PouchDB 8. */
export interface ActiveTasks {
  add(task: ActiveTaskEntry): string;
  get(id: string): ActiveTaskEntry | undefined;
  update(id: string, fields: Partial<ActiveTaskEntry>): void;
  remove(id: string): void;
}

export interface PouchInstance extends EventEmitter, WrappableMethods {
  readonly constructor: PouchConstructor;
  /** For a remote database, this may contain a password. Use `canonicalUrl` to report it. */
  readonly name: string;
  readonly adapter: string;
  readonly auto_compaction?: boolean;
  readonly activeTasks?: ActiveTasks;
  /** Queues calls until the adapter has opened the database. */
  readonly taskqueue?: { isReady: boolean; addTask(task: Callback): void };

  id(): Promise<string>;
  info(): Promise<DatabaseInfo>;
  revsDiff(request: RevsDiffRequest): Promise<RevsDiff>;
  getAttachment(id: string, name: string, options: { rev: string }): Promise<BinaryData>;
  allDocs(options: {
    startkey?: string;
    limit?: number;
  }): Promise<{ rows: { id: string; value: { rev: string } }[] }>;
  /** Only on remote databases. Sends a request to a path below the database's URL. */
  fetch?: (path: string, init: Partial<AdapterInit>) => Promise<HttpResponse>;

  readonly __opts?: DatabaseOptions;
  readonly _remote?: boolean;
  readonly _closed?: boolean;
  readonly _destroyed?: boolean;
  /** The metadata of the `idb` adapter. It is replaced whenever a connection is opened. */
  _meta?: object | null;
  _allDocs(options: { keys: string[] }, callback: Callback<KeyLookup>): void;
  _changes: AdapterChanges;
  _bulkDocs(
    request: { docs: NewDoc[] },
    options: { new_edits?: boolean },
    callback: Callback,
  ): void;
  _info(callback: Callback): void;
  _close(callback: () => void): void;
  /** Only on remote databases. */
  _put?(doc: NewDoc, options: object, callback: Callback): void;
  /** These four exist only on local databases. */
  _getLocal?(id: string, callback: Callback<NewDoc>): void;
  _putLocal?(doc: NewDoc, options: object, callback: Callback): void;
  _removeLocal?(doc: NewDoc, options: object, callback: Callback): void;
  _getRevisionTree?(id: string, callback: Callback<RevisionRoot[]>): void;

  /** The indexes that `query` or pouchdb-find have opened. `seq` is set at the end of an update. */
  readonly _cachedViews?: Record<string, Promise<{ name: string; seq: number }>>;

  /** Set by pouchdb-wrappers 5. */
  readonly _handlers?: V5Handlers;
  readonly _originals?: Partial<WrappableMethods>;
}

/** An instance, or a name to open. */
export type DatabaseArgument = PouchInstance | string;

// The constructor

/** The constructor of an adapter. It adds its methods to the instance that it is called on. */
export type Adapter = (this: PouchInstance, options: DatabaseOptions, callback: Callback) => void;

/** The members that the built-in replicator uses until it has read its first checkpoint. */
export interface ReplicationStub {
  id(): Promise<string>;
  get(id: string): Promise<Doc>;
  once(): void;
  removeListener(): void;
  activeTasks: Pick<ActiveTasks, 'remove'>;
}

/** What the built-in `PouchDB.replicate` returns. */
export interface BuiltinReplication extends EventEmitter, Pick<Promise<unknown>, 'catch'> {
  state: string;
  cancel(): void;
}

/** `PouchDB.replicate` or `PouchDB.sync`. */
export interface ReplicateFunction<Database = DatabaseArgument, Result = unknown> {
  (
    this: PouchConstructor,
    source: Database,
    target: Database,
    options?: SyncOptions | Callback | null,
    callback?: Callback,
  ): Result;
}

export interface ReplicateFunctions {
  replicate: BuiltinReplicate;
  sync: ReplicateFunction;
}

export type BuiltinReplicate = ReplicateFunction<
  DatabaseArgument | ReplicationStub,
  BuiltinReplication
>;

/** `replicate` and `sync` are absent unless pouchdb-replication is installed. */
export interface PouchConstructor extends Partial<ReplicateFunctions> {
  new (name: string, options?: DatabaseOptions): PouchInstance;
  readonly prototype: object & { sync: (this: PouchInstance, ...args: unknown[]) => unknown };
  /** Such as `9.0.0`. */
  readonly version?: string;
  readonly adapters?: Record<string, Adapter | undefined>;
  /** Adds an adapter to `adapters`. */
  adapter: (this: unknown, name: string, adapter: Adapter, isPreferred?: boolean) => void;
  /** The options of `PouchDB.defaults()`. */
  readonly __defaults?: DatabaseOptions;
  on(event: 'created', listener: (name: string) => void): void;
}

/** The key of the plugin's installation on PouchDB's prototype. All builds of the plugin share it. */
export const INSTALLATION_KEY = Symbol.for('pouchdb-fast-sync installation');

/** Returns PouchDB's own `replicate`, whether or not the plugin has replaced it. */
export function getBuiltinReplicate(PouchDB: PouchConstructor): BuiltinReplicate | undefined {
  const prototype: object & { [INSTALLATION_KEY]?: { builtin: ReplicateFunctions } } =
    PouchDB.prototype;
  return (prototype[INSTALLATION_KEY]?.builtin ?? PouchDB).replicate;
}

// Conversions from values that the app passes in

export function isPouchConstructor(value: unknown): value is PouchConstructor {
  return typeof value === 'function';
}

export function isPouchInstance(value: unknown): value is PouchInstance {
  return hasMethod(value, 'changes');
}

/**
 * Returns the `EventEmitter` class that PouchDB extends, so that the plugin need not bundle one.
 */
export function getEventEmitterClass(PouchDB: PouchConstructor): EventEmitterClass {
  const corePrototype = getCorePrototype(PouchDB.prototype);
  const emitterClass: unknown = corePrototype && Reflect.getPrototypeOf(corePrototype)?.constructor;
  if (!isEmitterClass(emitterClass))
    throw new TypeError('fastSync: expected a PouchDB constructor');
  return emitterClass;
}

/**
 * Returns the prototype of `AbstractPouchDB` in pouchdb-core, which extends `EventEmitter`. Plugins
 * and subclasses put their methods on prototypes that inherit from it.
 */
export function getCorePrototype(object: object): object | undefined {
  const parent = Reflect.getPrototypeOf(object);
  if (!parent) return undefined;
  return Object.hasOwn(parent, 'setMaxListeners') ? object : getCorePrototype(parent);
}

function isEmitterClass(value: unknown): value is EventEmitterClass {
  return typeof value === 'function';
}
