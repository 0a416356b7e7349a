// An in-memory replacement for TCP, behind the simulated link. Real sockets would not be
// deterministic. Node's HTTP client and server run on it unchanged.

import { Agent } from 'node:http';
import { Duplex } from 'node:stream';
import { Link } from '../../../tools/servers/link.mjs';

/** The header with the time of the call of `fetch`, which shows whose request it is. */
export const SENT_AT_HEADER = 'x-sent-at';
/** The header with which an app in Node numbers its requests. */
export const REQUEST_ID_HEADER = 'x-id';

/** Smaller pieces would need more timers, and so more real time. */
const MAX_PIECE_INTERVAL_MS = 50;

/** While a network is open, all outgoing HTTP connections of this thread go to its server. */
export class Network {
  #server;
  #link;
  #roundTripMs;
  #createConnection = /** @type {any} */ (Agent.prototype).createConnection;
  /** @type {Set<Socket>} */
  #sockets = new Set();
  #downUntil = 0;
  #bytes = { up: 0, down: 0 };

  /**
   * @param {import('node:http').Server} server
   * @param {{ roundTripMs: number, bytesPerMs: number }} options
   */
  constructor(server, { roundTripMs, bytesPerMs }) {
    this.#server = server;
    this.#roundTripMs = roundTripMs;
    const limits = { roundTripMs, bytesPerSecond: bytesPerMs * 1000 };
    this.#link = new Link(limits, { maxPieceIntervalMs: MAX_PIECE_INTERVAL_MS });
    Object.assign(Agent.prototype, { createConnection: () => this.#connect() });
  }

  /** The bytes that have crossed the link in each direction, with headers. */
  get bytes() {
    return { ...this.#bytes };
  }

  /**
   * Closes all connections on the server's side, and refuses new ones for the given duration.
   *
   * @param {number} durationMs
   */
  interrupt(durationMs) {
    this.#downUntil = Math.max(this.#downUntil, Date.now() + durationMs);
    for (const socket of this.#sockets) socket.destroy();
  }

  close() {
    Object.assign(Agent.prototype, { createConnection: this.#createConnection });
  }

  #connect() {
    const [client, clientEnd] = Socket.pair();
    if (Date.now() < this.#downUntil) {
      const error = Object.assign(new Error('connect ECONNREFUSED'), { code: 'ECONNREFUSED' });
      setTimeout(() => client.destroy(error), this.#roundTripMs);
      return client;
    }
    const [server, serverEnd] = Socket.pair();
    this.#link.connect(clientEnd, serverEnd);
    serverEnd.onWrite = (byteCount) => {
      this.#bytes.up += byteCount;
    };
    clientEnd.onWrite = (byteCount) => {
      this.#bytes.down += byteCount;
    };
    // An aborted request is not sent to its end.
    client.on('close', () => clientEnd.destroy());
    this.#sockets.add(server);
    server.on('close', () => this.#sockets.delete(server));
    this.#server.emit('connection', server);
    process.nextTick(() => client.emit('connect'));
    return client;
  }
}

/** One end of a connection without any delay. */
class Socket extends Duplex {
  /** @type {((byteCount: number) => void) | undefined} */
  onWrite;
  /** @type {Socket} */
  #peer;
  /** @type {(() => void) | undefined} */
  #resumePeer;

  static pair() {
    const first = new Socket({ allowHalfOpen: false });
    const second = new Socket({ allowHalfOpen: false });
    first.#peer = second;
    second.#peer = first;
    return [first, second];
  }

  _read() {
    const resumePeer = this.#resumePeer;
    this.#resumePeer = undefined;
    resumePeer?.();
  }

  /**
   * @param {{ chunk: Uint8Array }[]} chunks
   * @param {() => void} callback
   */
  _writev(chunks, callback) {
    const data =
      chunks.length === 1 ? chunks[0].chunk : Buffer.concat(chunks.map(({ chunk }) => chunk));
    this.onWrite?.(data.length);
    const hasRoom = this.#peer.push(data);
    if (hasRoom || this.#peer.destroyed) callback();
    else this.#peer.#resumePeer = callback;
  }

  /** @param {() => void} callback */
  _final(callback) {
    this.#peer.push(null);
    callback();
  }

  /**
   * @param {Error | null} error
   * @param {(error: Error | null) => void} callback
   */
  _destroy(error, callback) {
    this.#peer.push(null);
    // A write of the peer may be waiting for room.
    this._read();
    callback(error);
  }

  // Methods of net.Socket that Node's HTTP agent calls.
  setKeepAlive() {}
  setTimeout() {}
  ref() {}
  unref() {}
}
