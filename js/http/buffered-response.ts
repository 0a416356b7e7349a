// Reads a response completely before its caller sees it. PouchDB's adapter has no timeout for
// bodies, so the client reads them under its own.
import { requestError } from '../errors.js';
import {
  concatBinary,
  decodeUtf8,
  readBytes,
  type BinaryData,
  type Bytes,
} from '../platform/binary.js';
import { parseJsonObject } from '../util/json.js';
import { bodyOf, readChunks, readText, type ProgressCallback } from './body.js';
import { retryAfterOf } from './retry-policy.js';
import { getHeader, type HttpResponse } from './types.js';

/** A response whose body is in memory, and can be read any number of times. */
export class BufferedResponse implements HttpResponse {
  readonly ok: boolean;
  readonly status: number;
  readonly url: string | undefined;
  readonly headers: HttpResponse['headers'];
  readonly #content: string | BinaryData;

  constructor(response: HttpResponse, content: string | BinaryData) {
    this.ok = response.ok;
    this.status = response.status;
    this.url = response.url;
    this.headers = response.headers;
    this.#content = content;
  }

  async text(): Promise<string> {
    return typeof this.#content === 'string' ? this.#content : decodeUtf8(this.#content);
  }

  async arrayBuffer(): Promise<Bytes> {
    return readBytes(await this.blob());
  }

  blob(): Promise<BinaryData> {
    if (typeof this.#content !== 'string') return Promise.resolve(this.#content);
    const type = getHeader(this, 'content-type') ?? '';
    return Promise.resolve(new Blob([this.#content], { type }));
  }

  /**
   * Parses the body for PouchDB's adapter. The adapter throws the parsed body of an unsuccessful
   * response as its error, so `retryAfterMs` is added to that body.
   *
   * @throws {FastSyncError} if the body is not a JSON object or array.
   */
  async json(): Promise<unknown> {
    const body = parseJsonObject(await this.text());
    if (body && this.ok) return body;
    const retryAfterMs = retryAfterOf(this);
    if (body) return retryAfterMs === undefined ? body : Object.assign(body, { retryAfterMs });

    const context = { operation: 'Reading a response', url: this.url || 'the server' };
    const reason = 'the response is not valid JSON';
    // A gateway's error page must not be mistaken for a missing document (404) or a conflict (409).
    if (this.ok || this.status === 404 || this.status === 409) {
      throw requestError(context, reason, { code: 'fast_sync_bad_json', retryAfterMs });
    }
    const { status } = this;
    throw requestError(context, reason, { code: 'fast_sync_status', status, retryAfterMs });
  }
}

/** Reads the body of a response into memory. */
export async function bufferResponse(
  response: HttpResponse,
  onProgress?: ProgressCallback,
): Promise<HttpResponse> {
  if (response instanceof BufferedResponse) return response;
  if (!bodyOf(response)) return new BufferedResponse(response, await readText(response));
  const contentType = getHeader(response, 'content-type') ?? '';
  const chunks: Bytes[] = [];
  for await (const chunk of readChunks(response)) {
    chunks.push(chunk);
    onProgress?.(chunk.length);
  }
  return new BufferedResponse(response, concatBinary(chunks, contentType));
}
