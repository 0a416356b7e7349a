// An HTTP proxy that simulates a slow or unreliable network in front of any server. Tests may
// change its conditions at any time:
//
//   const proxy = await startFaultProxy(couch.dbUrl('db'), { bytesPerSecond: 100_000 });
//   const replication = db.replicate.from(proxy.url);
//   proxy.conditions.blockedDirection = 'down'; // Requests arrive, but responses are queued.
//   proxy.conditions.blockedDirection = null; // The held responses are delivered.
//   await replication;
//   await proxy.stop();

import { on } from 'node:events';
import http from 'node:http';
import { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { resetSocket } from '../../scripts/lib/reset-socket.mjs';

/** @import { AddressInfo, Socket } from 'node:net' */

/**
 * `up` is from the client to the server, and `down` is from the server to the client.
 *
 * @typedef {'up' | 'down'} Direction
 */

/**
 * A fault that affects one response.
 *
 * @typedef {object} ResponseFault
 * @property {number} [rejectAboveBytes] Respond with 502 if the body is larger than this.
 * @property {number} [truncateAfterBytes] Close the connection after this many body bytes.
 * @property {number} [stallAfterBytes] Stop sending after this many body bytes, but keep the
 *   connection open. With a negative value, the headers are not sent either.
 */

/**
 * @typedef {object} NetworkConditions
 * @property {number} [bytesPerSecond] The bandwidth in each direction, shared by all connections.
 * @property {number} [oneWayDelayMs] The one-way delay in milliseconds.
 * @property {number} [resetEveryMs] The interval at which all connections are reset.
 * @property {Direction | 'both' | null} [blockedDirection] Data in this direction is queued on
 *   all connections, until the direction is unblocked.
 * @property {(request: { method: string, path: string }) => ResponseFault | undefined}
 *   [responseFault] Chooses a fault for each request.
 */

/** Bodies are forwarded in small packets, so that connections share the bandwidth evenly. */
const PACKET_BYTES = 1_400;

/** The assumed size of the headers of a request or response. */
const HEADER_BYTES = 300;

/** Delays up to this length are skipped, because they are too short to be worth a timer. */
const NEGLIGIBLE_DELAY_MS = 2;

/** How often a held packet checks whether it may be sent. */
const BLOCKED_POLL_INTERVAL_MS = 20;

/** How often the proxy checks whether `resetEveryMs` has elapsed. */
const RESET_POLL_INTERVAL_MS = 50;

/** Headers that apply to a single connection, and that a proxy must not forward. */
const HOP_BY_HOP_HEADERS = /^(connection|keep-alive|transfer-encoding)$/i;

/**
 * Starts a proxy on a free loopback port. The caller must call `stop()`.
 *
 * @param {string} targetUrl Any URL on the server, such as that of a database.
 * @param {NetworkConditions} [conditions]
 */
export async function startFaultProxy(targetUrl, conditions = {}) {
  const proxy = new FaultProxy(targetUrl, conditions);
  await new Promise((resolve, reject) => {
    proxy.server.once('error', reject);
    proxy.server.listen(0, '127.0.0.1', () => resolve(undefined));
  });
  return proxy;
}

/** A proxy that applies its `conditions` to all traffic. Create one with `startFaultProxy`. */
export class FaultProxy {
  /**
   * The open client connections. `establishedAt` is when the simulated handshake completes.
   *
   * @type {Map<Socket, { isStalled: boolean, establishedAt: number }>}
   */
  connections = new Map();

  #target;
  #resetTimer;
  /** For each direction, the time until which earlier packets use up the bandwidth. */
  #busyUntil = { up: 0, down: 0 };
  /** The time of the last reset or, before the first reset, of the first connection. */
  #resetIntervalStartedAt = Infinity;

  /**
   * @param {string} targetUrl
   * @param {NetworkConditions} conditions
   */
  constructor(targetUrl, conditions) {
    this.#target = new URL(targetUrl);
    this.conditions = conditions;
    this.#resetTimer = setInterval(() => this.#resetIfDue(), RESET_POLL_INTERVAL_MS).unref();
    this.server = http.createServer({ noDelay: true }, (request, response) => {
      this.#forward(request, response).catch(() => request.socket.destroy());
    });
    Object.assign(this.server, { keepAliveTimeout: 0, requestTimeout: 0, headersTimeout: 0 });
    this.server.on('connection', (socket) => this.#trackConnection(socket));
  }

  /** The target URL, with the proxy's address in place of the server's address. */
  get url() {
    const url = new URL(this.#target);
    url.host = `127.0.0.1:${/** @type {AddressInfo} */ (this.server.address()).port}`;
    return url.href;
  }

  /** Resets all open connections. New connections work normally. */
  resetConnections() {
    this.#resetIntervalStartedAt = performance.now();
    for (const socket of this.connections.keys()) resetSocket(socket);
  }

  /**
   * Stops forwarding data on all open connections without closing them, as happens when a NAT
   * router drops their mappings. New connections work normally.
   */
  stallConnections() {
    for (const connection of this.connections.values()) connection.isStalled = true;
  }

  /** Resets all connections and stops listening. */
  async stop() {
    clearInterval(this.#resetTimer);
    this.conditions = {};
    this.resetConnections();
    await new Promise((resolve) => this.server.close(resolve));
  }

  /** @param {Socket} socket */
  #trackConnection(socket) {
    const now = performance.now();
    this.#resetIntervalStartedAt = Math.min(this.#resetIntervalStartedAt, now);
    // The TCP handshake takes one round trip.
    const establishedAt = now + 2 * (this.conditions.oneWayDelayMs ?? 0);
    this.connections.set(socket, { isStalled: false, establishedAt });
    socket.on('close', () => this.connections.delete(socket));
    socket.on('error', () => {});
  }

  #resetIfDue() {
    const { resetEveryMs = Infinity } = this.conditions;
    if (performance.now() - this.#resetIntervalStartedAt >= resetEveryMs) this.resetConnections();
  }

  /** Returns the earliest time at which data that is sent now can arrive. */
  #getArrivalTime() {
    return performance.now() + (this.conditions.oneWayDelayMs ?? 0);
  }

  /**
   * Forwards a request to the server, and its response to the client.
   *
   * @param {http.IncomingMessage} request
   * @param {http.ServerResponse} response
   */
  async #forward(request, response) {
    const { socket, method = 'GET', url: path = '/' } = request;
    const {
      rejectAboveBytes = Infinity,
      truncateAfterBytes = Infinity,
      stallAfterBytes = Infinity,
    } = this.conditions.responseFault?.({ method, path }) ?? {};

    const upstreamRequest = http.request({
      host: this.#target.hostname,
      port: this.#target.port || 80,
      method,
      path,
      headers: removeHopByHopHeaders(request.rawHeaders),
      agent: false,
    });
    response.once('close', () => upstreamRequest.destroy());
    /** @type {Promise<http.IncomingMessage>} */
    const responsePromise = new Promise((resolve, reject) => {
      upstreamRequest.once('response', resolve).once('error', reject);
    });
    // Avoid an unhandled rejection if the request fails before the promise is awaited.
    responsePromise.catch(() => {});
    await this.#waitForDelivery('up', HEADER_BYTES, socket, this.#getArrivalTime());
    await this.#forwardBody('up', request, upstreamRequest, socket);
    upstreamRequest.end();

    const upstreamResponse = await responsePromise;
    if (stallAfterBytes < 0) return;
    /** @type {Readable} */
    let body = upstreamResponse;
    if (rejectAboveBytes < Infinity) {
      const bufferedBody = Buffer.concat(await upstreamResponse.toArray());
      if (bufferedBody.length > rejectAboveBytes) {
        response.writeHead(502, { 'content-type': 'text/html' }).end('<html>too large</html>');
        return;
      }
      body = Readable.from([bufferedBody]);
    }
    await this.#waitForDelivery('down', HEADER_BYTES, socket, this.#getArrivalTime());
    response.writeHead(
      upstreamResponse.statusCode ?? 500,
      upstreamResponse.statusMessage,
      removeHopByHopHeaders(upstreamResponse.rawHeaders),
    );
    response.flushHeaders();
    const maxBytes = Math.min(truncateAfterBytes, stallAfterBytes);
    const isComplete = await this.#forwardBody('down', body, response, socket, maxBytes);
    if (isComplete) response.end();
    else if (truncateAfterBytes <= stallAfterBytes) socket.destroySoon();
  }

  /**
   * Copies a body packet by packet, at the speed of the simulated network.
   *
   * @param {Direction} direction
   * @param {Readable} source
   * @param {import('node:stream').Writable} destination
   * @param {Socket} socket The client's connection.
   * @param {number} [maxBytes]
   * @returns {Promise<boolean>} `false` if copying stopped because `maxBytes` was reached.
   */
  async #forwardBody(direction, source, destination, socket, maxBytes = Infinity) {
    let sentBytes = 0;
    // Timestamp each chunk as soon as it is received, even if earlier chunks are still waiting.
    // Otherwise the delay would add up per chunk and reduce the throughput.
    source.on('data', (chunk) => {
      chunk.arrivalTime = this.#getArrivalTime();
    });
    for await (const [chunk] of on(source, 'data', { close: ['end'] })) {
      for (let offset = 0; offset < chunk.length; offset += PACKET_BYTES) {
        const packet = chunk.subarray(
          offset,
          offset + Math.min(PACKET_BYTES, maxBytes - sentBytes),
        );
        await this.#waitForDelivery(direction, packet.length, socket, chunk.arrivalTime);
        destination.write(packet);
        sentBytes += packet.length;
        if (sentBytes >= maxBytes) return false;
      }
    }
    return true;
  }

  /**
   * Reserves bandwidth for a packet, and waits until the packet would arrive.
   *
   * @param {Direction} direction
   * @param {number} byteCount
   * @param {Socket} socket The client's connection.
   * @param {number} earliestArrivalTime
   * @throws If the connection has been closed.
   */
  async #waitForDelivery(direction, byteCount, socket, earliestArrivalTime) {
    const { bytesPerSecond = Infinity } = this.conditions;
    const connection = this.connections.get(socket);
    const transferStart = Math.max(performance.now(), this.#busyUntil[direction]);
    const transferEnd = transferStart + (1000 * byteCount) / bytesPerSecond;
    this.#busyUntil[direction] = transferEnd;
    const arrivalTime = Math.max(transferEnd, earliestArrivalTime, connection?.establishedAt ?? 0);
    const delayMs = arrivalTime - performance.now();
    if (delayMs > NEGLIGIBLE_DELAY_MS) await sleep(delayMs);
    while (!socket.destroyed && (connection?.isStalled || this.#isBlocked(direction))) {
      await sleep(BLOCKED_POLL_INTERVAL_MS);
    }
    if (socket.destroyed) throw new Error('The connection was closed');
  }

  /** @param {Direction} direction */
  #isBlocked(direction) {
    const { blockedDirection } = this.conditions;
    return blockedDirection === direction || blockedDirection === 'both';
  }
}

/** @param {string[]} rawHeaders Alternating names and values. */
function removeHopByHopHeaders(rawHeaders) {
  return rawHeaders.filter((_, index) => {
    const name = rawHeaders[index - (index % 2)];
    return !HOP_BY_HOP_HEADERS.test(name);
  });
}
