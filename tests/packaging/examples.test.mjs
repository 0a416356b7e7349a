// Runs the code examples of the README and the docs in the environments that they are written for:
// a new Vite project, Node, and the TypeScript compiler in strict mode.
// The examples of docs/recipes.md are tested in recipes.test.mjs, those of docs/existing-app.md in
// existing-app.test.mjs, and those of docs/api.md in types.test.mjs. The README's first example is
// tested in tests/install.

import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { listFiles } from '../../scripts/lib/files.mjs';
import { startChromium } from '../browser/support/browsers.mjs';
import { faults } from '../../tools/servers/fake-couchdb/index.mjs';
import { makeFileDoc } from '../support/fixtures.mjs';
import { Examples } from './support/examples.mjs';
import { makeHtml, openIndexPage, openPage } from './support/pages.mjs';
import { SEEDED_DOC_COUNT, SEEDED_LEAF_COUNT, startSeededServer } from './support/sync.mjs';
import {
  REPO_DIR,
  createTempProject,
  resolveDependencyFile,
  runCommand,
} from './support/temp-projects.mjs';
import { buildWithVite, startViteDevServer } from './support/vite.mjs';

/** Pages that must have no code examples, because no test would run them. */
const PAGES_WITHOUT_EXAMPLES = [
  'docs/how-it-works.md',
  'docs/differences.md',
  'docs/requests.md',
  'docs/troubleshooting.md',
  'docs/known-issues.md',
  'docs/benchmarks.md',
];

const readme = await Examples.load('README.md');
const usage = await Examples.load('docs/usage.md');

/** @type {import('puppeteer-core').Browser} */
let chromium;
before(async () => {
  chromium = await startChromium();
});
after(() => chromium.close());

/**
 * Creates a project with the README's Vite configuration, and returns its directory.
 *
 * @param {import('node:test').TestContext} t
 * @param {string} mainSource - The content of main.js.
 */
function createViteProject(t, mainSource) {
  return createTempProject(t, {
    'main.js': mainSource,
    'vite.config.js': readme.extract('// vite.config.js'),
    'index.html': makeHtml('<script type="module" src="/main.js"></script>'),
  });
}

/**
 * Runs an ES module in a new project with Node, and returns its stdout.
 *
 * @param {import('node:test').TestContext} t
 * @param {string} source
 */
async function runInNode(t, source) {
  const projectDir = await createTempProject(t, { 'main.mjs': source });
  return runCommand(process.execPath, ['main.mjs'], projectDir);
}

/**
 * Returns code that installs the plugin, and defines the `db` and the `url` of docs/usage.md.
 *
 * @param {{ url: string }} couch
 */
function setUpApp(couch) {
  return `import PouchDB from 'pouchdb';
    import fastSync from 'pouchdb-fast-sync';
    PouchDB.plugin(fastSync);
    const db = new PouchDB('notes');
    const url = '${couch.url}/notes';`;
}

/** @param {string} path - Relative to the repository root. */
function readRepoFile(path) {
  return readFile(join(REPO_DIR, path), 'utf8');
}

/**
 * Returns the plugin's error codes that occur in a text.
 *
 * @param {string} text
 */
function findErrorCodes(text) {
  return new Set(text.match(/\bfast_sync_[a-z_]+/g)?.sort());
}

for (const mode of ['production', 'development']) {
  test(`the README example syncs and shows progress in a Vite project, in ${mode}`, async (t) => {
    const couch = await startSeededServer(t);
    couch.db('notes').bulkDocs(['a', 'b'].map((id) => makeFileDoc(id, 300_000)));
    const projectDir = await createViteProject(
      t,
      `${readme.extract('// main.js', couch)}
      ${readme.extract('const bar')}
      const barValues = [];
      const labels = [];
      sync.on('status', async ({ state }) => {
        barValues.push(bar.value);
        labels.push(label.textContent);
        if (state !== 'up-to-date') return;
        const outcome = { finalBarValue: bar.value, barValues, labels };
        const { rows } = await db.allDocs();
        if (rows.length === ${SEEDED_DOC_COUNT + 2}) window.outcome = outcome;
      });`,
    );
    const { outcome } =
      mode === 'production'
        ? await openIndexPage(t, chromium, await buildWithVite(projectDir))
        : await openPage(t, chromium, await startViteDevServer(t, projectDir));
    const { finalBarValue, barValues, labels } = outcome;
    assert.ok(labels.includes('Notes are ready, 2 files to go'), `${labels}`);
    assert.equal(finalBarValue, 1);
    assert.ok(barValues.length > 0 && barValues.every((value) => value >= 0 && value <= 1));
  });
}

