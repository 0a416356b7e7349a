// Runs an app's tests in Jest. Jest evaluates modules in a realm of its own, fails if one is loaded
// after a test file has ended, and removes many of Node's globals in its jsdom environment.

import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { Examples } from './support/examples.mjs';
import { assertPulled, pullOnce, startSeededServer } from './support/sync.mjs';
import { createTempProject, resolveDependencyFile, runCommand } from './support/temp-projects.mjs';

const REGISTER_SOURCE = `
  const PouchDB = require('pouchdb');
  PouchDB.plugin(require('pouchdb-fast-sync'));`;

const recipes = await Examples.load('docs/recipes.md');

/** The configuration files of each environment. PouchDB needs them with or without the plugin. */
const JEST_CONFIGS = {
  node: {},
  jsdom: {
    'jest.config.cjs': recipes.extract('// jest.config.cjs'),
    'jest.setup.cjs': recipes.extract('// jest.setup.cjs'),
  },
};

/**
 * Runs one test file, and returns the directory of its project.
 *
 * @param {import('node:test').TestContext} t
 * @param {Record<string, string>} config - File contents by name.
 * @param {string} source
 * @throws If Jest exits with an error.
 */
async function runJest(t, config, source) {
  const projectDir = await createTempProject(t, {
    ...config,
    'package.json': '{}',
    'app.test.js': source,
  });
  const jest = await resolveDependencyFile('jest/bin/jest.js');
  const flags = ['--no-watchman', '--testTimeout=60000', '--cacheDirectory=cache'];
  await runCommand(process.execPath, [jest, ...flags], projectDir);
  return projectDir;
}

for (const [environment, config] of Object.entries(JEST_CONFIGS)) {
  test(`a file that only registers the plugin passes in Jest's ${environment} environment`, async (t) => {
    await runJest(
      t,
      config,
      `test('registers the plugin', () => {
        jest.useFakeTimers();
        ${REGISTER_SOURCE}
        expect(jest.getTimerCount()).toBe(0);
      });`,
    );
    await runJest(t, config, `${REGISTER_SOURCE} test('does not replicate', () => {});`);
  });

  test(`replicates with the engine in Jest's ${environment} environment`, async (t) => {
    const couch = await startSeededServer(t);
    const projectDir = await runJest(
      t,
      config,
      `${REGISTER_SOURCE}
      const url = '${couch.url}/notes';

      test('pulls', async () => {
        const outcome = await (${pullOnce})(PouchDB, url);
        require('node:fs').writeFileSync('outcome.json', JSON.stringify(outcome));
      });

      test('uploads a large attachment in a live sync', async () => {
        const db = new PouchDB('live');
        const data = Buffer.alloc(400_000, 7);
        await db.put({ _id: 'photo', _attachments: { a: { content_type: 'image/png', data } } });
        const sync = db.sync(url, { live: true, retry: true });
        await new Promise((resolve) => {
          sync.on('status', ({ state }) => state === 'up-to-date' && resolve());
        });
        sync.cancel();
        await sync;
        expect(await sync.fastSync.pendingUploads()).toEqual([]);
        await db.destroy();
      });`,
    );
    assertPulled(JSON.parse(await readFile(join(projectDir, 'outcome.json'), 'utf8')));
    assert.ok(couch.db('notes').docs.has('photo'));
  });
}

test("PouchDB's browser build syncs in jsdom, whose Blob has no text()", async (t) => {
  const couch = await startSeededServer(t);
  await runJest(
    t,
    { 'jest.config.cjs': `module.exports = { testEnvironment: 'jsdom' };` },
    `// What PouchDB needs, and jsdom lacks. TextDecoder stays missing.
    globalThis.setImmediate = require('node:timers').setImmediate;
    globalThis.structuredClone = (value) => JSON.parse(JSON.stringify(value));
    globalThis.fetch = require('node-fetch');
    globalThis.Headers = fetch.Headers;
    require('fake-indexeddb/auto');
    const PouchDB = require('pouchdb-browser');
    PouchDB.plugin(require('pouchdb-fast-sync'));

    test('syncs', async () => {
      const [first, second] = [new PouchDB('first'), new PouchDB('second')];
      await first.put({ _id: 'note', text: 'Zürich 🙂' });
      await first.sync('${couch.url}/jsdom');
      await second.sync('${couch.url}/jsdom');
      expect((await second.get('note')).text).toBe('Zürich 🙂');
    });`,
  );
});
