// Requests that name many documents: `_revs_diff`, `_bulk_docs`, `_bulk_get`. How many go into
// one, and what becomes of one that fails, stands here alone. Knows sizes, not documents.
//
// Whatever the error, a batch that keeps failing is reduced to what PouchDB sends: 100 documents, one
// request at a time. While the server responds, it is split further, down to the entry that fails.
import {
  isFinal,
  isLoginFailure,
  isNetworkError,
  LONGEST_MS,
  mayBeOutage,
  statusOf,
} from '../errors.js';
import { allowManyListeners } from '../platform/environment.js';
import { isThrottled, MIN_BYTES_PER_MS, sleep } from './retry.js';

/** Tries of an entry that fails alone, and of a server that does not answer or asks for a pause. */
const TRIES = 3,
  PATIENCE = 6;
/** After so many times its patience without any answer, a server is silent whatever documents it is asked about. */
const SILENCE = 3;
/** PouchDB's default `batch_size`. */
export const STOCK_BATCH_SIZE = 100;
/** Successful requests after which larger and parallel ones are tried again. */
const SUCCESSES_TO_RECOVER = 20;
/** First wait (ms) before a repeat; doubles. */
const WAIT_MS = 250;
/** So many entries in a row may fail alone, before it is taken for the server's word on all; of those refused with these, all, once something worked. */
const MOST_REFUSED = 10,
  REFUSALS = [400, 403, 413];
/** How many times as long a single entry may take, after one was given up that had no answer. */
const MORE_PATIENCE = 8;

/**
 * @typedef {object} Limits of one request. Sizes may be bytes or anything else that is counted
 * @property {number} entries
 * @property {number} first size of the first ones, while nothing is known of the line
 * @property {number} least
 * @property {number} most
 * @property {number} ms what a request aims at
 * @property {number} atOnce requests
 * @property {number} [stallMs] how long an answer may take
 * @property {() => Promise<boolean>} [answers] whether the server answers at all; absent for a local database
 * @property {() => boolean} [isReplaced] whether a method of the app sends the requests
 * @property {number[]} [entryStatuses] statuses that are about the entry, though they are final otherwise
 *
 * @typedef {{ from: number, to: number, tries: number }} Range entries that go together
 * @typedef {'all' | 'one' | Range[]} Verdict nothing works, this entry is to blame, or what is to be tried next
 */

/** Lives as long as the replication, over all its attempts: what was learnt counts for the next. */
export class Divider {
  #successesToRecover = 0;
  /** Shared by requests that fail together. @type {Promise<boolean> | undefined} */
  #probe;

  /** @param {Limits} limits */
  constructor(limits) {
    this.limits = limits;
    /** What a request aims at, by time; and what passes, by what was refused. */
    this.aim = limits.first;
    this.ceiling = limits.most;
    this.atOnce = limits.atOnce;
    /** How many times as long a single entry may take. */
    this.slower = 1;
    /** Entries that were refused alone since something worked. */
    this.refused = 0;
    this.hasWorked = false;
    /** Nothing leaves before. */
    this.until = 0;
    /** Since when (ms) nothing was answered; Infinity once something worked. */
    this.heard = 0;
  }

  get isDegraded() {
    return this.#successesToRecover > 0;
  }

  /** Limits requests to what PouchDB sends, until enough of them have succeeded. */
  degrade() {
    this.#successesToRecover = SUCCESSES_TO_RECOVER;
    this.atOnce = 1;
  }

  /**
   * @template T, R
   * @param {T[]} list
   * @param {(entry: T) => number} sizeOf
   * @param {(part: T[], ms: number) => Promise<R>} ask gives up after `ms` without an answer
   * @param {{ signal: AbortSignal, stats: import('../stats.js').Stats }} context `signal` ends backoffs and prevents further requests
   * @returns {Promise<{ answers: { part: T[], answer: R }[], refused: { entry: T, error: any }[], failure?: any }>}
   *   `refused` are those to blame for a failure; with `failure`, the rest was not answered
   */
  async all(list, sizeOf, ask, { signal, stats }) {
    allowManyListeners(signal);
    const sizes = list.map(sizeOf);
    this.heard = performance.now();
    /** @type {Range[]} */
    const waiting = list.length > 0 ? [{ from: 0, to: list.length, tries: 0 }] : [];
    /** @type {{ from: number, part: T[], answer: R }[]} */
    const answers = [];
    /** @type {{ entry: T, error: any }[]} */
    const refused = [];
    /** @type {any} */
    let failure;
    const serve = async (/** @type {number} */ lane) => {
      while (!failure && lane < this.atOnce && waiting.length > 0) {
        const range = this.next(waiting, sizes);
        const { from, to } = range;
        const size = sizes.slice(from, to).reduce((sum, each) => sum + each, 0);
        const wait = this.until - performance.now();
        if (wait > 0) await sleep(wait, signal);
        if (signal.aborted) failure ??= new Error('cancelled');
        if (failure) return;
        const part = list.slice(from, to);
        const began = performance.now();
        try {
          answers.push({
            from,
            part,
            answer: await ask(part, this.patience(part.length, size, range.tries)),
          });
          this.worked(size, performance.now() - began);
        } catch (/** @type {any} */ thrown) {
          const error = thrown || new Error('The request failed without a reason');
          const verdict = signal.aborted || failure ? 'all' : await this.judge(error, range, size);
          if (Array.isArray(verdict)) stats.retries += 1;
          if (verdict === 'all') failure ??= error;
          else if (verdict === 'one') refused.push({ entry: list[from], error });
          else waiting.unshift(...verdict);
        }
      }
    };
    while (!failure && waiting.length > 0)
      await Promise.all(Array.from({ length: this.atOnce }, (_, lane) => serve(lane)));
    answers.sort((a, b) => a.from - b.from);
    return { answers, refused, failure };
  }

