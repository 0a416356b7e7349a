// Runs the code examples of docs/recipes.md against the tarball and a fake CouchDB. Most examples
// are complete files, and have their file name in a comment on the first line. The recipes
// that need a real CouchDB are tested in account-recipes.test.mjs.

import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { startChromium } from '../browser/support/browsers.mjs';
import { startFakeCouchDB } from '../support/fake-couchdb/index.mjs';
import { ACCOUNT_RECIPE_FILES } from './support/account-app.mjs';
import { Examples } from './support/examples.mjs';
import { makeHtml, openIndexPage, openPage, serveDirectory } from './support/pages.mjs';
import { SEEDED_DOC_COUNT, SEEDED_LEAF_COUNT, startSeededServer } from './support/sync.mjs';
import {
  copyDistFile,
  createTempProject,
  readDependencyFile,
  resolveDependencyFile,
  runCommand,
  writeFiles,
} from './support/temp-projects.mjs';
import { buildWithVite } from './support/vite.mjs';

const recipes = await Examples.load('docs/recipes.md');

/** @type {import('puppeteer-core').Browser} */
let chromium;
before(async () => {
  chromium = await startChromium();
});
after(() => chromium.close());

/**
 * Returns the contents of example files by name, with the URL of the test's server filled in.
 *
 * @param {{ url: string }} couch
 * @param {string[]} fileNames
 */
function extractFiles(couch, fileNames) {
  // The leading space keeps `worker.js` from matching `service-worker.js`.
  return Object.fromEntries(fileNames.map((name) => [name, recipes.extract(` ${name}`, couch)]));
}

/** @param {string} source */
function moduleScript(source) {
  return `<script type="module">${source}</script>`;
}

/**
 * Returns page code that polls an expression, and reports its first truthy value as the outcome.
 *
 * @param {string} expression - May use `await`.
 */
function pollForOutcome(expression) {
  return `
    const poll = async () => {
      const value = ${expression};
      if (value) window.outcome = value;
      else setTimeout(poll, 20);
    };
    poll();`;
}

/**
 * Builds a project with Vite, opens it in Chromium, and returns the page's outcome.
 *
 * @param {import('node:test').TestContext} t
 * @param {string} projectDir
 */
async function buildAndRun(t, projectDir) {
  const { outcome } = await openIndexPage(t, chromium, await buildWithVite(projectDir));
  return outcome;
}

test('the Vite recipe syncs', async (t) => {
  const couch = await startSeededServer(t);
  const script = `
    import { sync } from './notes.js';
    window.outcome = sync().then(({ pull }) => pull.docs_written);`;
  const projectDir = await createTempProject(t, {
    ...extractFiles(couch, ['notes.js', 'vite.config.js']),
    'index.html': makeHtml(moduleScript(script)),
  });
  assert.equal(await buildAndRun(t, projectDir), SEEDED_LEAF_COUNT);
});

test("the web worker recipe shows pulled documents in the page, and pushes the page's edits", async (t) => {
  const couch = await startSeededServer(t);
  const showsAllNotes = `document.title === '${SEEDED_DOC_COUNT + 1} notes'`;
  const isEditOnServer = `(await fetch('${couch.url}/notes/local-note')).ok`;
  const script = `
    import { save } from './page.js';
    save({ _id: 'local-note' });
    ${pollForOutcome(`${showsAllNotes} && ${isEditOnServer}`)}`;
  const projectDir = await createTempProject(t, {
    ...extractFiles(couch, ['notes.js', 'vite.config.js', 'worker.js', 'page.js']),
    'index.html': makeHtml(moduleScript(script)),
  });
  assert.equal(await buildAndRun(t, projectDir), true);
});

test('the list recipe renders the documents that a sync pulls', async (t) => {
  const couch = await startSeededServer(t);
  const isListComplete = `document.querySelectorAll('li').length === ${SEEDED_DOC_COUNT}`;
  const secondItemText = `document.querySelector('li:nth-child(2)').textContent`;
  const script = `
    import './list.js';
    ${pollForOutcome(`${isListComplete} && ${secondItemText}`)}`;
  const projectDir = await createTempProject(t, {
    ...extractFiles(couch, ['notes.js', 'vite.config.js', 'list.js']),
    'index.html': makeHtml(moduleScript(script)),
  });
  assert.equal(await buildAndRun(t, projectDir), 'edited 0');
});

