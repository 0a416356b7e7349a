// Reads response bodies. Features are detected on each response, because it may come from the
// platform, node-fetch or the app's own `fetch`.
import { badShapeError, type RequestContext, requestError, statusError } from '../core/errors.ts';
import { type Bytes, isBytes } from '../platform/binary.ts';
import { isBun, yieldToEventLoop } from '../platform/environment.ts';
import { whenSettled } from '../util/async.ts';
import { getProperty, hasMethod, isRecord } from '../util/guards.ts';
import { parseJsonObject } from '../util/json.ts';
import { type EarlyResults, ResultsParser } from './results-parser.ts';
import { retryAfterOf } from './retry-after.ts';
import {
  MAX_BODY_BYTES,
  MAX_ERROR_PAGE_BYTES,
  MAX_LIST_BYTES,
  ResponseTooLargeError,
} from './size-limits.ts';
import type { HttpResponse } from './types.ts';

/** Is called whenever part of a body arrives. */
export type ProgressCallback = (byteCount: number) => void;

/** Ends the reading of a body that is too large for its `EarlyResults`. */
export class CutoffError extends Error {
  constructor() {
    super('The response was cut off on purpose');
  }
}

/** The methods with which PouchDB's adapter reads a response. */
const READ_METHODS = ['json', 'blob', 'buffer'] as const;

/**
 * Returns the `body` property. It is `undefined` if `fetch` only provides complete bodies, and
 * if the app has replaced a method that reads the body, for example to decrypt it.
 */
export function bodyOf(response: HttpResponse): unknown {
  if (READ_METHODS.some((name) => isReplaced(response, name))) return undefined;
  // Bun's node-fetch wraps the body in a Node stream that causes an unhandled rejection on abort
  // (Bun 1.2 and 1.3). Use the web stream underneath instead.
  if (isBun && response instanceof Response) {
    const webStream = Reflect.get(Response.prototype, 'body', response);
    if (webStream && !webStream.locked) return webStream;
  }
  return response.body;
}

/** Whether a method differs from that of the class that first defined it. */
function isReplaced(response: HttpResponse, name: (typeof READ_METHODS)[number]): boolean {
  let original: unknown;
  let prototype = Reflect.getPrototypeOf(response);
  while (prototype) {
    if (Object.hasOwn(prototype, name)) original = getProperty(prototype, name);
    prototype = Reflect.getPrototypeOf(prototype);
  }
  return getProperty(response, name) !== original;
}

/** Whether {@link streamText} can read the body in parts. */
export function canStreamText(response: HttpResponse): boolean {
  const body = bodyOf(response);
  return isWebStream(body) || isNodeStream(body);
}

/**
 * Yields the body in chunks. A body that is not a stream is yielded as one chunk.
 *
 * @throws {ResponseTooLargeError} after `maxBytes`.
 */
export async function* readChunks(
  response: HttpResponse,
  maxBytes: number,
): AsyncGenerator<Bytes, void> {
  let byteCount = 0;
  for await (const chunk of chunksOf(response)) {
    byteCount += chunk.length;
    if (byteCount > maxBytes) throw new ResponseTooLargeError(response.url, maxBytes);
    yield chunk;
  }
}

/** Ending the iteration early closes the stream, because the app's `fetch` may ignore an abort. */
async function* chunksOf(response: HttpResponse): AsyncGenerator<Bytes, void> {
  const body = bodyOf(response);
  if (isWebStream(body)) {
    // Safari cannot iterate over a web stream.
    const reader = body.getReader();
    try {
      while (true) {
        const { done, value } = await reader.read().catch(rethrowAsFetchError);
        if (done) return;
        yield value;
      }
    } finally {
      if (hasMethod(reader, 'cancel')) void whenSettled(reader.cancel());
    }
  }
  if (isNodeStream(body)) {
    yield* body;
    return;
  }
  if (!response.arrayBuffer) throw new TypeError('The response has no readable body');
  const data = await response.arrayBuffer();
  yield isBytes(data) ? data : new Uint8Array(data);
}

