// Sends the small GET requests that ask about a server or a database, and carry no documents.
import type { Log } from '../../../core/log.js';
import { readText, responseError } from '../../../http/body.js';
import type { HttpClient } from '../../../http/client.js';
import { isThrottled } from '../../../http/error-classes.js';
import { withRetries } from '../../../http/retry.js';
import { createHeadersLike, type HttpResponse, type RequestSettings } from '../../../http/types.js';
import { createChildController, sleep } from '../../../util/async.js';
import { adapterHeadersOf, type Endpoint } from '../../common/private-adapter.js';

/** How long a request is retried if the replication can continue without it. */
export const OPTIONAL_RETRY_MS = 2_000;

export class MetadataRequests {
  readonly #client: HttpClient;
  readonly #endpoint: Endpoint;
  readonly #log: Log;

  constructor(client: HttpClient, endpoint: Endpoint, log: Log) {
    this.#client = client;
    this.#endpoint = endpoint;
    this.#log = log;
  }

  /** Sends one request, and returns the response whatever its status. */
  get(url: string, settings: RequestSettings): Promise<HttpResponse> {
    const headers = createHeadersLike(this.#endpoint.headers, [
      ['accept', 'application/json'],
      ...adapterHeadersOf(this.#endpoint),
    ]);
    return this.#client.fetch(url, { headers, credentials: 'include', settings });
  }

  /** Returns the response unless its status is 5xx or asks for a retry. */
  getWithRetries(
    url: string,
    settings: RequestSettings & { operation: string },
    signal = this.#client.signal,
  ): Promise<HttpResponse> {
    const request = async () => {
      const response = await this.get(url, settings);
      if (response.status < 500 && !isThrottled(response)) return response;
      throw responseError(response, await readText(response), {
        operation: settings.operation,
        url,
      });
    };
    return withRetries(request, { signal, log: this.#log, outages: this.#client.outages });
  }

  /** Sends a GET that the replication can do without, and retries it for at most `retryMs`. */
  async getOptional(url: string, operation: string, retryMs: number): Promise<HttpResponse> {
    const deadline = createChildController(this.#client.signal);
    void sleep(retryMs, deadline.signal).then(() => deadline.abort());
    try {
      return await this.getWithRetries(url, { operation, isOptional: true }, deadline.signal);
    } finally {
      deadline.abort();
    }
  }
}
