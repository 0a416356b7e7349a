// docs/recipes.md as it stands: its files are taken out of it and run, with the tarball and a server
// in the place of its example.
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { startChromium } from '../browser/support/browsers.mjs';
import { startFakeCouchDB } from '../support/fake-couchdb/index.mjs';
import { Examples } from './support/examples.mjs';
import {
  createTempProject,
  readDependencyFile,
  sharedInstallDir,
  runCommand,
  writeFiles,
} from './support/temp-projects.mjs';
import { openPage, servePages } from './support/pages.mjs';
import { startSeededServer } from './support/sync.mjs';
import { buildWithVite } from './support/vite.mjs';

const COUNT = 42;
/** Of them, those that are not deleted. */
const LIVING = 41;
const recipes = await Examples.load('docs/recipes.md');

/** @type {import('puppeteer-core').Browser} */
let chromium;
before(async () => {
  chromium = await startChromium();
});
after(() => chromium.close());

/**
 * A folder with files of the page, and others.
 * @param {import('node:test').TestContext} t
 * @param {string[]} names as their first lines have them
 * @param {Record<string, string>} others
 */
async function recipe(t, names, others, couch = startSeededServer(t)) {
  const server = await couch;
  const own = names.map((name) => [name, recipes.extract(` ${name}`, server)]);
  return createTempProject(t, { ...Object.fromEntries(own), ...others });
}

/** @param {string} script */
const page = (script) =>
  `<!doctype html><meta charset="utf-8"><title>none</title><link rel="icon" href="data:,"><body><script type="module">${script}</script>`;

/** Becomes the page's outcome when it is true. @param {string} value */
const until = (value) =>
  `const look = async () => { const value = ${value}; if (value) window.outcome = value; else setTimeout(look, 20); }; look();`;

/** @param {import('node:test').TestContext} t @param {string} folder */
async function outcomeOf(t, folder) {
  return (
    await openPage(t, chromium, `${await servePages(t, await buildWithVite(folder))}/index.html`)
  ).outcome;
}

test('Vite', async (t) => {
  const folder = await recipe(t, ['notes.js', 'vite.config.js'], {
    'index.html': page(
      `import { sync } from './notes.js'; window.outcome = sync().then(({ pull }) => pull.docs_written);`,
    ),
  });
  assert.equal(await outcomeOf(t, folder), COUNT);
});

test('a web worker: the page shows what it brings, and it sends what the page writes', async (t) => {
  const couch = await startSeededServer(t);
  const folder = await recipe(
    t,
    ['notes.js', 'vite.config.js', 'worker.js', 'page.js'],
    {
      'index.html': page(`import { save } from './page.js';
      save({ _id: 'mine' });
      ${until(`document.title === '${LIVING + 1} notes' && (await fetch('${couch.url}/notes/mine')).ok`)}`),
    },
    Promise.resolve(couch),
  );
  assert.equal(await outcomeOf(t, folder), true);
});

test('a list that stays up to date', async (t) => {
  const folder = await recipe(t, ['notes.js', 'vite.config.js', 'list.js'], {
    'index.html': page(
      `import './list.js'; ${until(`document.querySelectorAll('li').length === ${LIVING} && document.querySelector('li:nth-child(2)').textContent`)}`,
    ),
  });
  assert.equal(await outcomeOf(t, folder), 'edited 0');
});

test('logging in, a session that ends, and CORS', async (t) => {
  const app = await createTempProject(t);
  const origin = await servePages(t, join(app, 'dist'));
  const settings = Object.fromEntries(
    [...recipes.extract('[cors]').matchAll(/^(\w+) = (.*)$/gm)].map(([, name, value]) => [
      name,
      value,
    ]),
  );
  assert.deepEqual(
    [settings.enable_cors, settings.origins, settings.credentials],
    ['true', 'https://app.example.com', 'true'],
  );
  const couch = await startFakeCouchDB({
    users: { admin: 'secret', anna: 'her password' },
    cors: { origins: [origin], methods: settings.methods, headers: settings.headers.split(', ') },
  });
  t.after(() => couch.stop());
  const db = couch.db('notes');
  db.put({ _id: 'note' });
  db.setSecurity({ members: { names: ['anna'] } });
  const names = ['account.js', 'vite.config.js'];
  await writeFiles(app, {
    ...Object.fromEntries(names.map((name) => [name, recipes.extract(` ${name}`, couch)])),
    'index.html': page(`import { logIn, start } from './account.js';
      const wrong = await logIn('anna', 'wrong').catch(({ message }) => message);
      await logIn('anna', 'her password');
      const ended = new Promise((resolve) => {
        const { notes, sync } = start('anna', () => resolve(true));
        sync.on('paused', async () => {
          if (!(await notes.allDocs()).rows.length) return;
          // As if ten minutes had passed.
          await fetch('${couch.url}/_session', { method: 'DELETE', credentials: 'include' });
          notes.put({ _id: 'later' });
        });
      });
      window.outcome = ended.then((expired) => ({ wrong, expired }));`),
  });
  await buildWithVite(app);
  const { outcome } = await openPage(t, chromium, `${origin}/index.html`);
  assert.deepEqual(outcome, { wrong: 'Name or password is incorrect.', expired: true });
});

