// A TCP proxy that adds latency between a client and a server. It runs in a child process.
//
// Each chunk is delayed by half the round-trip time in each direction, independently of other
// chunks, so throughput is not reduced. A new connection costs one more round trip, like a TCP
// handshake. The proxy also counts connections, bytes and requests, including the CORS preflights
// that browsers hide from pages. It does not modify the data, and supports only plain HTTP.
import { once } from 'node:events';
import net from 'node:net';
import { fileURLToPath } from 'node:url';
import { pipeWithDelay } from '../../scripts/lib/pipe-with-delay.mjs';
import { serveParent, startChild } from '../shared/child-process.js';
import { RequestParser } from './request-parser.mjs';

/** Maximum number of connections waiting to be accepted. */
const LISTEN_BACKLOG = 1024;

/**
 * @typedef {object} Counters
 * @property {number} connections
 * @property {number} bytesUp - From clients to the server.
 * @property {number} bytesDown - From the server to clients.
 * @property {number} requests - Including preflights.
 * @property {number} preflights
 */

/**
 * @typedef {object} LatencyProxy
 * @property {number} port - The proxy's port on 127.0.0.1.
 * @property {(ms: number) => Promise<void>} setRtt - Sets the round-trip time. Initially 0.
 * @property {() => Promise<Counters>} getCounters - Returns the totals since the last reset.
 * @property {() => Promise<void>} resetCounters
 * @property {() => Promise<void>} stop
 */

/**
 * @param {{ host?: string, port: number }} target - The server to forward to.
 * @returns {Promise<LatencyProxy>}
 */
export async function startLatencyProxy({ host = '127.0.0.1', port }) {
  const child = startChild(new URL(import.meta.url));
  return {
    port: await child.call('listen', { host, port }),
    setRtt: (ms) => child.call('setRtt', ms),
    getCounters: () => child.call('getCounters'),
    resetCounters: () => child.call('resetCounters'),
    stop: child.stop,
  };
}

/** The child process's side of {@link startLatencyProxy}. */
function serveProxy() {
  let rttMs = 0;
  let counters = createCounters();

  /**
   * @param {net.Socket} client
   * @param {{ host: string, port: number }} target
   */
  function handleConnection(client, target) {
    const handshakeDoneAt = performance.now() + rttMs;
    const server = net.connect({ ...target, allowHalfOpen: true }).setNoDelay();
    counters.connections++;
    const parser = new RequestParser((method) => {
      counters.requests++;
      if (method === 'OPTIONS') counters.preflights++;
    });
    client.on('data', (chunk) => {
      counters.bytesUp += chunk.length;
      parser.write(chunk);
    });
    server.on('data', (chunk) => {
      counters.bytesDown += chunk.length;
    });
    pipeWithDelay(client, server, () => Math.max(performance.now(), handshakeDoneAt) + rttMs / 2);
    pipeWithDelay(server, client, () => Math.max(performance.now() + rttMs / 2, handshakeDoneAt));
  }

  serveParent({
    async listen(target) {
      const options = { allowHalfOpen: true, noDelay: true };
      const proxy = net.createServer(options, (client) => handleConnection(client, target));
      await once(proxy.listen(0, '127.0.0.1', LISTEN_BACKLOG), 'listening');
      return /** @type {net.AddressInfo} */ (proxy.address()).port;
    },
    setRtt(ms) {
      rttMs = ms;
    },
    getCounters: () => counters,
    resetCounters() {
      counters = createCounters();
    },
  });
}

/** @returns {Counters} */
function createCounters() {
  return { connections: 0, bytesUp: 0, bytesDown: 0, requests: 0, preflights: 0 };
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  // Ctrl-C reaches the whole process group. Keep running so that the parent can clean up first.
  process.on('SIGINT', () => {});
  serveProxy();
}
