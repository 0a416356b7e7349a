// The JavaScript side of one request of the engine. src/wasm/host.rs documents the interface.
//
// The engine only sees the indexes and sizes of revisions. IDs and bodies stay in JavaScript,
// because another JSON parser could change large integers, lone surrogates or the order of keys.
import type {
  EngineFetch,
  HostFailure,
  HostRequest,
  PartHeaders,
  RevisionResult,
} from '../../../pkg/engine.js';
import type { HttpDatabase } from '../../database/http-database.js';
import {
  abortedError,
  badShapeError,
  isWrongPassword,
  messageOf,
  type RequestContext,
} from '../../errors.js';
import { CutoffError, parseJsonResponse, readChunks, streamText } from '../../http/body.js';
import {
  classifyError,
  isNetworkError,
  isTimeout,
  responseStatusOf,
  retryAfterOf,
} from '../../http/retry-policy.js';
import { getHeader, JSON_HEADERS, type HttpResponse } from '../../http/types.js';
import { createTextDecoder, isBytes, type Bytes } from '../../platform/binary.js';
import { yieldToEventLoop } from '../../platform/environment.js';
import { isDoc, parseBulkGetResults, type RawBulkGetResult } from '../../protocol/bulk-get.js';
import type { BulkGetEntry, Doc } from '../../protocol/types.js';
import type { StatsCollector } from '../../stats.js';
import { AttachmentBuffer } from '../attachments/buffer.js';
import { receiveParts, type Part, type ReceivedAttachments } from '../attachments/received.js';
import { StreamedRequest } from '../streamed-request.js';

const MULTIPART_HEADERS = { ...JSON_HEADERS, accept: 'multipart/mixed' };

type Outcomes = RevisionResult[] | Promise<RevisionResult[]>;

/** What a request asks for, and where its results go. */
export interface RequestContent {
  path: string;
  /** The size at which a JSON response is cut off. Default: no limit. */
  maxBytes?: number;
  /** The entries of the request body. */
  entries: BulkGetEntry[];
  /**
   * Stores the next results of a JSON response, and returns the outcome of each revision they cover.
   *
   * @param isComplete - The results must cover all remaining revisions.
   * @throws at once if the results do not match the request. A promise must not reject.
   */
  storeResults(results: RawBulkGetResult[], isComplete: boolean): Outcomes;
  /** Stores the attachments of one document in a multipart response. */
  storeAttachments?(doc: Doc, attachments: ReceivedAttachments): void;
}

export interface EngineRequestOptions {
  content: RequestContent;
  isMultipart: boolean;
  source: HttpDatabase;
  stats: StatsCollector;
  signal: AbortSignal;
  onWrongPassword: (error: unknown) => void;
}

export class EngineRequest implements HostRequest {
  readonly #options: EngineRequestOptions;
  readonly #context: RequestContext;
  readonly #request: StreamedRequest;
  #response: HttpResponse | undefined;
  #chunks: AsyncIterator<Bytes, void> | undefined;
  /** The attachments of the current document in a multipart response. */
  readonly #parts: Part[] = [];
  #isFinished = false;

