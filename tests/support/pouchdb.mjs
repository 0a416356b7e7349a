// PouchDBs for tests: of each supported version a stock constructor that never met the plugin
// and one with it, each from a module instance of its own; and fresh databases of this process,
// in memory or on disk, that are gone when the test is over.

import { createRequire } from 'node:module';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, sep } from 'node:path';
import memory from 'pouchdb-adapter-memory';
import fastSync from '../../dist/index.js';

const require = createRequire(import.meta.url);

/** Supported versions, newest first. */
export const POUCHDB_PACKAGES = /** @type {const} */ ({
  9: 'pouchdb',
  8: 'pouchdb8',
  7: 'pouchdb7',
});

/**
 * A PouchDB of its own: statics, prototype, cookies and what it found out about hosts are not
 * shared with any other.
 * @param {7 | 8 | 9} [version]
 * @returns {any}
 */
export function loadFreshPouchDB(version = 9) {
  const name = POUCHDB_PACKAGES[version];
  const inside = (/** @type {string} */ path) =>
    path.includes(`${sep}node_modules${sep}${name}${sep}lib${sep}`);
  for (const path of Object.keys(require.cache)) if (inside(path)) delete require.cache[path];
  const PouchDB = require(name);
  for (const path of Object.keys(require.cache)) if (inside(path)) delete require.cache[path];
  // The memory adapter is written for PouchDB 9's; older ones keep to leveldb.
  return version === 9 ? PouchDB.plugin(memory) : PouchDB;
}

// The CommonJS build is another instance of the plugin, whose engine cannot be compiled.
const withoutEngine = require('../../dist/index.cjs').with({ wasm: new Uint8Array(8) });

/**
 * `withoutWasm` has the plugin without its engine, as where there is no WebAssembly.
 * @param {7 | 8 | 9} [version]
 * @returns {{ builtin: any, withWasm: any, withoutWasm: any }}
 */
export function createPouchVariants(version = 9) {
  return {
    builtin: loadFreshPouchDB(version),
    withWasm: loadFreshPouchDB(version).plugin(fastSync),
    withoutWasm: loadFreshPouchDB(version).plugin(withoutEngine),
  };
}

/**
 * A source that stock of PouchDB 7 reads completely. Of a document that lacks one revision, of
 * generation 1, it takes what `_all_docs` has: the winner, though a tombstone was missing and the
 * target holds the winner. Without an answer it asks for the revision, as later versions do.
 * @param {any} db
 */
export function disableAllDocsShortcut(db) {
  return Object.assign(db, { allDocs: async () => ({ rows: [] }) });
}

let opened = 0;

/**
 * A fresh local database, destroyed when the test ends.
 * @param {import('node:test').TestContext | { after: (fn: () => unknown) => void }} t
 * @param {any} PouchDB
 * @param {any} [options]
 * @returns {any}
 */
export function createLocalDb(t, PouchDB, options = {}) {
  opened += 1;
  const inMemory = PouchDB.version.startsWith('9');
  const folder = inMemory ? '' : mkdtempSync(join(tmpdir(), 'fast-sync-'));
  const db = new PouchDB(inMemory ? `local-${process.pid}-${opened}` : join(folder, 'db'), {
    ...(inMemory ? { adapter: 'memory' } : {}),
    ...options,
  });
  t.after(async () => {
    if (!db._destroyed && !db._closed) await db.destroy();
    if (folder) rmSync(folder, { recursive: true, force: true });
  });
  return db;
}
