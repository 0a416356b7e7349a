// Tests the workaround for Bun's node-fetch. Its `body` getter wraps the web stream in a Node stream,
// which causes an unhandled rejection if the request is aborted.

import assert from 'node:assert/strict';
import { test } from 'node:test';

// The plugin detects Bun when it is loaded, so this has to come before the import.
process.versions.bun = '1.3.5';
const { streamText } = await import('../../../../js/http/body.ts');

test('under Bun, reads a response without calling the `body` getter of node-fetch', async () => {
  const response = Object.defineProperty(new Response('{}'), 'body', {
    get: () => assert.fail('the getter was called'),
  });

  assert.equal(await streamText(response, () => {}), '{}');
});
