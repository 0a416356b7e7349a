// The packed tarball replicates in Node. Unlike tests/packaging, this needs no registry.
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { mkdtemp, readFile, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { root } from '../../scripts/lib/run.mjs';
import { runCommand, unpackInto, writeFiles } from '../packaging/support/temp-projects.mjs';
import { assertSynced, startSeededServer, syncOnce } from '../packaging/support/sync.mjs';

const app = await mkdtemp(join(tmpdir(), 'pouchdb-fast-sync-smoke-'));
const installed = await unpackInto(app);
await symlink(join(root, 'node_modules', 'pouchdb'), join(app, 'node_modules', 'pouchdb'));
after(() => rm(app, { recursive: true, force: true }));

/** @param {string | object} entry @returns {string[]} */
const targetsOf = (entry) =>
  typeof entry === 'string' ? [entry] : Object.values(entry).flatMap(targetsOf);

test('contains every file that package.json exports', async () => {
  const { exports, main, module, types } = JSON.parse(
    await readFile(join(installed, 'package.json'), 'utf8'),
  );
  const missing = targetsOf([exports, main, module, types]).filter(
    (path) => !existsSync(join(installed, path)),
  );
  assert.deepEqual(missing, []);
});

for (const [format, file, imports] of [
  [
    'an ES module',
    'main.mjs',
    "import PouchDB from 'pouchdb'; import fastSync from 'pouchdb-fast-sync';",
  ],
  [
    'CommonJS',
    'main.cjs',
    "const PouchDB = require('pouchdb'); const fastSync = require('pouchdb-fast-sync');",
  ],
]) {
  test(`replicates with the engine as ${format}`, async (t) => {
    const couch = await startSeededServer(t);
    await writeFiles(app, {
      [file]: `${imports}
        PouchDB.plugin(fastSync);
        (${syncOnce})(PouchDB, '${couch.url}/notes').then((outcome) => console.log(JSON.stringify(outcome)));`,
    });
    assertSynced(JSON.parse(await runCommand(process.execPath, [file], app)));
  });
}
