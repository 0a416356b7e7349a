// Sends the requests for a changes feed, and passes on their rows while the response arrives. The
// planner repeats a page or a poll that fails.
//
// A `fetch` or proxy that buffers responses shows no progress until they are complete, so what is
// learned about their timeouts outlives the attempt.
import { badShapeError, hasStatus, type RequestContext } from '../../../core/errors.ts';
import { CutoffError, parseJsonResponse, streamText } from '../../../http/body.ts';
import { Deadline } from '../../../http/deadline.ts';
import {
  hasErrorClass,
  isPermanent,
  isThrottled,
  isTimeout,
  mayBeOutage,
} from '../../../http/error-classes.ts';
import type { EarlyResults } from '../../../http/results-parser.ts';
import { retryAfterOf } from '../../../http/retry-after.ts';
import { ResponseTooLargeError } from '../../../http/size-limits.ts';
import { ACCEPT_JSON, JSON_HEADERS } from '../../../http/types.ts';
import {
  buildChangesPath,
  buildChangesRequest,
  type ChangesRequest,
  type ChangesResponse,
  isRawFeedRow,
  type PageParams,
  parseChangesResponse,
} from '../../../protocol/changes.ts';
import { isSeq } from '../../../protocol/sequences.ts';
import type { RawFeedRow } from '../../../protocol/types.ts';
import {
  createChildController,
  type Notifier,
  onAbort,
  throwIfAborted,
} from '../../../util/async.ts';
import { getProperty } from '../../../util/guards.ts';
import type { Interruption } from '../../common/changes-reader.ts';
import type { Server } from '../server/server.ts';
import { type ChangeBuffer, type CouchReaderOptions, feedContextOf } from './change-buffer.ts';
import type { FailedTry, FeedRequestKind, PageSizer } from './page-sizer.ts';

/**
 * Limit on the extension of a page's timeout: about five minutes with the default `stallTimeout`.
 */
const MAX_TIMEOUT_FACTOR = 16;

/** Multiplies the timeout of a filtered feed, which sends nothing while no document matches. */
const FILTERED_FEED_TIMEOUT_FACTOR = 15;

/** The default heartbeat interval of PouchDB's live feeds. */
const DEFAULT_HEARTBEAT_MS = 10_000;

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

/** The parameters of one request, and how its response is read. */
export interface FeedRequest extends PageParams {
  /** Add no parameter to the app's options, as PouchDB does while it catches up. */
  hasBuiltinQuery?: boolean;
  /** The size at which the response is cut off. By default, that depends on its documents. */
  maxBytes?: number;
  /** Receives rows before the response is complete. The last one has a sequence. */
  onRows: (rows: RawFeedRow[]) => void;
  /** Aborts only this request. That is an interruption, but no sign of an outage. */
  signal?: AbortSignal;
}

/** What the classes that read one feed have in common. */
export interface FeedParts extends CouchReaderOptions {
  /** The server applies a filter. */
  isFiltered: boolean;
  buffer: ChangeBuffer;
  sizer: PageSizer;
  /** Is notified to end a delay between two requests. */
  pollRequested: Notifier;
}

export class FeedClient {
  readonly #options: FeedParts;
  readonly #context: RequestContext;
  #interruption: Interruption | undefined;
  /** Counts as the first try of the next request, which therefore waits. */
  #throttling: { error: unknown } | undefined;

  constructor(options: FeedParts) {
    this.#options = options;
    this.#context = feedContextOf(options.source);
  }

