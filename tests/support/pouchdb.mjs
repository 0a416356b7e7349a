// Creates isolated PouchDB constructors, with or without the plugin, and temporary local databases.

import { createRequire } from 'node:module';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, sep } from 'node:path';
import { compileFunction } from 'node:vm';
import memory from 'pouchdb-adapter-memory';
import { COMMONJS_PATH, importPlugin } from './dist.mjs';

export { hasExtensions } from './dist.mjs';

export const { default: fastSync, pendingUploads, verify } = await importPlugin();

const require = createRequire(import.meta.url);

/** The name under which each supported major version of PouchDB is installed. */
const POUCHDB_PACKAGES = {
  9: 'pouchdb',
  8: 'pouchdb8',
  7: 'pouchdb7',
};

/**
 * The plugin with invalid WebAssembly, which makes it use its fallback. The CommonJS build is a
 * separate instance of the plugin, so the failure does not affect `fastSync`.
 */
const fastSyncWithoutWasm = require(COMMONJS_PATH).with({ wasm: new Uint8Array(8) });

let localDbCount = 0;

/**
 * Loads a new instance of the PouchDB module. It shares no static properties, prototype, cookies
 * or cached server capabilities with other instances.
 *
 * @param {7 | 8 | 9} [version]
 * @returns {any} The PouchDB constructor.
 */
export function loadFreshPouchDB(version = 9) {
  const packageName = POUCHDB_PACKAGES[version];
  clearRequireCache(packageName);
  const PouchDB = require(packageName);
  clearRequireCache(packageName);
  // The installed memory adapter only supports PouchDB 9. Older versions use LevelDB.
  return version === 9 ? PouchDB.plugin(memory) : PouchDB;
}

/** Returns `getDocs` of the installed PouchDB, which does not export it. */
export function loadBuiltinGetDocs() {
  const filename = require.resolve('pouchdb');
  const source = `${readFileSync(filename, 'utf8')}\nreturn getDocs;`;
  return compileFunction(source, ['require', 'module'], { filename })(createRequire(filename), {});
}

/** Loads a new copy of the plugin, whose engine has neither loaded nor trapped. */
export function loadFreshPlugin() {
  const entryPath = require.resolve(COMMONJS_PATH);
  delete require.cache[entryPath];
  return require(entryPath);
}

/** @param {string} packageName */
function clearRequireCache(packageName) {
  const libDirectory = `${sep}node_modules${sep}${packageName}${sep}lib${sep}`;
  for (const path of Object.keys(require.cache)) {
    if (path.includes(libDirectory)) delete require.cache[path];
  }
}

/**
 * Creates three independent PouchDB constructors:
 *
 * - `builtin` does not have the plugin, and uses PouchDB's built-in replicator.
 * - `withWasm` has the plugin.
 * - `withoutWasm` has the plugin, but behaves as if WebAssembly were unavailable.
 *
 * @param {7 | 8 | 9} [version]
 * @returns {{ builtin: any, withWasm: any, withoutWasm: any }}
 */
export function createPouchVariants(version = 9) {
  return {
    builtin: loadFreshPouchDB(version),
    withWasm: loadFreshPouchDB(version).plugin(fastSync),
    withoutWasm: loadFreshPouchDB(version).plugin(fastSyncWithoutWasm),
  };
}

/**
 * Works around a bug in PouchDB 7's built-in replicator. If a document's only missing revision has
 * generation 1, that replicator fetches it with `allDocs()`, which returns the winner. If the
 * missing revision is a losing tombstone, it is never replicated. When `allDocs()` returns no rows,
 * the replicator requests the exact revision, as later versions always do.
 *
 * @param {any} db The source of a replication. It is modified and returned.
 */
export function disableAllDocsShortcut(db) {
  return Object.assign(db, { allDocs: async () => ({ rows: [] }) });
}

/**
 * Creates an empty local database that is destroyed when the test ends. It is in memory for
 * PouchDB 9, and in a temporary directory for older versions.
 *
 * @param {{ after: (cleanup: () => unknown) => void }} t Usually the test context.
 * @param {any} PouchDB
 * @param {object} [options] Passed to the PouchDB constructor.
 * @returns {any}
 */
export function createLocalDb(t, PouchDB, options = {}) {
  localDbCount += 1;
  const isInMemory = PouchDB.version.startsWith('9');
  const directory = isInMemory ? undefined : mkdtempSync(join(tmpdir(), 'fast-sync-'));
  const db = isInMemory
    ? new PouchDB(`local-${process.pid}-${localDbCount}`, { adapter: 'memory', ...options })
    : new PouchDB(join(directory, 'db'), { ...options });
  t.after(async () => {
    if (!db._destroyed && !db._closed) await db.destroy();
    if (directory) rmSync(directory, { recursive: true, force: true });
  });
  return db;
}

/**
 * Calls `callback` with a new local database for each constructor, and destroys the databases
 * afterwards. Property tests use this to clean up after each case.
 *
 * @template T
 * @param {any[]} constructors PouchDB constructors.
 * @param {(dbs: any[]) => Promise<T>} callback
 * @returns {Promise<T>}
 */
export async function withLocalDbs(constructors, callback) {
  /** @type {(() => unknown)[]} */
  const cleanups = [];
  const scope = { after: (cleanup) => cleanups.push(cleanup) };
  try {
    return await callback(constructors.map((PouchDB) => createLocalDb(scope, PouchDB)));
  } finally {
    for (const cleanup of cleanups) await cleanup();
  }
}
