// Tests the benchmark's proxy with limited bandwidth.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import net from 'node:net';
import { buffer } from 'node:stream/consumers';
import { test } from 'node:test';
import { HOST, listen } from '../../scripts/lib/cluster/listen.mjs';
import { withLink } from '../../tools/bench/link.mjs';

const LIMITS = { downBytesPerSecond: 4e6, upBytesPerSecond: 2e6, rttMs: 10 };

test('the link forwards and counts the data of concurrent connections', async (t) => {
  const greeting = new TextEncoder().encode('hello');
  const echoServer = net.createServer({ allowHalfOpen: true }, (socket) => {
    socket.write(greeting);
    socket.pipe(socket);
  });
  const listener = await listen(echoServer);
  t.after(listener.close);

  await withLink(listener.port, LIMITS, async (link) => {
    async function assertEchoed(message) {
      const socket = net.connect(link.port, HOST);
      socket.end(message);
      assert.deepEqual(await buffer(socket), Buffer.concat([greeting, message]));
    }
    await Promise.all([assertEchoed(randomBytes(200_000)), assertEchoed(randomBytes(100_000))]);
    assert.deepEqual(link.getTraffic(), { bytesDown: 300_010, bytesUp: 300_000 });
  });
});
