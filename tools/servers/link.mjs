// A simulated network link with latency and limited bandwidth, for the tests, the cluster, the demos
// and the benchmark. It works in real and in virtual time.
//
// The link carries the bytes of real sockets, so headers count, clients need no custom `fetch`, and
// TLS passes through. It has no packet loss, slow start or half-closed connections.
import net from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { HOST, listen } from './listen.mjs';

/** @typedef {import('node:stream').Duplex} Duplex */

/**
 * The latency and the bandwidth may be changed at any time.
 *
 * @typedef {object} LinkLimits
 * @property {number} [roundTripMs] Default: 0.
 * @property {number} [bytesPerSecond] In each direction. Default: unlimited.
 * @property {number} [upBytesPerSecond] Overrides `bytesPerSecond` from clients to the server.
 * @property {boolean} [isPerConnection] Whether each connection gets the whole bandwidth. By
 *   default, the connections that have data to send get equal shares of it.
 */

/**
 * @typedef {object} LinkOptions
 * @property {boolean} [hasHandshake] Whether a new connection costs a round trip. Default: false.
 * @property {number} [maxPieceIntervalMs] How far apart the pieces of a long transfer may arrive.
 * @property {number} [readAheadMs] A sender must wait while its queued data needs this long.
 */

/**
 * An HTTP/1.1 request and its response, as the client sees them. Times are from `performance.now()`,
 * and sizes include the headers. With other protocols, only the sums of the sizes are meaningful.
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

/**
 * Long enough that a late timer wastes no bandwidth. Without a limit, an HTTP/2 server could not
 * send a small response ahead of the rest of a large one.
 */
const DEFAULT_READ_AHEAD_MS = 40;

/** Timers have a resolution of 1 ms. Delivering this much early keeps the average delay right. */
const TIMER_TOLERANCE_MS = 0.5;

/**
 * Starts a TCP proxy on a free loopback port, which reaches a server through a link.
 *
 * @param {{ host?: string, port: number }} target
 * @param {LinkLimits} limits
 * @param {LinkOptions} [options]
 * @returns {Promise<import('./listen.mjs').Listener & { exchanges: Exchange[] }>}
 */
export async function startLink({ host = HOST, port }, limits, options = {}) {
  const link = new Link(limits, options);
  /** @type {Exchange[]} */
  const exchanges = [];
  const proxy = net.createServer({ noDelay: true }, async (client) => {
    if (options.hasHandshake && limits.roundTripMs) await sleep(limits.roundTripMs);
    if (client.destroyed) return;
    const server = net.connect({ host, port, noDelay: true });
    link.connect(client, server, recordExchanges(client, exchanges));
  });
  return { ...(await listen(proxy)), exchanges };
}

/**
 * Adds an exchange whenever a client starts to send after it has received something.
 *
 * @param {net.Socket} client
 * @param {Exchange[]} exchanges
 * @returns {(byteCount: number) => void} Records that the client has received data.
 */
function recordExchanges(client, exchanges) {
  /** @type {Exchange | undefined} */
  let exchange;
  client.on('data', (chunk) => {
    if (!exchange || exchange.receivedBytes > 0) {
      const [request] = chunk.toString('latin1', 0, PACKET_BYTES).split(/\?| HTTP/);
      exchange = { request, start: performance.now(), end: null, sentBytes: 0, receivedBytes: 0 };
      exchanges.push(exchange);
    }
    exchange.sentBytes += chunk.length;
  });
  return (byteCount) => {
    if (!exchange) return;
    exchange.end = performance.now();
    exchange.receivedBytes += byteCount;
  };
}

/** Carries any number of connections, which share its bandwidth. */
export class Link {
  #limits;
  #up;
  #down;

  /**
   * @param {LinkLimits} limits
   * @param {LinkOptions} [options]
   */
  constructor(limits, options = {}) {
    this.#limits = limits;
    this.#up = new Channel('upBytesPerSecond', limits, options);
    this.#down = new Channel('bytesPerSecond', limits, options);
  }

