// Runs the code examples of docs/recipes.md against the tarball and a fake CouchDB. Most examples
// are complete files, and have their file name in a comment on the first line. Those of
// docs/login.md are compiled here, and run against a real CouchDB in account-recipes.test.mjs.

import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { startChromium } from '../browser/support/browsers.mjs';
import { waitUntil } from '../browser/support/harness.mjs';
import { faults, startFakeCouchDB } from '../../tools/servers/fake-couchdb/index.mjs';
import { makeFileDoc } from '../support/fixtures.mjs';
import { extractAccountFiles } from './support/account-app.mjs';
import { Examples } from './support/examples.mjs';
import { makeHtml, openIndexPage, openPage, serveDirectory } from './support/pages.mjs';
import {
  assertPulled,
  pullOnce,
  SEEDED_DOC_COUNT,
  SEEDED_LEAF_COUNT,
  startSeededServer,
} from './support/sync.mjs';
import {
  copyDistFile,
  createTempProject,
  importDependency,
  readDependencyFile,
  resolveDependencyFile,
  runCommand,
  writeFiles,
} from './support/temp-projects.mjs';
import { buildWithVite } from './support/vite.mjs';

/** The options of Vite's `react-ts` template, and the two strict ones that it leaves out. */
const STRICT_COMPILER_OPTIONS = {
  target: 'es2023',
  module: 'esnext',
  moduleResolution: 'bundler',
  lib: ['es2023', 'dom', 'dom.iterable'],
  types: ['vite/client'],
  jsx: 'react-jsx',
  skipLibCheck: true,
  verbatimModuleSyntax: true,
  erasableSyntaxOnly: true,
  noEmit: true,
  strict: true,
  noUnusedLocals: true,
  noUnusedParameters: true,
  noUncheckedIndexedAccess: true,
  exactOptionalPropertyTypes: true,
};

const recipes = await Examples.load('docs/recipes.md');
const login = await Examples.load('docs/login.md');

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
  // The leading space selects the comment with the file's name, and not an import of it.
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

/** @param {string} projectDir */
async function runVitest(projectDir) {
  const vitest = await resolveDependencyFile('vitest/vitest.mjs');
  await runCommand(process.execPath, [vitest, 'run', '--testTimeout=60000'], projectDir);
}

/**
 * Returns a map that always has the database name of each open long poll, by request ID.
 *
 * @param {import('puppeteer-core').Page} page
 */
async function trackLongPolls(page) {
  /** @type {Map<string, string>} */
  const dbNames = new Map();
  const session = await page.createCDPSession();
  session.on('Network.requestWillBeSent', ({ requestId, request }) => {
    const dbName = /(\w+)\/_changes.*longpoll/.exec(request.url)?.[1];
    if (dbName) dbNames.set(requestId, dbName);
  });
  session.on('Network.loadingFinished', ({ requestId }) => dbNames.delete(requestId));
  session.on('Network.loadingFailed', ({ requestId }) => dbNames.delete(requestId));
  await session.send('Network.enable');
  return dbNames;
}

/** Page code that collects every sync in `syncs`. It needs `PouchDB`, with the plugin installed. */
const RECORD_SYNCS = `
  window.syncs = [];
  const { sync } = PouchDB;
  PouchDB.sync = function (...args) {
    syncs.push(sync.apply(this, args));
    return syncs.at(-1);
  };`;

/**
 * Returns the queries for a page that has `RECORD_SYNCS`, and its databases by name in `dbs`.
 *
 * @param {import('puppeteer-core').Page} page
 */
async function observeSyncPage(page) {
  const openFeeds = await trackLongPolls(page);
  const waitForFeeds = (...dbNames) =>
    waitUntil(
      `long polls for [${dbNames}]`,
      () => [...openFeeds.values()].join() === dbNames.join(),
    );
  const waitForText = (text) => page.waitForFunction(`document.body.innerText === '${text}'`);
  const readStates = () => page.evaluate('syncs.map((sync) => sync.fastSync.status.state)');
  const countDocs = (name) =>
    page.evaluate(`dbs.${name}.allDocs().then(({ rows }) => rows.length)`);
  return { waitForFeeds, waitForText, readStates, countDocs };
}

