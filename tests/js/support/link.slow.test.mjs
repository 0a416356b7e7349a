// Checks the simulated link against transfer times that follow from its limits.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import http from 'node:http';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { HOST, listen } from '../../../tools/servers/listen.mjs';
import { startLink } from '../../../tools/servers/link.mjs';
import { setupLink } from '../../support/link.mjs';
import '../../support/virtual-time.mjs';

const LIMITS = { bytesPerSecond: 100_000, roundTripMs: 200 };

/** Responds with as many bytes as the path says. */
async function respond(request, response) {
  await request.toArray();
  response.end(Buffer.alloc(Number(request.url.slice(1))));
}

async function send(origin, { up = 0, down = 0, headers = {} }) {
  const request = http.request(`${origin}/${down}`, { method: 'POST', agent: false, headers });
  const [response] = await once(request.end(Buffer.alloc(up)), 'response');
  return response;
}

/** Returns the virtual time of a request in seconds, rounded to tenths. */
async function measure(origin, transfer) {
  const start = performance.now();
  const response = await send(origin, transfer);
  const body = Buffer.concat(await response.toArray());
  assert.equal(body.length, transfer.down ?? 0);
  return Math.round((performance.now() - start) / 100) / 10;
}

for (const [name, { limits = {}, transfers, seconds }] of Object.entries({
  'connections share the bandwidth equally': {
    transfers: [{ down: 300_000 }, { down: 100_000 }],
    seconds: [4.2, 2.2],
  },
  'a limit can apply to each connection': {
    limits: { isPerConnection: true },
    transfers: [{ down: 300_000 }, { down: 100_000 }],
    seconds: [3.2, 1.2],
  },
  'each direction has its own bandwidth': {
    transfers: [{ up: 300_000 }, { down: 100_000 }],
    seconds: [3.2, 1.2],
  },
  'the uplink can be slower': {
    limits: { upBytesPerSecond: 50_000 },
    transfers: [{ up: 100_000 }, { down: 100_000 }],
    seconds: [2.2, 1.2],
  },
  'headers use bandwidth': {
    transfers: [{ headers: { cookie: 'x'.repeat(10_000) } }],
    seconds: [0.3],
  },
  'an unlimited link only adds its latency': {
    limits: { bytesPerSecond: Infinity },
    transfers: [{ up: 5_000_000, down: 5_000_000 }],
    seconds: [0.2],
  },
})) {
  test(name, async (t) => {
    const { origin } = await setupLink(t, respond, { ...LIMITS, ...limits });

    const actual = await Promise.all(transfers.map((transfer) => measure(origin, transfer)));

    assert.deepEqual(actual, seconds);
  });
}

test('a response arrives in pieces, and uses no bandwidth once it is aborted', async (t) => {
  const { origin, exchanges } = await setupLink(t, respond, LIMITS);

  const response = await send(origin, { down: 1_000_000 });
  response.destroy();

  assert.equal(await measure(origin, { down: 100_000 }), 1.2);
  assert.equal(exchanges[0].request, 'POST /1000000');
  assert.ok(exchanges[0].receivedBytes < 3_000);
});

test('a handshake costs a round trip, and a waiting sender loses no bandwidth', async (t) => {
  const server = await listen(http.createServer(respond));
  const link = await startLink(server, LIMITS, { hasHandshake: true });
  t.after(link.close);
  t.after(server.close);

  assert.equal(await measure(`http://${HOST}:${link.port}`, { up: 200_000, down: 300_000 }), 5.4);
});

test('data stays in order if the latency is lowered', async (t) => {
  const limits = { roundTripMs: 200 };
  async function respondInParts(_request, response) {
    response.write('first ');
    await sleep(10);
    limits.roundTripMs = 0;
    response.end('second');
  }
  const { origin } = await setupLink(t, respondInParts, limits);

  const response = await send(origin, {});

  assert.equal((await response.toArray()).join(''), 'first second');
});

test("a reset by the server ends the client's connection", async (t) => {
  const { origin } = await setupLink(t, ({ socket }) => socket.resetAndDestroy(), LIMITS);

  await assert.rejects(send(origin, {}), { code: 'ECONNRESET' });
});
