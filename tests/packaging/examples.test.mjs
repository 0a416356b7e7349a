// The examples of the README and of the docs, as they stand, each where it is meant to run: a new Vite
// project, Node, a page with script tags, a strict TypeScript compiler. Those of docs/recipes.md are in
// recipes.test.mjs.
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { startChromium } from '../browser/support/browsers.mjs';
import { fileURLToPath } from 'node:url';
import { listFiles } from '../../scripts/lib/files.mjs';
import { Examples } from './support/examples.mjs';
import {
  createTempProject,
  readDependencyFile,
  sharedInstallDir,
  runCommand,
} from './support/temp-projects.mjs';
import { openPage, servePages } from './support/pages.mjs';
import { startSeededServer } from './support/sync.mjs';
import { buildWithVite, startViteDevServer } from './support/vite.mjs';

const DOCS = 41;
const [readme, usage] = await Promise.all(
  ['README.md', 'docs/usage.md'].map((path) => Examples.load(path)),
);

/** @type {import('puppeteer-core').Browser} */
let chromium;
before(async () => {
  chromium = await startChromium();
});
after(() => chromium.close());

/** @param {string} scripts */
const html = (scripts) =>
  `<!doctype html><meta charset="utf-8"><title>t</title><link rel="icon" href="data:,"><body>${scripts}`;

/** Ends when all is there, and the bar is full. */
const done = `
  const seen = [];
  sync.on('status', async ({ state }) => {
    seen.push(bar.value);
    if (state !== 'up-to-date') return;
    const outcome = { bar: bar.value, before: seen };
    const { rows } = await db.allDocs();
    if (rows.length === ${DOCS}) window.outcome = outcome;
  });`;

for (const how of ['built', 'in development']) {
  test(`the README in a new Vite project, ${how}`, async (t) => {
    const couch = await startSeededServer(t);
    const folder = await createTempProject(t, {
      'main.js': readme.extract('// main.js', couch) + readme.extract('const bar') + done,
      'vite.config.js': readme.extract('// vite.config.js'),
      'index.html': html('<script type="module" src="/main.js"></script>'),
    });
    const url =
      how === 'built'
        ? `${await servePages(t, await buildWithVite(folder))}/index.html`
        : await startViteDevServer(t, folder);
    const { outcome } = await openPage(t, chromium, url);
    assert.equal(outcome.bar, 1);
    assert.ok(
      outcome.before.length > 0 &&
        outcome.before.every((/** @type {number} */ share) => share >= 0 && share <= 1),
    );
  });
}

test('the README in Node', async (t) => {
  const couch = await startSeededServer(t);
  const folder = await createTempProject(t, {
    'main.js': `${readme.extract('// main.js', couch)}
      sync.on('paused', async () => {
        const { rows } = await db.allDocs();
        if (rows.length >= ${DOCS}) sync.cancel();
      });
      await sync;
      console.log((await db.allDocs()).rows.length);`,
  });
  assert.equal(await runCommand(process.execPath, ['main.js'], folder), `${DOCS}\n`);
});

test('the README and the API reference under strict TypeScript', async (t) => {
  const reference = await Examples.load('docs/api.md');
  const folder = await createTempProject(t, {
    'main.ts': readme.extract('// main.js') + readme.extract('const bar'),
    'reference.ts': reference.extract('await db.replicate.from'),
  });
  const tsc = join(await sharedInstallDir(), 'node_modules/typescript/bin/tsc');
  const options =
    '--strict --noEmit --skipLibCheck --target es2022 --module esnext --moduleResolution bundler --types pouchdb --pretty false';
  await runCommand(
    process.execPath,
    [tsc, ...options.split(' '), 'main.ts', 'reference.ts'],
    folder,
  );
});

