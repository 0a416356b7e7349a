// Compiles a program and the examples of the doc comments against the tarball's type declarations,
// with TypeScript 7 (the native compiler) and TypeScript 5 (the one written in JavaScript).

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { readDocExamples } from './support/doc-examples.mjs';
import {
  createTempProject,
  INSTALLED_DIST_DIR,
  resolveDependencyFile,
  runCommand,
  writeFiles,
} from './support/temp-projects.mjs';

const COMPILER_PATHS = {
  'TypeScript 7': 'typescript/bin/tsc',
  'TypeScript 5': 'typescript5/bin/tsc',
};

const MODULE_OPTIONS = [
  { module: 'node16', moduleResolution: 'node16' },
  { module: 'esnext', moduleResolution: 'bundler' },
];

const COMMON_COMPILER_OPTIONS = {
  strict: true,
  noEmit: true,
  // The declarations of PouchDB and Node conflict in some versions. The last test in this file
  // checks the plugin's own declarations.
  skipLibCheck: true,
  esModuleInterop: true,
  target: 'es2022',
  types: [],
};

/** The plugin's entry points, by the base name of the source file that tests each. */
const ENTRY_POINTS = { main: 'pouchdb-fast-sync', slim: 'pouchdb-fast-sync/slim' };

const LISTENER_METHODS = ['on', 'once', 'addListener', 'prependListener', 'prependOnceListener'];

/** @param {string} method - An expression such as `sync.once`. */
const generateListeners = (method) => `
  ${method}('first', ({ ids }) => ids.map((id) => id.trim())).cancel();
  ${method}('status', ({ error }) => {
    const status: number | undefined = error?.status;
    const asError: Error | null = error;
    return error?.code === 'fast_sync_network' || error?.code === 'ECONNREFUSED';
  });
  ${method}('paused', (error: {}) => error);
  // @ts-expect-error That field belongs to another event.
  ${method}('first', (first) => first.done);
  // @ts-expect-error An outage has no status.
  ${method}('status', ({ error }) => error?.status.toFixed());
`;

/** TypeScript code that uses the plugin's API. It is only compiled, never run. */
const API_USAGE = `
  PouchDB.plugin(fastSync);
  PouchDB.plugin(fastSync.with({ concurrency: 2, wasm: new Uint8Array() }));

  interface Note { text: string }
  const db = new PouchDB<Note>('notes');
  const url = 'http://couch/notes';

  const pull = db.replicate.from(url, { live: true, fastSync: { maxBufferBytes: 8e6 } });
  pull.on('status', ({ filesLeft }) => { const count: number | undefined = filesLeft?.count; });
  pull.on('change', (change) => { const count: number = change.docs_written; });
  const bytes: number | undefined = pull.fastSync?.stats.bytes;
  db.sync(url, { fastSync: false }).cancel();
  PouchDB.replicate(url, db, { batch_size: 7, fastSync: {} }).cancel();

  const sync = db.sync(url);
  declare const either: typeof pull | typeof sync;
  ${LISTENER_METHODS.flatMap((name) => [`pull.${name}`, `sync.${name}`, `either.${name}`])
    .map(generateListeners)
    .join('')}
  sync.removeListener('status', (status: { done: number }) => status);
  sync.once('checkpoint', (info: object) => info);
  const waitFor = <Name extends string,>(name: Name) => new Promise((resolve) => sync.once(name, resolve));
  new Promise<void>((resolve) => sync.once('first', resolve));
  const emitter: EventEmitter = sync;

  const fetched: Promise<{ ok: boolean; docs: object[] }> =
    getDocs(db, db, { a: { missing: ['1-x'] } }, { cancelled: false });
  bulkGet(db, { docs: [{ id: 'a', rev: '1-x' }], revs: true })
    .then(({ results }) => results[0].docs);

  const remote = new PouchDB<Note>(url);
  const notes: Promise<GetDocsResult<Note>> = getDocs(remote, db, {}, {});
  const pendingIds: Promise<string[]> = pendingUploads(db, remote);
  verify(db, remote, { repair: true }).catch((error: FastSyncError) => error.code);

  // @ts-expect-error The option is misspelled.
  db.replicate.from(url, { fastSync: { cuncurrency: 2 } });
  // @ts-expect-error The option must be a number.
  fastSync.with({ concurrency: 'all' });
`;

