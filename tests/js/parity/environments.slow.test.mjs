// Tests PouchDB's Node build in environments whose globals differ from those of a current Node. The
// packaging suite also runs the real Jest.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';

const DOCS = [
  ...makeDocs(30),
  { _id: 'served', _attachments: { 'a.txt': { content_type: 'text/plain', data: 'aGk=' } } },
];

const CASES = [
  { environments: ['jsdom'], usedEngine: true },
  { environments: ['jsdom', 'before-node-20.16'], usedEngine: false },
  { environments: ['electron-renderer'], usedEngine: true },
  { environments: ['electron-renderer', 'before-node-20.16'], usedEngine: true },
  { environments: ['electron-renderer', 'idb-adapter'], usedEngine: true },
  { environments: ['electron-main'], usedEngine: true },
  { environments: ['electron-main', 'before-node-20.16'], usedEngine: false },
];

/**
 * Runs a script of support/subprocess, and parses what it prints.
 *
 * @param {string} name
 * @param {string[]} args
 */
async function runScript(name, ...args) {
  const script = fileURLToPath(new URL(`../../support/subprocess/${name}`, import.meta.url));
  const { stdout } = await promisify(execFile)(process.execPath, [script, ...args]);
  return JSON.parse(stdout);
}

for (const { environments, usedEngine } of CASES) {
  test(
    `syncs attachments as Buffers: ${environments.join(', ')}`,
    { timeout: 60_000 },
    async (t) => {
      const { database, url } = await setupServer(t, { docs: DOCS });

      // The script pushes `local-doc`, pulls everything, and reads the attachment of `served`.
      const outcome = await runScript('sync-in-environment.mjs', url, ...environments);

      assert.deepEqual(outcome, { written: [1, 31], isBuffer: true, text: 'hi', usedEngine });
      assert.ok(database.docs.has('local-doc'));
    },
  );
}

test('importing and registering the plugin starts no timer, and loads no other file', async () => {
  assert.deepEqual(await runScript('register-only.mjs'), { timers: [], files: ['index.cjs'] });
});
