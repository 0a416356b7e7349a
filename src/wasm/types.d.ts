// The types that cross the boundary between JavaScript and the engine. wasm-bindgen copies them
// into pkg/engine.d.ts. Their Rust counterparts are in src/wasm/convert.rs and src/wasm/host.rs.

/** The zero-based position of a revision among all revisions that were enqueued in an engine. */
export type RevisionIndex = number;

/** The engine's settings. Points in time are values of `performance.now()`. */
export interface EngineConfig {
  /** URL of the source database, with a trailing slash and without credentials. */
  baseUrl: string;
  /** Headers for requests through the global `fetch`, including `Authorization`. */
  headers: [name: string, value: string][];
  /** Whether to send requests through {@link Host.fetch} instead of the global `fetch`. */
  useHostFetch: boolean;
  /**
   * The query of every `_bulk_get` request, including its `?`, or an empty string. If it is set,
   * the {@link Host} must report every {@link RevisionResult} as `found`. Default: the engine
   * chooses the parameters.
   */
  fixedQuery?: string | undefined;
  /** Maximum number of requests in flight. Default: 3. */
  maxConcurrency?: number | undefined;
  /** Maximum size of the documents that are prefetched but not yet delivered. Default: 16 MiB. */
  maxBufferBytes?: number | undefined;
  /** How long a request may go without receiving data before it is aborted. Default: 20,000. */
  stallTimeoutMs?: number | undefined;
  /** How long to keep waiting for the response to an aborted request. Default: not at all. */
  abortGracePeriodMs?: number | undefined;
  /** Until this time, the engine sends no requests and reports all revisions as failed. */
  bulkGetDisabledUntil?: number | undefined;
  /** Whether the host can read multipart responses. Default: `true`. */
  allowMultipart?: boolean | undefined;
  /** Until this time, the engine does not request multipart responses. */
  multipartDisabledUntil?: number | undefined;
  /** Seed for the jitter of retry delays, an integer from 0 to 2^32 - 1. Default: 1. */
  jitterSeed?: number | undefined;
}

/** The software that serves the source. Only CouchDB gets `r=1` and multipart requests. */
export type ServerType = 'couchdb' | 'other';

/** Totals since the engine was created. */
export interface EngineStats {
  /** Number of requests that failed. */
  failures: number;
  /** Number of failed requests whose revisions were put back into the queue. */
  retries: number;
  /** Sum of the durations of all finished requests, which may overlap. */
  requestTimeMs: number;
  /** Highest total size of the documents that were buffered or in flight at the same time. */
  peakBufferBytes: number;
  /** The value for {@link EngineConfig.multipartDisabledUntil} of the next engine. */
  multipartDisabledUntil: number | undefined;
}

/** Consecutive revisions that the engine has finished, starting after the previous batch. */
export interface CompletedBatch {
  /** Number of revisions, including the missing and failed ones. At least 1. */
  count: number;
  /** Revisions that the source no longer has, and that have no descendant. */
  missing: RevisionIndex[];
  /** Revisions that the engine has given up on. The caller must fetch them in another way. */
  failed: RevisionIndex[];
}

/** The category of an {@link EngineError}. */
export type EngineErrorKind =
  'network' | 'stalled' | 'status' | 'bad_json' | 'bad_shape' | 'attachment';

/** The value with which the engine's promises reject. It is a plain object, not an `Error`. */
export interface EngineError {
  kind: EngineErrorKind;
  code: `fast_sync_${EngineErrorKind}`;
  /** The HTTP status, if there was a response. */
  status: number | undefined;
  /** The delay that the response's `Retry-After` header asks for. */
  retryAfterMs: number | undefined;
  /** A description. For a CouchDB error response, this is `"{error}: {reason}"`. */
  reason: string;
}

/** The parameters of a `_bulk_get` request that the host needs to interpret its response. */
export interface BulkGetParams {
  /** Whether the response may hold a revision's leaves instead of the revision itself. */
  latest: boolean;
  /**
   * How attachment data is transferred: not at all (`stubs`), in the response (`multipart`), or
   * with separate requests that {@link Host.resolveAttachments} sends (`separate`).
   */
  attachments: 'stubs' | 'multipart' | 'separate';
}

/**
 * The result for one revision of a request.
 *
 * - `found`: the document arrived and has no attachments.
 * - `foundWithAttachments`: the document arrived and has attachments. `omittedBytes` is the total
 *   size of those for which it holds only stubs.
 * - `missing`: the source does not have the revision.
 * - `error`: the source returned another error for the revision.
 * - `attachmentError`: the document arrived, but an attachment is unavailable or corrupt.
 */
