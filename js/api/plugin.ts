// Installs the plugin by replacing `PouchDB.replicate` and `PouchDB.sync`, which the methods of a
// database call. No module of PouchDB is patched. With `fastSync: false`, the built-in functions
// run.
import { Log } from '../core/log.ts';
import { isSupportedRuntime, UNSUPPORTED_RUNTIME } from '../platform/environment.ts';
import { registerTab } from '../pouchdb-internals/adapters/per-tab-sequences.ts';
import {
  HIDDEN_SOURCE_ADVICE,
  isBuiltinFunction,
  recordNewDatabases,
} from '../pouchdb-internals/builtin-code.ts';
import {
  INSTALLATION_KEY,
  isPouchConstructor,
  type PouchConstructor,
  type PouchInstance,
  type ReplicateFunction,
  type ReplicateFunctions,
} from '../pouchdb-internals/members.ts';
import type { Options } from '../public-types.ts';
import { createReplicateFunctions, type PluginFunctions } from './replicate-functions.ts';

const FUNCTION_NAMES = ['replicate', 'sync'] as const;

/** PouchDB 7 has replaced `ajax` with `fetch`, on which the plugin's requests are built. */
const MIN_POUCHDB_VERSION = 7;

/** The prototypes of the constructors about which {@link isSupported} has warned. */
const unsupportedPrototypes = new WeakSet<object>();

interface Installation {
  builtin: ReplicateFunctions;
  /** Installing the plugin again only replaces these, so wrappers that were added since remain. */
  functions: PluginFunctions;
}

/**
 * If other code has already replaced one of PouchDB's two functions, this only logs a warning. That
 * code would either be lost, or would keep calling the built-in replicator. A PouchDB below
 * version 7, and any PouchDB in an unsupported browser, is left unchanged too.
 *
 * @param defaults - The options for every replication.
 * @throws {TypeError} if this PouchDB has no replication.
 */
export function install(PouchDB: unknown, defaults: Options): void {
  if (!isPouchConstructor(PouchDB) || !PouchDB.replicate || !PouchDB.sync) {
    throw new TypeError(
      'fastSync: this PouchDB has no replication; install pouchdb-replication before the plugin',
    );
  }
  const prototype: object & { [INSTALLATION_KEY]?: Installation } = PouchDB.prototype;
  const existing = prototype[INSTALLATION_KEY];
  if (existing) {
    existing.functions = createReplicateFunctions(PouchDB, existing.builtin, defaults);
    return;
  }

  const log = new Log(defaults.logger);
  if (!isSupported(PouchDB, log)) return;

  const builtin = { replicate: PouchDB.replicate, sync: PouchDB.sync };
  const replaced = FUNCTION_NAMES.find((name) => !isBuiltinFunction(builtin[name], name));
  if (replaced) {
    log.warnAboutSetup(
      `PouchDB.${replaced} is not recognized, so PouchDB's built-in replicator runs instead of ` +
        'this plugin. If other code has replaced it, call PouchDB.plugin(fastSync) before you ' +
        `install other plugins. ${HIDDEN_SOURCE_ADVICE}`,
    );
    return;
  }

  const installation = { builtin, functions: createReplicateFunctions(PouchDB, builtin, defaults) };
  Object.defineProperty(prototype, INSTALLATION_KEY, { value: installation });
  replaceFunctions(PouchDB, installation, log);
  recordNewDatabases(PouchDB);
  registerTabOnOpen(PouchDB, log);
}

/** Warns if it is not. */
function isSupported(PouchDB: PouchConstructor, log: Log): boolean {
  const warning = warningAboutSupport(PouchDB);
  if (!warning) return true;
  // The bundle for script tags installs itself, and the app may install it again with options.
  if (!unsupportedPrototypes.has(PouchDB.prototype)) log.warnAboutSetup(warning);
  unsupportedPrototypes.add(PouchDB.prototype);
  return false;
}

function warningAboutSupport({ version = '' }: PouchConstructor): string | undefined {
  if (!isSupportedRuntime())
    return `${UNSUPPORTED_RUNTIME}, so PouchDB's built-in replicator runs.`;
  const isOutdated = parseInt(version, 10) < MIN_POUCHDB_VERSION;
  if (!isOutdated) return undefined;
  return (
    `PouchDB ${version} is not supported, so its built-in replicator runs instead of this ` +
    'plugin. Upgrade to PouchDB 7.3.1 or later.'
  );
}

function replaceFunctions(PouchDB: PouchConstructor, installation: Installation, log: Log): void {
  const forwardTo = (name: keyof PluginFunctions): ReplicateFunction =>
    function (...args) {
      // The installation may have relied on a polyfill that was removed since.
      const functions = isSupported(PouchDB, log) ? installation.functions : installation.builtin;
      return functions[name].apply(this, args);
    };
  const replacements = { replicate: forwardTo('replicate'), sync: forwardTo('sync') };
  const replaceOn = (constructor: PouchConstructor) => {
    for (const name of FUNCTION_NAMES) {
      if (constructor[name] !== installation.builtin[name]) continue;
      Object.assign(constructor, { [name]: replacements[name] });
    }
  };
  replaceOn(PouchDB);
  // A constructor that `PouchDB.defaults()` has created earlier has copies of the built-in
  // functions. It can only be found through its databases.
  beforeReplicating(PouchDB, (db) => replaceOn(db.constructor));
}

/** Calls `listener` before `db.sync()` runs, and whenever `db.replicate` is read. */
function beforeReplicating(PouchDB: PouchConstructor, listener: (db: PouchInstance) => void): void {
  const { prototype } = PouchDB;
  const { sync } = prototype;
  prototype.sync = function (...args) {
    listener(this);
    return sync.apply(this, args);
  };

  // PouchDB's `replicate` getter cannot be redefined, but it keeps its result in this property.
  if ('replicateMethods' in prototype) return;
  const methodsByDatabase = new WeakMap<PouchInstance, unknown>();
  Object.defineProperty(prototype, 'replicateMethods', {
    configurable: true,
    get(this: PouchInstance) {
      listener(this);
      return methodsByDatabase.get(this);
    },
    set(this: PouchInstance, methods: unknown) {
      methodsByDatabase.set(this, methods);
    },
  });
}

/** With the `indexeddb` adapter, a push has to detect every tab that has its database open. */
function registerTabOnOpen(PouchDB: PouchConstructor, log: Log): void {
  PouchDB.on('created', (name) => {
    if (!PouchDB.adapters?.indexeddb) return;
    registerTab(name).catch(log.ignoreFailureOf('Registering this tab'));
  });
}
