// Tests the tarball in Node, as an ES module and as CommonJS, with each package that an app can get
// PouchDB from.

import assert from 'node:assert/strict';
import { mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { assertPulled, pullOnce, startSeededServer } from './support/sync.mjs';
import {
  INSTALLED_DIST_DIR,
  createTempProject,
  importDependency,
  packTarball,
  runCommand,
  writeFiles,
} from './support/temp-projects.mjs';

/**
 * @typedef {object} Program
 * @property {Record<string, string>} pouchImports - PouchDB's packages, by variable name.
 * @property {string} entryPoint - The module to import the plugin from.
 * @property {string} body - Source code to run after the imports. It may use `await`.
 */

/** Each PouchDB package, with the PouchDB plugins that it needs, by variable name. */
const POUCHDB_SETUPS = [
  { pouchPackage: 'pouchdb', plugins: {}, localOptions: { prefix: './' } },
  { pouchPackage: 'pouchdb-node', plugins: {}, localOptions: { prefix: './' } },
  {
    pouchPackage: 'pouchdb-core',
    plugins: {
      memory: 'pouchdb-adapter-memory',
      http: 'pouchdb-adapter-http',
      replication: 'pouchdb-replication',
    },
    localOptions: { adapter: 'memory' },
  },
];

const MODULE_FORMATS = [
  { format: 'an ES module', file: 'main.mjs', generateSource: generateEsModule },
  { format: 'CommonJS', file: 'main.cjs', generateSource: generateCommonJs },
];

/** The argument of `PouchDB.plugin`, as source code, for each entry point. */
const PLUGIN_EXPRESSIONS = {
  'pouchdb-fast-sync': 'fastSync',
  'pouchdb-fast-sync/slim': `fastSync.with({ wasm: readFileSync('${INSTALLED_DIST_DIR}/engine.wasm') })`,
};

/** @param {Program} program */
function generateEsModule({ pouchImports, entryPoint, body }) {
  const importLines = Object.entries(pouchImports).map(
    ([variable, packageName]) => `import ${variable} from '${packageName}';`,
  );
  return `${importLines.join('\n')}
    import fastSync, { getDocs, bulkGet } from '${entryPoint}';
    import { readFileSync } from 'node:fs';
    ${body}`;
}

/** @param {Program} program */
function generateCommonJs({ pouchImports, entryPoint, body }) {
  const requireLines = Object.entries(pouchImports).map(
    ([variable, packageName]) =>
      `const ${variable} = require('${packageName}').default ?? require('${packageName}');`,
  );
  // The plugin must work without the `.default` fallback.
  return `${requireLines.join('\n')}
    const fastSync = require('${entryPoint}');
    const { getDocs, bulkGet } = require('${entryPoint}');
    const { readFileSync } = require('node:fs');
    (async () => { ${body} })();`;
}

for (const { pouchPackage, plugins, localOptions } of POUCHDB_SETUPS) {
  for (const { format, file, generateSource } of MODULE_FORMATS) {
    for (const [entryPoint, pluginExpression] of Object.entries(PLUGIN_EXPRESSIONS)) {
      // The /slim entry point is tested with only one of the PouchDB packages.
      if (entryPoint.endsWith('/slim') && pouchPackage !== 'pouchdb') continue;

      test(`${entryPoint} replicates as ${format}, with ${pouchPackage}`, async (t) => {
        const couch = await startSeededServer(t);
        const source = generateSource({
          pouchImports: { PouchDB: pouchPackage, ...plugins },
          entryPoint,
          body: `
            for (const plugin of [${Object.keys(plugins).join(', ')}]) PouchDB.plugin(plugin);
            PouchDB.plugin(${pluginExpression});
            const localOptions = ${JSON.stringify(localOptions)};
            const outcome = await (${pullOnce})(PouchDB, '${couch.url}/notes', localOptions);
            const namedExportTypes = [typeof getDocs, typeof bulkGet];
            console.log(JSON.stringify({ outcome, namedExportTypes }));`,
        });
        const projectDir = await createTempProject(t, { [file]: source });
        const output = await runCommand(process.execPath, [file], projectDir);
        const { outcome, namedExportTypes } = JSON.parse(output);
        assertPulled(outcome);
        assert.deepEqual(namedExportTypes, ['function', 'function']);
      });
    }
  }
}

test('replicates after Babel has compiled its spreads in loose mode', async (t) => {
  const couch = await startSeededServer(t);
  const source = generateCommonJs({
    pouchImports: { PouchDB: 'pouchdb' },
    entryPoint: 'pouchdb-fast-sync',
    body: `
      PouchDB.plugin(fastSync);
      const outcome = await (${pullOnce})(PouchDB, '${couch.url}/notes', { prefix: './' });
      console.log(JSON.stringify(outcome));`,
  });
  const projectDir = await createTempProject(t, { 'main.cjs': source });
  const babel = await importDependency('@babel/core');
  const entryFile = join(INSTALLED_DIST_DIR, 'index.cjs');
  const { code } = await babel.transformFileAsync(join(projectDir, entryFile), {
    cwd: projectDir,
    plugins: [['@babel/plugin-transform-spread', { loose: true }]],
  });
  await writeFiles(projectDir, { [entryFile]: code });

  const output = await runCommand(process.execPath, ['main.cjs'], projectDir);

  assertPulled(JSON.parse(output));
});

test('npm installs the tarball without conflicts, and without its optional peer dependencies', async (t) => {
  const projectDir = await mkdtemp(join(tmpdir(), 'pouchdb-fast-sync-install-'));
  t.after(() => rm(projectDir, { recursive: true, force: true }));
  await writeFiles(projectDir, {
    'package.json': '{ "dependencies": { "pouchdb-core": "9.0.0" } }',
  });
  const flags = ['--ignore-scripts', '--no-audit', '--no-fund', '--strict-peer-deps'];
  await runCommand('npm', ['install', ...flags, await packTarball()], projectDir);

  const installedPackages = await readdir(join(projectDir, 'node_modules'));
  assert.ok(installedPackages.includes('pouchdb-fast-sync'));
  assert.ok(
    !installedPackages.includes('pouchdb') && !installedPackages.includes('@types'),
    `npm installed an optional peer dependency: ${installedPackages}`,
  );
});
