// The feed of a server: pages of rows, as fast as they come, and once it has caught up, the
// wait for changes.
//
// Such a wait may fall silent without being closed: a phone changes networks, a proxy forgets
// the connection. So the server is asked for heartbeats, and where they stay away, or a wait
// ends in any other way without an answer, the feed looks: it sends a request that is answered
// at once. Only when that fails has the feed failed.
import { path, request } from '../protocol/changes.js';
import { unlessSilent } from '../http/idle-timeout.js';
import { answerOf } from '../database/http-database.js';
import {
  badShape,
  isFailure,
  isFinal,
  LONGEST_MS,
  mayBeOutage,
  originOf,
  toError,
} from '../errors.js';
import { pause } from '../util/async.js';
import { readPage } from '../http/body.js';
import { isThrottled, MAX_THROTTLED_TRIES, retryDelay } from '../http/retry.js';
import { claim, leave, untilNextLook } from './longpoll-slots.js';

/** Rows of the first page, which everything waits for; and of the others, each of which costs a round trip. */
const FIRST_ROWS = 1_000,
  ROWS = 4_000;
/** Rows of stock's pages, unless `batch_size` is smaller. */
const STOCK_ROWS = 100;
/** Growth of the page size after a success: at first, and after a fallback to stock's size. */
const GROWTH = 4,
  CAUTIOUS_GROWTH = 1.25;
/** Tries of a page before the fallback to stock's request. A server that throttles gets more, since small pages mean more requests. */
const TRIES_BEFORE_FALLBACK = 2,
  THROTTLED_TRIES_BEFORE_FALLBACK = 5;
const MAX_TIMEOUT_FACTOR = 16;
/**
 * The server computes a sequence for one in so many rows: that is most of what a page costs in a
 * cluster. Where a page breaks off, the next one begins after the last of them.
 */
const INTERVAL = 250;
/** Tries of a page, and the wait (ms) before the second repeat. The first is at once. */
const TRIES = 4;
const WAIT_MS = 300;
/** So many times longer than others a filter may be silent. */
const FILTER_PATIENCE = 15;

const DOING = 'Reading the changes';

/** ms; as PouchDB. */
const HEARTBEAT = 10_000;
/** How many heartbeats may be missing before it counts as silence, and the least time (ms) for that. */
const MISSING = 2.5,
  SHORTEST = 10_000;
/** CouchDB ends a request without heartbeats after a minute. */
const TIMEOUT = 60_000;
/** A server that ends every wait at once is asked no more often than this (ms). */
const LEAST_MS = 1_000;

/**
 * Servers that are reached through something that keeps an answer back until it is whole,
 * heartbeats and all. There the server has to end a wait before it looks like silence.
 * @type {Set<string>}
 */
const buffered = new Set();

/**
 * By how much the timeout of a page is extended, for each remote of a call. It outlives an attempt. A
 * `fetch` or proxy that buffers responses shows no progress until a page is complete.
 * @type {WeakMap<object, number>}
 */
const timeoutFactors = new WeakMap();

/** @typedef {{ wasOutage: boolean }} Interruption `wasOutage`: a request got no response, or a server error */
/** @typedef {(interruption: Interruption) => void} OnReconnect */

export class ServerFeed {
  /** Pages are requested with stock's parameters. */
  #hasFallenBack = false;
  #stockQuery;
  #stockRows;
  #onReconnect;
  /** Set if a request has failed or was aborted since `onReconnect` was last called. @type {Interruption | undefined} */
  #interruption;
  /**
   * How far the server has found no matching change, beyond `since`. No checkpoint covers it, so it is
   * dropped after an interruption: a restored server would use those sequences again.
   * @type {any}
   */
  #scannedSeq;

