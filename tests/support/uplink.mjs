// A simulated uplink for the `fetch` option of a remote database. Use it with virtual time.

import { setTimeout as sleep } from 'node:timers/promises';

const PACKET_BYTES = 1_500;
const HEADER_BYTES = 400;

/** Concurrent requests take turns with their packets. Responses take no time to transmit. */
export class Uplink {
  /** Can be changed at any time. */
  bytesPerSecond;
  /** The requests that the gateway has ended with a 504. */
  timeoutCount = 0;
  #fetch;
  #roundTripMs;
  #gatewayTimeoutMs;
  #busyUntil = 0;

  /**
   * @param {typeof fetch} fetch Sends a request once it has passed the link.
   * @param {object} options
   * @param {number} options.bytesPerSecond
   * @param {number} options.roundTripMs
   * @param {number} options.gatewayTimeoutMs The time in which a request must have arrived.
   */
  constructor(fetch, { bytesPerSecond, roundTripMs, gatewayTimeoutMs }) {
    this.bytesPerSecond = bytesPerSecond;
    this.#fetch = fetch;
    this.#roundTripMs = roundTripMs;
    this.#gatewayTimeoutMs = gatewayTimeoutMs;
  }

  /**
   * @param {string} url
   * @param {RequestInit & { body?: string }} init
   */
  async fetch(url, init) {
    const deadline = Date.now() + this.#gatewayTimeoutMs;
    let unsentBytes = HEADER_BYTES + Buffer.byteLength(init.body ?? '');
    while (unsentBytes > 0) {
      if (Date.now() > deadline) {
        this.timeoutCount += 1;
        return new Response('Gateway Timeout', { status: 504 });
      }
      await this.#sendPacket(Math.min(unsentBytes, PACKET_BYTES));
      unsentBytes -= PACKET_BYTES;
    }
    await sleep(this.#roundTripMs);
    return this.#fetch(url, init);
  }

  /** @param {number} bytes */
  async #sendPacket(bytes) {
    const transmissionMs = (bytes * 1000) / this.bytesPerSecond;
    this.#busyUntil = Math.max(this.#busyUntil, Date.now()) + transmissionMs;
    await sleep(this.#busyUntil - Date.now());
  }
}
