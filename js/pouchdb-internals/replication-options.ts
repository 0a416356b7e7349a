// Reads the options of a replication as PouchDB does. Every public function that takes them calls
// `normalizeOptions` before it returns, because the app may change its object afterwards.
//
// The rules are those of `replicateWrapper`, `sync`, `replicate` and `backOff` in
// pouchdb-replication. What `db.changes()` then does to a filter is in protocol/changes.ts.
import { resolveOptions } from '../core/options.ts';
import type { Options } from '../public-types.ts';
import { clone, isPlainObject } from '../util/clone.ts';
import { isArray, isRecord, isString } from '../util/guards.ts';
import type { ReplicateOptions, SyncOptions } from './members.ts';

/** Limit on `batch_size` and `batches_limit`. It keeps counts well within the engine's 32 bits. */
const MAX_COUNT = 1_000_000;

/** CouchDB's interval for `heartbeat=true`: the default of its setting `changes_timeout`. */
const COUCHDB_HEARTBEAT_MS = 60_000;

export interface NormalizedOptions {
  /** The plugin's options, or `undefined` if the app has asked for the built-in replicator. */
  plugin: Options | undefined;
  /**
   * A copy of PouchDB's options, without `fastSync`. As in PouchDB, a database that is given by its
   * name is opened with these.
   */
  copy: SyncOptions;
  /** The options of `replicate()`, which ignores `push` and `pull`. */
  oneWay: ReplicateOptions;
  /** The options of the first direction of `sync()`. */
  push: ReplicateOptions;
  /** The options of its second direction. */
  pull: ReplicateOptions;
}

/**
 * @param options - What the app has passed. Anything but an object means no options.
 * @param defaults - The options that the plugin was installed with.
 * @throws {TypeError} if the `fastSync` option is invalid, or is set for only one direction.
 */
export function normalizeOptions(options: unknown, defaults: Options = {}): NormalizedOptions {
  const { fastSync, ...pouchOptions } = readProperties(options);
  const copy = isPlainObject(options) ? clone(pouchOptions) : pouchOptions;
  const { push, pull } = copy;
  if (push?.fastSync !== undefined || pull?.fastSync !== undefined) {
    throw new TypeError('fastSync: put it next to "push" and "pull", not inside them');
  }
  // With `push` or `pull`, PouchDB merges only own properties.
  const ownNames = isRecord(options) ? Object.keys(options) : [];
  const shared = Object.fromEntries(
    Object.entries(copy).filter(([name]) => ownNames.includes(name)),
  );
  const directionWith = (overrides: ReplicateOptions | undefined) =>
    toDirectionOptions(overrides ? clone({ ...shared, ...overrides }) : copy);
  return {
    plugin: resolveOptions(fastSync, defaults),
    copy,
    oneWay: toDirectionOptions(copy),
    push: directionWith(push),
    pull: directionWith(pull),
  };
}

/** Returns why PouchDB cannot replicate with these options, or `undefined` if it can. */
export function whyInvalid({ doc_ids, filter, view }: ReplicateOptions): string | undefined {
  if (doc_ids && !isArray(doc_ids)) return '"doc_ids" must be an array';
  if (filter === '_view' && !view) return 'the filter "_view" needs the option "view"';
  // PouchDB then skips every change, without an error.
  if (isString(filter) && filter.split('/').length > 2) return '"filter" has more than one slash';
  return undefined;
}

/**
 * Returns a shallow copy. PouchDB uses an instance of a class as it is, so its getters and methods
 * are options too.
 */
function readProperties(options: unknown): SyncOptions {
  if (!isRecord(options)) return {};
  const names = Object.keys(options);
  let prototype = Reflect.getPrototypeOf(options);
  while (prototype && !isPlainObject(options) && Reflect.getPrototypeOf(prototype)) {
    names.push(...Object.getOwnPropertyNames(prototype).filter((name) => name !== 'constructor'));
    prototype = Reflect.getPrototypeOf(prototype);
  }
  return Object.fromEntries(names.map((name) => [name, options[name]]));
}

/** Keeps the options that PouchDB's replicator reads. One that has no effect becomes `undefined`. */
function toDirectionOptions(options: ReplicateOptions): ReplicateOptions {
  const { since, checkpoint, doc_ids } = options;
  return {
    live: Boolean(options.live || options.continuous),
    // Even `null` and `0` turn this on.
    retry: 'retry' in options && options.retry !== false,
    back_off_function: options.back_off_function,
    since: since === undefined ? undefined : since || 0,
    checkpoint:
      checkpoint === 'source' || checkpoint === 'target' ? checkpoint : checkpoint !== false,
    batch_size: toCount(options.batch_size),
    batches_limit: toCount(options.batches_limit),
    style: options.style || undefined,
    // PouchDB sorts them when it computes the replication ID.
    doc_ids: isArray(doc_ids) ? [...doc_ids].sort() : doc_ids || undefined,
    selector: options.selector || undefined,
    filter: options.filter || undefined,
    view: options.view || undefined,
    query_params: options.query_params || undefined,
    heartbeat: toHeartbeat(options.heartbeat),
    timeout: toMilliseconds(options.timeout),
  };
}

/** Returns a positive integer, or `undefined` unless the value is a positive number or its text. */
function toCount(value: number | undefined): number | undefined {
  const count = Number(value);
  return count > 0 ? Math.min(Math.ceil(count), MAX_COUNT) : undefined;
}

/**
 * PouchDB passes `true` on, which leaves the interval to the server. The timeout of a long poll has
 * to know it, so the number is sent instead. A server with a shorter interval still uses its own.
 */
function toHeartbeat(value: number | false | undefined): number | false | undefined {
  return String(value) === 'true' ? COUCHDB_HEARTBEAT_MS : toMilliseconds(value);
}

/** PouchDB puts the value into a URL, so the text of a number works too. */
function toMilliseconds(value: number | false | undefined): number | false | undefined {
  if (value === undefined) return undefined;
  if (typeof value === 'string') return Number(value) || value || false;
  return value || false;
}
