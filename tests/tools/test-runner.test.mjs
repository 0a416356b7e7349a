// Checks what `npm test` prints, and which files it leaves out.

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { root } from '../../scripts/lib/run.mjs';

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

test('no test of an invariant is left out as slow', () => {
  const sections = readFileSync(join(root, 'ARCHITECTURE.md'), 'utf8').split('\n## ');
  const invariants = sections.find((section) => section.startsWith('Invariants'));
  assert.doesNotMatch(invariants, /\.slow\.test\.mjs/);
});