  /**
   * @param {import('../pipeline/pipeline.js').Place} place
   * @param {any} options of `changes`
   * @param {any} since
   * @param {OnReconnect} [onReconnect] called when a live feed resumes waiting for changes after an interruption
   */
  constructor({ source, options: { batch_size: batch }, stats }, options, since, onReconnect) {
    this.#onReconnect = onReconnect;
    this.remote = /** @type {import('../database/http-database.js').Remote} */ (source);
    this.origin = originOf(this.remote.base);
    this.stats = stats;
    this.since = since;
    /** The caller's batches are as large as with PouchDB, and each ends with a row that has a sequence. */
    this.batch = batch;
    const { heartbeat = HEARTBEAT, timeout } = options;
    this.silence = heartbeat
      ? Math.max(SHORTEST, heartbeat * MISSING)
      : (timeout || TIMEOUT) + HEARTBEAT;
    this.question = request({ ...options, heartbeat });
    this.#stockQuery = request(options);
    this.#stockRows = Math.min(batch ?? STOCK_ROWS, STOCK_ROWS);
    /** What is asked where heartbeats do not come through. */
    this.short = request({ ...options, heartbeat: undefined, timeout: this.silence * 0.8 });
    /** Rows that came and were not taken. @type {any[]} */
    this.rows = [];
    /** Rows behind them, where the server tells. @type {number | null} */
    this.pending = null;
    /** Rows so far: batches are counted from the first. */
    this.total = 0;
    /** Rows of the next page. */
    this.size = Math.max(FIRST_ROWS, batch ?? 0);
    /** Only CouchDB knows `seq_interval`, and a page that is filtered needs every sequence. */
    this.hasIntervals = false;
    if (!this.question.filtered)
      this.remote.isCouch().then((isCouch) => {
        this.hasIntervals = isCouch;
      });
    /** Where the feed ends, until that was told. @type {{ last_seq: any } | null} */
    this.end = null;
    this.hasEnded = false;
    this.isStopped = false;
    /** @type {any} */
    this.failure = undefined;
    /** What is being read. @type {Promise<void> | null} */
    this.reading = null;
    this.wake = () => {};
    /** Ends a wait for changes: the feed looks. */
    this.hurry = () => {};
  }

  /**
   * The next rows. At the feed's end there are none, once; from then on it waits for changes.
   * @returns {Promise<import('../pipeline/pipeline.js').Page>}
   */
  async next() {
    for (;;) {
      const page = this.cut();
      if (page) return page;
      if (this.failure) throw this.failure;
      this.reading ??= (this.hasEnded ? this.wait() : this.page())
        .catch((error) => {
          this.failure = error;
        })
        .then(() => {
          this.reading = null;
          this.wake();
        });
      await new Promise((resolve) => {
        this.wake = () => resolve(undefined);
      });
    }
  }

  /** @returns {import('../pipeline/pipeline.js').Page | null} rows that can be taken now */
  cut() {
    const { rows, batch, end, hasEnded } = this;
    if (rows.length >= (hasEnded || !batch ? 1 : batch)) {
      const taken = rows.splice(0, batch || FIRST_ROWS);
      return {
        rows: taken,
        last_seq: taken[taken.length - 1].seq,
        pending: this.pending === null ? null : this.pending + rows.length,
      };
    }
    if (!end) return null;
    this.end = null;
    return { rows: [], ...end, pending: 0, end: true };
  }

  /** Reads a page. What came before it broke off counts, and the next try goes on behind it. */
  async page() {
    for (let tries = 1; ; tries++) {
      const before = this.total;
      const { limit, interval } = this.limits();
      try {
        const began = performance.now();
        const query = this.#hasFallenBack ? this.#stockQuery : this.question;
        const { results, last_seq, pending } = await this.ask(query, { limit, interval });
        this.stats.feedMs += performance.now() - began;
        const isExact = !this.question.filtered && last_seq !== null;
        this.add(results, isExact ? last_seq : undefined);
        this.pending = pending ?? null;
        this.#growAfter(this.total - before);
        this.hasEnded = this.total === before || (isExact && pending === 0);
        if (this.total === before) this.since = last_seq;
        if (this.hasEnded) this.end = { last_seq: this.since };
        return;
      } catch (/** @type {any} */ thrown) {
        const error = isFailure(thrown) ? toError(thrown, DOING, this.remote.base) : thrown;
        if (this.total > before) tries = 1;
        await this.#prepareRetry(error, tries);
      }
    }
  }

