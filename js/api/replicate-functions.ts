// The plugin's `PouchDB.replicate` and `PouchDB.sync`. Like the built-in functions, they return
// their emitter synchronously. The replication itself starts afterwards.
import { Log } from '../core/log.ts';
import { StatsCollector } from '../core/stats.ts';
import {
  type Callback,
  type DatabaseArgument,
  getEventEmitterClass,
  type PouchConstructor,
  type PouchInstance,
  type ReplicateFunction,
  type ReplicateFunctions,
  type ReplicateOptions,
  type SyncOptions,
} from '../pouchdb-internals/members.ts';
import {
  type NormalizedOptions,
  normalizeOptions,
  whyInvalid,
} from '../pouchdb-internals/replication-options.ts';
import type { Options } from '../public-types.ts';
import { defineEmitterClasses } from '../replication/emitters.ts';
import type { Call, CallDirection } from '../replication/extension.ts';
import { type StartParams, startReplication } from '../replication/replication-group.ts';
import { EXTENSIONS } from './extensions.ts';
import { rememberBuiltinCall } from './verify.ts';

export type PluginFunctions = Record<keyof ReplicateFunctions, ReplicateFunction>;

interface ParsedArguments {
  options: NormalizedOptions;
  callback: Callback | undefined;
}

/** @param defaults - The options for every replication. */
export function createReplicateFunctions(
  PouchDB: PouchConstructor,
  builtin: ReplicateFunctions,
  defaults: Options,
): PluginFunctions {
  const { Replication, Sync } = defineEmitterClasses(getEventEmitterClass(PouchDB));
  const common = { PouchDB, builtinReplicate: builtin.replicate, extensions: EXTENSIONS };

  function createDirection(
    source: PouchInstance,
    target: PouchInstance,
    options: ReplicateOptions,
    callback?: Callback,
  ): CallDirection {
    const replication = new Replication([source, target], callback);
    return { source, target, options, replication, stats: new StatsCollector() };
  }

  function startAlone(direction: CallDirection, pluginOptions: Options) {
    const emitter = direction.replication;
    attachInspectorAndStart({
      ...common,
      call: { emitter, directions: [direction], pluginOptions },
    });
    return emitter;
  }

  const replicate: ReplicateFunction = function (source, target, ...args) {
    const { options, callback } = parseArguments(args, defaults);
    if (!options.plugin || !areValid([options.oneWay], options.plugin)) {
      if (!options.plugin)
        rememberBuiltinCall([{ source, target, options: options.oneWay }], options.copy);
      return builtin.replicate.call(this, source, target, ...args);
    }
    const direction = createDirection(
      resolveDatabase(source, this, options.copy),
      resolveDatabase(target, this, options.copy),
      options.oneWay,
      callback,
    );
    return startAlone(direction, options.plugin);
  };

  const sync: ReplicateFunction = function (first, second, ...args) {
    const { options, callback } = parseArguments(args, defaults);
    if (!options.plugin || !areValid([options.push, options.pull], options.plugin)) {
      const push = { source: first, target: second, options: options.push };
      const pull = { source: second, target: first, options: options.pull };
      if (!options.plugin) rememberBuiltinCall([push, pull], options.copy);
      return builtin.sync.call(this, first, second, ...args);
    }
    const firstDb = resolveDatabase(first, this, options.copy);
    const secondDb = resolveDatabase(second, this, options.copy);
    const push = createDirection(firstDb, secondDb, options.push);
    const pull = createDirection(secondDb, firstDb, options.pull);
    const isLive = Boolean(options.copy.live);
    const emitter = new Sync(push.replication, pull.replication, isLive, callback);
    const pluginOptions = options.plugin;
    attachInspectorAndStart({
      ...common,
      call: { emitter, directions: [push, pull], pluginOptions },
    });
    return emitter;
  };

  return { replicate, sync };
}

/** @throws {TypeError} if the `fastSync` option is invalid. */
function parseArguments(
  [optionsOrCallback, callback]: [(SyncOptions | Callback | null)?, Callback?],
  defaults: Options,
): ParsedArguments {
  return {
    options: normalizeOptions(optionsOrCallback, defaults),
    callback: typeof optionsOrCallback === 'function' ? optionsOrCallback : callback,
  };
}

/** Invalid options go to the built-in functions, which react to them as the app expects. */
function areValid(directions: ReplicateOptions[], { logger }: Options): boolean {
  const reason = directions.map(whyInvalid).find(Boolean);
  if (reason)
    new Log(logger).warnAboutSetup(`PouchDB's built-in replicator runs, because ${reason}.`);
  return !reason;
}

/** @param constructor - Opens a name, unless the options have a `PouchConstructor`. */
function resolveDatabase(
  database: DatabaseArgument,
  constructor: PouchConstructor,
  options: SyncOptions,
): PouchInstance {
  if (typeof database !== 'string') return database;
  const PouchConstructor = options.PouchConstructor || constructor;
  return new PouchConstructor(database, { ...options });
}

/** Adds the `fastSync` property to the emitter, and starts the replication in the background. */
function attachInspectorAndStart(params: StartParams): void {
  const { call, extensions } = params;
  const inspector = createInspector(call);
  for (const extension of extensions) {
    const members = extension.describe?.(call) ?? {};
    Object.defineProperties(inspector, Object.getOwnPropertyDescriptors(members));
  }
  // A reactive proxy, as in Vue, can only wrap the value of a configurable property.
  Object.defineProperty(call.emitter, 'fastSync', { value: inspector, configurable: true });
  void startAfterReturn(params);
}

async function startAfterReturn(params: StartParams): Promise<void> {
  const { directions, pluginOptions } = params.call;
  try {
    // The app attaches its listeners after the call has returned, and they must see every event.
    // Unlike `await`, `then` keeps the zone of zone.js.
    await Promise.resolve().then(() => startReplication(params));
  } catch (error) {
    new Log(pluginOptions.logger).warn('Starting the replication failed', error);
    const remaining = directions.filter(({ replication }) => !replication.cancelled);
    for (const { replication } of remaining) replication.end('error', error);
  }
}

/** Creates the core's part of the `fastSync` property. public-types.ts documents it. */
function createInspector({ directions: [first, second] }: Call): object {
  return {
    get stats() {
      if (!second) return first.stats.snapshot();
      return { push: first.stats.snapshot(), pull: second.stats.snapshot() };
    },
  };
}
