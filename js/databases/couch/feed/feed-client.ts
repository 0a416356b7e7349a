// Sends one request for a changes feed, and passes on its rows while the response arrives. It does
// not retry.
import { badShapeError, type RequestContext } from '../../../core/errors.js';
import { CutoffError, parseJsonResponse, streamText } from '../../../http/body.js';
import { Deadline } from '../../../http/deadline.js';
import { isTimeout, mayBeOutage } from '../../../http/error-classes.js';
import type { EarlyResults } from '../../../http/results-parser.js';
import { ACCEPT_JSON, JSON_HEADERS } from '../../../http/types.js';
import {
  buildChangesPath,
  buildChangesRequest,
  type ChangesRequest,
  type ChangesResponse,
  isRawFeedRow,
  type PageParams,
  parseChangesResponse,
} from '../../../protocol/changes.js';
import { isSeq } from '../../../protocol/sequences.js';
import type { RawFeedRow } from '../../../protocol/types.js';
import { onAbort, throwIfAborted } from '../../../util/async.js';
import { getProperty } from '../../../util/guards.js';
import type { FeedOptions, Interruption } from '../../common/changes-reader.js';
import type { Server } from '../server/server.js';
import { DEFAULT_HEARTBEAT_MS, type FeedTimeouts } from './feed-timeouts.js';

/** The parameters of one request, and how its response is read. */
export interface FeedRequest extends PageParams, Pick<EarlyResults, 'getAwaitedCount'> {
  /** Add no parameter to the app's options, as PouchDB does while it catches up. */
  hasBuiltinQuery?: boolean;
  /** The size at which the response is cut off. */
  maxBytes?: number;
  /** Receives rows before the response is complete. The last one has a sequence. */
  onRows: (rows: RawFeedRow[]) => void;
  /** Aborts only this request. That is an interruption, but no sign of an outage. */
  signal?: AbortSignal;
}

interface FeedClientOptions extends Pick<
  FeedOptions,
  'changesOptions' | 'signal' | 'login' | 'stats'
> {
  source: Server;
}

export function feedContextOf({ baseUrl }: { baseUrl: string }): RequestContext {
  return { operation: 'Reading the changes', url: baseUrl };
}

export class FeedClient {
  readonly #options: FeedClientOptions;
  readonly #timeouts: FeedTimeouts;
  readonly #context: RequestContext;
  #interruption: Interruption | undefined;

  constructor(options: FeedClientOptions, timeouts: FeedTimeouts) {
    this.#options = options;
    this.#timeouts = timeouts;
    this.#context = feedContextOf(options.source);
  }

  /** Returns the parsed body, without the rows that were passed to `onRows`. */
  async send(request: FeedRequest): Promise<unknown> {
    const { signal } = this.#options;
    throwIfAborted(signal);
    const timeoutMs = request.isLongPoll ? this.#timeouts.longPollMs : this.#timeouts.pageMs;
    const controller = new AbortController();
    const abort = () => controller.abort();
    const unlinkReader = onAbort(signal, abort);
    const unlinkRequest = request.signal && onAbort(request.signal, abort);
    const deadline = new Deadline({ context: this.#context, timeoutMs, signal: controller.signal });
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
      unlinkReader();
      unlinkRequest?.();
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

  #recordFailure({ isLongPoll, signal }: FeedRequest, error: unknown): void {
    const wasOutage = !signal?.aborted && mayBeOutage(error);
    this.#interruption = { wasOutage: wasOutage || Boolean(this.#interruption?.wasOutage) };
    if (wasOutage) this.#options.source.liveness.recordInterruption();
    if (isLongPoll && isTimeout(error)) this.#timeouts.recordLongPollTimeout();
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
      isCountedByCaller: true,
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
    this.#timeouts.recordResponse({ isLongPoll: request.isLongPoll, sentAt, firstByteAt });
    return parseJsonResponse(response, text, this.#context);
  }

  #buildQuery({ hasBuiltinQuery, isLongPoll }: FeedRequest): ChangesRequest {
    const { changesOptions } = this.#options;
    if (hasBuiltinQuery) return buildChangesRequest(changesOptions);
    const timeout = isLongPoll && this.#timeouts.serverTimeoutMs;
    if (timeout) return buildChangesRequest({ ...changesOptions, heartbeat: false, timeout });
    const { heartbeat = DEFAULT_HEARTBEAT_MS } = changesOptions;
    return buildChangesRequest({ ...changesOptions, heartbeat });
  }

  #createEarlyResults(request: FeedRequest, signal: AbortSignal): EarlyResults {
    return {
      // A retry continues after the last sequence, so rows after it would be read twice.
      canEndWith: (row) => isSeq(getProperty(row, 'seq')),
      getAwaitedCount: request.getAwaitedCount,
      maxBytes: request.maxBytes,
      cutsOff: true,
      onResults: (rows, textLength) => {
        // A `fetch` that ignores the signal keeps delivering rows that have been requested again.
        if (signal.aborted) return;
        if (!rows.every(isRawFeedRow)) throw badShapeError(this.#context, 'a row has no `changes`');
        this.#options.source.liveness.clock.recordSuccess('feed');
        request.onRows(rows);
        this.#options.stats.recordBytesReceived(textLength);
      },
    };
  }
}