test('a database that the browser closed is opened again when somebody returns', async (t) => {
  const folder = await recipe(t, ['notes.js', 'vite.config.js', 'reopen.js'], {
    'index.html': `<script>
      const opened = [];
      const { open } = IDBFactory.prototype;
      IDBFactory.prototype.open = function (...args) {
        const request = open.apply(this, args);
        request.addEventListener('success', () => opened.push(request.result));
        return request;
      };</script>${page(`import './reopen.js'; import { notes, sync } from './notes.js';
      await sync();
      for (const database of opened) database.close();
      const isClosed = await notes.info().then(() => false, () => true);
      document.dispatchEvent(new Event('visibilitychange'));
      ${until('isClosed && await notes.info().then(() => true, () => false)')}`)}`,
  });
  assert.equal(await outcomeOf(t, folder), true);
});

test('a service worker', async (t) => {
  const folder = await recipe(t, ['service-worker.js'], {
    'pouchdb.min.js': await readDependencyFile('pouchdb/dist/pouchdb.min.js'),
    'index.html': page(`const { serviceWorker } = navigator;
      serviceWorker.register('service-worker.js');
      serviceWorker.onmessage = ({ data }) => { window.outcome = data; };
      (await serviceWorker.ready).active.postMessage('sync');`),
  });
  await runCommand(
    'cp',
    ['node_modules/pouchdb-fast-sync/dist/pouchdb-fast-sync.min.js', '.'],
    folder,
  );
  const { outcome } = await openPage(t, chromium, `${await servePages(t, folder)}/index.html`);
  assert.equal(outcome, COUNT);
});

test('encrypted on the server', async (t) => {
  const couch = await startSeededServer(t);
  const folder = await recipe(t, ['notes.js', 'vite.config.js', 'sealed.js'], {
    'index.html': page(`import { notes } from './notes.js'; import { sealed } from './sealed.js';
      window.outcome = (async () => {
        await notes.put({ _id: 'diary', text: 'a secret' });
        const push = notes.replicate.to(await sealed('${couch.url}/diary', 'a password'));
        await push;
        await notes.destroy();
        const again = new notes.constructor('again');
        await again.replicate.from(await sealed('${couch.url}/diary', 'a password'));
        return { text: (await again.get('diary')).text, withoutEngine: push.fastSync.stats.withoutEngine };
      })();`),
  });
  assert.deepEqual(await outcomeOf(t, folder), { text: 'a secret', withoutEngine: null });
  assert.doesNotMatch(JSON.stringify(couch.db('diary').get('diary')), /secret/);
});

test('SvelteKit renders the page on the server, and loads nothing of PouchDB there', async (t) => {
  const folder = await recipe(t, ['notes.js', 'src/routes/+page.svelte'], {
    'src/app.html':
      '<!doctype html><html><head>%sveltekit.head%</head><body>%sveltekit.body%</body></html>',
    'vite.config.js': `import { sveltekit } from '@sveltejs/kit/vite';\nexport default { define: { global: 'globalThis' }, plugins: [sveltekit()] };`,
  });
  const vite = join(await sharedInstallDir(), 'node_modules/vite/bin/vite.js');
  await runCommand(process.execPath, [vite, 'build'], folder);
  const rendered = await readFile(
    join(folder, '.svelte-kit/output/server/entries/pages/_page.svelte.js'),
    'utf8',
  );
  assert.match(rendered, /notes<\/h1>/);
  assert.doesNotMatch(rendered, /notes\.js|pouchdb/i);
});

test('Node', async (t) => {
  const folder = await recipe(t, ['sync.mjs'], {});
  assert.equal(await runCommand(process.execPath, ['sync.mjs'], folder), `${COUNT} notes\n`);
});

test('documents that the server refused are sent again', async (t) => {
  const couch = await startSeededServer(t);
  const database = couch.db('notes');
  const check = database.put({
    _id: '_design/check',
    validate_doc_update: "function () { throw { forbidden: 'read only' }; }",
  });
  const [push, again] = recipes.extract('const refused').split('// Later.');
  const folder = await createTempProject(t, {
    'main.mjs': `
      import PouchDB from 'pouchdb';
      import fastSync from 'pouchdb-fast-sync';
      PouchDB.plugin(fastSync);
      const [notes, url] = [new PouchDB('here'), '${couch.url}/notes'];
      await notes.put({ _id: 'mine' });
      ${push.replace('notes.replicate', 'await notes.replicate')}
      await new PouchDB(url).remove('_design/check', '${check.rev}');
      //${again.replace('notes.replicate', 'await notes.replicate')}
      console.log([...refused].join());
      process.exit();`,
  });
  assert.equal(await runCommand(process.execPath, ['main.mjs'], folder), 'mine\n');
  assert.ok(database.get('mine'));
});

test('no recipe was forgotten', () => {
  // These two say themselves how they were tried.
  assert.deepEqual(recipes.unused, ['"define": { "global": "globalThis" },', '// notes.native.js']);
});
