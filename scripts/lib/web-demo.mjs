// Builds the web demo from www/ into www/dist. The output is a flat directory that uses only
// relative URLs, so any static host can serve it.
import { readFileSync, rmSync } from 'node:fs';
import { basename, join } from 'node:path';
import { build } from 'esbuild';
import { listFiles, writeFileIfChanged } from './files.mjs';
import { root } from './run.mjs';

const SOURCE_DIR = join(root, 'www');
const OUTPUT_DIR = join(SOURCE_DIR, 'dist');

/**
 * Files that are copied unchanged. PouchDB and the plugin are not bundled, so that the demo
 * measures their published builds.
 */
const COPIED_FILES = [
  join(root, 'node_modules', 'pouchdb', 'dist', 'pouchdb.min.js'),
  join(root, 'node_modules', 'pouchdb', 'dist', 'pouchdb.indexeddb.min.js'),
  join(root, 'dist', 'pouchdb-fast-sync.min.js'),
  join(SOURCE_DIR, 'index.html'),
];

/** @satisfies {import('esbuild').BuildOptions} */
const ESBUILD_OPTIONS = {
  absWorkingDir: root,
  bundle: true,
  minify: true,
  write: /** @type {const} */ (false),
  outdir: OUTPUT_DIR,
  target: 'es2022',
  logLevel: /** @type {const} */ ('warning'),
};

/** Builds www/dist and deletes stale files from it. The package must already be built in dist/. */
export async function buildWebDemo() {
  const buildResults = await Promise.all([
    build({
      ...ESBUILD_OPTIONS,
      entryPoints: ['www/page.js', 'www/page.css'],
      format: 'esm',
      // The page includes code from tools/doctor, which imports one function from the plugin. The
      // alias keeps the rest of the plugin out of the bundle.
      alias: { 'pouchdb-fast-sync': './js/http/why-unreachable.js' },
    }),
    // The worker loads PouchDB with `importScripts`, which is not available in module workers.
    build({ ...ESBUILD_OPTIONS, entryPoints: ['www/worker.js'], format: 'iife' }),
  ]);
  const bundledFiles = buildResults.flatMap((result) => result.outputFiles);
  const copiedFiles = COPIED_FILES.map((path) => ({
    path: join(OUTPUT_DIR, basename(path)),
    contents: new Uint8Array(readFileSync(path)),
  }));
  const outputFiles = [...bundledFiles, ...copiedFiles];
  for (const { path, contents } of outputFiles) writeFileIfChanged(path, contents);

  const outputPaths = new Set(outputFiles.map(({ path }) => path));
  // A build in another process may be about to rename its temporary files.
  const isStale = (/** @type {string} */ path) => !outputPaths.has(path) && !path.endsWith('.tmp');
  const stalePaths = listFiles([OUTPUT_DIR]).filter(isStale);
  for (const path of stalePaths) rmSync(path, { force: true });
}
