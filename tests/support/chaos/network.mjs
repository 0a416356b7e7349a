// An in-memory replacement for TCP, with latency and limited bandwidth. Node's HTTP client and
// server run on it unchanged.

import { Agent } from 'node:http';
import { Duplex } from 'node:stream';

/** The header with the time of the call of `fetch`, which shows whose request it is. */
export const SENT_AT_HEADER = 'x-sent-at';

const PACKET_BYTES = 64 * 1024;

/** While a network is open, all outgoing HTTP connections of this thread go to its server. */
export class Network {
  #server;
  #upstream;
  #downstream;
  #createConnection = /** @type {any} */ (Agent.prototype).createConnection;
  /** @type {Set<Socket>} */
  #sockets = new Set();
  #downUntil = 0;

  /**
   * @param {import('node:http').Server} server
   * @param {{ roundTripMs: number, bytesPerMs: number }} options
   */
  constructor(server, options) {
    this.#server = server;
    this.#upstream = new Channel(options);
    this.#downstream = new Channel(options);
    Object.assign(Agent.prototype, { createConnection: () => this.#connect() });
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
    const [client, server] = Socket.pair(this.#upstream, this.#downstream);
    if (Date.now() < this.#downUntil) {
      const error = Object.assign(new Error('connect ECONNREFUSED'), { code: 'ECONNREFUSED' });
      this.#downstream.send(0, () => client.destroy(error));
      return client;
    }
    this.#sockets.add(server);
    server.on('close', () => this.#sockets.delete(server));
    this.#server.emit('connection', server);
    return client;
  }
}

/**
 * One direction of the network. All connections share its bandwidth, and packets arrive in order.
 */
class Channel {
  #latencyMs;
  #bytesPerMs;
  #busyUntil = 0;

  /** @param {{ roundTripMs: number, bytesPerMs: number }} options */
  constructor({ roundTripMs, bytesPerMs }) {
    this.#latencyMs = roundTripMs / 2;
    this.#bytesPerMs = bytesPerMs;
  }

  /**
   * Sends a packet.
   *
   * @param {number} bytes
   * @param {() => void} onArrival
   * @returns {number} The milliseconds until the packet has been transmitted, excluding latency.
   */
  send(bytes, onArrival) {
    this.#busyUntil = Math.max(this.#busyUntil, Date.now()) + bytes / this.#bytesPerMs;
    const sendMs = Math.floor(this.#busyUntil - Date.now());
    setTimeout(onArrival, sendMs + this.#latencyMs);
    return sendMs;
  }
}

class Socket extends Duplex {
  #channel;
  /** @type {Socket} */
  #peer;

  /**
   * @param {Channel} upstream
   * @param {Channel} downstream
   * @returns {[client: Socket, server: Socket]}
   */
  static pair(upstream, downstream) {
    const client = new Socket(upstream);
    const server = new Socket(downstream);
    client.#peer = server;
    server.#peer = client;
    return [client, server];
  }

  /** @param {Channel} channel The channel for outgoing packets. */
  constructor(channel) {
    super({ allowHalfOpen: false });
    this.#channel = channel;
  }

  _read() {}

  /**
   * @param {{ chunk: Uint8Array }[]} chunks
   * @param {() => void} callback
   */
  _writev(chunks, callback) {
    this.#send(Buffer.concat(chunks.map(({ chunk }) => chunk)), callback);
  }

  /**
   * @param {Buffer} bytes
   * @param {() => void} callback
   */
  #send(bytes, callback) {
    if (bytes.length === 0 || this.destroyed) {
      callback();
      return;
    }
    const packet = bytes.subarray(0, PACKET_BYTES);
    const sendMs = this.#channel.send(packet.length, () => this.#peer.push(packet));
    const sendRest = () => this.#send(bytes.subarray(PACKET_BYTES), callback);
    if (sendMs === 0) sendRest();
    else setTimeout(sendRest, sendMs);
  }

  /** @param {() => void} callback */
  _final(callback) {
    this.#sendEnd();
    callback();
  }

  /**
   * @param {Error | null} error
   * @param {(error: Error | null) => void} callback
   */
  _destroy(error, callback) {
    if (!this.writableFinished) this.#sendEnd();
    callback(error);
  }

  #sendEnd() {
    this.#channel.send(0, () => this.#peer.push(null));
  }

  // Methods of net.Socket that Node's HTTP agent calls.
  setKeepAlive() {}
  setTimeout() {}
  ref() {}
  unref() {}
}
