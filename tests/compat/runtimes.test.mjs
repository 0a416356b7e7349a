// Tests replication in JavaScript runtimes other than the one that runs the test suite.

import { join } from 'node:path';
import { test } from 'node:test';
import { installCondaPackage } from '../../scripts/lib/conda.mjs';
import { assertRoundTrip, createProcessClient, WASM_MODES } from './support/round-trip.mjs';
import { optionalTool } from './support/tools.mjs';

/** The two newest LTS lines of Node, and Bun. */
const RUNTIMES = [
  { condaPackage: 'nodejs', version: '24', executable: 'node' },
  { condaPackage: 'nodejs', version: '26', executable: 'node' },
  { condaPackage: 'bun', version: '1.3', executable: 'bun' },
];

// Install all runtimes before defining any test. Otherwise the tests defined so far could finish
// during an installation, and the global `after` hook in tests/couchdb/support/server.mjs would
// stop CouchDB too early.
const installations = [];
for (const { condaPackage, version, executable } of RUNTIMES) {
  const { tool: installDir, skip } = await optionalTool(installCondaPackage(condaPackage, version));
  installations.push({ executable, version, installDir, skip });
}

for (const { executable, version, installDir, skip } of installations) {
  for (const [mode, useWasm] of WASM_MODES) {
    test(`replicates in ${executable} ${version}, ${mode}`, { skip }, async (t) => {
      const client = createProcessClient(join(installDir, 'bin', executable));
      await assertRoundTrip(t, { client, useWasm });
    });
  }
}
