// Checks what `npm test` prints, how it ends a test that hangs, which files it leaves out, and
// which share a process.

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { listFiles } from '../../scripts/lib/files.mjs';
import { root } from '../../scripts/lib/run.mjs';
import { shareProcesses } from '../../scripts/lib/test-processes.mjs';

/** Runs scripts/test.mjs on a machine without Firefox. */
function runTests(args, env) {
  return spawnSync(process.execPath, ['scripts/test.mjs', ...args], {
    cwd: root,
    encoding: 'utf8',
    // Within another test run, `node --test` would run no files.
    env: { ...process.env, NODE_TEST_CONTEXT: undefined, FIREFOX: join(root, 'missing'), ...env },
  });
}

/** Writes a file with a passing test and further code, and returns its path. */
function createTestFile(t, code = '') {
  const directory = mkdtempSync(join(tmpdir(), 'fast-sync-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const file = join(directory, 'sample.test.mjs');
  writeFileSync(file, `import { test } from 'node:test';\ntest('all is well', () => {});\n${code}`);
  return file;
}

/** Returns the files that a generated file imports. All paths are relative to the repository root. */
function listImports(file) {
  const urls = readFileSync(join(root, file), 'utf8').match(/file:[^"]+/g);
  return urls.map((url) => relative(root, fileURLToPath(url)));
}

test('counts the passed tests, and names a skipped suite in the last line', (t) => {
  const { status, stdout } = runTests(['firefox', createTestFile(t)], { CI: '' });
  assert.equal(status, 0);
  assert.match(stdout, /passed in \d+ s \(1 tests\)/);
  assert.doesNotMatch(stdout, /all is well/);
  assert.match(stdout, /\n1 of 2 suites passed in \d+ s\. SKIPPED: firefox\.\n$/);
});

test('prints failures and crashes, and skips no suite in CI', (t) => {
  const failingFile = createTestFile(t, `test('fails', () => JSON.parse('{'));`);
  const crashingFile = createTestFile(t, `import 'no-such-package';`);
  const { status, stdout } = runTests(['firefox', failingFile, crashingFile], { CI: 'true' });
  assert.equal(status, 1);
  assert.match(stdout, /✖ fails \(.+sample\.test\.mjs:3\)\nSyntaxError/);
  assert.match(stdout, /Cannot find package 'no-such-package'/);
  assert.doesNotMatch(stdout, /all is well/);
  assert.match(stdout, /\n0 of 3 suites passed in \d+ s\. FAILED: firefox, .+\n$/);
});

for (const time of ['real', 'virtual']) {
  test(`a test that hangs in ${time} time fails, and names what it was waiting for`, (t) => {
    const urlOf = (name) => JSON.stringify(new URL(`../support/${name}`, import.meta.url));
    const code = `
      import { setupServer } from ${urlOf('fixtures.mjs')};
      import { waitForRequest } from ${urlOf('replication.mjs')};
      ${time === 'virtual' ? `import ${urlOf('virtual-time.mjs')};` : ''}
      test('polls', async (t) => waitForRequest((await setupServer(t)).couch, /_never/));
      test('hangs', (t) => setupServer(t).then(() => new Promise(() => {})));
      test('still runs', (t) => t.diagnostic('the next test has run'));`;

    const { status, stdout } = runTests([createTestFile(t, code)], { TEST_TIMEOUT_MS: '2000' });

    assert.equal(status, 1);
    assert.match(stdout, /✖ polls .+\nError: .+ waiting for a request that matches \/_never\//);
    assert.match(stdout, /✖ hangs .+\n.*test timed out after 2000ms/);
    assert.match(stdout, /the next test has run/);
  });
}

test('no test of an invariant is left out as slow', () => {
  const sections = readFileSync(join(root, 'ARCHITECTURE.md'), 'utf8').split('\n## ');
  const invariants = sections.find((section) => section.startsWith('Invariants'));
  assert.doesNotMatch(invariants, /\.slow\.test\.mjs/);
});

test('each file runs once, and those with real time or their own globals run alone', () => {
  const files = listFiles([join(root, 'tests', 'js')], '.test.mjs')
    .filter((file) => !file.endsWith('.slow.test.mjs'))
    .map((file) => relative(root, file));

  const processes = shareProcesses(files);

  const separateFiles = processes.filter((file) => files.includes(file));
  const sharingFiles = processes.filter((file) => !files.includes(file)).flatMap(listImports);
  assert.deepEqual([...separateFiles, ...sharingFiles].sort(), files.toSorted());
  assert.ok(sharingFiles.length > separateFiles.length);
  for (const name of ['mechanisms/wasm-trap', 'mechanisms/modules/catch-up-lock']) {
    assert.ok(separateFiles.includes(join('tests', 'js', `${name}.test.mjs`)), name);
  }
});
