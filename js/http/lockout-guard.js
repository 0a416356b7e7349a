// Lockout protection for one `sync` or `replicate` call. CouchDB 3.5 locks an account after five
// failed logins, and every request with a wrong password is one.
import { abortFailure } from '../errors.js';

/** Limit on consecutive 401 responses plus requests that may still get one. */
const MAX_UNCONFIRMED = 4;
/** The same limit while this device has never reached the database. */
const MAX_UNCONFIRMED_AT_FIRST = 2;
/**
 * Once the credentials have worked, a request without a response stops counting after this time. It
 * is a long poll or an upload: servers reject a password sooner.
 */
const MAX_REJECTION_DELAY_MS = 2_000;

/**
 * @typedef {object} Outcome of a request
 * @property {number} [status] absent if there was no response
 * @property {any} [wrongPassword] the error to report, if the response proves the password wrong
 */

export class LockoutGuard {
  #stallMs;
  #limit = MAX_UNCONFIRMED_AT_FIRST;
  #isAuthenticated = false;
  #consecutiveRejections = 0;
  #totalRejections = 0;
  /** @type {any} */
  #wrongPassword;
  /** One function per occupied slot, which frees it. @type {Set<() => void>} */
  #slots = new Set();
  /** @type {Set<() => void>} */
  #queue = new Set();

  /** @param {number} stallMs the timeout of a request */
  constructor(stallMs) {
    this.#stallMs = stallMs;
  }

  /** The server has accepted the credentials, and has not rejected them since. */
  get isAccepted() {
    return this.#isAuthenticated && this.#consecutiveRejections === 0;
  }

  /** Another 401 would exceed the limit. */
  get isExhausted() {
    return this.#consecutiveRejections >= this.#limit;
  }

  /** Applies the limit for credentials that have worked before. */
  raiseLimit() {
    this.#limit = MAX_UNCONFIRMED;
  }

  /**
   * Waits until a request may be sent. Beyond the limit, requests are sent one at a time, because a
   * 401 may concern one path, or a token that has been renewed since.
   * @param {AbortSignal} signal of the request
   * @returns {Promise<(outcome: Outcome) => void>} a function to call when the request settles
   * @throws if `signal` aborts, or if the limit is reached and the password is known to be wrong
   */
  acquire(signal) {
    return new Promise((resolve, reject) => {
      const dequeue = () => {
        this.#queue.delete(dequeue);
        signal.removeEventListener('abort', dequeue);
        if (signal.aborted) reject(abortFailure());
        else if (this.isExhausted && this.#wrongPassword) reject(this.#wrongPassword);
        else resolve(this.#occupySlot(signal));
      };
      this.#queue.add(dequeue);
      signal.addEventListener('abort', dequeue);
      if (signal.aborted) dequeue();
      this.#drain();
    });
  }

  /** @param {AbortSignal} signal @returns {(outcome: Outcome) => void} */
  #occupySlot(signal) {
    const rejectionsBefore = this.#totalRejections;
    const free = () => {
      clearTimeout(timer);
      signal.removeEventListener('abort', onAbort);
      this.#slots.delete(free);
      // Deferred, so that requests that are aborted together do not make room for each other.
      Promise.resolve().then(() => this.#drain());
    };
    const onAbort = () => {
      // The server has probably rejected this request too.
      if (this.#consecutiveRejections > 0) this.#consecutiveRejections += 1;
      free();
    };
    const holdMs = this.#isAuthenticated
      ? Math.min(MAX_REJECTION_DELAY_MS, this.#stallMs / 10)
      : this.#stallMs;
    const timer = setTimeout(free, holdMs);
    signal.addEventListener('abort', onAbort);
    this.#slots.add(free);
    return (outcome) => {
      this.#record(outcome, rejectionsBefore);
      free();
    };
  }

  /** @param {Outcome} outcome @param {number} rejectionsBefore the total when the request was sent */
  #record({ status, wrongPassword }, rejectionsBefore) {
    if (status === 401) {
      this.#consecutiveRejections += 1;
      this.#totalRejections += 1;
      this.#wrongPassword ??= wrongPassword;
      return;
    }
    // Other errors may come from a proxy that never checked the credentials.
    const isAuthenticated = status !== undefined && (status < 400 || status === 404);
    if (!isAuthenticated) return;
    this.#isAuthenticated = true;
    this.raiseLimit();
    // The password may have changed after this request was sent.
    if (rejectionsBefore !== this.#totalRejections) return;
    this.#consecutiveRejections = 0;
    this.#wrongPassword = undefined;
  }

  #drain() {
    const capacity = Math.max(1, this.#limit - this.#consecutiveRejections);
    for (const dequeue of this.#queue) {
      if (this.#slots.size >= capacity) return;
      dequeue();
    }
  }
}
