// A simulated network link in front of an HTTP request listener. Use it with virtual time.
//
// The link carries the bytes of real sockets, so headers count, and clients need no custom `fetch`.
// Opening a connection takes no time. In Node, the built-in replicator opens one for each request,
// so handshakes would give the plugin an advantage that it does not have in a browser.

import http from 'node:http';
import net from 'node:net';
import { Duplex } from 'node:stream';
import { HOST, listen } from '../../scripts/lib/cluster/listen.mjs';

/**
 * @typedef {object} LinkLimits
 * @property {number} bytesPerSecond In each direction. May be `Infinity`.
 * @property {number} roundTripMs
 * @property {boolean} [isPerConnection] Whether each connection gets the whole bandwidth. By
 *   default, the connections that have data to send get equal shares of it.
 */

/**
 * A request and its response, as the client sees them. Times are from `performance.now()`, and
 * sizes include the headers.
 *
 * @typedef {object} Exchange
 * @property {string} request The method and the path.
 * @property {number} start
 * @property {number | null} end When the latest part of the response arrived.
 * @property {number} sentBytes
 * @property {number} receivedBytes
 */

/** The payload of a TCP segment on Ethernet. Only the end of a transfer is a smaller piece. */
const PACKET_BYTES = 1_460;

/**
 * A timer for every packet would cost too much CPU time. So data arrives in pieces, at intervals of
 * this fraction of the time since the latest transfer began. The end of a transfer is not delayed.
 */
const PIECE_INTERVAL_FRACTION = 0.03;
const MIN_PIECE_INTERVAL_MS = 5;
/** Far below any timeout, so that a slow transfer does not look stalled. */
const MAX_PIECE_INTERVAL_MS = 250;

/**
 * Serves a request listener behind a link, until the test ends.
 *
 * @param {import('node:test').TestContext} t
 * @param {http.RequestListener} listener
 * @param {LinkLimits} limits `bytesPerSecond` may be changed at any time.
 * @returns {Promise<{ origin: string, exchanges: Exchange[] }>}
 */
export async function setupLink(t, listener, limits) {
  const link = new Link(limits);
  const httpServer = http.createServer({ keepAliveTimeout: 0 }, listener);
  const tcpServer = net.createServer({ noDelay: true }, (socket) => {
    httpServer.emit('connection', link.connect(socket));
  });
  const { port, close } = await listen(tcpServer);
  t.after(close);
  return { origin: `http://${HOST}:${port}`, exchanges: link.exchanges };
}

class Link {
  /** @type {Exchange[]} */
  exchanges = [];
  #up;
  #down;
  #oneWayMs;

  /** @param {LinkLimits} limits */
  constructor(limits) {
    this.#up = new Channel(limits);
    this.#down = new Channel(limits);
    this.#oneWayMs = limits.roundTripMs / 2;
  }

  /**
   * Returns the server's end of a client's connection.
   *
   * @param {net.Socket} client
   */
  connect(client) {
    /** @type {Exchange | undefined} */
    let exchange;
    const upload = new Flow(this.#oneWayMs, (piece) => server.push(piece));
    const download = new Flow(this.#oneWayMs, (piece) => {
      if (!client.writable) return;
      exchange.end = performance.now();
      exchange.receivedBytes += piece.length;
      client.write(piece);
    });
    const closeClient = () => download.afterLastPiece(() => client.end());
    const server = new Duplex({
      read() {},
      write: (chunk, _encoding, callback) => {
        this.#down.send(download, chunk);
        callback();
      },
    });
    server.once('finish', closeClient).once('close', closeClient);

    client.on('data', (/** @type {Buffer & Uint8Array} */ chunk) => {
      if (!exchange || exchange.receivedBytes > 0) exchange = this.#startExchange(chunk);
      exchange.sentBytes += chunk.length;
      this.#up.send(upload, chunk);
    });
    client.once('close', () => {
      this.#up.discard(upload);
      // The server keeps sending until it learns that the client has gone.
      setTimeout(() => {
        this.#down.discard(download);
        server.destroy();
      }, this.#oneWayMs);
    });
    return server;
  }

  /** @param {Buffer} firstChunk Starts with the request line. */
  #startExchange(firstChunk) {
    const [request] = firstChunk.toString('latin1', 0, PACKET_BYTES).split(/\?| HTTP/);
    const start = performance.now();
    const exchange = { request, start, end: null, sentBytes: 0, receivedBytes: 0 };
    this.exchanges.push(exchange);
    return exchange;
  }
}

/** Divides the bandwidth of one direction between the flows that have data to send. */
class Channel {
  #limits;
  /** @type {Set<Flow>} */
  #flows = new Set();
  #updatedAt = 0;
  #lastFlowStartedAt = 0;
  /** @type {NodeJS.Timeout | undefined} */
  #timer;