  /**
   * Runs `request` until it succeeds, or another request has to follow instead.
   *
   * @returns `undefined` if a truncated response has added rows, or if requests have fallen back.
   * @throws The error of the last try.
   */
  async withRepeats<T>(kind: FeedRequestKind, request: () => Promise<T>): Promise<T | undefined> {
    const { source, buffer, login, failures, signal } = this.#options;
    if (login && !login.isAccepted) return request();
    // A fallback ends the repeats with its error, because a result would count as a success.
    const repeats = createChildController(signal);
    let tries = 0;
    const tryRequest = async () => {
      const throttling = this.#throttling;
      this.#throttling = undefined;
      const rowCount = buffer.totalCount;
      try {
        if (throttling) throw throttling.error;
        return await request();
      } catch (error) {
        if (signal.aborted || endsFeed(error)) throw error;
        tries += 1;
        const isRefused = isPermanent(error) || hasErrorClass(error, 'rejected', 'tooLarge');
        const isLast = isRefused || Boolean(failures?.isLasting('feed'));
        const hasFallenBack = await this.#adapt(kind, { error, tries, isLast });
        const isNewRequest = hasFallenBack || buffer.totalCount > rowCount;
        if (!isNewRequest || retryAfterOf(error) !== undefined) throw error;
        failures?.record('feed', error);
        if (buffer.totalCount > rowCount) return undefined;
        repeats.abort();
        throw error;
      }
    };
    try {
      const options = { kind: 'feed', failures, signal: repeats.signal } as const;
      return await source.withRepeats(tryRequest, options);
    } catch (error) {
      if (repeats.signal.aborted && !signal.aborted) return undefined;
      throw error;
    } finally {
      repeats.abort();
    }
  }

