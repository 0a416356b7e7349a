// A request whose response is read while it arrives. It fails if no data arrives for too long.
import type { HttpDatabase } from '../database/http-database.js';
import { abortedError, type RequestContext } from '../errors.js';
import { bodyOf, responseError, streamText } from '../http/body.js';
import { Deadline } from '../http/deadline.js';
import { markAsNetworkError } from '../http/retry-policy.js';
import type { AdapterInit, HttpResponse } from '../http/types.js';

export interface StreamedRequestOptions {
  source: HttpDatabase;
  context: RequestContext;
  /** How long the request may go without receiving data. */
  timeoutMs: number;
  signal: AbortSignal;
}

/** Call {@link send}, then {@link read} any number of times, and in any case {@link end}. */
export class StreamedRequest {
  readonly #options: StreamedRequestOptions;
  readonly #deadline: Deadline;
  /** Applies until there is a response whose body shows its progress. */
  #graceMs: number;
  #hasEnded = false;

  constructor(options: StreamedRequestOptions) {
    this.#options = options;
    this.#graceMs = options.source.abortGraceMs;
    this.#deadline = new Deadline(options);
  }

  /**
   * Resolves when the headers of a successful response have arrived.
   *
   * @throws {FastSyncError} for an error status, a timeout or a network error.
   * @throws whatever the app's `fetch` throws.
   */
  async send(path: string, init: Partial<AdapterInit>): Promise<HttpResponse> {
    const { source, context } = this.#options;
    const settings = { ...init.settings, operation: context.operation, deadline: this.#deadline };
    const response = await this.#withTimeout(() => source.fetch(path, { ...init, settings }));
    if (bodyOf(response)) this.#graceMs = 0;
    if (response.ok) return response;
    const text = await this.#withTimeout(() =>
      streamText(response, () => this.#deadline.recordData()),
    );
    throw responseError(response, text, context);
  }

  /**
   * Reads the body, or a part of it.
   *
   * @param readBody - Must call `onData` whenever data arrives. That throws once the request has
   *   ended, because the app's `fetch` may ignore an abort.
   */
  read<T>(readBody: (onData: () => void) => Promise<T>): Promise<T> {
    const { source, context } = this.#options;
    return this.#withTimeout(() =>
      readBody(() => {
        if (this.#hasEnded) throw abortedError(context);
        this.#deadline.recordData();
        source.outages.recordData();
      }),
    );
  }

  /** Reads a body that shows no progress. As in PouchDB, that has no timeout. */
  readWhole<T>(readBody: () => Promise<T>): Promise<T> {
    return this.#withTimeout(readBody, Infinity);
  }

  /** Closes the connection, so that the unread rest of a response does not occupy it. */
  abort(): void {
    this.#deadline.abort();
  }

  end(): void {
    this.#hasEnded = true;
    this.#deadline.end();
  }

  async #withTimeout<T>(step: () => Promise<T>, timeoutMs = this.#options.timeoutMs): Promise<T> {
    try {
      return await this.#deadline.run(step, { timeoutMs, graceMs: this.#graceMs });
    } catch (error) {
      // If the connection breaks while a body is read, the platform's error has no status.
      markAsNetworkError(error);
      throw error;
    }
  }
}
