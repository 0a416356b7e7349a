// Checks that the packed tarball can replicate in Node, and that its stack traces are readable.
// Unlike the tests in tests/packaging, this needs no access to the npm registry.

import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { mkdtemp, readFile, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { root } from '../../scripts/lib/run.mjs';
import { runCommand, unpackInto, writeFiles } from '../packaging/support/temp-projects.mjs';
import { assertPulled, startSeededServer, pullOnce } from '../packaging/support/sync.mjs';

const MODULE_FORMATS = [
  {
    format: 'an ES module',
    file: 'main.mjs',
    imports: `import PouchDB from 'pouchdb';
      import fastSync, { verify } from 'pouchdb-fast-sync';`,
    stackFrames: [
      /pouchdb-fast-sync[\\/]js[\\/]core[\\/]options\.ts:\d+/,
      /pouchdb-fast-sync[\\/]js[\\/]api[\\/]verify\.ts:\d+/,
    ],
  },
  {
    format: 'CommonJS',
    file: 'main.cjs',
    imports: `const PouchDB = require('pouchdb');
      const fastSync = require('pouchdb-fast-sync');
      const { verify } = fastSync;`,
    stackFrames: [/at assertValidOptions .*index\.cjs:\d+/, /at verify .*index\.cjs:\d+/],
  },
];

const appDir = await mkdtemp(join(tmpdir(), 'pouchdb-fast-sync-smoke-'));
const packageDir = await unpackInto(appDir);
// Unlike a symlink, a junction needs no privilege on Windows. Other systems ignore the type.
await symlink(
  join(root, 'node_modules', 'pouchdb'),
  join(appDir, 'node_modules', 'pouchdb'),
  'junction',
);
after(() => rm(appDir, { recursive: true, force: true }));

/**
 * Returns all file paths in a package.json field, which may be nested like `exports`.
 *
 * @param {string | object} field
 * @returns {string[]}
 */
function collectPaths(field) {
  return typeof field === 'string' ? [field] : Object.values(field).flatMap(collectPaths);
}

test('contains every file that package.json exports', async () => {
  const { exports, main, types } = JSON.parse(
    await readFile(join(packageDir, 'package.json'), 'utf8'),
  );
  const paths = collectPaths([exports, main, types]);
  const missingPaths = paths.filter((path) => !existsSync(join(packageDir, path)));
  assert.deepEqual(missingPaths, []);
});

for (const { format, file, imports, stackFrames } of MODULE_FORMATS) {
  test(`replicates with WebAssembly when loaded as ${format}`, async (t) => {
    const couch = await startSeededServer(t);
    await writeFiles(appDir, {
      [file]: `${imports}
        PouchDB.plugin(fastSync);
        (${pullOnce})(PouchDB, '${couch.url}/notes')
          .then((outcome) => console.log(JSON.stringify(outcome)));`,
    });
    assertPulled(JSON.parse(await runCommand(process.execPath, [file], appDir)));
  });

  test(`stack traces are readable when loaded as ${format}`, async () => {
    await writeFiles(appDir, {
      [file]: `${imports}
        try {
          fastSync.with({ concurrency: 'all' });
        } catch (error) {
          console.log(error.stack);
        }
        const remote = new PouchDB('http://localhost/notes', { skip_setup: true });
        verify(remote, remote, { repair: true }).catch((error) => console.log(error.stack));`,
    });
    const output = await runCommand(process.execPath, ['--enable-source-maps', file], appDir);
    for (const frame of stackFrames) assert.match(output, frame);
  });
}
