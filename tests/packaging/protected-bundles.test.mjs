// Electron apps often compile their bundle to bytecode or obfuscate it, which hides the source text
// by which the plugin recognizes PouchDB. Tests the warning, and the remedies of docs/recipes.md.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { startChromium } from '../browser/support/browsers.mjs';
import { Examples } from './support/examples.mjs';
import { makeHtml, openIndexPage } from './support/pages.mjs';
import { assertPulled, pullOnce, SEEDED_DOC_COUNT, startSeededServer } from './support/sync.mjs';
import {
  copyDistFile,
  createTempProject,
  readDependencyFile,
  resolveDependencyFile,
  runCommand,
} from './support/temp-projects.mjs';

const recipes = await Examples.load('docs/recipes.md');
const BUILD_SCRIPT = recipes.extract('// build-main.mjs');

/** Only LevelDB's native module stays outside of this bundle. */
const BUILD_SCRIPT_WITH_POUCHDB = BUILD_SCRIPT.replace(/packages: .*/, "external: ['leveldown'],");

/** @type {import('puppeteer-core').Browser} */
let chromium;
before(async () => {
  chromium = await startChromium();
});
after(() => chromium.close());

/**
 * @param {string} projectDir
 * @param {string[]} args
 */
const runNode = (projectDir, ...args) => runCommand(process.execPath, args, projectDir);

/**
 * Turns out/main.js into out/main-obfuscated.js.
 *
 * @param {string} projectDir
 */
async function obfuscate(projectDir) {
  const cli = await resolveDependencyFile('javascript-obfuscator/bin/javascript-obfuscator');
  await runNode(projectDir, cli, 'out/main.js', '--seed', '1');
}

/** @type {Record<string, (projectDir: string) => Promise<string>>} */
const PROTECT_AND_RUN = {
  async bytenode(projectDir) {
    const cli = await resolveDependencyFile('bytenode/lib/cli.js');
    await runNode(projectDir, cli, '--compile', 'out/main.js');
    return runNode(projectDir, '--require', 'bytenode', 'out/main.jsc');
  },
  async 'javascript-obfuscator'(projectDir) {
    await obfuscate(projectDir);
    return runNode(projectDir, 'out/main-obfuscated.js');
  },
};

/**
 * Bundles a program that prints the outcome of a pull and its warnings. Returns its directory.
 *
 * @param {import('node:test').TestContext} t
 * @param {string} buildScript
 */
async function buildProgram(t, buildScript) {
  const couch = await startSeededServer(t);
  const projectDir = await createTempProject(t, {
    'package.json': '{}',
    'build-main.mjs': buildScript,
    'main.js': `
      import PouchDB from 'pouchdb';
      import fastSync from 'pouchdb-fast-sync';
      const warnings = [];
      console.warn = (message) => warnings.push(message);
      PouchDB.plugin(fastSync);
      (${pullOnce})(PouchDB, '${couch.url}/notes').then((outcome) => {
        console.log(JSON.stringify({ outcome, warnings }));
      });`,
  });
  await runNode(projectDir, 'build-main.mjs');
  return projectDir;
}

for (const [tool, protectAndRun] of Object.entries(PROTECT_AND_RUN)) {
  test(`replicates, and names the cause, if PouchDB has passed through ${tool}`, async (t) => {
    const projectDir = await buildProgram(t, BUILD_SCRIPT_WITH_POUCHDB);
    const { outcome, warnings } = JSON.parse(await protectAndRun(projectDir));
    assert.equal(outcome.docCount, SEEDED_DOC_COUNT);
    assert.equal(warnings.length, 1);
    assert.match(warnings[0], /bytecode or obfuscated, keep PouchDB out of/);
  });

  test(`the recipe for the main process uses the engine with ${tool}`, async (t) => {
    const projectDir = await buildProgram(t, BUILD_SCRIPT);
    const { outcome, warnings } = JSON.parse(await protectAndRun(projectDir));
    assertPulled(outcome);
    assert.deepEqual(warnings, []);
  });
}

test('an obfuscated page uses the engine if it loads PouchDB with script tags', async (t) => {
  const couch = await startSeededServer(t);
  const scripts = ['pouchdb.min.js', 'pouchdb-fast-sync.min.js', 'out/main-obfuscated.js'];
  const projectDir = await createTempProject(t, {
    'pouchdb.min.js': await readDependencyFile('pouchdb/dist/pouchdb.min.js'),
    'out/main.js': `window.outcome = (${pullOnce})(PouchDB, '${couch.url}/notes');`,
    'index.html': makeHtml(...scripts.map((path) => `<script src="${path}"></script>`)),
  });
  await copyDistFile(projectDir, 'pouchdb-fast-sync.min.js');
  await obfuscate(projectDir);
  const { outcome } = await openIndexPage(t, chromium, projectDir);
  assertPulled(outcome);
});