test('the login recipe works with the documented CORS settings, and detects an expired session', async (t) => {
  // Serve the project before it is built, because CouchDB's CORS settings need its origin.
  const projectDir = await createTempProject(t);
  const origin = await serveDirectory(t, join(projectDir, 'dist'));

  const iniLines = [...recipes.extract('[cors]').matchAll(/^(\w+) = (.*)$/gm)];
  const settings = Object.fromEntries(iniLines.map(([, name, value]) => [name, value]));
  assert.deepEqual(
    [settings.enable_cors, settings.origins, settings.credentials],
    ['true', 'https://app.example.com', 'true'],
  );
  const couch = await startFakeCouchDB({
    users: { admin: 'secret', anna: 'her password' },
    cors: { origins: [origin], methods: settings.methods, headers: settings.headers.split(', ') },
  });
  t.after(() => couch.stop());
  const database = couch.db('notes');
  database.put({ _id: 'note' });
  database.setSecurity({ members: { names: ['anna'] } });

  const script = `
    import { endSession, logIn, openNotes } from './account.js';
    import { keepSyncing } from './cookie.js';
    const loginError = await logIn('anna', 'wrong').catch(({ message }) => message);
    await logIn('anna', 'her password');
    window.outcome = new Promise((resolve) => {
      const notes = openNotes('anna');
      keepSyncing('anna', notes, {
        askForPassword: () => new Promise(() => resolve({ loginError, sessionExpired: true })),
        onStart: (sync) => sync.once('change', async () => {
          await endSession();
          notes.put({ _id: 'after-expiry' });
        }),
      });
    });`;
  await writeFiles(projectDir, {
    ...extractFiles(couch, ['account.js', 'cookie.js', 'vite.config.js']),
    'index.html': makeHtml(moduleScript(script)),
  });
  await buildWithVite(projectDir);
  const { outcome } = await openPage(t, chromium, `${origin}/index.html`);
  assert.deepEqual(outcome, { loginError: 'Name or password is incorrect.', sessionExpired: true });
});

test('the reopen recipe reopens a closed database when the page becomes visible', async (t) => {
  const couch = await startSeededServer(t);
  // This runs before PouchDB loads, and collects its connections so that the test can close them.
  const trackConnections = `<script>
    const connections = [];
    const originalOpen = IDBFactory.prototype.open;
    IDBFactory.prototype.open = function (...args) {
      const request = originalOpen.apply(this, args);
      request.addEventListener('success', () => connections.push(request.result));
      return request;
    };
  </script>`;
  const script = `
    import './reopen.js';
    import { notes, sync } from './notes.js';
    const isOpen = () => notes.info().then(() => true, () => false);
    await sync();
    for (const connection of connections) connection.close();
    const wasClosed = !(await isOpen());
    document.dispatchEvent(new Event('visibilitychange'));
    ${pollForOutcome('wasClosed && await isOpen()')}`;
  const projectDir = await createTempProject(t, {
    ...extractFiles(couch, ['notes.js', 'vite.config.js', 'reopen.js']),
    'index.html': makeHtml(trackConnections, moduleScript(script)),
  });
  assert.equal(await buildAndRun(t, projectDir), true);
});

test('the service worker recipe syncs when it receives a message', async (t) => {
  const couch = await startSeededServer(t);
  const script = `
    const { serviceWorker } = navigator;
    serviceWorker.register('service-worker.js');
    serviceWorker.onmessage = ({ data }) => { window.outcome = data; };
    (await serviceWorker.ready).active.postMessage('sync');`;
  const projectDir = await createTempProject(t, {
    ...extractFiles(couch, ['service-worker.js']),
    'pouchdb.min.js': await readDependencyFile('pouchdb/dist/pouchdb.min.js'),
    'index.html': makeHtml(moduleScript(script)),
  });
  await copyDistFile(projectDir, 'pouchdb-fast-sync.min.js');
  const { outcome } = await openIndexPage(t, chromium, projectDir);
  assert.equal(outcome, SEEDED_LEAF_COUNT);
});