  /** As many of the first entries that wait as fit into a request. @param {Range[]} waiting @param {number[]} sizes @returns {Range} */
  next(waiting, sizes) {
    const [range] = waiting;
    const most = Math.min(this.aim, this.ceiling);
    const maxEntries = Math.min(this.limits.entries, this.isDegraded ? STOCK_BATCH_SIZE : Infinity);
    let to = range.from + 1;
    for (let size = sizes[range.from]; to < range.to && to - range.from < maxEntries; to++) {
      size += sizes[to];
      if (size > most) break;
    }
    if (to === range.to) waiting.shift();
    else waiting[0] = { ...range, from: to };
    return { ...range, to };
  }

  /** ms for an answer. Several are rather sent again in parts. @param {number} count @param {number} size @param {number} tries */
  patience(count, size, tries) {
    const { stallMs = Infinity } = this.limits;
    return count > 1 ? stallMs : (stallMs + size / MIN_BYTES_PER_MS) * this.slower * 2 ** tries;
  }

  /** @param {number} size @param {number} took */
  worked(size, took) {
    const { ms, least, most, atOnce, stallMs = Infinity } = this.limits;
    // A quick one says little of the line: it may have been small.
    const aim = took > ms / 2 ? (size * ms) / took : Math.max(this.aim, size * 2);
    this.aim = Math.max(least, Math.min(most, aim));
    this.ceiling = Math.min(most, this.ceiling * 1.06);
    if (this.isDegraded) this.#successesToRecover -= 1;
    else this.atOnce = Math.min(atOnce, this.atOnce + 1);
    this.hasWorked = true;
    this.refused = 0;
    this.heard = Infinity;
    if (took < stallMs) this.slower = 1;
  }

  /** @param {any} error @param {Range} range @param {number} size @returns {Promise<Verdict>} */
  async judge(error, range, size) {
    const { answers, isReplaced, entryStatuses, stallMs = Infinity } = this.limits;
    const status = statusOf(error);
    const count = range.to - range.from;
    const isRequest = answers && !isReplaced?.();
    if (isLoginFailure(error) || (!isRequest && !status && !error.code)) return 'all';
    if (entryStatuses?.includes(status)) return this.#refuse(true);
    if (isFinal(error)) return isRequest && count > STOCK_BATCH_SIZE ? this.#split(range) : 'all';
    if (isThrottled(error)) {
      const retry = this.#backOff(range, error.retryAfter);
      // Gateways also send 408 and 503 for requests that take too long.
      const mayBeTooLarge =
        count > 1 && range.tries + 1 >= TRIES && status !== 429 && !error.retryAfter;
      if (retry === 'all' || !mayBeTooLarge) return retry;
      const [first, ...others] = this.#split(range);
      return [{ ...first, tries: range.tries + 1 }, ...others];
    }

    const isStalled = error.code === 'fast_sync_stalled';
    if (!isStalled) this.heard = performance.now();
    else if (count > 1 && performance.now() - this.heard >= SILENCE * stallMs) return 'all';
    // Most likely, a kept connection was closed.
    if (isNetworkError(error) && range.tries === 0) return this.#backOff(range, 0);
    // A browser reports a 413 without CORS headers like an outage. Only another request tells them apart.
    if (isRequest && mayBeOutage(error) && !(await this.#isResponding())) {
      this.degrade();
      // The app's `fetch` may throw on purpose, and PouchDB reports that at once. So it gets fewer tries.
      const isOwnError = String(error.code).startsWith('fast_sync_');
      const isWorthWaiting = isOwnError ? !isStalled : isNetworkError(error) && range.tries < TRIES;
      return isWorthWaiting ? this.#backOff(range) : 'all';
    }
    const isRefused = REFUSALS.includes(status);
    if (count > 1) {
      // One of them may be to blame. But where size or time was, the next ones are smaller, too.
      if (!isRefused || status === 413)
        this.ceiling = Math.max(this.limits.least, Math.min(this.ceiling, size) / 2);
      return this.#split(range);
    }
    if (!isRefused && range.tries + 1 < TRIES && !(isStalled && this.slower > 1))
      return [{ ...range, tries: range.tries + 1 }];
    if (isStalled) this.slower = MORE_PATIENCE;
    return this.#refuse(isRefused);
  }

  #isResponding() {
    this.#probe ??= this.limits.answers?.().finally(() => {
      this.#probe = undefined;
    });
    return this.#probe;
  }

  /** @param {Range} range @param {number} [delayMs] @returns {Verdict} */
  #backOff(range, delayMs = WAIT_MS * 2 ** range.tries) {
    this.atOnce = 1;
    if (range.tries >= PATIENCE || delayMs > LONGEST_MS) return 'all';
    this.until = Math.max(this.until, performance.now() + delayMs);
    return [{ ...range, tries: range.tries + 1 }];
  }

  /** @param {Range} range @returns {Range[]} */
  #split({ from, to }) {
    this.degrade();
    const quarter = Math.ceil((to - from) / 4);
    const parts = [];
    for (let start = from; start < to; start += quarter)
      parts.push({ from: start, to: Math.min(to, start + quarter), tries: 0 });
    return parts;
  }

  /** Gives up one entry. @param {boolean} isRefused the server rejected it explicitly @returns {Verdict} */
  #refuse(isRefused) {
    this.refused += 1;
    const most = isRefused && this.hasWorked ? Infinity : MOST_REFUSED;
    if (this.refused <= most) return 'one';
    // The next attempt gets past one more of them.
    this.refused = 0;
    return 'all';
  }
}