  /**
   * Call this if a large page or a long poll has failed. A page or a poll takes its place.
   *
   * @throws The error, if the feed has failed.
   */
  prepareReplacement(error: unknown): void {
    if (this.#options.signal.aborted || endsFeed(error)) throw error;
    if (isThrottled(error)) this.#throttling = { error };
  }

  /** Sends one try. Returns the parsed body, without the rows that were passed to `onRows`. */
  async send(request: FeedRequest): Promise<unknown> {
    const { signal } = this.#options;
    throwIfAborted(signal);
    const timeoutMs = request.isLongPoll ? this.#longPollTimeoutMs : this.#pageTimeoutMs;
    const deadline = new Deadline({ context: this.#context, timeoutMs, signal });
    const unlink = request.signal && onAbort(request.signal, () => deadline.abort());
    try {
      return await deadline.run(() => this.#fetch(request, deadline));
    } catch (error) {
      if (error instanceof CutoffError) {
        deadline.abort();
        return { results: [] };
      }
      this.#recordFailure(request, error);
      throw error;
    } finally {
      deadline.end();
      unlink?.();
    }
  }

  /** @throws {FastSyncError} if a result of {@link send} is not a page of a changes feed. */
  parse(body: unknown): ChangesResponse {
    const response = parseChangesResponse(body);
    if (!response) throw badShapeError(this.#context, 'the response has no valid `results`');
    return response;
  }

  /** Returns `undefined` unless a request has failed or was aborted since the last call. */
  takeInterruption(): Interruption | undefined {
    const interruption = this.#interruption;
    this.#interruption = undefined;
    return interruption;
  }

  async #adapt(kind: FeedRequestKind, failedTry: FailedTry): Promise<boolean> {
    const { source, sizer, log } = this.#options;
    const { error } = failedTry;
    // PouchDB has no timeout, so it would have waited for a server that is only slow.
    if (kind === 'page' && sizer.isBuiltin(kind) && isTimeout(error)) {
      if (!(await source.liveness.isResponding())) throw error;
      // The timeout of pages doubles, until a response is fast again.
      timeoutFactors.set(source, Math.min(MAX_TIMEOUT_FACTOR, this.#timeoutFactor * 2));
    }
    const { hasFallenBack } = sizer;
    const fallsBack = sizer.shrink(kind, failedTry);
    if (fallsBack && !hasFallenBack)
      log.warn("Falling back to PouchDB's requests for the changes feed", error);
    return fallsBack;
  }

  #recordFailure({ isLongPoll, signal }: FeedRequest, error: unknown): void {
    const { liveness } = this.#options.source;
    const wasOutage = !signal?.aborted && mayBeOutage(error);
    this.#interruption = { outageError: wasOutage ? error : this.#interruption?.outageError };
    if (isLongPoll && isTimeout(error)) bufferingOrigins.add(liveness.origin);
  }

  async #fetch(request: FeedRequest, deadline: Deadline): Promise<unknown> {
    const { source, login, stats } = this.#options;
    const { query, body } = this.#buildQuery(request);
    const path = buildChangesPath(query, request);
    const settings = {
      operation: this.#context.operation,
      reportedUrl: source.baseUrl,
      headers: body === undefined ? ACCEPT_JSON : JSON_HEADERS,
      deadline,
    };
    const sentAt = performance.now();
    const response = await source.fetch(path, { ...(body && { method: 'POST', body }), settings });
    if (response.ok) login?.accept();

    let firstByteAt: number | undefined;
    const onProgress = () => {
      firstByteAt ??= performance.now();
      deadline.recordData();
    };
    const earlyResults = this.#createEarlyResults(request, deadline.signal);
    const text = await streamText(response, onProgress, earlyResults);
    stats.recordBytesReceived(text.length);
    this.#recordTiming(request, sentAt, firstByteAt);
    return parseJsonResponse(response, text, this.#context);
  }

  #buildQuery({ hasBuiltinQuery, isLongPoll }: FeedRequest): ChangesRequest {
    const { changesOptions } = this.#options;
    if (hasBuiltinQuery) return buildChangesRequest(changesOptions);
    const timeout = isLongPoll && this.#serverTimeoutMs;
    if (timeout) return buildChangesRequest({ ...changesOptions, heartbeat: false, timeout });
    const { heartbeat = DEFAULT_HEARTBEAT_MS } = changesOptions;
    return buildChangesRequest({ ...changesOptions, heartbeat });
  }

  #createEarlyResults(request: FeedRequest, signal: AbortSignal): EarlyResults {
    const { buffer, stats, failures } = this.#options;
    return {
      // A retry continues after the last sequence, so rows after it would be read twice.
      canEndWith: (row) => isSeq(getProperty(row, 'seq')),
      getAwaitedCount: () => buffer.awaitedRows,
      maxBytes: request.maxBytes ?? buffer.maxResponseBytes,
      cutsOff: true,
      onResults: (rows, textLength) => {
        // A `fetch` that ignores the signal keeps delivering rows that have been requested again.
        if (signal.aborted) return;
        if (!rows.every(isRawFeedRow)) throw badShapeError(this.#context, 'a row has no `changes`');
        failures?.recordSuccess('feed');
        request.onRows(rows);
        stats.recordBytesReceived(textLength);
      },
    };
  }

  // Timeouts

  get #timeoutFactor(): number {
    return timeoutFactors.get(this.#options.source) ?? 1;
  }

  get #pageTimeoutMs(): number {
    const { source, isFiltered } = this.#options;
    const filterFactor = isFiltered ? FILTERED_FEED_TIMEOUT_FACTOR : 1;
    return source.liveness.stallTimeoutMs * filterFactor * this.#timeoutFactor;
  }

  get #longPollTimeoutMs(): number {
    const { heartbeat = DEFAULT_HEARTBEAT_MS, timeout } = this.#options.changesOptions;
    if (heartbeat) return Math.max(MIN_LONG_POLL_TIMEOUT_MS, heartbeat * HEARTBEATS_PER_TIMEOUT);
    return (timeout || COUCHDB_LONG_POLL_MS) + MIN_LONG_POLL_TIMEOUT_MS;
  }

  /** The time after which the server has to end a long poll, if heartbeats do not arrive. */
  get #serverTimeoutMs(): number | undefined {
    const isBuffered = bufferingOrigins.has(this.#options.source.liveness.origin);
    return isBuffered ? this.#longPollTimeoutMs * SERVER_TIMEOUT_SHARE : undefined;
  }

  /** Call this after the last byte of a response. The times are values of `performance.now()`. */
  #recordTiming(request: FeedRequest, sentAt: number, firstByteAt: number | undefined): void {
    const { source } = this.#options;
    const endedAt = performance.now();
    if (endedAt - sentAt < source.liveness.stallTimeoutMs / 2) timeoutFactors.delete(source);
    const wasStreamed = firstByteAt !== undefined && endedAt - firstByteAt > MIN_STREAMING_MS;
    if (request.isLongPoll && wasStreamed) bufferingOrigins.delete(source.liveness.origin);
  }
}

/** Any other request would count as another failed login, or get another endless response. */
function endsFeed(error: unknown): boolean {
  return hasStatus(error, 401) || error instanceof ResponseTooLargeError;
}
