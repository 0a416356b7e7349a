// Tests replication in JavaScript runtimes other than the one that runs the test suite.

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { installCondaPackage } from '../../scripts/lib/conda.mjs';
import { server } from '../couchdb/support/server.mjs';
import { startFaultProxy } from '../support/fault-proxy.mjs';
import {
  assertRoundTrip,
  createProcessClient,
  SMALL_DOCS,
  WASM_MODES,
} from './support/round-trip.mjs';
import { optionalTool } from './support/tools.mjs';

/** PouchDB's Node build has a `fetch` of its own. Its browser build uses the runtime's. */
const BOTH_BUILDS = ['node', 'browser'];

/** Two versions of Node that older versions of Electron contain, Bun and Deno. */
const RUNTIMES = [
  { condaPackage: 'nodejs', version: '20', executable: 'node' },
  { condaPackage: 'nodejs', version: '24', executable: 'node' },
  { condaPackage: 'bun', version: '1.3', executable: 'bun', builds: BOTH_BUILDS },
  {
    condaPackage: 'deno',
    version: '2',
    executable: 'deno',
    args: ['run', '--allow-all'],
    builds: BOTH_BUILDS,
  },
];

/**
 * Whether PouchDB itself fails. Its browser build needs `FileReader`, which Bun lacks. In Deno,
 * `getAttachment` of its Node build throws, which only the engine's own requests avoid.
 *
 * @param {string} executable
 * @param {string} build
 * @param {boolean} useWasm
 */
function failsWithAttachments(executable, build, useWasm) {
  if (executable === 'bun') return build === 'browser';
  return executable === 'deno' && build === 'node' && !useWasm;
}

// Install all runtimes before defining any test. Otherwise the tests defined so far could finish
// during an installation, and the global `after` hook in tests/couchdb/support/server.mjs would
// stop CouchDB too early.
const installations = [];
for (const { condaPackage, version, ...runtime } of RUNTIMES) {
  const { tool: installDir, skip } = await optionalTool(installCondaPackage(condaPackage, version));
  installations.push({ ...runtime, version, installDir, skip });
}

for (const { executable, args, builds = ['node'], version, installDir, skip } of installations) {
  for (const build of builds) {
    for (const [mode, useWasm] of WASM_MODES) {
      const title = `replicates in ${executable} ${version}, with PouchDB's ${build} build, ${mode}`;
      test(title, { skip }, async (t) => {
        const client = createProcessClient(join(installDir, 'bin', executable), { args, build });
        const docs = failsWithAttachments(executable, build, useWasm) ? SMALL_DOCS : undefined;
        await assertRoundTrip(t, { client, useWasm, docs });
      });
    }
  }
}

const deno = installations.find(({ executable }) => executable === 'deno');

// Deno sends a request again if it is aborted on a reused connection before its response starts.
test('exits in deno after aborting an unanswered long poll', { skip: deno.skip }, async (t) => {
  let longPollCount = 0;
  const proxy = await startFaultProxy(server.url, {
    responseFault({ path }) {
      if (!path.includes('feed=longpoll')) return undefined;
      longPollCount += 1;
      // The first one delivers the live edit.
      return { isStalled: longPollCount > 1 };
    },
  });
  t.after(() => proxy.stop());
  const client = createProcessClient(join(deno.installDir, 'bin', 'deno'), { args: deno.args });
  const serverUrl = proxy.url.replace(/\/$/, '');

  await assertRoundTrip(t, { client, useWasm: true, serverUrl, docs: SMALL_DOCS.slice(0, 1) });

  assert.equal(longPollCount, 2);
});
