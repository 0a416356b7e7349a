// Tests the connections that Node opens during the login.

import assert from 'node:assert/strict';
import http from 'node:http';
import net from 'node:net';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { HOST, listen } from '../../../tools/servers/listen.mjs';
import { setupServer } from '../../support/fixtures.mjs';
import { getPouchVariants } from '../../support/parity.mjs';
import { createLocalDb } from '../../support/pouchdb.mjs';
import '../../support/virtual-time.mjs';

const { withWasm: PouchDB } = getPouchVariants(9);

/** Starts a pull through a proxy, and returns before the first response. */
async function startPull(t, roundTripMs = 100) {
  const { couch } = await setupServer(t, { docs: 3, roundTripMs });
  /** @type {net.Socket[]} */
  const sockets = [];
  const proxy = await listen(
    net.createServer((client) => {
      const server = net.connect(Number(new URL(couch.url).port), HOST);
      sockets.push(client);
      client.on('error', () => server.destroy());
      server.on('error', () => client.destroy());
      client.pipe(server).pipe(client);
    }),
  );
  t.after(proxy.close);
  const pull = createLocalDb(t, PouchDB).replicate.from(
    `http://anna:secret@${HOST}:${proxy.port}/db`,
  );
  await sleep(20);
  return { pull, spares: sockets.filter(({ bytesRead }) => bytesRead === 0) };
}

test('spare connections are closed if no request needs them', async (t) => {
  const { pull, spares } = await startPull(t, 5_000);

  await sleep(4_000);

  assert.deepEqual(
    spares.map(({ readableEnded }) => readableEnded),
    [true, true, true, true],
  );
  assert.equal((await pull).docs_written, 3);
});

for (const [name, spoil] of Object.entries({
  closed: (socket) => socket.end(),
  reset: (socket) => socket.resetAndDestroy(),
  answered: (socket) => socket.end('HTTP/1.1 408 Request Timeout\r\n\r\n'),
})) {
  test(`a spare connection is not used if the server has ${name} it`, async (t) => {
    const { pull, spares } = await startPull(t);
    assert.equal(spares.length, 4);

    spares.forEach(spoil);

    assert.equal((await pull).docs_written, 3);
    assert.equal(pull.fastSync.stats.retries, 0);
    assert.ok(spares.every(({ bytesRead }) => bytesRead === 0));
  });
}

test('there is no spare connection if the app limits its connections', async (t) => {
  http.globalAgent.maxSockets = 2;
  t.after(() => {
    http.globalAgent.maxSockets = Infinity;
  });

  const { pull, spares } = await startPull(t);
  await pull;

  assert.equal(spares.length, 0);
});
