// Bundles an app that uses the package with each common bundler, and runs the result in Chromium.
// Between them, the tests also cover the different packages that an app can get PouchDB from.

import assert from 'node:assert/strict';
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { promisify } from 'node:util';
import { startChromium } from '../browser/support/browsers.mjs';
import { makeHtml, openPage, serveDirectory } from './support/pages.mjs';
import { assertPulled, pullOnce, startSeededServer } from './support/sync.mjs';
import {
  INSTALLED_DIST_DIR,
  createTempProject,
  importDependency,
  resolveDependencyFile,
  runCommand,
  writeFiles,
} from './support/temp-projects.mjs';

/** Source code that defines `PouchDB`, by the package that it comes from. */
const POUCHDB_IMPORTS = {
  pouchdb: `import PouchDB from 'pouchdb';`,
  'pouchdb-browser': `import PouchDB from 'pouchdb-browser';`,
  'pouchdb-core': `import PouchDB from 'pouchdb-core';
    import indexeddb from 'pouchdb-adapter-indexeddb';
    import http from 'pouchdb-adapter-http';
    import replication from 'pouchdb-replication';
    PouchDB.plugin(indexeddb).plugin(http).plugin(replication);`,
};

// With or without the plugin, PouchDB expects the bundler to provide the globals in `define`.
const VITE_OPTIONS = { configFile: false, logLevel: 'silent', define: { global: 'globalThis' } };
const ESBUILD_OPTIONS = {
  entryPoints: ['main.js'],
  bundle: true,
  logLevel: 'silent',
  define: { global: 'globalThis', 'process.env.NODE_ENV': '"production"' },
};

/** @type {import('puppeteer-core').Browser} */
let chromium;
before(async () => {
  chromium = await startChromium();
});
after(() => chromium.close());

/**
 * Creates a project whose main.js pulls from a new server, and returns its directory.
 *
 * @param {import('node:test').TestContext} t
 * @param {object} options
 * @param {string} options.scriptTag - The tag with which index.html loads the app.
 * @param {keyof typeof POUCHDB_IMPORTS} [options.pouchPackage]
 * @param {string} [options.entryPoint] - The module to import the plugin from.
 * @param {string} [options.pluginExpression] - The argument of `PouchDB.plugin`.
 * @param {'import' | 'require'} [options.syntax] - How main.js loads the plugin.
 */
async function createApp(
  t,
  {
    scriptTag,
    pouchPackage = 'pouchdb-browser',
    entryPoint = 'pouchdb-fast-sync',
    pluginExpression = 'fastSync',
    syntax = 'import',
  },
) {
  const couch = await startSeededServer(t);
  const pluginImport =
    syntax === 'import'
      ? `import fastSync, { getDocs } from '${entryPoint}';`
      : `const fastSync = require('${entryPoint}'), { getDocs } = fastSync;`;
  return createTempProject(t, {
    'package.json': JSON.stringify(syntax === 'import' ? { type: 'module' } : {}),
    'index.html': makeHtml(scriptTag),
    'main.js': `${POUCHDB_IMPORTS[pouchPackage]}
      ${pluginImport}
      PouchDB.plugin(${pluginExpression});
      if (typeof getDocs !== 'function') throw new Error('getDocs is not exported');
      window.outcome = (${pullOnce})(PouchDB, '${couch.url}/notes');`,
  });
}

/**
 * Serves a directory, and returns the URL of its index.html.
 *
 * @param {import('node:test').TestContext} t
 * @param {string} dir
 */
async function serveApp(t, dir) {
  return `${await serveDirectory(t, dir)}/index.html`;
}

/**
 * @param {import('node:test').TestContext} t
 * @param {string} url
 */
async function assertAppReplicates(t, url) {
  const { outcome } = await openPage(t, chromium, url);
  assertPulled(outcome);
}

test('replicates in a Vite production build', async (t) => {
  const projectDir = await createApp(t, {
    pouchPackage: 'pouchdb',
    scriptTag: '<script type="module" src="/main.js"></script>',
  });
  const vite = await importDependency('vite');
  await vite.build({ ...VITE_OPTIONS, root: projectDir });
  await assertAppReplicates(t, await serveApp(t, join(projectDir, 'dist')));
});

test("replicates under Vite's development server", async (t) => {
  const projectDir = await createApp(t, {
    scriptTag: '<script type="module" src="/main.js"></script>',
  });
  const vite = await importDependency('vite');
  const server = await vite.createServer({
    ...VITE_OPTIONS,
    root: projectDir,
    server: { host: '127.0.0.1', port: 0, fs: { strict: false } },
  });
  t.after(() => server.close());
  await server.listen();
  await assertAppReplicates(t, server.resolvedUrls.local[0]);
});

test('replicates in a module worker built by Vite', async (t) => {
  const projectDir = await createApp(t, {
    scriptTag: '<script type="module" src="/page.js"></script>',
  });
  await writeFiles(projectDir, {
    // main.js assigns `window.outcome`, but a worker has no `window`.
    'globals.js': 'self.window = self;',
    'worker.js': `
      import './globals.js';
      import './main.js';
      self.outcome.then(postMessage, (error) => { throw error; });`,
    'page.js': `
      const worker = new Worker(new URL('./worker.js', import.meta.url), { type: 'module' });
      window.outcome = new Promise((resolve) => {
        worker.onmessage = ({ data }) => resolve(data);
      });`,
  });
  const vite = await importDependency('vite');
  await vite.build({ ...VITE_OPTIONS, root: projectDir, worker: { format: 'es' } });
  await assertAppReplicates(t, await serveApp(t, join(projectDir, 'dist')));
});