  constructor(options: EngineRequestOptions) {
    const { source, signal } = options;
    const context = { operation: 'Fetching documents', url: source.baseUrl };
    this.#options = options;
    this.#context = context;
    this.#request = new StreamedRequest({
      source,
      context,
      timeoutMs: source.stallTimeoutMs,
      signal,
    });
  }

  async send(engineFetch: EngineFetch): Promise<string | undefined> {
    const { content, isMultipart, onWrongPassword } = this.#options;
    const body = JSON.stringify({ docs: content.entries });
    const settings = {
      headers: isMultipart ? MULTIPART_HEADERS : JSON_HEADERS,
      isCountedByCaller: true,
      callNativeFetch: (url: string, headers: Headers, signal: AbortSignal) =>
        engineFetch(url, headers, body, signal),
    };
    try {
      this.#response = await this.#request.send(content.path, { method: 'POST', body, settings });
    } catch (error) {
      if (isWrongPassword(error)) onWrongPassword(error);
      throw error;
    }
    return getHeader(this.#response, 'content-type');
  }

  async readJson(
    progress: (bytes: number) => void,
    deliver: (results: RevisionResult[]) => void,
  ): Promise<void> {
    // Outcomes may take a while, and the engine assigns them the bytes that were reported before.
    let reports = Promise.resolve();
    const reportProgress = (bytes: number) => {
      reports = reports.then(() => progress(bytes));
    };
    const reportOutcomes = (outcomes: Outcomes) => {
      reports = reports.then(() => outcomes).then(deliver);
    };
    try {
      await this.#readResults(reportProgress, reportOutcomes);
    } finally {
      // The results that have arrived before a failure are valid.
      await reports;
    }
  }

  async #readResults(
    progress: (bytes: number) => void,
    deliver: (outcomes: Outcomes) => void,
  ): Promise<void> {
    const response = this.#requireResponse();
    const earlyResults = {
      onResults: (results: unknown[]) => deliver(this.#storeResults({ results }, false)),
      maxBytes: this.#options.content.maxBytes,
      cutsOff: true,
    };
    const text = await this.#request.read((onData) => {
      const onProgress = (byteCount: number) => {
        onData();
        this.#options.stats.recordBytesReceived(byteCount);
        progress(byteCount);
      };
      return streamText(response, onProgress, earlyResults);
    });
    const body = parseJsonResponse(response, text, this.#context);
    await yieldToEventLoop();
    deliver(this.#storeResults(body, true));
  }

  readChunk(): Promise<Uint8Array | undefined> {
    return this.#request.read(async (onData) => {
      this.#chunks ??= readChunks(this.#requireResponse());
      const next = await this.#chunks.next();
      if (next.done) return undefined;
      onData();
      this.#options.stats.recordBytesReceived(next.value.length);
      return next.value;
    });
  }

  openAttachment(headers: PartHeaders): (chunk: Uint8Array) => void {
    const buffer = new AttachmentBuffer(headers.contentLength);
    this.#parts.push({ name: headers.filename, encoding: headers.contentEncoding ?? '', buffer });
    return (chunk) => {
      if (isBytes(chunk)) buffer.push(chunk);
    };
  }

  storeAttachments(json: Uint8Array): Promise<void> {
    const { content, source } = this.#options;
    const doc: unknown = JSON.parse(createTextDecoder().decode(json));
    if (!isDoc(doc)) throw new TypeError('the part is not a document');
    return receiveParts(doc, this.#parts.splice(0), source.log).then((attachments) =>
      content.storeAttachments?.(doc, attachments),
    );
  }

  finish(failed: boolean, cause: unknown): HostFailure | undefined {
    this.#isFinished = true;
    this.#request.end();
    if (!failed) return undefined;
    this.#request.abort();
    const wasIntended = this.#options.signal.aborted || cause instanceof CutoffError;
    if (!wasIntended) this.#recordFailure(cause);
    return {
      errorClass: classifyError(cause),
      status: responseStatusOf(cause),
      retryAfterMs: retryAfterOf(cause),
    };
  }

  #recordFailure(cause: unknown): void {
    const { source, stats } = this.#options;
    if (isTimeout(cause)) source.outages.recordInterruption();
    if (isNetworkError(cause)) source.outages.recordFailure();
    stats.recordRetry();
    source.log.debug('A request of the engine failed', cause);
  }

  #storeResults(body: unknown, isComplete: boolean): Outcomes {
    // A response that has timed out may still deliver results that were requested again.
    if (this.#isFinished) throw abortedError(this.#context);
    try {
      return this.#options.content.storeResults(parseBulkGetResults(body), isComplete);
    } catch (error) {
      throw badShapeError(this.#context, messageOf(error));
    }
  }

  #requireResponse(): HttpResponse {
    if (!this.#response) throw new TypeError('The request has no response yet');
    return this.#response;
  }
}