test('the encryption recipe stores no plaintext on the server, and decrypts on pull', async (t) => {
  const couch = await startSeededServer(t);
  const script = `
    import { notes } from './notes.js';
    import { openEncrypted } from './encrypted.js';
    const openRemote = () => openEncrypted('${couch.url}/diary', 'a password');
    window.outcome = (async () => {
      await notes.put({ _id: 'diary', text: 'a secret' });
      const push = notes.replicate.to(await openRemote());
      await push;
      await notes.destroy();
      const secondDb = new notes.constructor('second');
      await secondDb.replicate.from(await openRemote());
      const { text } = await secondDb.get('diary');
      return { text, withoutEngine: push.fastSync.stats.withoutEngine };
    })();`;
  const projectDir = await createTempProject(t, {
    ...extractFiles(couch, ['notes.js', 'vite.config.js', 'encrypted.js']),
    'index.html': makeHtml(moduleScript(script)),
  });
  assert.deepEqual(await buildAndRun(t, projectDir), { text: 'a secret', withoutEngine: null });
  assert.doesNotMatch(JSON.stringify(couch.db('diary').get('diary')), /secret/);
});

test('the SvelteKit recipe renders on the server without loading PouchDB there', async (t) => {
  const couch = await startSeededServer(t);
  const projectDir = await createTempProject(t, {
    ...extractFiles(couch, ['notes.js', 'src/routes/+page.svelte']),
    'src/app.html':
      '<!doctype html><html><head>%sveltekit.head%</head><body>%sveltekit.body%</body></html>',
    'vite.config.js': `
      import { sveltekit } from '@sveltejs/kit/vite';
      export default { define: { global: 'globalThis' }, plugins: [sveltekit()] };`,
  });
  const viteCli = await resolveDependencyFile('vite/bin/vite.js');
  await runCommand(process.execPath, [viteCli, 'build'], projectDir);
  const serverModule = await readFile(
    join(projectDir, '.svelte-kit/output/server/entries/pages/_page.svelte.js'),
    'utf8',
  );
  assert.match(serverModule, /notes<\/h1>/);
  assert.doesNotMatch(serverModule, /notes\.js|pouchdb/i);
});

test('the Node recipe pulls the database', async (t) => {
  const couch = await startSeededServer(t);
  const projectDir = await createTempProject(t, extractFiles(couch, ['sync.mjs']));
  const output = await runCommand(process.execPath, ['sync.mjs'], projectDir);
  assert.equal(output, `${SEEDED_LEAF_COUNT} notes\n`);
});

test('the recipe for denied documents pushes them again once the server allows it', async (t) => {
  const couch = await startSeededServer(t);
  const database = couch.db('notes');
  const validator = database.put({
    _id: '_design/read-only',
    validate_doc_update: "function () { throw { forbidden: 'read only' }; }",
  });
  // The example has two pushes, separated by a comment. Await both, and allow writes in between.
  const example = recipes
    .extract('const deniedIds')
    .replaceAll('notes.replicate', 'await notes.replicate')
    .replace(
      '// Retry later.',
      `await new PouchDB(url).remove('_design/read-only', '${validator.rev}');\n// Retry later.`,
    );
  const projectDir = await createTempProject(t, {
    'main.mjs': `
      import PouchDB from 'pouchdb';
      import fastSync from 'pouchdb-fast-sync';
      PouchDB.plugin(fastSync);
      const notes = new PouchDB('notes');
      const url = '${couch.url}/notes';
      await notes.put({ _id: 'local-note' });
      ${example}
      console.log([...deniedIds].join());
      process.exit();`,
  });
  assert.equal(await runCommand(process.execPath, ['main.mjs'], projectDir), 'local-note\n');
  assert.ok(database.get('local-note'));
});

// This test must come last, because it checks which examples the others have used.
test('every recipe is covered by a test, except those for Angular and React Native', () => {
  const testedElsewhere = ACCOUNT_RECIPE_FILES.map((name) => `// ${name}`);
  const untested = recipes.unused.filter((firstLine) => !testedElsewhere.includes(firstLine));
  // docs/recipes.md says how these two were tested.
  assert.deepEqual(untested, ['"define": { "global": "globalThis" },', '// notes.native.js']);
});
