// A bad line: an HTTP proxy on loopback in front of any server. It is as slow, as far away and as
// unreliable as its conditions say, which may change at any time.
//
//   const line = await startFaultProxy(couch.dbUrl('db'), { bytesPerSecond: 100_000, resetEveryMs: 8_000 });
//   await db.replicate.from(line.url);
//   line.stallConnections();                   // connections that are open bring nothing any more; new ones work
//   line.conditions.blockedDirection = 'down';   // requests arrive, no answer comes back, on any connection
//   line.conditions.blockedDirection = null;     // and what was held goes on
//   await line.stop();

import { on } from 'node:events';
import http from 'node:http';
import { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';

/** Bytes that go on at once: small, so that connections share the line evenly. */
const PIECE = 1_400;
/** Bytes of headers. */
const HEAD = 300;
/** A timer is not worth a shorter wait (ms). */
const GRAIN = 2;
/** Headers that are about one connection, not about the answer. */
const OWN = /^(connection|keep-alive|transfer-encoding)$/i;

/**
 * @typedef {object} ResponseFault what becomes of one answer
 * @property {number} [rejectAboveBytes] a 502 instead of an answer with a larger body
 * @property {number} [truncateAfterBytes] the connection breaks after so many bytes of the body
 * @property {number} [stallAfterBytes] nothing comes after so many bytes of the body, and the connection
 *   stays open; below 0 not even the headers
 *
 * @typedef {object} NetworkConditions
 * @property {number} [bytesPerSecond] of all connections together, in each direction
 * @property {number} [latency] ms, one way
 * @property {number} [resetEveryMs] all connections break after so many ms, again and again
 * @property {'up' | 'down' | 'both' | null} [blockedDirection] what goes in this direction waits, on all connections
 * @property {(request: { method: string, path: string }) => ResponseFault | undefined} [responseFault]
 */

/**
 * @param {string} url of the server, or of anything on it
 * @param {NetworkConditions} [conditions]
 */
export async function startFaultProxy(url, conditions = {}) {
  const line = new FaultProxy(url, conditions);
  await new Promise((resolve, reject) => {
    line.server.once('error', reject);
    line.server.listen(0, '127.0.0.1', () => resolve(undefined));
  });
  return line;
}

export class FaultProxy {
  /** @param {string} url @param {NetworkConditions} conditions */
  constructor(url, conditions) {
    this.target = new URL(url);
    this.conditions = conditions;
    /** Connections, and whether they still bring anything. @type {Map<any, { silent: boolean, open: number }>} */
    this.connections = new Map();
    /** Until when (ms) the line is taken, in each direction. */
    this.taken = { up: 0, down: 0 };
    /** When all connections broke last, or the first one came. */
    this.broken = Infinity;
    this.timer = setInterval(() => this.#keepTime(), 50).unref();
    this.server = http.createServer({ noDelay: true }, (request, response) => {
      this.#carry(request, response).catch(() => request.socket.destroy());
    });
    Object.assign(this.server, { keepAliveTimeout: 0, requestTimeout: 0, headersTimeout: 0 });
    this.server.on('connection', (socket) => {
      this.broken = Math.min(this.broken, performance.now());
      // Its handshake is a round trip.
      this.connections.set(socket, {
        silent: false,
        open: performance.now() + 2 * (this.conditions.latency ?? 0),
      });
      socket.on('close', () => this.connections.delete(socket));
      socket.on('error', () => {});
    });
  }

  /** What it was made for, through this line. */
  get url() {
    const url = new URL(this.target);
    url.host = `127.0.0.1:${/** @type {import('node:net').AddressInfo} */ (this.server.address()).port}`;
    return url.href;
  }

  /** Every connection breaks; new ones work. */
  resetConnections() {
    this.broken = performance.now();
    for (const socket of this.connections.keys()) socket.resetAndDestroy();
  }

  /** Every connection stays open and brings nothing any more, as behind a router that forgot it; new ones work. */
  stallConnections() {
    for (const connection of this.connections.values()) connection.silent = true;
  }

  async stop() {
    clearInterval(this.timer);
    this.conditions = {};
    this.resetConnections();
    await new Promise((resolve) => this.server.close(resolve));
  }

  #keepTime() {
    const { resetEveryMs = Infinity } = this.conditions;
    if (performance.now() - this.broken >= resetEveryMs) this.resetConnections();
  }

  /** When that arrives which leaves now. */
  #arrival() {
    return performance.now() + (this.conditions.latency ?? 0);
  }

  /** @param {http.IncomingMessage} request @param {http.ServerResponse} response */
  async #carry(request, response) {
    const { socket } = request;
    const { method = 'GET', url: path = '/' } = request;
    const fate = this.conditions.responseFault?.({ method, path }) ?? {};
    const { hostname, port } = this.target;
    const headers = withoutOwn(request.rawHeaders);
    const asked = http.request({
      host: hostname,
      port: port || 80,
      method,
      path,
      headers,
      agent: false,
    });
    response.once('close', () => asked.destroy());
    const answered = new Promise((resolve, reject) =>
      asked.once('response', resolve).once('error', reject),
    );
    answered.catch(() => {});
    await this.#turn('up', HEAD, socket, this.#arrival());
    await this.#pass('up', request, asked, socket);
    asked.end();
    /** @type {http.IncomingMessage} */
    const answer = await answered;
    const {
      rejectAboveBytes = Infinity,
      truncateAfterBytes = Infinity,
      stallAfterBytes = Infinity,
    } = fate;
    if (stallAfterBytes < 0) return;
    let body = answer;
    if (rejectAboveBytes < Infinity) {
      const whole = Buffer.concat(await answer.toArray());
      if (whole.length > rejectAboveBytes) {
        response.writeHead(502, { 'content-type': 'text/html' }).end('<html>too large</html>');
        return;
      }
      body = /** @type {any} */ (Readable.from([whole]));
    }
    await this.#turn('down', HEAD, socket, this.#arrival());
    response.writeHead(
      answer.statusCode ?? 500,
      answer.statusMessage,
      withoutOwn(answer.rawHeaders),
    );
    response.flushHeaders();
    const most = Math.min(truncateAfterBytes, stallAfterBytes);
    const all = await this.#pass('down', body, response, socket, most);
    if (all) response.end();
    else if (truncateAfterBytes <= stallAfterBytes) socket.destroySoon();
  }

  /**
   * The bytes of one body, `most` at most. Answers whether that was all.
   * @param {'up' | 'down'} way
   * @param {import('node:stream').Readable} from
   * @param {any} to
   * @param {import('node:net').Socket} socket
   */
  async #pass(way, from, to, socket, most = Infinity) {
    let sent = 0;
    // All is read at once, so that the distance costs no throughput.
    from.on('data', (chunk) => {
      chunk.due = this.#arrival();
    });
    for await (const [chunk] of on(from, 'data', { close: ['end'] })) {
      for (let at = 0; at < chunk.length; at += PIECE) {
        const piece = chunk.subarray(at, Math.min(at + PIECE, at + most - sent));
        await this.#turn(way, piece.length, socket, chunk.due);
        to.write(piece);
        sent += piece.length;
        if (sent >= most) return false;
      }
    }
    return true;
  }

  /**
   * Until so many bytes have got through.
   * @param {'up' | 'down'} way @param {number} bytes @param {any} socket @param {number} due not before
   */
  async #turn(way, bytes, socket, due) {
    const { bytesPerSecond = Infinity } = this.conditions;
    const connection = this.connections.get(socket);
    this.taken[way] =
      Math.max(performance.now(), this.taken[way]) + (1000 * bytes) / bytesPerSecond;
    const wait = Math.max(this.taken[way], due, connection?.open ?? 0) - performance.now();
    if (wait > GRAIN) await sleep(wait);
    while (connection?.silent || [way, 'both'].includes(this.conditions.blockedDirection ?? '')) {
      if (socket.destroyed) break;
      await sleep(GRAIN * 10);
    }
    if (socket.destroyed) throw new Error('the connection is gone');
  }
}

/** @param {string[]} raw names and values in turn */
function withoutOwn(raw) {
  return raw.filter((_, at) => !OWN.test(raw[at - (at % 2)]));
}