  /**
   * Forwards the data of two sockets to each other, until one of them closes.
   *
   * @param {Duplex} client
   * @param {Duplex} server
   * @param {(byteCount: number) => void} [onClientReceive]
   */
  connect(client, server, onClientReceive) {
    const upload = new Flow(this.#limits, (piece) => {
      if (server.writable) server.write(piece);
    });
    const download = new Flow(this.#limits, (piece) => {
      if (!client.writable) return;
      onClientReceive?.(piece.length);
      client.write(piece);
    });
    this.#up.carry(upload, client);
    this.#down.carry(download, server);

    server.once('close', () => download.afterLastPiece(() => client.end()));
    client.once('close', () => {
      this.#up.discard(upload);
      // The server keeps sending until it learns that the client has gone.
      upload.afterLatency(performance.now(), () => {
        this.#down.discard(download);
        server.destroy();
      });
    });
  }
}

/** Divides the bandwidth of one direction between the flows that have data to send. */
class Channel {
  #rateName;
  #limits;
  #maxPieceIntervalMs;
  #readAheadMs;
  /**
   * The flows that have data to send, and their senders.
   *
   * @type {Map<Flow, Duplex>}
   */
  #flows = new Map();
  #updatedAt = 0;
  #lastFlowStartedAt = 0;
  /** @type {NodeJS.Timeout | undefined} */
  #timer;

  /**
   * @param {'bytesPerSecond' | 'upBytesPerSecond'} rateName
   * @param {LinkLimits} limits
   * @param {LinkOptions} options
   */
  constructor(rateName, limits, options) {
    this.#rateName = rateName;
    this.#limits = limits;
    this.#maxPieceIntervalMs = options.maxPieceIntervalMs ?? MIN_PIECE_INTERVAL_MS;
    this.#readAheadMs = options.readAheadMs ?? DEFAULT_READ_AHEAD_MS;
  }