test('script tags', async (t) => {
  const couch = await startSeededServer(t);
  const folder = await createTempProject(t, {
    'pouchdb.min.js': await readDependencyFile('pouchdb/dist/pouchdb.min.js'),
    'index.html': html(`${usage.extract('<script src=', couch)}<script>
      sync.on('complete', async () => { window.outcome = [(await db.allDocs()).rows.length, Boolean(sync.fastSync), typeof fastSync]; });</script>`),
  });
  await runCommand(
    'cp',
    ['node_modules/pouchdb-fast-sync/dist/pouchdb-fast-sync.min.js', '.'],
    folder,
  );
  const { outcome } = await openPage(t, chromium, `${await servePages(t, folder)}/index.html`);
  assert.deepEqual(outcome, [DOCS, true, 'function']);
});

test('a logout with verify uploads the last edit first', async (t) => {
  const couch = await startSeededServer(t);
  const folder = await createTempProject(t, {
    'main.mjs': `import PouchDB from 'pouchdb';
      const db = new PouchDB('notes').on('destroyed', () => console.log('destroyed'));
      await db.put({ _id: 'mine' });
      ${usage.extract('import { verify', couch)}`,
  });
  assert.match(await runCommand(process.execPath, ['main.mjs'], folder), /^destroyed\n/);
  assert.ok(couch.db('notes').get('mine'));
});

test('the line that an app shows, and what is not uploaded yet when somebody logs out', async (t) => {
  const couch = await startSeededServer(t);
  const folder = await createTempProject(t, {
    // There, the app's own variables are around them.
    'main.js': `import PouchDB from 'pouchdb';
      import fastSync from 'pouchdb-fast-sync';
      ${usage.extract('import { pendingUploads', couch).replace(
        /^const ids/m,
        `PouchDB.plugin(fastSync);
        const [db, url] = [new PouchDB('notes'), '${couch.url}/notes'];
        const line = document.body;
        const shown = new Set();
        {
          ${usage.extract("sync.on('status'")}
          await new Promise((resolve) => sync.on('status', ({ state }) => {
            shown.add(line.textContent);
            if (state === 'up-to-date') resolve();
          }));
          await sync.cancel();
        }
        await db.put({ _id: 'mine' });
        let asked;
        const confirm = (text) => { asked = text; };
        const ids`,
      )}
      window.outcome = { ids, asked, isShown: shown.has('Up to date') };`,
    'vite.config.js': readme.extract('// vite.config.js'),
    'index.html': html('<script type="module" src="/main.js"></script>'),
  });
  const { outcome } = await openPage(
    t,
    chromium,
    `${await servePages(t, await buildWithVite(folder))}/index.html`,
  );
  assert.deepEqual(outcome, {
    ids: ['mine'],
    asked: '1 notes are not uploaded yet. Log out anyway?',
    isShown: true,
  });
});

test('/slim', async (t) => {
  const couch = await startSeededServer(t);
  const folder = await createTempProject(t, {
    'main.js': `import PouchDB from 'pouchdb';\n${usage.extract('/slim')}
      const pull = new PouchDB('notes').replicate.from('${couch.url}/notes');
      window.outcome = pull.then(({ ok }) => ({ ok, withoutEngine: pull.fastSync.stats.withoutEngine }));`,
    'vite.config.js': readme.extract('// vite.config.js'),
    'index.html': html('<script type="module" src="/main.js"></script>'),
  });
  await runCommand('mkdir', ['-p', 'public/assets'], folder);
  await runCommand(
    'cp',
    ['node_modules/pouchdb-fast-sync/dist/engine.wasm', 'public/assets'],
    folder,
  );
  const { outcome } = await openPage(
    t,
    chromium,
    `${await servePages(t, await buildWithVite(folder))}/index.html`,
  );
  assert.deepEqual(outcome, { ok: true, withoutEngine: null });
});

