// Tests where the text of the sample notes comes from.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { readSampleText } from '../../tools/sample-data/sample-notes.mjs';

test('the sample text does not follow the link from node_modules to this repository', async () => {
  const text = await readSampleText();

  assert.ok(text.length > 100_000);
  assert.ok(!text.includes('# pouchdb-fast-sync'));
});