  /**
   * @param {Flow} flow
   * @param {Duplex} sender
   */
  carry(flow, sender) {
    // An error is followed by `close`.
    sender.on('error', () => {});
    sender.on('data', (/** @type {Buffer & Uint8Array} */ chunk) => {
      this.#transmitUntilNow();
      if (!this.#flows.has(flow)) this.#lastFlowStartedAt = performance.now();
      flow.enqueue(chunk);
      this.#flows.set(flow, sender);
      if (this.#isFull(flow)) sender.pause();
      this.#advance();
    });
  }

  /** @param {Flow} flow */
  discard(flow) {
    if (!this.#flows.has(flow)) return;
    this.#transmitUntilNow();
    this.#flows.delete(flow);
    this.#advance();
  }

  get #bytesPerMs() {
    return (this.#limits[this.#rateName] ?? this.#limits.bytesPerSecond ?? Infinity) / 1000;
  }

  get #bytesPerMsOfEachFlow() {
    return this.#bytesPerMs / (this.#limits.isPerConnection ? 1 : this.#flows.size);
  }

  get #shortestFlowBytes() {
    return Math.min(...[...this.#flows.keys()].map((flow) => flow.unsentBytes));
  }

  /** @param {Flow} flow */
  #isFull(flow) {
    return flow.unsentBytes > this.#readAheadMs * this.#bytesPerMs;
  }

  #transmitUntilNow() {
    const now = performance.now();
    // The shares change whenever a flow runs out of data.
    while (this.#flows.size > 0) {
      const bytesPerMs = this.#bytesPerMsOfEachFlow;
      const shortestBytes = this.#shortestFlowBytes;
      const nextEndAt = this.#updatedAt + shortestBytes / bytesPerMs;
      const byteCount = nextEndAt > now ? (now - this.#updatedAt) * bytesPerMs : shortestBytes;
      this.#updatedAt = Math.min(nextEndAt, now);
      for (const [flow, sender] of this.#flows) {
        flow.transmit(byteCount, this.#updatedAt);
        if (!this.#isFull(flow)) sender.resume();
        if (flow.unsentBytes === 0) this.#flows.delete(flow);
      }
      if (nextEndAt > now) break;
    }
    this.#updatedAt = now;
  }

  /** Transmits what is due, and schedules the next piece. */
  #advance() {
    clearTimeout(this.#timer);
    this.#transmitUntilNow();
    if (this.#flows.size === 0) return;
    const transferMs = performance.now() - this.#lastFlowStartedAt;
    const intervalMs = Math.max(MIN_PIECE_INTERVAL_MS, transferMs * PIECE_INTERVAL_FRACTION);
    const nextEndMs = this.#shortestFlowBytes / this.#bytesPerMsOfEachFlow;
    const delayMs = Math.ceil(Math.min(intervalMs, this.#maxPieceIntervalMs, nextEndMs));
    this.#timer = setTimeout(() => this.#advance(), delayMs);
  }
}

/** The data of one connection in one direction. It stays in order if the latency is lowered. */
class Flow {
  #limits;
  #receive;
  /** @type {Uint8Array[]} */
  #chunks = [];
  /** The size of `#chunks`. It includes bytes that were transmitted, but fill no packet yet. */
  #queuedBytes = 0;
  #unsentBytes = 0;
  /** @type {{ dueAt: number, deliver: () => void }[]} */
  #inFlight = [];
  /** @type {(() => void) | undefined} */
  #onLastPiece;

  /**
   * @param {LinkLimits} limits
   * @param {(piece: Uint8Array) => void} receive
   */
  constructor(limits, receive) {
    this.#limits = limits;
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

  /**
   * @param {number} byteCount It need not be an integer.
   * @param {number} sentAt From `performance.now()`.
   */
  transmit(byteCount, sentAt) {
    this.#unsentBytes = Math.max(0, this.#unsentBytes - byteCount);
    const isLast = this.#unsentBytes === 0;
    const pieceBytes = Math.floor(this.#queuedBytes - this.#unsentBytes);
    if (pieceBytes < PACKET_BYTES && !isLast) return;
    const piece = this.#dequeue(pieceBytes);
    this.afterLatency(sentAt, () => this.#receive(piece));
    if (isLast && this.#onLastPiece) this.afterLatency(sentAt, this.#onLastPiece);
  }

  /** @param {() => void} callback Called once all queued data has arrived. */
  afterLastPiece(callback) {
    if (this.#unsentBytes === 0) this.afterLatency(performance.now(), callback);
    else this.#onLastPiece = callback;
  }

  /**
   * @param {number} sentAt From `performance.now()`.
   * @param {() => void} deliver Called half a round trip later.
   */
  afterLatency(sentAt, deliver) {
    this.#inFlight.push({ dueAt: sentAt + (this.#limits.roundTripMs ?? 0) / 2, deliver });
    if (this.#inFlight.length === 1) this.#deliverDue();
  }

  #deliverDue() {
    while (this.#inFlight.length > 0) {
      const [{ dueAt, deliver }] = this.#inFlight;
      const delayMs = dueAt - performance.now();
      if (delayMs > TIMER_TOLERANCE_MS) {
        setTimeout(() => this.#deliverDue(), delayMs);
        return;
      }
      this.#inFlight.shift();
      deliver();
    }
  }

  /** @param {number} byteCount */
  #dequeue(byteCount) {
    const parts = [];
    let missingBytes = byteCount;
    while (missingBytes > 0) {
      const [chunk] = this.#chunks;
      parts.push(chunk.subarray(0, missingBytes));
      if (chunk.length > missingBytes) this.#chunks[0] = chunk.subarray(missingBytes);
      else this.#chunks.shift();
      missingBytes -= chunk.length;
    }
    this.#queuedBytes -= byteCount;
    return parts.length === 1 ? parts[0] : /** @type {Uint8Array} */ (Buffer.concat(parts));
  }
}