test('the README example shows an outage and an error', async (t) => {
  const couch = await startSeededServer(t);
  const projectDir = await createViteProject(
    t,
    `${readme.extract('// main.js', couch)}
    ${readme.extract('const bar')}
    sync.on('paused', () => { window.outcome = true; });`,
  );
  const { page } = await openIndexPage(t, chromium, await buildWithVite(projectDir));

  await couch.goOffline();
  await page.waitForSelector('p::-p-text(Offline)');
  const action = faults.status(401, { error: 'unauthorized', reason: 'expired' });
  couch.faults.add({ when: ({ method }) => method !== 'OPTIONS', times: Infinity, action });
  await couch.goOnline();
  await page.waitForSelector('p::-p-text(Sync failed)');
});

test('no example destroys a database without verify()', async () => {
  const pages = [join(REPO_DIR, 'README.md'), ...listFiles([join(REPO_DIR, 'docs')], '.md')];
  for (const page of pages) {
    for (const code of (await readFile(page, 'utf8')).match(/^```[^]*?^```/gm) ?? []) {
      if (code.includes('.destroy('))
        assert.match(code, /await [\w.]*verify\([^]*\.destroy\(/, page);
    }
  }
});

test('the README example syncs in Node', async (t) => {
  const couch = await startSeededServer(t);
  const output = await runInNode(
    t,
    `${readme.extract('// main.js', couch)}
    sync.on('paused', async () => {
      const { rows } = await db.allDocs();
      if (rows.length >= ${SEEDED_DOC_COUNT}) sync.cancel();
    });
    await sync;
    console.log((await db.allDocs()).rows.length);`,
  );
  assert.equal(output, `${SEEDED_DOC_COUNT}\n`);
});

test('the README example compiles with strict TypeScript', async (t) => {
  const projectDir = await createTempProject(t, {
    'main.ts': readme.extract('// main.js') + readme.extract('const bar'),
  });
  const tsc = await resolveDependencyFile('typescript/bin/tsc');
  const flags = [
    ...['--strict', '--noEmit', '--skipLibCheck'],
    ...['--target', 'es2022', '--module', 'esnext', '--moduleResolution', 'bundler'],
    ...['--types', 'pouchdb', '--pretty', 'false'],
  ];
  await runCommand(process.execPath, [tsc, ...flags, 'main.ts'], projectDir);
});

test('the verify() example uploads the last edit before it destroys the database', async (t) => {
  const couch = await startSeededServer(t);
  const output = await runInNode(
    t,
    `import PouchDB from 'pouchdb';
    import fastSync from 'pouchdb-fast-sync';
    PouchDB.plugin(fastSync);
    const db = new PouchDB('notes').on('destroyed', () => console.log('destroyed'));
    await db.put({ _id: 'local-note' });
    ${usage.extract('fastSync.verify(', couch)}`,
  );
  assert.match(output, /^destroyed\n/);
  assert.ok(couch.db('notes').get('local-note'));
});

test('the status example shows "Up to date", and the pendingUploads() example warns of an unsent edit', async (t) => {
  const couch = await startSeededServer(t);
  // Both examples use variables that the app is expected to define: `db`, `url` and `statusLine`.
  const projectDir = await createViteProject(
    t,
    `${setUpApp(couch)}
    const statusLine = document.body;
    const statusTexts = new Set();
    {
      ${usage.extract("sync.on('status'")}
      await new Promise((resolve) => sync.on('status', ({ state }) => {
        statusTexts.add(statusLine.textContent);
        if (state === 'up-to-date') resolve();
      }));
      await sync.cancel();
    }

    await db.put({ _id: 'local-note' });
    let alertText;
    const alert = (text) => { alertText = text; };
    ${usage.extract('import { pendingUploads', couch)}
    window.outcome = { ids, alertText, showedUpToDate: statusTexts.has('Up to date') };`,
  );
  const { outcome } = await openIndexPage(t, chromium, await buildWithVite(projectDir));
  assert.deepEqual(outcome, {
    ids: ['local-note'],
    alertText: '1 notes are not uploaded yet.',
    showedUpToDate: true,
  });
});

test('the getDocs(), options and progress examples work in Node', async (t) => {
  const couch = await startSeededServer(t);
  const output = await runInNode(
    t,
    `import PouchDB from 'pouchdb';
    import fastSync from 'pouchdb-fast-sync';

    // Define the variables that the examples use.
    const url = '${couch.url}/notes';
    const db = new PouchDB('notes');
    const remote = new PouchDB(url);
    const local = new PouchDB('local');
    const { results: rows } = await remote.changes();
    const revs = Object.fromEntries(
      rows.map((row) => [row.id, row.changes.map((change) => change.rev)]),
    );
    const id = rows[0].id;
    const rev = rows[0].changes[0].rev;

    ${usage.extract('import { getDocs')}
    ${usage.extract('fastSync.with({ concurrency')}

    let lastStatus;
    await new PouchDB('progress').replicate.from(url).on('status', (status) => {
      lastStatus = status;
    });
    const hasHistory = results[0].docs[0].ok._revisions.start > 0;
    console.log(JSON.stringify({ ok, docCount: docs.length, hasHistory, lastStatus }));
    process.exit();`,
  );
  const { lastStatus, ...fetchResults } = JSON.parse(output);
  assert.deepEqual(fetchResults, { ok: true, docCount: SEEDED_LEAF_COUNT, hasHistory: true });
  const documentedStatus = new Function(`return (${usage.extract("{ state: 'syncing'")}\n)`)();
  assert.deepEqual(Object.keys(lastStatus), Object.keys(documentedStatus));
});

test("the README's example of bulkGet() and getDocs() copies a revision", async (t) => {
  const couch = await startSeededServer(t);
  const output = await runInNode(
    t,
    `import PouchDB from 'pouchdb';
    const remote = new PouchDB('${couch.url}/notes');
    const local = new PouchDB('local');
    const { rows } = await remote.allDocs();
    const id = rows[0].id;
    const rev = rows[0].value.rev;
    ${readme.extract('import { bulkGet')}
    console.log(results[0].docs[0].ok._rev === rev, (await local.get(id))._rev === rev);
    process.exit();`,
  );
  assert.equal(output, 'true true\n');
});

test('the example of the "logger" option writes to the console', async (t) => {
  const couch = await startSeededServer(t);
  const output = await runInNode(
    t,
    `${setUpApp(couch)}
    ${usage.extract('logger: console')}
    process.exit();`,
  );
  assert.match(output, /^pouchdb-fast-sync .*\/notes pull: /m);
  assert.match(output, /total: \d/);
});

test('the example with another plugin keeps its handlers and the engine', async (t) => {
  const couch = await startSeededServer(t);
  const output = await runInNode(
    t,
    `import PouchDB from 'pouchdb';
    import fastSync from 'pouchdb-fast-sync';
    ${usage.extract('transform-pouch')}
    db.transform({ incoming: (doc) => ({ ...doc, isTransformed: true }) });
    const pull = db.replicate.from('${couch.url}/notes');
    await pull;
    console.log(pull.fastSync.stats.withoutEngine, (await db.get('note-1')).isTransformed);`,
  );
  assert.equal(output, 'null true\n');
});

test('the example of the "filesLast" option counts the files that are left', async (t) => {
  const couch = await startSeededServer(t);
  couch.db('notes').bulkDocs(['a', 'b'].map((id) => makeFileDoc(id, 300_000)));
  const output = await runInNode(
    t,
    `${setUpApp(couch)}
    const statusLine = {};
    ${usage.extract('filesLast: true')}
    sync.on('status', ({ state }) => {
      console.log(statusLine.textContent);
      if (state === 'up-to-date') process.exit();
    });`,
  );
  assert.match(output, /^Notes are ready, 2 files to go$/m);
});

test('the example for several tabs refreshes its list for each pulled document', async (t) => {
  const couch = await startSeededServer(t);
  const output = await runInNode(
    t,
    `${setUpApp(couch)}
    const ids = new Set();
    function refreshList({ id }) {
      if (ids.add(id).size < ${SEEDED_LEAF_COUNT}) return;
      console.log(ids.size);
      process.exit();
    }
    ${usage.extract('refreshList')}`,
  );
  assert.equal(output, `${SEEDED_LEAF_COUNT}\n`);
});

test('the example of the "transparentFetch" option sends its token with each request', async (t) => {
  const couch = await startSeededServer(t);
  const refusal = couch.faults.add({
    when: ({ headers }) => headers.authorization !== 'Bearer secret',
    times: Infinity,
    action: faults.status(401, { error: 'unauthorized', reason: 'no token' }),
  });
  const output = await runInNode(
    t,
    `${setUpApp(couch)}
    const token = 'secret';
    ${usage.extract('transparentFetch: true')}
    console.log((await sync).pull.docs_written);`,
  );
  assert.equal(output, `${SEEDED_LEAF_COUNT}\n`);
  assert.equal(refusal.hits, 0);
});

test('the example of the "compressUploads" option sends fewer bytes than the note has', async (t) => {
  const couch = await startSeededServer(t);
  const text = 'text '.repeat(20_000);
  const output = await runInNode(
    t,
    `${setUpApp(couch)}
    await db.put({ _id: 'local-note', text: '${text}' });
    ${usage.extract('compressUploads: true')}
    await sync;
    console.log(sync.fastSync.stats.push.bytesSent);`,
  );
  assert.ok(couch.db('notes').get('local-note'));
  assert.ok(Number(output) < text.length / 3, output);
});

test('the example of the "first" option can read the documents that its event lists', async (t) => {
  const couch = await startSeededServer(t);
  const output = await runInNode(
    t,
    `${setUpApp(couch)}
    const showNotes = async (ids) => {
      const { rows } = await db.allDocs({ keys: ids });
      console.log(ids.length, rows.every(({ error }) => !error));
      process.exit();
    };
    ${usage.extract('first: {')}`,
  );
  // The event does not list the deleted document, which is left to the regular replication.
  assert.equal(output, `${SEEDED_DOC_COUNT} true\n`);
});

test('the examples of lists and indexes open their databases, and list the newest notes', async (t) => {
  const projectDir = await createViteProject(
    t,
    `import PouchDB from 'pouchdb';
    ${usage.extract("adapter: 'indexeddb'")}
    const outcome = { adapter: db.adapter };
    {
      ${usage.extract('view_update_changes_batch_size').replace("'notes'", "'other'")}
      await db.bulkDocs([2, 3, 1].map((editedAt) => ({ type: 'note', editedAt })));
      const scheduleRefresh = () => {
        const editTimes = listNewest().map(({ editedAt }) => editedAt);
        if (editTimes.length === 3) window.outcome = { ...outcome, editTimes };
      };
      ${usage.extract('function listNewest')}
    }`,
  );
  const { outcome } = await openIndexPage(t, chromium, await buildWithVite(projectDir));
  assert.deepEqual(outcome, { adapter: 'indexeddb', editTimes: [3, 2, 1] });
});

test("the examples of pouchdb-doctor's diagnose() work in Node", async (t) => {
  const couch = await startSeededServer(t);
  const doctorModuleUrl = pathToFileURL(join(REPO_DIR, 'tools/doctor/index.js'));
  for (const page of ['docs/doctor.md', 'tools/doctor/README.md']) {
    const examples = await Examples.load(page);
    const example = examples
      .extract('diagnose', couch)
      .replace("'pouchdb-doctor'", `'${doctorModuleUrl}'`);
    const output = await runInNode(
      t,
      `import PouchDB from 'pouchdb';
      const url = '${couch.url}/notes';
      const auth = undefined;
      ${example}
      console.log(typeof summary, Array.isArray(findings));
      process.exit();`,
    );
    assert.equal(output, 'string true\n');
  }
});

test('the troubleshooting guide and the ErrorCode type list exactly the codes in use', async () => {
  // Leave out the file that defines `ErrorCode`, or every code that it lists would count as used.
  const publicTypesFile = join(REPO_DIR, 'js', 'public-types.ts');
  const sourceFiles = [
    ...listFiles([join(REPO_DIR, 'js')], '.ts'),
    ...listFiles([join(REPO_DIR, 'src')], '.rs'),
  ].filter((file) => file !== publicTypesFile);
  const sources = await Promise.all(sourceFiles.map((file) => readFile(file, 'utf8')));
  const codesInUse = findErrorCodes(sources.join('\n'));

  const guide = await readRepoFile('docs/troubleshooting.md');
  const firstTableColumn = guide.match(/^\| `fast_sync_.*?` \|/gm) ?? [];
  assert.deepEqual(findErrorCodes(firstTableColumn.join()), codesInUse);

  const publicTypes = await readFile(publicTypesFile, 'utf8');
  const errorCodeType = /type ErrorCode =[^;]+/.exec(publicTypes)?.[0] ?? '';
  assert.deepEqual(findErrorCodes(errorCodeType), codesInUse);
});

// This test must come last, because it checks which examples the others have used.
test('every example is covered by a test', async () => {
  // tests/install runs this one.
  assert.deepEqual(readme.unused, ['// sync.mjs']);
  assert.deepEqual(usage.unused, []);
  for (const page of PAGES_WITHOUT_EXAMPLES) {
    const markdown = await readRepoFile(page);
    assert.doesNotMatch(markdown, /^```(js|ts|html)/m, `${page} has an untested example`);
  }
});