/**
 * Makes the server respond to every POST with 401, and returns the fault.
 *
 * @param {Awaited<ReturnType<typeof startSeededServer>>} couch
 */
function expireSession(couch) {
  return couch.faults.add({
    when: { method: 'POST' },
    times: Infinity,
    action: faults.status(401, { error: 'unauthorized', reason: 'The session has expired.' }),
  });
}

test('the Vite recipe syncs', async (t) => {
  const couch = await startSeededServer(t);
  const script = `
    import { sync } from './notes';
    window.outcome = sync().then(({ pull }) => pull.docs_written);`;
  const projectDir = await createTempProject(t, {
    ...extractFiles(couch, ['notes.ts', 'vite.config.js']),
    'index.html': makeHtml(moduleScript(script)),
  });
  assert.equal(await buildAndRun(t, projectDir), SEEDED_LEAF_COUNT);
});

test("the web worker recipe shows pulled documents in the page, and pushes the page's edits", async (t) => {
  const couch = await startSeededServer(t);
  const showsAllNotes = `document.title === '${SEEDED_DOC_COUNT + 1} notes'`;
  const isEditOnServer = `(await fetch('${couch.url}/notes/local-note')).ok`;
  const script = `
    import { save } from './page';
    save({ _id: 'local-note' });
    ${pollForOutcome(`${showsAllNotes} && ${isEditOnServer}`)}`;
  const projectDir = await createTempProject(t, {
    ...extractFiles(couch, ['notes.ts', 'vite.config.js', 'worker.ts', 'page.ts']),
    'index.html': makeHtml(moduleScript(script)),
  });
  assert.equal(await buildAndRun(t, projectDir), true);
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
  const database = couch.db(`userdb-${Buffer.from('anna').toString('hex')}`);
  database.put({ _id: 'note' });
  database.setSecurity({ members: { names: ['anna'] } });

  const script = `
    import { endSession, logIn, openAccount } from './src/account';
    import { keepSyncing } from './src/sync';
    const loginError = await logIn('anna', 'wrong').catch(({ message }) => message);
    await logIn('anna', 'her password');
    const account = openAccount('anna');
    account.notes.changes({ live: true }).once('change', async () => {
      await endSession();
      account.notes.put({ _id: 'after-expiry' });
    });
    window.outcome = new Promise((resolve) => {
      keepSyncing(account, {
        onStatus() {},
        logInAgain: () => new Promise(() => resolve({ loginError, sessionExpired: true })),
      });
    });`;
  await writeFiles(projectDir, {
    'src/account.ts': login.extract('// src/account.ts', couch),
    'src/sync.ts': login.extract('// src/sync.ts'),
    ...extractFiles(couch, ['vite.config.js']),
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
    import './reopen';
    import { notes, sync } from './notes';
    const isOpen = () => notes.info().then(() => true, () => false);
    await sync();
    for (const connection of connections) connection.close();
    const wasClosed = !(await isOpen());
    document.dispatchEvent(new Event('visibilitychange'));
    ${pollForOutcome('wasClosed && await isOpen()')}`;
  const projectDir = await createTempProject(t, {
    ...extractFiles(couch, ['notes.ts', 'vite.config.js', 'reopen.ts']),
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
    import { notes } from './notes';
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
    ...extractFiles(couch, ['notes.ts', 'vite.config.js', 'encrypted.js']),
    'index.html': makeHtml(moduleScript(script)),
  });
  assert.deepEqual(await buildAndRun(t, projectDir), { text: 'a secret', withoutEngine: null });
  assert.doesNotMatch(JSON.stringify(couch.db('diary').get('diary')), /secret/);
});

test('the recipe for files on demand only downloads the file that is opened', async (t) => {
  const couch = await startSeededServer(t);
  couch.db('notes').bulkDocs(['file:a', 'file:b'].map((id) => makeFileDoc(id, 300_000)));
  const script = `
    import { notes, url } from './notes';
    import { openFile, syncNotes } from './files.js';
    const countDocs = async () => (await notes.allDocs()).rows.length;
    window.outcome = (async () => {
      const sync = syncNotes();
      await new Promise((resolve) => sync.once('paused', resolve));
      const counts = [await countDocs()];
      await openFile('file:a', 'photo');
      const { size } = await openFile('file:a', 'photo');
      counts.push(await countDocs());
      const deleted = new Promise((resolve) => sync.pull.once('change', resolve));
      await new notes.constructor(url).remove(await notes.get('file:a'));
      await deleted;
      counts.push(await countDocs());
      return { size, counts };
    })();`;
  const projectDir = await createTempProject(t, {
    ...extractFiles(couch, ['notes.ts', 'vite.config.js', 'files.js']),
    'index.html': makeHtml(moduleScript(script)),
  });
  const counts = [SEEDED_DOC_COUNT, SEEDED_DOC_COUNT + 1, SEEDED_DOC_COUNT];
  assert.deepEqual(await buildAndRun(t, projectDir), { size: 300_000, counts });
  assert.equal(couch.countRequests(/^GET .*file%3A.\/photo/), 1);
});

test('the React recipe runs one sync in StrictMode, for the current database', async (t) => {
  const couch = await startSeededServer(t);
  couch.db('other').put({ _id: 'other-note' });
  const projectDir = await createTempProject(t, {
    ...extractFiles(couch, ['notes.ts', 'use-sync.ts', 'SyncStatus.tsx']),
    'index.html': makeHtml('<main></main><script src="out.js"></script>'),
    'main.jsx': `
      import PouchDB from 'pouchdb-browser';
      import { StrictMode } from 'react';
      import { flushSync } from 'react-dom';
      import { createRoot } from 'react-dom/client';
      import { notes } from './notes';
      import { SyncStatus } from './SyncStatus';

      ${RECORD_SYNCS}
      window.dbs = { notes, other: new PouchDB('other') };
      window.root = createRoot(document.querySelector('main'));
      window.show = (name, key) => {
        const status = <SyncStatus key={key} db={dbs[name]} url={'${couch.url}/' + name} />;
        flushSync(() => root.render(<StrictMode>{status}</StrictMode>));
      };
      window.outcome = true;`,
  });
  const esbuild = await importDependency('esbuild');
  await esbuild.build({
    absWorkingDir: projectDir,
    entryPoints: ['main.jsx'],
    outfile: 'out.js',
    bundle: true,
    jsx: 'automatic',
    // StrictMode has no effect in a production build.
    define: { global: 'globalThis', 'process.env.NODE_ENV': '"development"' },
  });
  const { page, messages } = await openIndexPage(t, chromium, projectDir);
  const { waitForFeeds, waitForText, readStates, countDocs } = await observeSyncPage(page);

  await page.evaluate(`show('notes')`);
  await waitForText('up-to-date');
  await waitForFeeds('notes');
  assert.deepEqual(await readStates(), ['stopped', 'up-to-date']);

  await page.evaluate(`show('other')`);
  await waitForFeeds('other');
  await waitForText('up-to-date');
  assert.deepEqual(await readStates(), ['stopped', 'stopped', 'up-to-date']);
  assert.deepEqual([await countDocs('notes'), await countDocs('other')], [SEEDED_DOC_COUNT, 1]);

  const expiry = expireSession(couch);
  await page.evaluate(`dbs.other.put({ _id: 'edit' })`);
  await waitForText('Please log in again.');
  await waitForFeeds();
  expiry.remove();
  await page.evaluate(`show('other', 'after the login')`);
  await waitForText('up-to-date');
  await waitForFeeds('other');
  assert.ok(couch.db('other').docs.has('edit'));

  await page.evaluate('root.unmount()');
  await waitForFeeds();
  assert.ok(await page.evaluate('syncs.every((sync) => sync.canceled)'));
  assert.doesNotMatch(messages.join('\n'), /^(pageerror|warn)/m);
});

test('the Vue recipe runs one sync, for the current database, through reactive proxies', async (t) => {
  const couch = await startSeededServer(t);
  couch.db('other').put({ _id: 'other-note' });
  const script = `
    import PouchDB from 'pouchdb-browser';
    import { createApp, h, reactive } from 'vue';
    import { notes } from './notes';
    import SyncStatus from './SyncStatus.vue';

    ${RECORD_SYNCS}
    window.dbs = reactive({ notes, other: new PouchDB('other') });
    window.draft = reactive({ _id: 'edit', tags: [{ name: 'nested' }] });
    const props = reactive({});
    window.show = (name, key) => {
      Object.assign(props, { key, db: dbs[name], url: '${couch.url}/' + name });
    };
    window.app = createApp(() => props.db && h(SyncStatus, { ...props }));
    app.mount('main');
    window.outcome = true;`;
  const projectDir = await createTempProject(t, {
    ...extractFiles(couch, ['notes.ts', 'composables/useSync.ts', 'SyncStatus.vue']),
    'index.html': makeHtml('<main></main>', moduleScript(script)),
    // Vue only warns in a development build.
    'vite.config.js': `
      import vue from '@vitejs/plugin-vue';
      const define = { global: 'globalThis', 'process.env.NODE_ENV': '"development"' };
      export default { define, plugins: [vue()] };`,
  });
  const { page, messages } = await openIndexPage(t, chromium, await buildWithVite(projectDir));
  const { waitForFeeds, waitForText, readStates, countDocs } = await observeSyncPage(page);

  await page.evaluate(`show('notes')`);
  await waitForText('up-to-date');
  await waitForFeeds('notes');
  assert.deepEqual(await readStates(), ['up-to-date']);
  assert.equal(await page.evaluate('syncs[0].fastSync.stats.pull.withoutEngine'), null);

  await page.evaluate(`show('other')`);
  await waitForFeeds('other');
  await waitForText('up-to-date');
  assert.deepEqual(await readStates(), ['stopped', 'up-to-date']);
  assert.deepEqual([await countDocs('notes'), await countDocs('other')], [SEEDED_DOC_COUNT, 1]);

  const expiry = expireSession(couch);
  await page.evaluate('dbs.other.put(draft)');
  assert.equal(await page.evaluate('draft._rev'), undefined);
  await waitForText('Please log in again.');
  await waitForFeeds();
  expiry.remove();
  await page.evaluate(`show('other', 'after the login')`);
  await waitForText('up-to-date');
  await waitForFeeds('other');
  assert.deepEqual(couch.db('other').get('edit').tags, [{ name: 'nested' }]);

  await page.evaluate('app.unmount()');
  await waitForFeeds();
  assert.deepEqual(await page.evaluate('syncs.map((sync) => sync.canceled)'), [true, true, true]);
  assert.doesNotMatch(messages.join('\n'), /^(pageerror|warn)/m);
});

test('the SvelteKit recipe renders on the server without loading PouchDB there', async (t) => {
  const couch = await startSeededServer(t);
  const projectDir = await createTempProject(t, {
    ...extractFiles(couch, ['notes.ts', 'src/routes/+page.svelte']),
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
  assert.doesNotMatch(serverModule, /\/notes|pouchdb/i);
});

test('the Node recipe pulls the database', async (t) => {
  const couch = await startSeededServer(t);
  const projectDir = await createTempProject(t, extractFiles(couch, ['sync.mjs']));
  const output = await runCommand(process.execPath, ['sync.mjs'], projectDir);
  assert.equal(output, `${SEEDED_LEAF_COUNT} notes\n`);
});

test('the script tag recipe syncs without a bundler', async (t) => {
  const couch = await startSeededServer(t);
  const projectDir = await createTempProject(t, {
    'pouchdb.min.js': await readDependencyFile('pouchdb/dist/pouchdb.min.js'),
    'index.html': makeHtml(
      recipes.extract('<script src=', couch),
      `<script>
        sync.on('complete', async () => {
          window.outcome = {
            docCount: (await db.allDocs()).rows.length,
            usesPlugin: Boolean(sync.fastSync),
            globalType: typeof fastSync,
          };
        });
      </script>`,
    ),
  });
  await copyDistFile(projectDir, 'pouchdb-fast-sync.min.js');
  const { outcome } = await openIndexPage(t, chromium, projectDir);
  assert.deepEqual(outcome, {
    docCount: SEEDED_DOC_COUNT,
    usesPlugin: true,
    globalType: 'function',
  });
});

test('the /slim recipe loads the engine from a separate file', async (t) => {
  const couch = await startSeededServer(t);
  const script = `
    import PouchDB from 'pouchdb';
    ${recipes.extract('/slim')}
    window.outcome = (${pullOnce})(PouchDB, '${couch.url}/notes');`;
  const projectDir = await createTempProject(t, {
    ...extractFiles(couch, ['vite.config.js']),
    'index.html': makeHtml(moduleScript(script)),
  });
  await copyDistFile(projectDir, 'engine.wasm', 'public/assets');
  assertPulled(await buildAndRun(t, projectDir));
});

test('the Vitest recipe passes, also with a server', async (t) => {
  const couch = await startSeededServer(t);
  const files = extractFiles(couch, ['notes.ts', 'notes.test.ts', 'vite.config.js']);
  const projectDir = await createTempProject(t, {
    ...files,
    'server.test.ts': files['notes.test.ts'].replace("'server'", `'${couch.url}/uploads'`),
  });
  await runVitest(projectDir);
  assert.equal(couch.db('uploads').get('first').text, 'Hello');
});

test("in Vitest, an alias to PouchDB's Node build pulls attachments with the engine", async (t) => {
  const couch = await startSeededServer(t);
  const config = {
    resolve: { alias: { 'pouchdb-browser': 'pouchdb' } },
    test: { environment: 'jsdom' },
  };
  const projectDir = await createTempProject(t, {
    ...extractFiles(couch, ['notes.ts']),
    'vitest.config.js': `export default ${JSON.stringify(config)};`,
    'pull.test.js': `
      import PouchDB from 'pouchdb-browser';
      import { test } from 'vitest';
      import { url } from './notes';

      test('pulls', async () => {
        const outcome = await (${pullOnce})(PouchDB, url);
        process.getBuiltinModule('fs').writeFileSync('outcome.json', JSON.stringify(outcome));
      });`,
  });
  await runVitest(projectDir);
  assertPulled(JSON.parse(await readFile(join(projectDir, 'outcome.json'), 'utf8')));
});

for (const compiler of ['typescript', 'typescript5']) {
  test(`the TypeScript recipes compile in strict mode with the package ${compiler}`, async (t) => {
    const couch = { url: 'https://couch.example.com' };
    const projectDir = await createTempProject(t, {
      ...extractFiles(couch, recipes.typeScriptFileNames),
      ...(await extractAccountFiles(login)),
      'tsconfig.json': JSON.stringify({ compilerOptions: STRICT_COMPILER_OPTIONS }),
    });
    const tsc = await resolveDependencyFile(`${compiler}/bin/tsc`);
    await runCommand(process.execPath, [tsc, '-p', '.', '--pretty', 'false'], projectDir);
  });
}

// This test must come last, because it checks which examples the others have used.
test('every recipe is covered by a test, unless it says otherwise', () => {
  // jest.test.mjs runs the recipe for Jest, and protected-bundles.test.mjs the one for bytecode.
  const untested = recipes.unused.filter(
    (firstLine) => !/^\/\/ (jest|build-main)\./.test(firstLine),
  );
  // These are for Angular, React Native and couch_peruser.
  assert.deepEqual(untested, ['"define": { "global": "globalThis" },', '// notes.native.js']);
  assert.deepEqual(login.unused, ['; local.ini']);
});
