// Chooses the timeouts of the requests for a changes feed. A `fetch` or proxy that buffers responses
// shows no progress until they are complete, so what is learned about those outlives the attempt.
import type { ChangesOptions } from '../../../protocol/changes.js';
import type { Server } from '../server/server.js';

/**
 * Limit on the extension of a page's timeout: about five minutes with the default `stallTimeout`.
 */
const MAX_TIMEOUT_FACTOR = 16;

/** Multiplies the timeout of a filtered feed, which sends nothing while no document matches. */
const FILTERED_FEED_TIMEOUT_FACTOR = 15;

/** The default heartbeat interval of PouchDB's live feeds. */
export const DEFAULT_HEARTBEAT_MS = 10_000;

/** A long poll times out after this many heartbeat intervals, so one heartbeat may be lost. */
const HEARTBEATS_PER_TIMEOUT = 2.5;

/** The shortest timeout of a long poll, in case the app has chosen very frequent heartbeats. */
const MIN_LONG_POLL_TIMEOUT_MS = 10_000;

/** CouchDB ends a long poll without heartbeats after this time, unless `timeout` is set. */
const COUCHDB_LONG_POLL_MS = 60_000;

/** Without heartbeats, the server is asked to respond after this share of the client's timeout. */
const SERVER_TIMEOUT_SHARE = 0.8;

/**
 * If a response takes longer than this from its first to its last byte, it is not being buffered.
 */
const MIN_STREAMING_MS = 1_000;

/** Origins behind a proxy that buffers responses, including their heartbeats. */
const bufferingOrigins = new Set<string>();

/** The factor by which the timeout of a page is extended for each source. */
const timeoutFactors = new WeakMap<Server, number>();

/** The times are values of `performance.now()`. */
interface ResponseTiming {
  isLongPoll: boolean | undefined;
  sentAt: number;
  firstByteAt: number | undefined;
}

export class FeedTimeouts {
  readonly #source: Server;
  readonly #changesOptions: ChangesOptions;
  readonly #isFiltered: boolean;

  constructor(source: Server, changesOptions: ChangesOptions, isFiltered: boolean) {
    this.#source = source;
    this.#changesOptions = changesOptions;
    this.#isFiltered = isFiltered;
  }

  get pageMs(): number {
    const filterFactor = this.#isFiltered ? FILTERED_FEED_TIMEOUT_FACTOR : 1;
    return this.#source.liveness.stallTimeoutMs * filterFactor * this.#factor;
  }

  get longPollMs(): number {
    const { heartbeat = DEFAULT_HEARTBEAT_MS, timeout } = this.#changesOptions;
    if (heartbeat) return Math.max(MIN_LONG_POLL_TIMEOUT_MS, heartbeat * HEARTBEATS_PER_TIMEOUT);
    return (timeout || COUCHDB_LONG_POLL_MS) + MIN_LONG_POLL_TIMEOUT_MS;
  }

  /** The time after which the server has to end a long poll, if heartbeats do not arrive. */
  get serverTimeoutMs(): number | undefined {
    return bufferingOrigins.has(this.#source.liveness.origin)
      ? this.longPollMs * SERVER_TIMEOUT_SHARE
      : undefined;
  }

  /** Doubles the timeout of pages, until a response is fast again. */
  extendForPages(): void {
    timeoutFactors.set(this.#source, Math.min(MAX_TIMEOUT_FACTOR, this.#factor * 2));
  }

  recordLongPollTimeout(): void {
    bufferingOrigins.add(this.#source.liveness.origin);
  }

  /** Call this when the last byte of a response has arrived. */
  recordResponse({ isLongPoll, sentAt, firstByteAt }: ResponseTiming): void {
    const endedAt = performance.now();
    if (endedAt - sentAt < this.#source.liveness.stallTimeoutMs / 2)
      timeoutFactors.delete(this.#source);
    const wasStreamed = firstByteAt !== undefined && endedAt - firstByteAt > MIN_STREAMING_MS;
    if (isLongPoll && wasStreamed) bufferingOrigins.delete(this.#source.liveness.origin);
  }

  get #factor(): number {
    return timeoutFactors.get(this.#source) ?? 1;
  }
}
