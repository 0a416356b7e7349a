// Tests replication through a real nginx reverse proxy: under a sub-path, with a request body
// limit, over TLS, and over HTTP/2.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findBrowser, missingBrowserMessage } from '../../scripts/lib/browsers.mjs';
import { installNginx } from '../../tools/servers/nginx.mjs';
import { server } from '../couchdb/support/server.mjs';
import { startNginx } from './support/nginx.mjs';
import {
  assertRoundTrip,
  chromiumClient,
  SMALL_DOCS,
  createProcessClient,
  WASM_MODES,
} from './support/round-trip.mjs';
import { optionalTool, skipUnlessCI } from './support/tools.mjs';

const { tool: installDir, skip } = await optionalTool(installNginx());
const skipChromium = !findBrowser('chromium') && skipUnlessCI(missingBrowserMessage('chromium'));
const baseOptions = { installDir, upstreamUrl: server.url };
const nodeClient = createProcessClient(process.execPath);

/** @typedef {Awaited<ReturnType<typeof startNginx>>} Nginx */

/** @param {Nginx} nginx */
function assertBodyLimitReached(nginx) {
  assert.ok(
    nginx.readAccessLog().some(({ status }) => status === '413'),
    'nginx should have rejected at least one request with status 413',
  );
}

/** @param {Nginx} nginx */
function assertUsedHttp2(nginx) {
  for (const endpoint of ['_changes', '_bulk_get', '_bulk_docs']) {
    const protocols = nginx
      .readAccessLog()
      .filter(({ uri }) => uri.includes(endpoint))
      .map(({ protocol }) => protocol);
    assert.deepEqual(new Set(protocols), new Set(['HTTP/2.0']), `${endpoint} should use HTTP/2`);
  }
}

for (const [mode, useWasm] of WASM_MODES) {
  test(`replicates under a sub-path, ${mode}`, { skip }, async (t) => {
    const nginx = await startNginx(t, { ...baseOptions, subPath: '/couchdb' });
    await assertRoundTrip(t, { client: nodeClient, useWasm, serverUrl: nginx.url });
  });

  test(`replicates over TLS, ${mode}`, { skip }, async (t) => {
    const nginx = await startNginx(t, { ...baseOptions, tls: true });
    const client = createProcessClient(process.execPath, {
      env: { NODE_EXTRA_CA_CERTS: nginx.certificateFile },
    });
    await assertRoundTrip(t, { client, useWasm, serverUrl: nginx.url });
  });

  // The HTTP/2 tests need a browser, because PouchDB uses only HTTP/1.1 in Node.
  test(
    `replicates over HTTP/2 under a sub-path, ${mode}`,
    { skip: skip || skipChromium },
    async (t) => {
      const nginx = await startNginx(t, { ...baseOptions, tls: true, subPath: '/couchdb' });
      await assertRoundTrip(t, { client: chromiumClient, useWasm, serverUrl: nginx.url });
      assertUsedHttp2(nginx);
    },
  );
}

// Only the engine splits an upload. Without it, a push fails at the limit, as with PouchDB.
test('replicates despite a request body limit', { skip }, async (t) => {
  const nginx = await startNginx(t, { ...baseOptions, bodyLimit: '32k' });
  await assertRoundTrip(t, {
    client: nodeClient,
    useWasm: true,
    serverUrl: nginx.url,
    docs: SMALL_DOCS,
  });
  assertBodyLimitReached(nginx);
});

test(
  'replicates over HTTP/2 despite a request body limit',
  { skip: skip || skipChromium },
  async (t) => {
    const nginx = await startNginx(t, { ...baseOptions, tls: true, bodyLimit: '32k' });
    await assertRoundTrip(t, {
      client: chromiumClient,
      useWasm: true,
      serverUrl: nginx.url,
      docs: SMALL_DOCS,
    });
    assertUsedHttp2(nginx);
    assertBodyLimitReached(nginx);
  },
);
