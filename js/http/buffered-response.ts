// PouchDB's adapter has no timeout for bodies, so the client reads them under its own.
import { requestError } from '../core/errors.ts';
import { parseJsonObject } from '../util/json.ts';
import { retryAfterOf } from './retry-after.ts';
import type { HttpResponse } from './types.ts';

/** A response whose body is in memory, and can be read any number of times. */
export class BufferedResponse implements HttpResponse {
  readonly ok: boolean;
  readonly status: number;
  readonly url: string | undefined;
  readonly headers: HttpResponse['headers'];
  readonly #text: string;

  constructor(response: HttpResponse, text: string) {
    this.ok = response.ok;
    this.status = response.status;
    this.url = response.url;
    this.headers = response.headers;
    this.#text = text;
  }

  text(): Promise<string> {
    return Promise.resolve(this.#text);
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