for (const syntax of /** @type {const} */ (['import', 'require'])) {
  test(`builds with webpack 5 without warnings, and replicates (${syntax})`, async (t) => {
    const projectDir = await createApp(t, {
      syntax,
      scriptTag: '<script src="dist/main.js"></script>',
    });
    const { default: webpack } = await importDependency('webpack');
    const stats = await promisify(webpack)({
      mode: 'production',
      context: projectDir,
      entry: './main.js',
      output: { path: join(projectDir, 'dist') },
      performance: { hints: false },
    });
    assert.deepEqual(stats.toJson().errors, []);
    assert.deepEqual(stats.toJson().warnings, []);
    await assertAppReplicates(t, await serveApp(t, projectDir));
  });

  // Parcel ignores `exports`, and would prefer a `module` field to `main` even for `require`.
  // The fixtures pin @lezer/lr, with whose latest version Parcel 2.16 does not start.
  test(`replicates in a Parcel bundle (${syntax})`, async (t) => {
    const projectDir = await createApp(t, {
      syntax,
      scriptTag: '<script type="module" src="main.js"></script>',
    });
    const parcel = await resolveDependencyFile('parcel/lib/bin.js');
    // For its cache, Parcel would scan the directories that other tests are deleting.
    const flags = ['--no-cache', '--cache-dir', 'cache', '--dist-dir', 'dist', '--no-source-maps'];
    await runCommand(process.execPath, [parcel, 'build', 'index.html', ...flags], projectDir);
    await assertAppReplicates(t, await serveApp(t, join(projectDir, 'dist')));
  });

  test(`replicates in a single-file esbuild bundle (${syntax})`, async (t) => {
    const projectDir = await createApp(t, {
      syntax,
      pouchPackage: 'pouchdb-core',
      scriptTag: '<script src="out.js"></script>',
    });
    const esbuild = await importDependency('esbuild');
    await esbuild.build({ ...ESBUILD_OPTIONS, absWorkingDir: projectDir, outfile: 'out.js' });
    await assertAppReplicates(t, await serveApp(t, projectDir));
  });
}

test('replicates in an esbuild bundle with code splitting, which stays one file', async (t) => {
  const projectDir = await createApp(t, {
    scriptTag: '<script type="module" src="out/main.js"></script>',
  });
  const esbuild = await importDependency('esbuild');
  await esbuild.build({
    ...ESBUILD_OPTIONS,
    absWorkingDir: projectDir,
    outdir: 'out',
    format: 'esm',
    splitting: true,
  });
  assert.deepEqual(await readdir(join(projectDir, 'out')), ['main.js']);
  await assertAppReplicates(t, await serveApp(t, projectDir));
});

test('replicates in a Rollup bundle', async (t) => {
  const projectDir = await createApp(t, {
    scriptTag: '<script type="module" src="out/main.js"></script>',
  });
  const { rollup } = await importDependency('rollup');
  const { default: nodeResolve } = await importDependency('@rollup/plugin-node-resolve');
  const { default: commonjs } = await importDependency('@rollup/plugin-commonjs');
  const { default: json } = await importDependency('@rollup/plugin-json');
  const bundle = await rollup({
    input: join(projectDir, 'main.js'),
    plugins: [nodeResolve({ browser: true, preferBuiltins: false }), commonjs(), json()],
    logLevel: 'silent',
  });
  await bundle.write({
    dir: join(projectDir, 'out'),
    format: 'es',
    intro: 'const global = globalThis;',
  });
  await bundle.close();
  await assertAppReplicates(t, await serveApp(t, projectDir));
});

const WASM_URL = `/${INSTALLED_DIST_DIR}/engine.wasm`;

/** Source code for the `wasm` option, by the kind of value that it produces. */
const WASM_EXPRESSIONS = {
  'a URL': `'${WASM_URL}'`,
  'a WebAssembly.Module': `await WebAssembly.compileStreaming(fetch('${WASM_URL}'))`,
};

for (const [valueKind, wasmExpression] of Object.entries(WASM_EXPRESSIONS)) {
  test(`the /slim entry point, bundled by esbuild, loads the engine from ${valueKind}`, async (t) => {
    const projectDir = await createApp(t, {
      scriptTag: '<script type="module" src="out.js"></script>',
      entryPoint: 'pouchdb-fast-sync/slim',
      pluginExpression: `fastSync.with({ wasm: ${wasmExpression} })`,
    });
    const esbuild = await importDependency('esbuild');
    await esbuild.build({
      ...ESBUILD_OPTIONS,
      absWorkingDir: projectDir,
      outfile: 'out.js',
      format: 'esm',
    });
    await assertAppReplicates(t, await serveApp(t, projectDir));
  });
}

test('the /slim entry point loads the engine in a page that uses require', async (t) => {
  const projectDir = await createApp(t, {
    scriptTag: '<script src="out.js"></script>',
    syntax: 'require',
    entryPoint: 'pouchdb-fast-sync/slim',
    pluginExpression: `fastSync.with({ wasm: '${WASM_URL}' })`,
  });
  const esbuild = await importDependency('esbuild');
  await esbuild.build({ ...ESBUILD_OPTIONS, absWorkingDir: projectDir, outfile: 'out.js' });
  await assertAppReplicates(t, await serveApp(t, projectDir));
});