/** @param {string} entryPoint */
function generateEsModule(entryPoint) {
  return `
    import PouchDB from 'pouchdb';
    import fastSync, { getDocs, bulkGet, pendingUploads, verify } from '${entryPoint}';
    import type { FastSyncError, GetDocsResult } from '${entryPoint}';
    import * as api from '${entryPoint}';
    // @ts-expect-error The class is only exported as a type.
    api.FastSyncError;
    ${API_USAGE}`;
}

/** @param {string} entryPoint */
function generateCommonJs(entryPoint) {
  return `
    import PouchDB = require('pouchdb');
    import fastSync = require('${entryPoint}');
    import { getDocs, bulkGet, pendingUploads, verify } from '${entryPoint}';
    import type { FastSyncError, GetDocsResult } from '${entryPoint}';
    PouchDB.plugin(fastSync.default);
    ${API_USAGE}`;
}

for (const [compiler, compilerPath] of Object.entries(COMPILER_PATHS)) {
  for (const { module, moduleResolution } of MODULE_OPTIONS) {
    test(`a program compiles with ${compiler} and moduleResolution ${moduleResolution}`, async (t) => {
      /** @type {Record<string, string>} */
      const sources = {};
      for (const [baseName, entryPoint] of Object.entries(ENTRY_POINTS)) {
        sources[`${baseName}.mts`] = generateEsModule(entryPoint);
        // `bundler` resolution has no separate CommonJS mode to test.
        if (moduleResolution === 'node16')
          sources[`${baseName}.cts`] = generateCommonJs(entryPoint);
      }
      const tsconfig = {
        compilerOptions: { ...COMMON_COMPILER_OPTIONS, module, moduleResolution },
        files: Object.keys(sources),
      };
      const projectDir = await createTempProject(t, {
        ...sources,
        'tsconfig.json': JSON.stringify(tsconfig),
      });
      const tsc = await resolveDependencyFile(compilerPath);
      await runCommand(process.execPath, [tsc, '-p', '.'], projectDir);
    });
  }
}

/** The variables that the introduction of docs/api.md defines for its examples. */
const EXAMPLE_GLOBALS = `
  declare const db: PouchDB.Database;
  declare const remote: PouchDB.Database;
  declare const url: string;`;

for (const [compiler, compilerPath] of Object.entries(COMPILER_PATHS)) {
  test(`every export has an @example that compiles with ${compiler}`, async (t) => {
    const projectDir = await createTempProject(t);
    const examplesByName = readDocExamples(join(projectDir, INSTALLED_DIST_DIR, 'index.d.ts'));
    for (const name of ['default', 'default.with', 'verify', 'Status', 'FastSyncError']) {
      assert.ok(examplesByName.has(name), `${name} was not found`);
    }

    /** @type {Record<string, string>} */
    const sources = { 'globals.d.ts': EXAMPLE_GLOBALS };
    for (const [name, examples] of examplesByName) {
      assert.notEqual(examples.length, 0, `${name} has no @example`);
      for (const [index, code] of examples.entries()) sources[`${name}-${index}.mts`] = code;
    }
    const tsconfig = {
      compilerOptions: { ...COMMON_COMPILER_OPTIONS, ...MODULE_OPTIONS[0], types: ['pouchdb'] },
      files: Object.keys(sources),
    };
    await writeFiles(projectDir, { ...sources, 'tsconfig.json': JSON.stringify(tsconfig) });
    const tsc = await resolveDependencyFile(compilerPath);
    await runCommand(process.execPath, [tsc, '-p', '.'], projectDir);
  });
}

test("the plugin's declaration files compile without errors", async (t) => {
  const sources = {
    'all.mts': `
      import 'pouchdb-fast-sync';
      import 'pouchdb-fast-sync/slim';`,
    'all.cts': `
      import main = require('pouchdb-fast-sync');
      import slim = require('pouchdb-fast-sync/slim');
      main;
      slim;`,
  };
  const projectDir = await createTempProject(t, sources);
  const tsc = await resolveDependencyFile(COMPILER_PATHS['TypeScript 7']);
  const flags = ['--noEmit', '--strict', '--module', 'node16', '--pretty', 'false'];
  // Without `skipLibCheck`, tsc may also fail because of other packages. Ignore those errors.
  const args = [tsc, ...flags, ...Object.keys(sources)];
  const output = await runCommand(process.execPath, args, projectDir).catch(String);
  const pluginErrors = output.split('\n').filter((line) => line.includes('pouchdb-fast-sync/'));
  assert.deepEqual(pluginErrors, []);
});
