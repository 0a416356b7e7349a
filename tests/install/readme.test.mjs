// Follows the README's section "Install" in an empty folder, with npm and its registry, and runs
// the first example against a real CouchDB. Only the path of the clone and the URL are replaced.

import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { server } from '../couchdb/support/server.mjs';
import { Examples } from '../packaging/support/examples.mjs';
import {
  INSTALL_TIMEOUT_MS,
  REPO_DIR,
  runCommand,
  writeFiles,
} from '../packaging/support/temp-projects.mjs';
import { createTestDatabase } from '../support/server-database.mjs';
import { cloneWorkingTree, createTempDir, hideRust } from './support/machine.mjs';

const PLACEHOLDER_CLONE_DIR = '/path/to/clone';
const PLACEHOLDER_DATABASE_URL = 'https://user:password@couch.example.com/notes';

const MISSING_RUST_PATTERN = /Rust is not installed\..* Rust 1\.\d+ or later.*https:\/\/rustup\.rs/;

const readme = await readFile(join(REPO_DIR, 'README.md'), 'utf8');
const [gitCommand] = /^npm install .*git\+.*$/m.exec(readme);
const [tarballCommand] = /^npm install .*\.tgz$/m.exec(readme);
const firstExample = (await Examples.load('README.md')).extract('// sync.mjs');

/** @param {import('node:test').TestContext} t */
async function createEmptyApp(t) {
  const appDir = await createTempDir(t);
  await runCommand('npm', ['init', '-y'], appDir);
  return appDir;
}

/**
 * @param {string} command - From the README.
 * @param {{ appDir: string, cloneDir: string }} dirs
 */
function install(command, { appDir, cloneDir }) {
  const [npm, ...args] = command
    .split(' ')
    .map((word) => word.replace(PLACEHOLDER_CLONE_DIR, cloneDir));
  return runCommand(npm, args, appDir, INSTALL_TIMEOUT_MS);
}

/**
 * @param {import('node:test').TestContext} t
 * @param {string} appDir
 */
async function assertFirstExampleSyncs(t, appDir) {
  const remote = await createTestDatabase(t, server, [{ text: 'One' }, { text: 'Two' }]);
  await writeFiles(appDir, {
    'sync.mjs': firstExample.replace(PLACEHOLDER_DATABASE_URL, remote.url),
    // The example prints the same without the plugin, so this goes on with its PouchDB.
    'engine.mjs': `import PouchDB from 'pouchdb';
      import './sync.mjs';
      const pull = new PouchDB('copy').replicate.from('${remote.url}');
      console.log((await pull).docs_written, pull.fastSync.stats.withoutEngine);`,
  });
  const runNode = (file) => runCommand(process.execPath, [file], appDir);

  assert.equal(await runNode('sync.mjs'), '1 uploaded, 2 downloaded\n');
  const { rows } = await remote.request('GET', '/_all_docs?include_docs=true');
  assert.deepEqual(rows.map(({ doc }) => doc.text).toSorted(), ['Hello', 'One', 'Two']);
  assert.equal(await runNode('engine.mjs'), '1 uploaded, 0 downloaded\n4 null\n');
}

test('the first example runs after an install from a tarball, which needs no Rust', async (t) => {
  const packDir = await createTempDir(t);
  // The repository itself is packed, because a fresh clone would compile the engine once more.
  await runCommand('npm', ['pack', '--pack-destination', packDir], REPO_DIR, INSTALL_TIMEOUT_MS);
  await hideRust(t);
  const appDir = await createEmptyApp(t);

  await install(tarballCommand, { appDir, cloneDir: packDir });

  await assertFirstExampleSyncs(t, appDir);
});

test('the first example runs after an install from Git', async (t) => {
  const cloneDir = await cloneWorkingTree(t);
  const appDir = await createEmptyApp(t);
  // Many users of Rust share one target directory between their projects.
  process.env.CARGO_TARGET_DIR = await createTempDir(t);
  t.after(() => delete process.env.CARGO_TARGET_DIR);

  await install(gitCommand, { appDir, cloneDir });

  await assertFirstExampleSyncs(t, appDir);
  assert.deepEqual(
    await readdir(join(appDir, 'node_modules', 'pouchdb-fast-sync', 'dist')),
    await readdir(join(REPO_DIR, 'dist')),
  );
});

test('without Rust, an install from Git fails, and says what is missing', async (t) => {
  const cloneDir = await cloneWorkingTree(t);
  const appDir = await createEmptyApp(t);
  await hideRust(t);

  await assert.rejects(install(gitCommand, { appDir, cloneDir }), { stderr: MISSING_RUST_PATTERN });

  assert.ok(!existsSync(join(appDir, 'node_modules', 'pouchdb-fast-sync')));
});

test('without Rust, `npm pack` in a fresh clone fails, and says what is missing', async (t) => {
  const cloneDir = await cloneWorkingTree(t);
  await hideRust(t);

  const packing = runCommand('npm', ['pack'], cloneDir, INSTALL_TIMEOUT_MS);
  await assert.rejects(packing, { stderr: MISSING_RUST_PATTERN });

  const tarballs = (await readdir(cloneDir)).filter((file) => file.endsWith('.tgz'));
  assert.deepEqual(tarballs, []);
});
