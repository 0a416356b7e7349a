// A TCP proxy with latency, and a limited bandwidth in each direction that all connections share.
// It does not parse the data, so unlike the other proxies it also carries TLS and HTTP/2.
import net from 'node:net';
import { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { HOST, listen } from '../../scripts/lib/cluster/listen.mjs';
import { pipeWithDelay } from '../../scripts/lib/pipe-with-delay.mjs';

/** The most bytes that arrive at once. Real packets are smaller, but would cost more CPU time. */
const PACKET_BYTES = 4096;

/** How far ahead packets are scheduled, in ms, so that a late timer wastes no bandwidth. */
const SCHEDULE_AHEAD_MS = 20;

const SOCKET_OPTIONS = { allowHalfOpen: true, noDelay: true };

/** @typedef {{ downBytesPerSecond: number, upBytesPerSecond: number, rttMs: number }} LinkLimits */

/**
 * @typedef {object} Link
 * @property {number} port - The proxy's port on 127.0.0.1.
 * @property {() => { bytesDown: number, bytesUp: number }} getTraffic - Returns the totals so far.
 */

/**
 * Starts the proxy, and stops it when `use` settles.
 *
 * @template T
 * @param {number} serverPort - On 127.0.0.1.
 * @param {LinkLimits} limits
 * @param {(link: Link) => Promise<T>} use
 */
export async function withLink(serverPort, { downBytesPerSecond, upBytesPerSecond, rttMs }, use) {
  const down = new Channel(downBytesPerSecond, rttMs / 2);
  const up = new Channel(upBytesPerSecond, rttMs / 2);
  const proxy = net.createServer(SOCKET_OPTIONS, async (client) => {
    // The TCP handshake takes one round trip.
    await sleep(rttMs);
    const server = net.connect({ ...SOCKET_OPTIONS, host: HOST, port: serverPort });
    server.on('error', () => client.destroy());
    up.forward(client, server);
    down.forward(server, client);
  });
  const { port, close } = await listen(proxy);
  const getTraffic = () => ({ bytesDown: down.byteCount, bytesUp: up.byteCount });
  try {
    return await use({ port, getTraffic });
  } finally {
    close();
  }
}

/** Transmits the packets of one direction, one after another. */
class Channel {
  #bytesPerMs;
  #delayMs;
  #byteCount = 0;
  /** When the last scheduled packet will have been sent, on the `performance.now()` clock. */
  #idleAt = 0;

  /**
   * @param {number} bytesPerSecond
   * @param {number} delayMs - The one-way latency.
   */
  constructor(bytesPerSecond, delayMs) {
    this.#bytesPerMs = bytesPerSecond / 1000;
    this.#delayMs = delayMs;
  }

  get byteCount() {
    return this.#byteCount;
  }

  /**
   * @param {net.Socket} source
   * @param {net.Socket} destination
   */
  forward(source, destination) {
    const packets = Readable.from(this.#schedulePackets(source));
    pipeWithDelay(packets, destination, () => this.#getNextSendTime() + this.#delayMs);
  }

  /**
   * Yields a socket's data in packets, and reads no faster than they can be sent.
   *
   * @param {net.Socket} source
   */
  async *#schedulePackets(source) {
    // The other direction may still need the socket when this one has ended.
    for await (const chunk of source.iterator({ destroyOnReturn: false })) {
      for (let start = 0; start < chunk.length; start += PACKET_BYTES) {
        const packet = chunk.subarray(start, start + PACKET_BYTES);
        this.#idleAt = this.#getNextSendTime() + packet.length / this.#bytesPerMs;
        this.#byteCount += packet.length;
        yield packet;
        const waitMs = this.#idleAt - performance.now() - SCHEDULE_AHEAD_MS;
        if (waitMs > 0) await sleep(waitMs);
      }
    }
  }

  #getNextSendTime() {
    return Math.max(this.#idleAt, performance.now());
  }
}
