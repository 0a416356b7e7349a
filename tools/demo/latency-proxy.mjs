// A TCP proxy that adds latency between a client and a server. It runs in a child process.
//
// Each chunk is delayed by half the round-trip time in each direction, independently of other
// chunks, so throughput is not reduced. A new connection costs one more round trip, like a TCP
// handshake. The proxy also counts connections, bytes and requests, including the CORS preflights
// that browsers hide from pages. It does not modify the data, and supports only plain HTTP.
import { once } from 'node:events';
import net from 'node:net';
import { fileURLToPath } from 'node:url';
import { serveParent, startChild } from '../doctor/runner/child-process.js';
import { RequestParser } from './request-parser.mjs';

/** Reading from a socket pauses while more than this many of its bytes are queued. */
const MAX_QUEUED_BYTES = 64 * 1024 * 1024;

/** Timers have a resolution of 1 ms. Sending up to 0.5 ms early keeps the average delay right. */
const TIMER_TOLERANCE_MS = 0.5;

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

/**
 * Forwards one direction of a connection. Data, the end of the stream and resets are all delayed,
 * and stay in order even if the latency is lowered.
 *
 * @param {net.Socket} source
 * @param {net.Socket} destination
 * @param {() => number} getDueTime - Returns when something that is read now should be delivered,
 *   on the `performance.now()` clock.
 */
function pipeWithDelay(source, destination, getDueTime) {
  /** @type {{ kind: 'data' | 'end' | 'reset', chunk?: Uint8Array, dueAt: number }[]} */
  const queue = [];
  let queuedBytes = 0;
  let lastDueAt = 0;
  let isTimerSet = false;
  let needsDrain = false;
  let isResetQueued = false;

  function flush() {
    isTimerSet = false;
    while (queue.length > 0) {
      const { kind, chunk, dueAt } = queue[0];
      if (needsDrain && kind !== 'reset') return;
      const delayMs = dueAt - performance.now();
      if (delayMs > TIMER_TOLERANCE_MS) {
        isTimerSet = true;
        setTimeout(flush, delayMs);
        return;
      }
      queue.shift();
      if (destination.destroyed) continue;
      if (kind === 'data') {
        queuedBytes -= chunk.length;
        if (queuedBytes < MAX_QUEUED_BYTES / 2) source.resume();
        needsDrain = destination.writable && !destination.write(chunk);
      } else if (kind === 'end') {
        destination.end();
      } else {
        destination.resetAndDestroy();
      }
    }
  }

  /**
   * @param {'data' | 'end' | 'reset'} kind
   * @param {Uint8Array} [chunk]
   */
  function enqueue(kind, chunk) {
    lastDueAt = Math.max(lastDueAt, getDueTime());
    queue.push({ kind, chunk, dueAt: lastDueAt });
    if (!isTimerSet) flush();
  }

  function enqueueReset() {
    if (!isResetQueued) enqueue('reset');
    isResetQueued = true;
  }

  source.on('data', (/** @type {any} */ chunk) => {
    queuedBytes += chunk.length;
    if (queuedBytes > MAX_QUEUED_BYTES) source.pause();
    enqueue('data', chunk);
  });
  source.on('end', () => enqueue('end'));
  source.on('error', enqueueReset);
  source.on('close', () => {
    if (!source.readableEnded) enqueueReset();
  });
  destination.on('drain', () => {
    needsDrain = false;
    if (!isTimerSet) flush();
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
