// Tests the check that the publish workflow runs first.

import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { findReleaseProblems } from '../../scripts/lib/release.mjs';
import { writeFiles } from '../packaging/support/temp-projects.mjs';

const REPOSITORY_URL = 'git+https://github.com/owner/name.git';

/**
 * Checks a repository that is ready for v1.2.3, except for the given differences.
 *
 * @param {import('node:test').TestContext} t
 * @param {{ tag?: string, manifest?: object, changelog?: string }} [differences]
 */
async function check(t, { tag = 'v1.2.3', manifest, changelog = '## 1.2.3, 2030-01-31' } = {}) {
  const dir = await mkdtemp(join(tmpdir(), 'fast-sync-release-'));
  t.after(() => rm(dir, { recursive: true }));
  const common = { version: '1.2.3', repository: { url: REPOSITORY_URL }, ...manifest };
  await writeFiles(dir, {
    'package.json': JSON.stringify({ ...common, name: 'plugin' }),
    'tools/doctor/package.json': JSON.stringify({ ...common, dependencies: { plugin: '^1.2.3' } }),
    'Cargo.toml': '[package]\nrust-version = "1.86"\nversion = "1.2.3"\n',
    'CHANGELOG.md': `# Changelog\n\n${changelog}\n`,
  });
  return findReleaseProblems({ dir, tag, repository: 'owner/name' });
}

test('accepts a repository that is ready', async (t) => {
  assert.deepEqual(await check(t), []);
});

test('lists every version that differs from the tag', async (t) => {
  assert.deepEqual(await check(t, { tag: 'v1.3.0' }), [
    'package.json: version must be 1.3.0, but is 1.2.3.',
    'tools/doctor/package.json: version must be 1.3.0, but is 1.2.3.',
    'tools/doctor/package.json: dependencies.plugin must be ^1.3.0, but is ^1.2.3.',
    'Cargo.toml: version must be 1.3.0, but is 1.2.3.',
    'CHANGELOG.md: the newest release must be headed "## 1.3.0, YYYY-MM-DD".',
  ]);
});

test('requires the repository field in both packages', async (t) => {
  assert.deepEqual(await check(t, { manifest: { repository: undefined } }), [
    `package.json: repository.url must be ${REPOSITORY_URL}, but is missing.`,
    `tools/doctor/package.json: repository.url must be ${REPOSITORY_URL}, but is missing.`,
  ]);
});

test('rejects a changelog that calls the version unreleased', async (t) => {
  const [problem] = await check(t, { changelog: '## 1.2.3, unreleased' });
  assert.match(problem, /^CHANGELOG\.md/);
});

test('rejects the tag of a prerelease', async (t) => {
  const [problem] = await check(t, { tag: 'v1.2.3-beta.1' });
  assert.match(problem, /must look like v1\.2\.3/);
});
