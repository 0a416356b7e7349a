// Tests how the relay of the latency proxy and of the cluster forwards the end of a connection.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import net from 'node:net';
import { test } from 'node:test';
import { pipeWithDelay } from '../../scripts/lib/pipe-with-delay.mjs';

/** Long enough for a test to queue several events before the first one is delivered, in ms. */
const DELAY_MS = 200;

/**
 * Opens a loopback connection that is closed when the test ends.
 *
 * @param {import('node:test').TestContext} t
 * @returns {Promise<[net.Socket, net.Socket]>} Its two ends.
 */
async function openConnection(t) {
  const server = net.createServer({ allowHalfOpen: true });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { address, port } = /** @type {net.AddressInfo} */ (server.address());
  const client = net.connect({ host: address, port, allowHalfOpen: true });
  const [[accepted]] = await Promise.all([once(server, 'connection'), once(client, 'connect')]);
  server.close();
  t.after(() => {
    client.destroy();
    accepted.destroy();
  });
  return [client, accepted];
}

test('forwards a reset', async (t) => {
  const [sender, source] = await openConnection(t);
  const [destination, receiver] = await openConnection(t);
  pipeWithDelay(source, destination, () => performance.now());

  sender.resetAndDestroy();
  const [error] = await once(receiver.resume(), 'error');
  assert.equal(error.code, 'ECONNRESET');
});

// A socket that is never closed keeps the process from exiting.
test('closes the destination if a reset is due together with the end of the stream', async (t) => {
  const [sender, source] = await openConnection(t);
  const [destination] = await openConnection(t);
  let dueAt;
  pipeWithDelay(source, destination, () => (dueAt ??= performance.now() + DELAY_MS));

  sender.end();
  await once(source, 'end');
  source.destroy(new Error('A write to the closed connection has failed'));
  await assert.doesNotReject(once(destination, 'close'));
});