/** Like {@link streamText}, without reporting progress. */
export function readText(response: HttpResponse): Promise<string> {
  return streamText(response, () => {});
}

/** Reads a body that is no stream. Only the `fetch` that has buffered it could limit its size. */
async function readWholeText(response: HttpResponse): Promise<string> {
  // An error page may not be JSON.
  const needsJsonMethod = response.ok && isReplaced(response, 'json');
  if (response.text && !needsJsonMethod) return response.text();
  return JSON.stringify(await response.json());
}

/**
 * Reads a JSON body as text, and reports progress.
 *
 * @param earlyResults - Receives the complete elements of `results` while a slow body is arriving,
 *   and if the body is truncated. They are removed from the returned text.
 * @param maxBytes - The limit for the text of a successful response, without those elements.
 * @throws {ResponseTooLargeError} if the body exceeds a limit.
 * @throws {CutoffError} if `earlyResults` asks for it. The caller has to abort the request.
 */
export async function streamText(
  response: HttpResponse,
  onProgress: ProgressCallback,
  earlyResults?: EarlyResults,
  maxBytes = MAX_BODY_BYTES,
): Promise<string> {
  if (!canStreamText(response)) {
    const text = await readWholeText(response);
    onProgress(text.length);
    return text;
  }
  const parser = new ResultsParser(earlyResults);
  const maxTotalBytes = response.ok ? Math.max(maxBytes, MAX_LIST_BYTES) : MAX_ERROR_PAGE_BYTES;
  const chunks = readChunks(response, maxTotalBytes);
  try {
    while (!parser.isCutOff) {
      const { done, value: chunk } = await chunks.next();
      if (done) break;
      onProgress(chunk.length);
      parser.push(chunk);
      if (parser.heldBytes > maxBytes && !parser.flush()) {
        await chunks.return();
        throw new ResponseTooLargeError(response.url, maxBytes);
      }
    }
    if (parser.isCutOff) throw new CutoffError();
  } catch (error) {
    if (!parser.isCutOff) parser.flush();
    // If the app's `fetch` ignores the abort, an unread body would keep its connection open.
    if (error instanceof CutoffError) void whenSettled(discard(chunks));
    throw error;
  }
  // A proxy may truncate a body without reporting an error.
  if (!parser.looksComplete) parser.flush();
  // The caller parses the text in one long task.
  await yieldToEventLoop();
  return parser.finish();
}

/**
 * Parses the body of a response that is expected to be successful JSON.
 *
 * @throws {FastSyncError} if the status is an error, or the body is not a JSON object or array.
 */
export function parseJsonResponse(
  response: HttpResponse,
  text: string,
  context: RequestContext,
): Record<string, unknown> {
  if (!response.ok) throw responseError(response, text, context);
  const body = parseJsonObject(text);
  if (body) return body;
  if (text.trim() === 'null') throw badShapeError(context, 'the response is null');
  throw requestError(context, 'the response is not valid JSON', {
    code: 'fast_sync_bad_json',
    retryAfterMs: retryAfterOf(response),
  });
}

/** Creates the error for an unsuccessful response with the body `text`. */
export function responseError(
  response: HttpResponse,
  text: string,
  context: RequestContext,
): Error {
  const details = { status: response.status, retryAfterMs: retryAfterOf(response) };
  return statusError(context, parseJsonObject(text), details);
}

/** Chromium words a broken connection differently for a stream than for `json()`, which PouchDB uses. */
function rethrowAsFetchError(error: unknown): never {
  const isChromiumStreamError = error instanceof TypeError && error.message === 'network error';
  throw isChromiumStreamError ? new TypeError('Failed to fetch', { cause: error }) : error;
}

async function discard(chunks: AsyncIterator<Bytes>): Promise<void> {
  let isDone = false;
  while (!isDone) isDone = Boolean((await chunks.next()).done);
}

function isWebStream(body: unknown): body is ReadableStream<Bytes> {
  return hasMethod(body, 'getReader');
}

function isNodeStream(body: unknown): body is AsyncIterable<Bytes> {
  return isRecord(body) && Symbol.asyncIterator in body;
}
