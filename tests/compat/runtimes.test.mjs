// Round trips in other runtimes than the one that runs the tests.

import { join } from 'node:path';
import { test } from 'node:test';
import { installCondaPackage } from '../../scripts/lib/conda.mjs';
import { assertRoundTrip, processClient, WASM_MODES } from './support/round-trip.mjs';
import { optionalTool } from './support/tools.mjs';

/** The two newest LTS lines of Node, and Bun. */
const RUNTIMES = [
  { name: 'nodejs', version: '24', program: 'node' },
  { name: 'nodejs', version: '26', program: 'node' },
  { name: 'bun', version: '1.3', program: 'bun' },
];

// Before the first test is defined: otherwise the `after` hook could stop CouchDB during an installation.
const installed = [];
for (const runtime of RUNTIMES) {
  installed.push({
    ...runtime,
    ...(await optionalTool(installCondaPackage(runtime.name, runtime.version))),
  });
}

for (const { program, version, tool: prefix, skip } of installed) {
  for (const [mode, useWasm] of WASM_MODES) {
    test(`${program} ${version}, ${mode}`, { skip }, async (t) => {
      await assertRoundTrip(t, { client: processClient(join(prefix, 'bin', program)), useWasm });
    });
  }
}