export type RevisionResult =
  | 'found'
  | { foundWithAttachments: { omittedBytes: number } }
  | 'missing'
  | 'error'
  | 'attachmentError';

/** The parts of a response that the engine reads. An app's `fetch` may return any such object. */
export interface ResponseLike {
  readonly status: number;
  readonly headers?: { get?(name: string): string | null } | undefined;
}

/**
 * The functions that the engine needs from JavaScript. The host stores all document IDs and bodies.
 *
 * The type parameters are objects that the host creates and the engine only passes back to it.
 * Methods that return a promise, `storeResults` and `openBody` may throw or reject, which fails the
 * request. The exception is `readChunk`, which may only reject. If it or any other method throws,
 * the engine becomes unusable.
 */
export interface Host<TRequest = unknown, TBodyReader = unknown, TAttachmentBuffer = unknown> {
  /** Creates the host's state for a `_bulk_get` request. */
  createRequest(revisions: Uint32Array, params: BulkGetParams): TRequest;

  /** Adds `atts_since` to the request, so that the source omits attachments that the target has. */
  addAttsSince(request: TRequest): Promise<void>;

  /** Returns the request's JSON body. */
  serializeRequest(request: TRequest): string;

  /**
   * Sends a request through the database's own `fetch`, which adds headers and credentials.
   *
   * @param path - Relative to the database URL.
   * @param accept - The value of the `Accept` header.
   * @param onQueued - Call with `true` while the request is queued, which suspends its timeout,
   *   and with `false` to restart the timeout.
   */
  fetch(
    path: string,
    init: { method: string; body: string; signal: AbortSignal },
    accept: string,
    onQueued: (isQueued: boolean) => void,
  ): Promise<ResponseLike>;

  /**
   * Reads a response body as text. The callbacks must not be called after the promise has settled.
   *
   * @param onProgress - Call with the size in bytes of each chunk that arrives.
   * @param onResults - Call with the next results if they were stored before the response ended.
   *   The returned text must omit them.
   * @param maxBytes - If more than this arrives, call `onResults` as soon as there are any, and
   *   reject. The engine requests the other revisions again.
   */
  readText(
    response: ResponseLike,
    request: TRequest,
    onProgress: (bytes: number) => void,
    onResults: (results: RevisionResult[]) => void,
    maxBytes: number,
  ): Promise<string>;

  /**
   * Replaces the attachment stubs in a parsed response body with data from the target or source.
   *
   * @param onProgress - Call with 0 during downloads, so that the request does not time out.
   */
  resolveAttachments(
    request: TRequest,
    body: unknown,
    signal: AbortSignal,
    onProgress: (bytes: number) => void,
  ): Promise<void>;

  /** Resolves after the page has had a chance to handle pending events. */
  yieldToEventLoop(): Promise<void>;

  /**
   * Stores the documents of a parsed response body, and returns the results in request order.
   *
   * @param isComplete - Whether `body` must cover all revisions that have no result yet.
   * @throws If the body does not match the request.
   */
  storeResults(request: TRequest, body: unknown, isComplete: boolean): RevisionResult[];

  /** Adds a response and its size in bytes to the replication's statistics. */
  recordResponse(isMultipart: boolean, bytes: number): void;

  /**
   * Logs a failed request, whose revisions the engine then retries or gives up on.
   *
   * @param wasAborted - The engine aborted the request itself, usually because it timed out.
   */
  logFailure(error: EngineError, wasAborted: boolean): void;

  /** Starts reading a response body in chunks. */
  openBody(response: ResponseLike): TBodyReader;

  /** Returns the next chunk of a body, or `undefined` at its end. Must not throw synchronously. */
  readChunk(reader: TBodyReader): Promise<Uint8Array | undefined>;

  /** Decodes the JSON part of a multipart response. */
  decodeUtf8(bytes: Uint8Array): string;

  /** Creates a buffer for an attachment. `length` is the `Content-Length` of its part, if any. */
  createAttachmentBuffer(length: number | undefined): TAttachmentBuffer;

  /** Appends the next bytes of an attachment to its buffer. */
  appendAttachmentChunk(buffer: TAttachmentBuffer, chunk: Uint8Array): void;

  /**
   * Stores the buffer's contents as the data of an entry of `_attachments`.
   *
   * @param encoding - The `Content-Encoding` of the attachment's part, if any.
   */
  finishAttachment(
    attachment: unknown,
    buffer: TAttachmentBuffer,
    encoding: string | undefined,
  ): Promise<void>;

  /** Calls `callback` once after `delayMs`. Returns a function that cancels the timer. */
  setTimer(callback: () => void, delayMs: number): () => void;
}
