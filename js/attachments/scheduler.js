// How many attachments of a source are asked for one by one at a time, and when
// such a request is repeated. Documents and streams have their pace in the engine
// (src/pace.rs); these requests are the host's own.
import { isDenial, isNetworkError, LONGEST_MS, statusOf } from '../errors.js';
import { allowManyListeners } from '../platform/environment.js';
import { isThrottled, parseRetryAfter, sleep } from '../http/retry.js';

/** Requests for one attachment before its document is given up. */
const TRIES = 6;
/** The same after a timeout, a server error or a malformed response. */
const TRIES_AFTER_ERROR = 3;
/** First wait (ms) where the server names none; doubles, up to the longest. */
const WAIT_MS = 500;
/** How often (ms) whoever waits is told that something still moves. */
const TELL_MS = 400;
/** Small attachments that may share one lane. Their download time is mostly latency. */
const SHARES_PER_LANE = 8;
/** An attachment takes one share for so many bytes, and at most a whole lane. */
const SHARE_BYTES = 32 << 10;
/** After a failure, lanes are shared again once this many requests in a row have succeeded. */
const SUCCESSES_BEFORE_SHARING = 50;

export class Lanes {
  #abort = new AbortController();
  #stats;
  #allowsSharing;
  #successesSinceFailure = Infinity;
  #usedShares = 0;
  /** @type {{ bytes: number, start: (shares: number) => void }[]} */
  #queue = [];

  /**
   * @param {number} most lanes
   * @param {import('../stats.js').Stats} stats
   * @param {boolean} allowsSharing small attachments may share lanes
   */
  constructor(most, stats, allowsSharing) {
    this.#allowsSharing = allowsSharing;
    allowManyListeners(this.#abort.signal);
    this.#stats = stats;
    this.most = most;
    this.room = most;
    /** Nothing leaves before. */
    this.until = 0;
    /** When something moved last. */
    this.moved = 0;
  }

  get isStopped() {
    return this.#abort.signal.aborted;
  }

  /** Ends all backoffs. Queued requests are rejected instead of sent. */
  stop() {
    this.#abort.abort();
  }

  /** A byte came, or the wait for one is the server's wish. */
  move() {
    this.moved = performance.now();
  }

  /**
   * @template T
   * @param {(hasTimedOut: boolean) => Promise<T>} request is told whether an earlier try timed out
   * @param {AbortSignal} [signal]
   * @param {number} [bytes] the expected size of the response
   */
  async run(request, signal, bytes = Infinity) {
    let hasTimedOut = false;
    let acquiring = this.#acquire(bytes, signal);
    for (let tries = 1; ; tries++) {
      const shares = await acquiring;
      try {
        const answer = await request(hasTimedOut);
        this.#successesSinceFailure += 1;
        this.move();
        this.room = Math.min(this.most, this.room + 1 / this.room);
        return answer;
      } catch (/** @type {any} */ error) {
        this.#successesSinceFailure = 0;
        if (this.isStopped || signal?.aborted || tries >= maxTriesFor(error)) throw error;
        hasTimedOut ||= error.code === 'fast_sync_stalled';
        this.#stats.retries += 1;
        this.hold(error, tries);
        // Retries go first. Otherwise, during an outage, none would give up until all others had been tried as often.
        acquiring = this.#acquire(bytes, signal, { isRetry: true });
      } finally {
        this.#release(shares);
      }
    }
  }

  /** @param {number} shares */
  #release(shares) {
    this.#usedShares -= shares;
    this.#drain();
  }

  #drain() {
    const isSharing =
      this.#allowsSharing && this.#successesSinceFailure >= SUCCESSES_BEFORE_SHARING;
    while (this.#queue.length > 0) {
      const [{ bytes, start }] = this.#queue;
      const shares = isSharing
        ? Math.min(Math.ceil(bytes / SHARE_BYTES) || 1, SHARES_PER_LANE)
        : SHARES_PER_LANE;
      if (this.#usedShares + shares > Math.floor(this.room) * SHARES_PER_LANE) return;
      this.#queue.shift();
      this.#usedShares += shares;
      start(shares);
    }
  }

  /** @param {number} bytes @param {AbortSignal} [signal] @returns {Promise<number>} the shares to release */
  async #acquire(bytes, signal, { isRetry = false } = {}) {
    const shares = await new Promise((start) => {
      if (isRetry) this.#queue.unshift({ bytes, start });
      else this.#queue.push({ bytes, start });
      this.#drain();
    });
    while (performance.now() < this.until && !this.isStopped && !signal?.aborted) {
      this.move();
      await sleep(Math.min(TELL_MS, this.until - performance.now()), this.#abort.signal);
    }
    if (this.isStopped || signal?.aborted) {
      this.#release(shares);
      throw new Error('cancelled');
    }
    return shares;
  }

  /**
   * The server asks for less, or the network does.
   * @param {any} error
   * @param {number} tries
   */
  hold(error, tries) {
    const named = error.retryAfter ?? parseRetryAfter(error.headers);
    const wait = named ?? WAIT_MS * 2 ** (tries - 1) * (0.5 + Math.random());
    this.room = Math.max(1, this.room / 2);
    this.until = Math.max(this.until, performance.now() + Math.min(wait, LONGEST_MS));
  }

  /**
   * Calls `tick` as long as `work` goes on and something moves.
   * @template T
   * @param {Promise<T>} work
   * @param {() => void} tick
   */
  async watch(work, tick) {
    let seen = 0;
    const timer = setInterval(() => {
      if (this.isStopped) clearInterval(timer);
      else if (this.moved > seen) tick();
      seen = this.moved;
    }, TELL_MS);
    try {
      return await work;
    } finally {
      clearInterval(timer);
    }
  }
}

/**
 * An app's `fetch` rules out multipart, so every attachment needs a request. PouchDB sends those of a
 * whole batch at once, and a few at a time would be several times slower.
 * @param {import('../database/database.js').Database} source @param {import('../options.js').Options} chosen
 */
export function shouldShareLanes(source, { concurrency }) {
  return concurrency === undefined && source.isRemote && !source.transport.allowsMultipart;
}

/** Another try may succeed. @param {any} error */
export function isTransient(error) {
  if (isDenial(error)) return false;
  const status = statusOf(error);
  return status === 0
    ? !/^(AbortError|URIError)$/.test(error.name)
    : status >= 500 || isThrottled(error);
}

/** @param {any} error */
function maxTriesFor(error) {
  if (!isTransient(error)) return 1;
  return !error.status || isNetworkError(error) || isThrottled(error) ? TRIES : TRIES_AFTER_ERROR;
}
