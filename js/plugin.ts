// Installs the plugin by replacing `PouchDB.replicate`, `PouchDB.sync` and the instance methods
// that call them. No module of PouchDB is patched. With `fastSync: false`, the built-in functions
// run.
import { Log } from './log.js';
import {
  isPouchConstructor,
  type Callback,
  type DatabaseArgument,
  type PouchConstructor,
  type PouchInstance,
  type ReplicateFunction,
  type SyncOptions,
} from './pouchdb/internals.js';
import { registerTab } from './pouchdb/multi-tab.js';
import type { Options } from './public-types.js';
import { createReplicateFunctions, type PluginFunctions } from './replicate-functions.js';

/** The optional arguments of `db.sync()`, `db.replicate.from()` and `db.replicate.to()`. */
type TrailingArgs = [options?: SyncOptions | Callback, callback?: Callback];

type InstanceMethod = (other: DatabaseArgument, ...args: TrailingArgs) => unknown;

/**
 * @param defaults - The options for every replication.
 * @throws {TypeError} if this PouchDB has no replication.
 */
export function install(PouchDB: unknown, defaults: Options): void {
  if (!isPouchConstructor(PouchDB) || !PouchDB.replicate || !PouchDB.sync) {
    throw new TypeError(
      'fastSync: this PouchDB has no replication; install pouchdb-replication before the plugin',
    );
  }
  // If the plugin is installed a second time, the current functions already belong to the plugin.
  const builtin = PouchDB.replicate.builtin ?? { replicate: PouchDB.replicate, sync: PouchDB.sync };
  const functions = createReplicateFunctions(PouchDB, builtin, defaults);
  Object.assign(PouchDB, functions);
  installInstanceMethods(PouchDB, functions);

  registerTabOnOpen(PouchDB, new Log(defaults.logger));
}

/** With the `indexeddb` adapter, a push has to detect every tab that has its database open. */
function registerTabOnOpen(PouchDB: PouchConstructor, log: Log): void {
  PouchDB.on('created', (name) => {
    if (!PouchDB.adapters?.indexeddb) return;
    registerTab(name).catch(log.ignoreFailureOf('Registering this tab'));
  });
}

function installInstanceMethods(PouchDB: PouchConstructor, functions: PluginFunctions): void {
  const methodsByInstance = new WeakMap<
    PouchInstance,
    { from: InstanceMethod; to: InstanceMethod }
  >();
  const createMethods = (db: PouchInstance) => {
    const replicate = () => selectFunction(db.constructor, 'replicate', functions);
    const from: InstanceMethod = (source, ...args) =>
      replicate().call(db.constructor, source, db, ...args);
    const to: InstanceMethod = (target, ...args) =>
      replicate().call(db.constructor, db, target, ...args);
    return { from, to };
  };

  // PouchDB's `replicate` getter cannot be redefined, but it returns `replicateMethods` if that
  // exists.
  Object.defineProperty(PouchDB.prototype, 'replicateMethods', {
    configurable: true,
    get(this: PouchInstance) {
      const methods = methodsByInstance.get(this) ?? createMethods(this);
      methodsByInstance.set(this, methods);
      return methods;
    },
  });
  Object.assign(PouchDB.prototype, {
    sync(this: PouchInstance, other: DatabaseArgument, ...args: TrailingArgs) {
      return selectFunction(this.constructor, 'sync', functions).call(
        this.constructor,
        this,
        other,
        ...args,
      );
    },
  });
}

/**
 * Returns the function that an instance method should call. A constructor that `PouchDB.defaults()`
 * created before the installation still has the built-in functions, so the plugin's functions are
 * used instead. Any other function was put there by the app, and is respected.
 */
function selectFunction(
  constructor: PouchConstructor,
  name: keyof PluginFunctions,
  functions: PluginFunctions,
): ReplicateFunction {
  const current = constructor[name];
  const pluginFunction = functions[name];
  const isAppFunction = current && current !== pluginFunction.builtin?.[name] && !current.builtin;
  return isAppFunction ? current : pluginFunction;
}
