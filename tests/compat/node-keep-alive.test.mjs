// Tests the plugin and the doctor in the releases of Node that listen for data on an idle socket,
// which node-fetch 2 takes for a premature close (nodejs/node#63989).

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { setupServer } from '../support/fixtures.mjs';
import { chunked, ENCODINGS } from '../support/keep-alive.mjs';
import { installNodeRelease } from './support/node-release.mjs';
import { optionalTool } from './support/tools.mjs';

const CLIENT_SCRIPT = fileURLToPath(new URL('support/sync-and-diagnose.mjs', import.meta.url));

async function runClient(node, ...args) {
  const { stdout } = await promisify(execFile)(node, [CLIENT_SCRIPT, ...args]);
  return JSON.parse(stdout);
}

for (const version of ['24.17.0', '26.3.1']) {
  const { tool: node, skip } = await optionalTool(installNodeRelease(version));

  test(`Node ${version} reads responses through the app's global agent`, { skip }, async (t) => {
    const { couch, url } = await setupServer(t, { docs: 10 });
    couch.faults.add({ when: { path: /./ }, times: Infinity, action: chunked() });

    const outcome = await runClient(node, url, 'own-agent');

    assert.deepEqual(outcome, { errorCode: null, retries: 0, docCount: 11, skipped: [] });
  });

  for (const [encoding, isCompressed] of ENCODINGS) {
    test(`Node ${version} reads ${encoding} responses in chunks`, { skip }, async (t) => {
      const { couch, database, url } = await setupServer(t, { docs: 1000 });
      couch.faults.add({ when: { path: /./ }, times: Infinity, action: chunked({ isCompressed }) });

      const outcome = await runClient(node, url);

      assert.deepEqual(outcome, { errorCode: null, retries: 0, docCount: 1001, skipped: [] });
      assert.ok(database.docs.has('own'));
    });

    test(`Node ${version} fails if ${encoding} responses break off`, { skip }, async (t) => {
      const { couch, url } = await setupServer(t, { docs: 10 });
      const action = chunked({ isCompressed, breaksOff: true });
      couch.faults.add({ when: { path: /_bulk_docs|_bulk_get/ }, times: Infinity, action });

      const { errorCode, skipped } = await runClient(node, url);

      assert.equal(errorCode, 'ECONNRESET');
      assert.match(skipped.join(), /^documents: .*(reset|closed)/);
    });
  }
}