test('options, progress, and documents without a replication, in Node', async (t) => {
  const couch = await startSeededServer(t);
  const folder = await createTempProject(t, {
    'main.mjs': `
      import PouchDB from 'pouchdb';
      import fastSync from 'pouchdb-fast-sync';
      ${usage.extract('import { getDocs').replace(
        /^import .*\n/,
        (line) => `${line}
        const [db, url] = [new PouchDB('here'), '${couch.url}/notes'];
        const [remote, local] = [new PouchDB(url), new PouchDB('there')];
        const { results: rows } = await remote.changes();
        const revs = Object.fromEntries(rows.map(({ id, changes }) => [id, changes.map(({ rev }) => rev)]));
        const [{ id, changes: [{ rev }] }] = rows;`,
      )}
      ${usage.extract('fastSync.with({ concurrency')}
      const seen = [];
      await new PouchDB('third').replicate.from(url).on('progress', (progress) => seen.push(progress));
      console.log(JSON.stringify({ ok, docs: docs.length, one: results[0].docs[0].ok._revisions.start > 0, last: seen.at(-1) }));
      process.exit();`,
  });
  const { last, ...found } = JSON.parse(await runCommand(process.execPath, ['main.mjs'], folder));
  assert.deepEqual(found, { ok: true, docs: DOCS + 1, one: true });
  const shown = new Function(`return (${usage.extract("{ phase: 'writing'")}\n)`)();
  assert.deepEqual(Object.keys(last), Object.keys(shown));
});

test('recent notes first, in Node', async (t) => {
  const couch = await startSeededServer(t);
  const folder = await createTempProject(t, {
    'main.mjs': `
      import PouchDB from 'pouchdb';
      import fastSync from 'pouchdb-fast-sync';
      PouchDB.plugin(fastSync);
      const [db, url] = [new PouchDB('here'), '${couch.url}/notes'];
      const showNotes = async (ids) => {
        const { rows } = await db.allDocs({ keys: ids });
        console.log(ids.length, rows.every(({ error }) => !error));
        process.exit();
      };
      ${usage.extract('first: {')}`,
  });
  // The deleted one comes with all others.
  assert.equal(await runCommand(process.execPath, ['main.mjs'], folder), `${DOCS} true\n`);
});

test('pouchdb-doctor in a program', async (t) => {
  const couch = await startSeededServer(t);
  const project = new URL('../../', import.meta.url);
  const index = String(new URL('tools/doctor/index.js', project));
  for (const page of ['docs/doctor.md', 'tools/doctor/README.md']) {
    const example = (await Examples.load(page))
      .extract('diagnose', couch)
      .replace("'pouchdb-doctor'", `'${index}'`);
    const folder = await createTempProject(t, {
      'main.mjs': `import PouchDB from 'pouchdb';\nconst [url, auth] = ['${couch.url}/notes'];\n${example}\nconsole.log(typeof summary, Array.isArray(findings));\nprocess.exit();`,
    });
    assert.equal(await runCommand(process.execPath, ['main.mjs'], folder), 'string true\n');
  }
});

test('every code of an error is explained, and no other', async () => {
  const project = fileURLToPath(new URL('../../', import.meta.url));
  const codes = (/** @type {string} */ text) =>
    new Set((text.match(/\bfast_sync_[a-z_]+/g) ?? []).sort());
  const sources = listFiles([join(project, 'js'), join(project, 'src')]).filter((file) =>
    /\.(js|rs)$/.test(file),
  );
  const used = codes((await Promise.all(sources.map((file) => readFile(file, 'utf8')))).join('\n'));
  // That is the name of all of them.
  used.delete('fast_sync_error');
  const table =
    (await readFile(join(project, 'docs/troubleshooting.md'), 'utf8')).match(
      /^\| `fast_sync_.*?` \|/gm,
    ) ?? [];
  assert.deepEqual(codes(table.join()), used);
  assert.deepEqual(
    codes(
      /type ErrorCode =[^;]+/.exec(await readFile(join(project, 'js/index.d.ts'), 'utf8'))?.[0] ??
        '',
    ),
    used,
  );
});

test('no example of these pages was forgotten', async () => {
  assert.deepEqual([...readme.unused, ...usage.unused], []);
  const pages = [
    'docs/how-it-works.md',
    'docs/differences.md',
    'docs/troubleshooting.md',
    'docs/pains.md',
    'docs/benchmarks.md',
  ];
  for (const page of pages)
    assert.doesNotMatch(
      await readFile(new URL(`../../${page}`, import.meta.url), 'utf8'),
      /^```(js|ts|html)/m,
      page,
    );
});
