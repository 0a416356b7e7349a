// A planned download, whose response is read while it arrives. It reports its progress to the
// planner, and fails if no data arrives for too long.
import { abortedError, badShapeError, type RequestContext } from '../../core/errors.ts';
import type { StatsCollector } from '../../core/stats.ts';
import {
  bodyOf,
  parseJsonResponse,
  type ProgressCallback,
  responseError,
  streamText,
} from '../../http/body.ts';
import { Deadline } from '../../http/deadline.ts';
import { isTimeout, markAsNetworkError } from '../../http/error-classes.ts';
import { maxBytesWith, ResponseTooLargeError } from '../../http/size-limits.ts';
import { type AdapterInit, type HttpResponse, JSON_HEADERS } from '../../http/types.ts';
import { yieldToEventLoop } from '../../platform/environment.ts';
import { isBulkGetResult } from '../../protocol/bulk-get-results.ts';
import type { Attachment, BulkGetEntry, BulkGetResult } from '../../protocol/types.ts';
import { isArrayOf } from '../../util/guards.ts';
import type { DownloadEvent } from '../common/fetch-result.ts';
import type { PlannedRequest } from './planned-request.ts';
import type { Server } from './server/server.ts';

export interface DownloadContext {
  source: Server;
  planned: PlannedRequest;
  stats: StatsCollector;
  onDownload?: (event: DownloadEvent) => void;
}

/** Send it exactly once. */
export class StreamedRequest {
  readonly context: RequestContext;
  /** The size beyond which the response is refused. */
  readonly maxBodyBytes: number;
  readonly #download: DownloadContext;
  readonly #deadline: Deadline;
  /** Applies until there is a response whose body shows its progress. */
  #graceMs: number;
  #hasEnded = false;

  /**
   * @param operation - What the request is for. Used in error messages.
   * @param stubs - The attachments whose data the response holds.
   */
  constructor(operation: string, download: DownloadContext, stubs: Attachment[] = []) {
    const { source, planned } = download;
    this.context = { operation, url: source.baseUrl };
    this.maxBodyBytes = maxBytesWith(stubs);
    this.#download = download;
    this.#graceMs = source.client.abortGraceMs;
    const { timeoutMs } = planned.plan;
    this.#deadline = new Deadline({ context: this.context, timeoutMs, signal: planned.signal });
  }

  /** The size at which the response should be cut off, if any. */
  get maxResponseBytes(): number | undefined {
    return this.#download.planned.plan.maxResponseBytes;
  }

  /**
   * @param readResponse - Reads a successful response with {@link read} or {@link readWhole}.
   * @throws {FastSyncError} for an error status, a timeout or a network error.
   * @throws whatever the app's `fetch` or `readResponse` throws.
   */
  async send<T>(
    path: string,
    init: Partial<AdapterInit>,
    readResponse: (response: HttpResponse) => Promise<T>,
  ): Promise<T> {
    try {
      const response = await this.#fetch(path, init);
      return await readResponse(response).catch((error: unknown) => this.#failBody(error));
    } finally {
      this.#hasEnded = true;
      this.#deadline.end();
    }
  }

  /** Like {@link send}, for a response that holds a JSON object or array. */
  sendForJson(path: string, init: Partial<AdapterInit>): Promise<Record<string, unknown>> {
    return this.send(path, init, async (response) => {
      const text = await this.read((onData) =>
        streamText(response, onData, undefined, this.maxBodyBytes),
      );
      return parseJsonResponse(response, text, this.context);
    });
  }

  /**
   * Reads the body, or a part of it.
   *
   * @param readBody - Must call `onData` whenever data arrives.
   */
  read<T>(readBody: (onData: ProgressCallback) => Promise<T>): Promise<T> {
    return this.#withTimeout(() => readBody((byteCount) => this.recordData(byteCount)));
  }

  /** Reads a body that shows no progress. As in PouchDB, that has no timeout. */
  readWhole<T>(readBody: () => Promise<T>): Promise<T> {
    return this.#withTimeout(readBody, Infinity);
  }

  recordData(byteCount: number): void {
    const { source, planned, stats } = this.#download;
    this.assertActive();
    this.#deadline.recordData();
    source.liveness.recordResponse();
    stats.recordBytesReceived(byteCount);
    planned.reportProgress(byteCount);
  }

  /** @throws once the request has ended. The app's `fetch` may ignore an abort, and deliver more. */
  assertActive(): void {
    if (this.#hasEnded) throw abortedError(this.context);
  }

  async #fetch(path: string, init: Partial<AdapterInit>): Promise<HttpResponse> {
    const { source, planned } = this.#download;
    const settings = {
      ...init.settings,
      ...planned.announce(path, init.method),
      operation: this.context.operation,
      deadline: this.#deadline,
    };
    const response = await this.#withTimeout(() => source.fetch(path, { ...init, settings }));
    if (bodyOf(response)) this.#graceMs = 0;
    if (response.ok) return response;
    const text = await this.#withTimeout(() =>
      streamText(response, () => this.#deadline.recordData()),
    );
    throw responseError(response, text, this.context);
  }

  /** Closes the connection, so that the unread rest of the response does not occupy it. */
  #failBody(error: unknown): never {
    this.#deadline.abort();
    throw error;
  }

  async #withTimeout<T>(
    step: () => Promise<T>,
    timeoutMs = this.#download.planned.plan.timeoutMs,
  ): Promise<T> {
    try {
      return await this.#deadline.run(step, { timeoutMs, graceMs: this.#graceMs });
    } catch (error) {
      // If the connection breaks while a body is read, the platform's error has no status.
      if (!isTimeout(error) && !(error instanceof ResponseTooLargeError)) markAsNetworkError(error);
      throw error;
    }
  }
}

/** Consecutive results of a response. */
export interface ResultsPart {
  results: BulkGetResult[];
  byteCount: number;
  /** The response has ended without an error. */
  isLast: boolean;
}

export function bulkGetInit(
  docs: BulkGetEntry[],
  accept = 'application/json',
): Partial<AdapterInit> {
  const headers = { ...JSON_HEADERS, accept };
  return { method: 'POST', body: JSON.stringify({ docs }), settings: { headers } };
}

/**
 * Reads the JSON response to a `_bulk_get` request while it arrives, and passes the results to
 * `onPart`. A slow or truncated response has several parts.
 *
 * @throws {CutoffError} if the response exceeds the planner's limit.
 * @throws {FastSyncError} if it is invalid or incomplete.
 */
export async function streamResults(
  request: StreamedRequest,
  response: HttpResponse,
  onPart: (part: ResultsPart) => void,
): Promise<void> {
  const { context } = request;
  const onResults = (results: unknown, byteCount: number, isLast = false) => {
    request.assertActive();
    if (!isArrayOf(results, isBulkGetResult))
      throw badShapeError(context, 'the response has no valid `results`');
    onPart({ results, byteCount, isLast });
  };
  const earlyResults = { onResults, maxBytes: request.maxResponseBytes, cutsOff: true };
  const text = await request.read((onData) =>
    streamText(response, onData, earlyResults, request.maxBodyBytes),
  );
  const body = parseJsonResponse(response, text, context);
  await yieldToEventLoop();
  onResults(body.error ? undefined : body.results, text.length, true);
}
