// An HTTP proxy that holds back or rejects traffic, and reaches its server through the simulated
// link. Tests may change its conditions at any time:
//
//   const proxy = await startFaultProxy(couch.dbUrl('db'), { bytesPerSecond: 100_000 });
//   const replication = db.replicate.from(proxy.url);
//   proxy.conditions.blockedDirection = 'down'; // Requests arrive, but responses are queued.
//   proxy.conditions.blockedDirection = null; // The held responses are delivered.
//   await replication;
//   proxy.stop();

import { once } from 'node:events';
import http from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { HOST, listen } from '../../tools/servers/listen.mjs';
import { startLink } from '../../tools/servers/link.mjs';
import { TEST_LINK_OPTIONS } from './link.mjs';

/** @import { Socket } from 'node:net' */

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
 * @property {boolean} [isStalled] Send nothing, but keep the connection open.
 */

/**
 * @typedef {object} Faults
 * @property {Direction | 'both' | null} [blockedDirection] Data in this direction is queued on
 *   all connections, until the direction is unblocked.
 * @property {(request: { method: string, path: string }) => ResponseFault | undefined}
 *   [responseFault] Chooses a fault for each request.
 */

/** @typedef {import('./link.mjs').LinkLimits & Faults} NetworkConditions */

/** How often held data checks whether it may be sent. */
const BLOCKED_POLL_INTERVAL_MS = 20;

/** Headers that apply to a single connection, and that a proxy must not forward. */
const HOP_BY_HOP_HEADERS = /^(connection|keep-alive|transfer-encoding)$/i;

/**
 * Starts a proxy on a free loopback port. The caller must call `stop()`.
 *
 * @param {string} targetUrl Any URL on the server, such as that of a database.
 * @param {NetworkConditions} [conditions]
 */
export async function startFaultProxy(targetUrl, conditions = {}) {
  const url = new URL(targetUrl);
  const target = { host: url.hostname, port: Number(url.port) };
  const link = await startLink(target, conditions, TEST_LINK_OPTIONS);
  /** @type {Set<Socket>} */
  const workingSockets = new Set();
  /** @type {WeakMap<Socket, boolean>} */
  const hasOnlyPreflights = new WeakMap();

  /**
   * @param {Direction} direction
   * @param {Socket} socket The client's connection.
   * @throws If the connection has been closed.
   */
  async function waitWhileHeld(direction, socket) {
    const isBlocked = () => [direction, 'both'].includes(conditions.blockedDirection);
    while (!workingSockets.has(socket) || isBlocked()) {
      if (socket.destroyed) throw new Error('The connection was closed');
      await sleep(BLOCKED_POLL_INTERVAL_MS);
    }
  }

  /**
   * @param {Direction} direction
   * @param {AsyncIterable<Uint8Array> | Uint8Array[]} body
   * @param {http.OutgoingMessage} destination
   * @param {Socket} socket The client's connection.
   */
  async function forwardMessage(direction, body, destination, socket) {
    await waitWhileHeld(direction, socket);
    destination.flushHeaders();
    for await (const chunk of body) {
      await waitWhileHeld(direction, socket);
      destination.write(chunk);
    }
    destination.end();
  }

  /**
   * @param {http.IncomingMessage} request
   * @param {http.ServerResponse} response
   */
  async function forward(request, response) {
    const { socket, method, url: path } = request;
    const { rejectAboveBytes, isStalled } = conditions.responseFault?.({ method, path }) ?? {};
    const headers = removeHopByHopHeaders(request.rawHeaders);
    const upstream = http.request({
      host: HOST,
      port: link.port,
      method,
      path,
      headers,
      agent: false,
    });
    upstream.on('error', () => socket.destroy());
    response.once('close', () => upstream.destroy());
    const [[upstreamResponse]] = await Promise.all([
      once(upstream, 'response'),
      forwardMessage('up', request, upstream, socket),
    ]);
    if (isStalled) return;

    const body = rejectAboveBytes ? await upstreamResponse.toArray() : upstreamResponse;
    if (rejectAboveBytes && Buffer.concat(body).length > rejectAboveBytes) {
      response.writeHead(502, { 'content-type': 'text/html' }).end('<html>too large</html>');
      return;
    }
    const { statusCode, statusMessage, rawHeaders } = upstreamResponse;
    response.writeHead(statusCode, statusMessage, removeHopByHopHeaders(rawHeaders));
    await forwardMessage('down', body, response, socket);
  }

  const timeouts = { keepAliveTimeout: 0, requestTimeout: 0, headersTimeout: 0 };
  const server = http.createServer(timeouts, (request, response) => {
    const { socket, method } = request;
    hasOnlyPreflights.set(socket, method === 'OPTIONS' && hasOnlyPreflights.get(socket) !== false);
    forward(request, response).catch(() => socket.destroy());
  });
  server.on('connection', (socket) => {
    workingSockets.add(socket);
    socket.on('close', () => workingSockets.delete(socket));
  });
  const listener = await listen(server);
  url.host = `${HOST}:${listener.port}`;

  return {
    /** The target URL, with the proxy's address in place of the server's address. */
    url: url.href,
    conditions,
    server,
    /**
     * Stops forwarding data on all open connections without closing them, as happens when a NAT
     * router drops their mappings. New connections work normally.
     *
     * @param {object} [options]
     * @param {boolean} [options.sparesPreflights] Leave out the separate connections that Firefox
     *   keeps for CORS preflights. A page could only check those with anonymous requests.
     */
    stallConnections({ sparesPreflights = false } = {}) {
      for (const socket of workingSockets) {
        const isSpared = sparesPreflights && hasOnlyPreflights.get(socket);
        if (!isSpared) workingSockets.delete(socket);
      }
    },
    stop() {
      listener.close();
      link.close();
    },
  };
}

/** @param {string[]} rawHeaders Alternating names and values. */
function removeHopByHopHeaders(rawHeaders) {
  return rawHeaders.filter((_, index) => {
    const name = rawHeaders[index - (index % 2)];
    return !HOP_BY_HOP_HEADERS.test(name);
  });
}
