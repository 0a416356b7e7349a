// Tests that a database that is larger than the heap can be replicated with default options. Its
// first documents are tiny, so every estimate of the size of the later ones is wrong.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';
import { makeDocs, setupServer } from '../../support/fixtures.mjs';

const SCRIPT = fileURLToPath(new URL('../../support/subprocess/small-heap.mjs', import.meta.url));

/** The built-in replicator needs about 40 MB for these documents. */
const HEAP_MB = 64;

const TINY_DOC_COUNT = 1_000;
const LARGE_DOC_COUNT = 1_000;
const DOC_COUNT = TINY_DOC_COUNT + LARGE_DOC_COUNT;

async function runSteps(t, variant, url, steps) {
  const directory = mkdtempSync(join(tmpdir(), 'fast-sync-'));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  const args = [`--max-old-space-size=${HEAP_MB}`, SCRIPT, directory, variant, url, ...steps];
  const { stdout } = await promisify(execFile)(process.execPath, args);
  return JSON.parse(stdout);
}

test('20,000 waiting files fit into a small heap', { timeout: 180_000 }, async (t) => {
  const { couch, url } = await setupServer(t, { docs: 20_000 });
  // The server only pretends to have these 20 GB. The bodies alone are larger than the heap.
  const addFiles = faults.mapJson((json) => {
    for (const { id, docs } of json.results) {
      const photo = { stub: true, content_type: 'image/jpeg', length: 1e6, digest: `md5-${id}` };
      Object.assign(docs[0].ok, { text: id.repeat(500), _attachments: { photo } });
    }
    return json;
  });
  couch.faults.add({ when: { path: /_bulk_get/ }, times: Infinity, action: addFiles });
  couch.faults.add({ when: { path: /photo/ }, times: Infinity, action: faults.hang() });

  assert.deepEqual(await runSteps(t, 'withWasm', url, ['waitingFiles']), { waitingFiles: 20_000 });
});

for (const { variant, expected } of [
  {
    variant: 'withWasm',
    expected: { pull: DOC_COUNT, pendingUploads: DOC_COUNT, filteredPush: DOC_COUNT },
  },
  { variant: 'withoutWasm', expected: { filteredPullWithFirst: DOC_COUNT, verify: 0 } },
]) {
  const steps = Object.keys(expected);
  test(
    `fits into a small heap: ${steps.join(', ')} (${variant})`,
    { timeout: 180_000 },
    async (t) => {
      const text = 'x'.repeat(70_000);
      const largeDocs = makeDocs(LARGE_DOC_COUNT, TINY_DOC_COUNT).map(({ _id }) => ({ _id, text }));
      const { url } = await setupServer(t, { docs: [...makeDocs(TINY_DOC_COUNT), ...largeDocs] });
      assert.deepEqual(await runSteps(t, variant, url, steps), expected);
    },
  );
}