  /**
   * Makes the next request for a page smaller, and waits until it may be sent.
   * @param {any} error @param {number} tries so far
   * @throws `error`, if the page is not to be retried
   */
  async #prepareRetry(error, tries) {
    const wasStockRequest = this.#hasFallenBack && this.size <= this.#stockRows;
    // A gateway may reject a large `limit` or an unknown parameter with any other status.
    if (this.isStopped || error.status === 401 || (isFinal(error) && wasStockRequest)) throw error;
    if (isThrottled(error)) {
      if (tries >= THROTTLED_TRIES_BEFORE_FALLBACK) this.#fallBack();
      await this.#waitOutThrottling(error, tries);
      return;
    }
    const isStalled = error.code === 'fast_sync_stalled';
    if (isStalled && wasStockRequest) {
      if (!(await this.remote.patience.answers())) throw error;
      timeoutFactors.set(this.remote, Math.min(MAX_TIMEOUT_FACTOR, this.#timeoutFactor * 2));
    }
    const delayMs = error.retryAfter ?? (tries - 1) * WAIT_MS;
    if ((tries >= TRIES && wasStockRequest) || delayMs > LONGEST_MS) throw error;
    if (wasStockRequest) this.size = Math.ceil(this.size / 2);
    else if (isStalled || isFinal(error) || tries >= TRIES_BEFORE_FALLBACK) this.#fallBack();
    else this.size = Math.max(this.#stockRows, Math.ceil(this.size / GROWTH));
    await this.pause(delayMs);
  }

  /** @param {any} error @param {number} tries so far @throws `error`, if that would take too long */
  async #waitOutThrottling(error, tries) {
    const delayMs = retryDelay(error, tries);
    if (tries >= MAX_THROTTLED_TRIES || delayMs > LONGEST_MS) throw error;
    await this.pause(delayMs);
  }

  #fallBack() {
    this.#hasFallenBack = true;
    this.size = Math.min(this.size, this.#stockRows);
  }

  /** @param {number} rows of a page that arrived */
  #growAfter(rows) {
    if (this.#hasFallenBack && rows < this.size) return;
    const grown = Math.ceil(this.size * (this.#hasFallenBack ? CAUTIOUS_GROWTH : GROWTH));
    this.size = Math.max(this.size, Math.min(ROWS, grown));
  }

  get #timeoutFactor() {
    return timeoutFactors.get(this.remote) ?? 1;
  }

  /**
   * CouchDB computes a sequence where the rows that are left of `limit` are a multiple of
   * `seq_interval` (fabric_view_changes). The last row of every batch has to get one.
   */
  limits() {
    const { size, total, batch: interval = INTERVAL } = this;
    if (!this.hasIntervals || this.#hasFallenBack || interval < 2 || interval > size)
      return { limit: size, interval: 0 };
    return { limit: size - (size % interval) + interval - 1 - (total % interval), interval };
  }

  /**
   * A row whose sequence was left out gets the last one before it: a checkpoint then never leads.
   * @param {any[]} rows @param {any} [last] of the page, where that is the last row's
   */
  add(rows, last) {
    if (!Array.isArray(rows)) throw badShape('a feed page without `results`');
    if (!rows.every((row) => typeof row?.id === 'string' && Array.isArray(row.changes)))
      throw badShape('a feed row without `changes`');
    const { since } = this;
    for (const [at, row] of rows.entries()) {
      this.since = row.seq ?? (at === rows.length - 1 ? last : undefined) ?? this.since;
      row.seq = this.since;
    }
    // It would be read again for ever.
    if (rows.length > 0 && last !== undefined && this.since === since)
      throw badShape('a feed page without sequences');
    for (const row of rows) this.rows.push(row);
    if (rows.length > 0) this.#scannedSeq = undefined;
    this.total += rows.length;
    this.wake();
  }

  /** Until there are changes. */
  async wait() {
    for (const { total } = this; this.total === total;) {
      if (this.isStopped) throw new Error('cancelled');
      if (this.#interruption) this.#onReconnect?.(this.#interruption);
      this.#interruption = undefined;
      const began = performance.now();
      const answer = (await this.poll()) ?? (await this.look());
      if (!answer) continue;
      const { results, last_seq, pending } = answer;
      this.add(results);
      this.#growAfter(this.total - total);
      this.pending = pending ?? null;
      if (this.total === total) this.#scannedSeq = last_seq;
      if (results.length === 0 && performance.now() - began < LEAST_MS) await this.pause(LEAST_MS);
    }
  }

  /** Has the server answer when there are changes. Nothing where it did not. */
  async poll() {
    const { origin } = this;
    const release = await claim(this, origin);
    try {
      if (release) {
        const answer = await this.ask(buffered.has(origin) ? this.short : this.question, {
          limit: this.size,
          feed: 'longpoll',
        });
        // Something on the way may have answered instead.
        return Array.isArray(answer?.results) ? answer : undefined;
      }
      await this.pause(untilNextLook());
    } catch (/** @type {any} */ error) {
      if (error.code === 'fast_sync_stalled') buffered.add(origin);
      // It would refuse a look, too.
      if (error.status === 401) throw error;
      if (isThrottled(error)) await this.#waitOutThrottling(error, 1);
      this.#fallBack();
    } finally {
      release?.();
    }
    return undefined;
  }

  /** What there is now. */
  async look() {
    for (let tries = 1; ; tries++) {
      try {
        return await this.ask(this.question, { limit: this.size });
      } catch (/** @type {any} */ error) {
        if (isThrottled(error)) await this.#waitOutThrottling(error, tries);
        else if (this.size > this.#stockRows && error.status !== 401) this.#fallBack();
        else throw error;
      }
    }
  }

  /**
   * @param {{ query: string, body: string | null }} question
   * @param {{ limit: number, interval?: number, feed?: string }} how
   * @returns {Promise<any>} a page without the rows that were taken as they came; nothing where it was ended to look anew
   */
  async ask({ query, body }, { limit, interval = 0, feed }) {
    if (this.isStopped) throw new Error('cancelled');
    const {
      remote: { twin, base: url, transport },
      question: { filtered },
    } = this;
    const controller = new AbortController();
    let isHurried = false;
    this.hurry = () => {
      isHurried = Boolean(feed);
      if (feed || this.isStopped) controller.abort();
    };
    const ms = feed
      ? this.silence
      : transport.stallMs * (filtered ? FILTER_PATIENCE : 1) * this.#timeoutFactor;
    try {
      return await unlessSilent({ doing: DOING, url, ms, controller }, async (move) => {
        const raw = {
          accept: 'application/json',
          ...(body !== null && { 'content-type': 'application/json' }),
        };
        const init = {
          signal: controller.signal,
          resetTimeout: move,
          raw,
          ...(body !== null && { method: 'POST', body }),
        };
        const startedAt = performance.now();
        const response = await twin.fetch(
          path(query, this.#scannedSeq ?? this.since, limit, interval) +
            (feed ? `&feed=${feed}` : ''),
          init,
        );
        /** When the first bytes came. */
        let first = Infinity;
        const moved = () => {
          first = Math.min(first, performance.now());
          move();
        };
        const text = await readPage(response, moved, (rows, length) => {
          // A `fetch` that ignores the signal keeps delivering rows that were requested again since.
          if (controller.signal.aborted) return;
          this.add(rows);
          this.stats.bytes += length;
        });
        this.stats.count('feed', text.length);
        if (performance.now() - startedAt < transport.stallMs / 2)
          timeoutFactors.delete(this.remote);
        // Bytes are seen as they come.
        if (feed && performance.now() - first > LEAST_MS) buffered.delete(this.origin);
        return answerOf(response, text, DOING, url);
      });
    } catch (/** @type {any} */ error) {
      this.#scannedSeq = undefined;
      this.#interruption ??= { wasOutage: false };
      this.#interruption.wasOutage ||= !isHurried && mayBeOutage(error);
      if (isHurried && !this.isStopped) return undefined;
      throw error;
    }
  }

  /** @param {number} ms */
  async pause(ms) {
    if (ms > 0 && !this.isStopped)
      await pause(ms, (end) => {
        this.hurry = end;
      });
  }

  stop() {
    this.isStopped = true;
    this.hurry();
    leave(this);
  }
}
