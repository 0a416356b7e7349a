// Follows docs/existing-app.md with PouchDB's published packages and the tarball.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { startChromium } from '../browser/support/browsers.mjs';
import { Examples } from './support/examples.mjs';
import { makeHtml, openIndexPage } from './support/pages.mjs';
import { SEEDED_DOC_COUNT, startSeededServer } from './support/sync.mjs';
import {
  copyDistFile,
  createTempProject,
  readDependencyFile,
  runCommand,
  writeFiles,
} from './support/temp-projects.mjs';
import { buildWithVite } from './support/vite.mjs';

const ENGINE_MESSAGE = 'The engine is in use';

const guide = await Examples.load('docs/existing-app.md');
const recipes = await Examples.load('docs/recipes.md');

const setup = guide.extract("from 'pouchdb';");
const setupWithoutPlugin = setup.replaceAll(/^.*fastSync.*$/gm, '');
const liveSync = guide.extract('// After');
const check = guide.extract('withoutEngine');

/** @type {import('puppeteer-core').Browser} */
let chromium;
before(async () => {
  chromium = await startChromium();
});
after(() => chromium.close());

/**
 * Returns an app that syncs and runs the guide's check. Its `caughtUp` resolves with the number of
 * stored documents.
 *
 * @param {{ url: string }} couch
 * @param {string} syncCode - Defines `sync`.
 */
function generateApp(couch, syncCode) {
  return `
    const db = new PouchDB('notes');
    let url = '${couch.url}/notes';
    ${syncCode}
    ${check}
    const paused = (emitter) => new Promise((resolve) => emitter.once('paused', resolve));
    // The built-in sync can pause before its pull has.
    const caughtUp = Promise.all([paused(sync), paused(sync.pull)])
      .then(() => db.find({ selector: {}, limit: 1000 }))
      .then(({ docs }) => docs.length);`;
}

/**
 * Runs the app in Node, and returns the lines that it has printed. Its database stays in the project.
 *
 * @param {string} projectDir
 * @param {string} setupCode
 * @param {string} app
 */
async function runInNode(projectDir, setupCode, app) {
  const source = `${setupCode}
    ${app}
    const docCount = await caughtUp;
    sync.cancel();
    await sync;
    console.log(docCount);
    process.exit();`;
  await writeFiles(projectDir, { 'main.mjs': source });
  return (await runCommand(process.execPath, ['main.mjs'], projectDir)).trim().split('\n');
}

/** @param {{ url: string }} couch */
const generatePageScript = (couch) => `${generateApp(couch, liveSync)}
  window.outcome = caughtUp;`;

/** @param {Awaited<ReturnType<typeof openIndexPage>>} result */
function assertSyncedWithEngine({ outcome, messages }) {
  assert.equal(outcome, SEEDED_DOC_COUNT);
  assert.ok(messages.includes(`log: ${ENGINE_MESSAGE}`), messages.join('\n'));
  assert.doesNotMatch(messages.join('\n'), /pouchdb-fast-sync/);
}

const BROWSER_SETUPS = {
  'pouchdb-browser': setup.replace("'pouchdb'", "'pouchdb-browser'"),
  'pouchdb-core': guide.extract("from 'pouchdb-core'"),
};

for (const [pouchPackage, setupCode] of Object.entries(BROWSER_SETUPS)) {
  test(`an app with ${pouchPackage} syncs with the engine`, async (t) => {
    const couch = await startSeededServer(t);
    const projectDir = await createTempProject(t, {
      'main.js': setupCode + generatePageScript(couch),
      'vite.config.js': recipes.extract('// vite.config.js'),
      'index.html': makeHtml('<script type="module" src="/main.js"></script>'),
    });
    const contentSecurityPolicy = "script-src 'self' 'wasm-unsafe-eval'";
    const distDir = await buildWithVite(projectDir);
    assertSyncedWithEngine(await openIndexPage(t, chromium, distDir, { contentSecurityPolicy }));
  });
}

test('an app with script tags syncs with the engine', async (t) => {
  const couch = await startSeededServer(t);
  const projectDir = await createTempProject(t, {
    'pouchdb.min.js': await readDependencyFile('pouchdb/dist/pouchdb.min.js'),
    'pouchdb.find.min.js': await readDependencyFile('pouchdb/dist/pouchdb.find.min.js'),
    'index.html': makeHtml(
      guide.extract('<script src='),
      `<script>${generatePageScript(couch)}</script>`,
    ),
  });
  await copyDistFile(projectDir, 'pouchdb-fast-sync.min.js');
  assertSyncedWithEngine(await openIndexPage(t, chromium, projectDir));
});

test('the check reports a replaced method of the remote database', async (t) => {
  const couch = await startSeededServer(t);
  const syncCode = `url = new PouchDB(url);
    const { bulkGet } = url;
    url.bulkGet = (...args) => bulkGet.apply(url, args);
    ${liveSync}`;
  const [message] = await runInNode(
    await createTempProject(t),
    setup,
    generateApp(couch, syncCode),
  );
  assert.match(message, /^Without the engine: .*bulkGet/);
});

test('an app adds the plugin and goes back, and each version continues from the checkpoint', async (t) => {
  const couch = await startSeededServer(t);
  const projectDir = await createTempProject(t);
  const noPluginMessage = 'The plugin is not in use';
  const versions = [
    [setupWithoutPlugin, guide.extract('// Before'), noPluginMessage],
    [setup, liveSync, ENGINE_MESSAGE],
    [setup, guide.extract('fastSync: false'), noPluginMessage],
    [setup, liveSync, ENGINE_MESSAGE],
    [setupWithoutPlugin, liveSync, noPluginMessage],
  ];
  let checkpoint = 0;
  for (const [index, [setupCode, syncCode, message]] of versions.entries()) {
    const earlierCount = couch.log.length;

    const lines = await runInNode(projectDir, setupCode, generateApp(couch, syncCode));

    assert.deepEqual(lines, [message, String(SEEDED_DOC_COUNT + index)]);
    const { query } = couch.log.slice(earlierCount).find(({ path }) => path.endsWith('_changes'));
    assert.equal(parseInt(query.since, 10), checkpoint, `version ${index}`);
    checkpoint = parseInt(couch.db('notes').updateSeq, 10);
    couch.db('notes').put({ _id: `news-${index}` });
  }
});

// This test must come last, because it checks which examples the others have used.
test('every example is covered by a test', () => {
  assert.deepEqual(guide.unused, []);
});
