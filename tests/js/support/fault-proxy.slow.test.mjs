// Tests the fault proxy, which other tests use to simulate slow and unreliable networks.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import http from 'node:http';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { startFaultProxy } from '../../support/fault-proxy.mjs';
import { waitWhile } from '../../support/waiting.mjs';
import '../../support/virtual-time.mjs';

const BODY_BYTES = 50_000;
const BODY = 'x'.repeat(BODY_BYTES);
/** What `download()` returns for an intact response. */
const COMPLETE_RESPONSE = { byteCount: BODY_BYTES, status: 200 };
/** The status that `download()` returns if the request or the response body fails. */
const NETWORK_ERROR = 0;

/**
 * Starts a server and a proxy in front of it. The server echoes the body of a POST request, and
 * responds to other requests with `BODY`. Both stop when the test ends.
 * @param {import('node:test').TestContext} t
 * @param {import('../../support/fault-proxy.mjs').NetworkConditions} [conditions]
 */
async function setupProxy(t, conditions) {
  const serverStats = { requestCount: 0 };
  const server = http.createServer(async (request, response) => {
    serverStats.requestCount += 1;
    const requestBody = Buffer.concat(await request.toArray());
    response.end(request.method === 'POST' ? requestBody : BODY);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = /** @type {import('node:net').AddressInfo} */ (server.address());
  const proxy = await startFaultProxy(`http://127.0.0.1:${port}/db`, conditions);
  t.after(() => {
    proxy.stop();
    server.close();
  });
  return { proxy, serverStats };
}

/**
 * Sends a request, and returns the response status and the number of body bytes received.
 * @param {string} url
 * @param {RequestInit} [init]
 */
async function download(url, init) {
  let byteCount = 0;
  try {
    const response = await fetch(url, init);
    for await (const chunk of response.body) byteCount += chunk.length;
    return { byteCount, status: response.status };
  } catch {
    return { byteCount, status: NETWORK_ERROR };
  }
}

/**
 * Resolves to whether `promise` is still pending after a delay.
 * @param {Promise<unknown>} promise
 * @param {number} delayMs
 */
function isPendingAfter(promise, delayMs) {
  return Promise.race([promise.then(() => false), sleep(delayMs, true)]);
}

test('the fault proxy forwards requests and responses intact', async (t) => {
  const { proxy } = await setupProxy(t, { roundTripMs: 10 });
  assert.deepEqual(await download(proxy.url), COMPLETE_RESPONSE);
  assert.deepEqual(await download(proxy.url, { method: 'POST', body: BODY }), COMPLETE_RESPONSE);
});

test('responseFault replaces a large response with a 502', async (t) => {
  const { proxy } = await setupProxy(t);
  proxy.conditions.responseFault = ({ path }) => ({
    rejectAboveBytes: path === '/db' ? BODY_BYTES - 1 : BODY_BYTES,
  });
  assert.equal((await download(proxy.url)).status, 502);
  assert.deepEqual(await download(`${proxy.url}/other`), COMPLETE_RESPONSE);
});

test('a stalled response stays open and does not block other requests', async (t) => {
  const { proxy, serverStats } = await setupProxy(t, {
    responseFault: () => ({ isStalled: true }),
  });
  const controller = new AbortController();
  const stalledResponse = fetch(proxy.url, { signal: controller.signal });
  await waitWhile(() => serverStats.requestCount === 0, 1);

  proxy.conditions.responseFault = undefined;
  assert.equal((await download(proxy.url)).status, 200);
  assert.equal(await isPendingAfter(stalledResponse, 50), true);

  controller.abort();
  await assert.rejects(stalledResponse);
  assert.equal(serverStats.requestCount, 2);
});

test('blockedDirection delays requests or responses until it is cleared', async (t) => {
  const { proxy, serverStats } = await setupProxy(t);
  for (const { direction, expectedRequestCount } of /** @type {const} */ ([
    { direction: 'up', expectedRequestCount: 0 },
    { direction: 'down', expectedRequestCount: 1 },
  ])) {
    serverStats.requestCount = 0;
    proxy.conditions.blockedDirection = direction;
    const blockedDownload = download(proxy.url);
    assert.equal(await isPendingAfter(blockedDownload, 100), true);
    assert.equal(serverStats.requestCount, expectedRequestCount);

    proxy.conditions.blockedDirection = null;
    assert.deepEqual(await blockedDownload, COMPLETE_RESPONSE);
  }
});
