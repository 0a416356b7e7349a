// Compares the peak memory of a push of a large file with that of the built-in replicator.

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { setupServer } from '../../support/fixtures.mjs';

const FILE_BYTES = 100_000_000;
const SCRIPT = fileURLToPath(new URL('../../support/subprocess/push-memory.mjs', import.meta.url));

/** Returns the peak memory in bytes. Uploads are only counted, because storing them is slow. */
async function measurePush(t, mode) {
  const { couch } = await setupServer(t);
  let uploadedBytes = 0;
  const gateway = createServer(async (request, response) => {
    if (request.url?.endsWith('/_bulk_docs')) {
      for await (const chunk of request) uploadedBytes += chunk.length;
      response.writeHead(201, { 'content-type': 'application/json' }).end('[]');
    } else {
      response.writeHead(307, { location: couch.url + request.url }).end();
    }
  });
  // The client may be busy encoding for longer than the default.
  gateway.keepAliveTimeout = 0;
  await once(gateway.listen(0, '127.0.0.1'), 'listening');
  t.after(() => gateway.close());
  const { port } = /** @type {import('node:net').AddressInfo} */ (gateway.address());

  const args = [SCRIPT, mode, `http://127.0.0.1:${port}/db`, String(FILE_BYTES)];
  const { stdout } = await promisify(execFile)(process.execPath, args);

  assert.equal(Math.round(uploadedBytes / 1e6), 133, 'the file is sent once, as base64');
  t.diagnostic(`${mode}: ${Math.round(Number(stdout) / 1e6)} MB`);
  return Number(stdout);
}

test('pushes a file of 100 MB with no more memory than the built-in replicator', async (t) => {
  const builtinBytes = await measurePush(t, 'builtin');
  const pluginBytes = await measurePush(t, 'plugin');

  assert.ok(pluginBytes <= builtinBytes, `${pluginBytes} bytes, against ${builtinBytes}`);
});
