// The plugin's `PouchDB.replicate` and `PouchDB.sync`. Like the built-in functions, they return
// their emitter synchronously. The replication itself starts afterwards.
import { Log } from './log.js';
import { resolveOptions } from './options.js';
import {
  getEventEmitterClass,
  type Callback,
  type DatabaseArgument,
  type PouchConstructor,
  type PouchInstance,
  type ReplicateFunction,
  type ReplicateFunctions,
  type ReplicateOptions,
  type SyncOptions,
} from './pouchdb/internals.js';
import type { Options } from './public-types.js';
import { defineEmitterClasses } from './replication/emitters.js';
import { startReplication, type DirectionParams, type StartParams } from './replication/start.js';
import { StatsCollector } from './stats.js';
import { explain } from './status/explain.js';
import { StatusStore } from './status/status-store.js';
import { pendingUploadsOf } from './uploads/pending.js';

export type PluginFunctions = Record<keyof ReplicateFunctions, ReplicateFunction>;

interface ParsedArguments {
  /** PouchDB's options, without `fastSync`. */
  options: SyncOptions & { PouchConstructor: PouchConstructor };
  /** The plugin's options, or `undefined` if the app has asked for the built-in replicator. */
  pluginOptions: Options | undefined;
  callback: Callback | undefined;
}

/** @param defaults - The options for every replication. */
export function createReplicateFunctions(
  PouchDB: PouchConstructor,
  builtin: ReplicateFunctions,
  defaults: Options,
): PluginFunctions {
  const { Replication, Sync } = defineEmitterClasses(getEventEmitterClass(PouchDB));
  const common = { PouchDB, builtinReplicate: builtin.replicate };

  function createDirection(
    source: PouchInstance,
    target: PouchInstance,
    options: ReplicateOptions,
    callback?: Callback,
  ): DirectionParams {
    const replication = new Replication([source, target], callback);
    return { source, target, options, replication, stats: new StatsCollector() };
  }

  const replicate: ReplicateFunction = function (source, target, ...args) {
    const { options, pluginOptions, callback } = parseArguments(this, args, defaults);
    if (!pluginOptions || !hasValidDocIds(options))
      return builtin.replicate.call(this, source, target, options, callback);
    const direction = createDirection(
      resolveDatabase(source, options),
      resolveDatabase(target, options),
      options,
      callback,
    );
    const emitter = direction.replication;
    attachInspectorAndStart({
      ...common,
      pluginOptions,
      databaseArgs: [source, target],
      directions: [direction],
      emitter,
    });
    return emitter;
  };

  const sync: ReplicateFunction = function (first, second, ...args) {
    const { options, pluginOptions, callback } = parseArguments(this, args, defaults);
    const { pushOptions, pullOptions } = splitSyncOptions(options);
    if (!pluginOptions || !hasValidDocIds(pushOptions) || !hasValidDocIds(pullOptions)) {
      return builtin.sync.call(this, first, second, options, callback);
    }
    const firstDb = resolveDatabase(first, options);
    const secondDb = resolveDatabase(second, options);
    const push = createDirection(firstDb, secondDb, pushOptions);
    const pull = createDirection(secondDb, firstDb, pullOptions);
    const emitter = new Sync(push.replication, pull.replication, Boolean(options.live), callback);
    attachInspectorAndStart({
      ...common,
      pluginOptions,
      databaseArgs: [first, second],
      directions: [push, pull],
      emitter,
    });
    return emitter;
  };

  replicate.builtin = builtin;
  sync.builtin = builtin;
  return { replicate, sync };
}

/** @throws {TypeError} if the `fastSync` option is invalid. */
function parseArguments(
  constructor: PouchConstructor,
  [optionsOrCallback, callback]: [(SyncOptions | Callback | null)?, Callback?],
  defaults: Options,
): ParsedArguments {
  const isCallback = typeof optionsOrCallback === 'function';
  const { fastSync, ...options } = isCallback ? {} : (optionsOrCallback ?? {});
  return {
    options: { ...options, PouchConstructor: options.PouchConstructor || constructor },
    pluginOptions: resolveOptions(fastSync, defaults),
    callback: isCallback ? optionsOrCallback : callback,
  };
}

/** @throws {TypeError} if `fastSync` is set for only one direction. */
function splitSyncOptions({ push, pull, ...shared }: SyncOptions) {
  if (push?.fastSync !== undefined || pull?.fastSync !== undefined) {
    throw new TypeError('fastSync: put it next to "push" and "pull", not inside them');
  }
  return { pushOptions: { ...shared, ...push }, pullOptions: { ...shared, ...pull } };
}

/**
 * Invalid `doc_ids` are passed to the built-in function, which throws the error that apps expect.
 */
function hasValidDocIds({ doc_ids }: ReplicateOptions): boolean {
  return !doc_ids || Array.isArray(doc_ids);
}

function resolveDatabase(
  database: DatabaseArgument,
  options: ParsedArguments['options'],
): PouchInstance {
  return typeof database === 'string' ? new options.PouchConstructor(database, options) : database;
}

/** Adds the `fastSync` property to the emitter, and starts the replication in the background. */
function attachInspectorAndStart(params: Omit<StartParams, 'statusStore'>): void {
  const { emitter, directions } = params;
  const statusStore = new StatusStore();
  emitter.on('newListener', (event: string) => {
    if (event === 'status') statusStore.markObserved();
  });
  // A reactive proxy, as in Vue, can only wrap the value of a configurable property.
  const value = createInspector(directions, statusStore);
  Object.defineProperty(emitter, 'fastSync', { value, configurable: true });
  void startAfterReturn({ ...params, statusStore });
}

async function startAfterReturn(params: StartParams): Promise<void> {
  try {
    // The app attaches its listeners after the call has returned, and they must see every event.
    // Unlike `await`, `then` keeps the zone of zone.js.
    await Promise.resolve().then(() => startReplication(params));
  } catch (error) {
    new Log(params.pluginOptions.logger).warn('Starting the replication failed', error);
    const remaining = params.directions.filter(({ replication }) => !replication.cancelled);
    for (const { replication } of remaining) replication.end('error', error);
  }
}

/** Creates the value of the `fastSync` property. public-types.ts documents it. */
function createInspector(directions: StartParams['directions'], statusStore: StatusStore) {
  const [first, second] = directions;
  return {
    get status() {
      statusStore.markObserved();
      return statusStore.current;
    },
    get stats() {
      if (!second) return first.stats.snapshot();
      return { push: first.stats.snapshot(), pull: second.stats.snapshot() };
    },
    pendingUploads() {
      return pendingUploadsOf(directions);
    },
    explain() {
      if (!second) return explain(first.stats.snapshot());
      const push = explain(first.stats.snapshot(), 'nothing to send.');
      const pull = explain(second.stats.snapshot(), 'nothing to fetch.');
      return `Push: ${push} Pull: ${pull}`;
    },
  };
}
