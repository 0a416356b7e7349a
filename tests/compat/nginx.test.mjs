// Round trips through a real nginx.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findBrowser, missingBrowserMessage } from '../../scripts/lib/browsers.mjs';
import { installCondaPackage } from '../../scripts/lib/conda.mjs';
import { server } from '../couchdb/support/server.mjs';
import { startNginx } from './support/nginx.mjs';
import {
  assertRoundTrip,
  chromiumClient,
  SMALL_DOCS,
  processClient,
  WASM_MODES,
} from './support/round-trip.mjs';
import { optionalTool, skipUnlessCI } from './support/tools.mjs';

const { tool: prefix, skip } = await optionalTool(installCondaPackage('nginx', '1.30'));
const skipChromium = !findBrowser('chromium') && skipUnlessCI(missingBrowserMessage('chromium'));
const base = { prefix, upstream: server.url };
const nodeClient = processClient(process.execPath);

/** @param {Awaited<ReturnType<typeof startNginx>>} nginx */
function assertLimitReached(nginx) {
  assert.ok(
    nginx.accessLog().some(({ status }) => status === '413'),
    'nginx rejected no request',
  );
}

/** @param {Awaited<ReturnType<typeof startNginx>>} nginx */
function assertHttp2(nginx) {
  for (const endpoint of ['_changes', '_bulk_get', '_bulk_docs']) {
    const protocols = nginx
      .accessLog()
      .filter(({ uri }) => uri.includes(endpoint))
      .map(({ protocol }) => protocol);
    assert.deepEqual(new Set(protocols), new Set(['HTTP/2.0']), endpoint);
  }
}

for (const [mode, useWasm] of WASM_MODES) {
  test(`a sub-path, ${mode}`, { skip }, async (t) => {
    const nginx = await startNginx(t, { ...base, subPath: '/couchdb' });
    await assertRoundTrip(t, { client: nodeClient, useWasm, serverUrl: nginx.url });
  });

  test(`a body limit, ${mode}`, { skip }, async (t) => {
    const nginx = await startNginx(t, { ...base, bodyLimit: '32k' });
    await assertRoundTrip(t, {
      client: nodeClient,
      useWasm,
      serverUrl: nginx.url,
      docs: SMALL_DOCS,
    });
    assertLimitReached(nginx);
  });

  test(`TLS, ${mode}`, { skip }, async (t) => {
    const nginx = await startNginx(t, { ...base, tls: true });
    const client = processClient(process.execPath, { NODE_EXTRA_CA_CERTS: nginx.certificateFile });
    await assertRoundTrip(t, { client, useWasm, serverUrl: nginx.url });
  });

  // In Node, PouchDB only uses HTTP/1.1.
  test(`HTTP/2 and a sub-path in Chromium, ${mode}`, { skip: skip || skipChromium }, async (t) => {
    const nginx = await startNginx(t, { ...base, tls: true, subPath: '/couchdb' });
    await assertRoundTrip(t, { client: chromiumClient, useWasm, serverUrl: nginx.url });
    assertHttp2(nginx);
  });

  test(
    `HTTP/2 and a body limit in Chromium, ${mode}`,
    { skip: skip || skipChromium },
    async (t) => {
      const nginx = await startNginx(t, { ...base, tls: true, bodyLimit: '32k' });
      await assertRoundTrip(t, {
        client: chromiumClient,
        useWasm,
        serverUrl: nginx.url,
        docs: SMALL_DOCS,
      });
      assertHttp2(nginx);
      assertLimitReached(nginx);
    },
  );
}