  /** @param {LinkLimits} limits */
  constructor(limits) {
    this.#limits = limits;
  }

  /**
   * @param {Flow} flow
   * @param {Uint8Array} chunk
   */
  send(flow, chunk) {
    if (chunk.length === 0) return;
    this.#transmitUntilNow();
    if (!this.#flows.has(flow)) this.#lastFlowStartedAt = performance.now();
    flow.enqueue(chunk);
    this.#flows.add(flow);
    this.#scheduleNextPiece();
  }

  /** @param {Flow} flow */
  discard(flow) {
    if (!this.#flows.has(flow)) return;
    this.#transmitUntilNow();
    this.#flows.delete(flow);
    this.#scheduleNextPiece();
  }

  get #bytesPerMsOfEachFlow() {
    const { bytesPerSecond, isPerConnection } = this.#limits;
    return bytesPerSecond / 1000 / (isPerConnection ? 1 : this.#flows.size);
  }

  get #shortestFlowBytes() {
    return Math.min(...[...this.#flows].map((flow) => flow.unsentBytes));
  }

  #transmitUntilNow() {
    let remainingMs = performance.now() - this.#updatedAt;
    this.#updatedAt = performance.now();
    // The shares change whenever a flow runs out of data.
    while (remainingMs > 0 && this.#flows.size > 0) {
      const bytesPerMs = this.#bytesPerMsOfEachFlow;
      const shortestBytes = this.#shortestFlowBytes;
      for (const flow of this.#flows) {
        flow.transmit(Math.min(shortestBytes, remainingMs * bytesPerMs));
        if (flow.unsentBytes === 0) this.#flows.delete(flow);
      }
      remainingMs -= shortestBytes / bytesPerMs;
    }
  }

  #scheduleNextPiece() {
    clearTimeout(this.#timer);
    if (this.#flows.size === 0) return;
    const transferMs = performance.now() - this.#lastFlowStartedAt;
    const intervalMs = Math.max(MIN_PIECE_INTERVAL_MS, transferMs * PIECE_INTERVAL_FRACTION);
    const nextEndMs = this.#shortestFlowBytes / this.#bytesPerMsOfEachFlow;
    const delayMs = Math.ceil(Math.min(intervalMs, MAX_PIECE_INTERVAL_MS, nextEndMs));
    this.#timer = setTimeout(() => {
      this.#transmitUntilNow();
      this.#scheduleNextPiece();
    }, delayMs);
  }
}

/** The data of one connection in one direction. */
class Flow {
  #delayMs;
  #receive;
  /** @type {Uint8Array[]} */
  #chunks = [];
  /** The size of `#chunks`. It includes bytes that were transmitted, but fill no packet yet. */
  #queuedBytes = 0;
  #unsentBytes = 0;
  /** @type {(() => void) | undefined} */
  #onLastPiece;

  /**
   * @param {number} delayMs The time from the transmission of a piece to its arrival.
   * @param {(piece: Uint8Array) => void} receive
   */
  constructor(delayMs, receive) {
    this.#delayMs = delayMs;
    this.#receive = receive;
  }

  get unsentBytes() {
    return this.#unsentBytes;
  }

  /** @param {Uint8Array} chunk */
  enqueue(chunk) {
    this.#chunks.push(chunk);
    this.#queuedBytes += chunk.length;
    this.#unsentBytes += chunk.length;
  }

  /** @param {number} byteCount At most `unsentBytes`. It need not be an integer. */
  transmit(byteCount) {
    this.#unsentBytes -= byteCount;
    const isLast = this.#unsentBytes === 0;
    const pieceBytes = Math.floor(this.#queuedBytes - this.#unsentBytes);
    if (pieceBytes < PACKET_BYTES && !isLast) return;
    setTimeout(this.#receive, this.#delayMs, this.#dequeue(pieceBytes));
    if (isLast && this.#onLastPiece) setTimeout(this.#onLastPiece, this.#delayMs);
  }

  /** @param {() => void} callback Called once all queued data has arrived. */
  afterLastPiece(callback) {
    if (this.#queuedBytes === 0) setTimeout(callback, this.#delayMs);
    else this.#onLastPiece = callback;
  }

  /** @param {number} byteCount */
  #dequeue(byteCount) {
    const parts = [];
    let missingBytes = byteCount;
    while (missingBytes > 0) {
      const chunk = this.#chunks.shift();
      parts.push(chunk.subarray(0, missingBytes));
      if (chunk.length > missingBytes) this.#chunks.unshift(chunk.subarray(missingBytes));
      missingBytes -= chunk.length;
    }
    this.#queuedBytes -= byteCount;
    return parts.length === 1 ? parts[0] : Buffer.concat(parts);
  }
}
