// Sends the small GET requests that ask about a server or a database, and carry no documents.
import type { Log } from '../../../core/log.ts';
import { readText, responseError } from '../../../http/body.ts';
import type { HttpClient } from '../../../http/client.ts';
import { isThrottled, mayBeOutage } from '../../../http/error-classes.ts';
import type { Health } from '../../../http/liveness.ts';
import { createHeadersLike, type HttpResponse, type RequestSettings } from '../../../http/types.ts';
import type { HttpOrigin } from '../../../pouchdb-internals/builtin-code.ts';
import type { PouchInstance } from '../../../pouchdb-internals/members.ts';
import { documentPath } from '../../../protocol/paths.ts';
import { createChildController, sleep } from '../../../util/async.ts';
import { adapterHeadersOf, type Endpoint } from '../../common/private-adapter.ts';
import type { Database } from '../../database.ts';

/** How long a request is retried if the replication can continue without it. */
export const OPTIONAL_RETRY_MS = 2_000;

/** How the app's instance reaches its database. */
export interface Connection {
  pouch: PouchInstance;
  origin: HttpOrigin;
  endpoint: Endpoint;
  log: Log;
}

interface MetadataOptions extends Connection {
  client: HttpClient;
  database: Pick<Database, 'withRepeats'>;
}

export class MetadataRequests {
  readonly #options: MetadataOptions;
  /** The database once `GET /db` has worked. Until then a checkpoint, which PouchDB reads too. */
  #probeUrl: string | undefined;

  constructor(options: MetadataOptions) {
    this.#options = options;
  }

  /** With `skip_setup`, a gateway may forbid `GET /db`, and still accept documents. */
  get canDetectRefusal(): boolean {
    return this.#probeUrl !== undefined || !this.#options.origin.options.skip_setup;
  }

  /** Call this when `GET /db` has worked. */
  recordInfo(): void {
    this.#probeUrl = this.#options.endpoint.baseUrl;
  }

  /** Call this when a checkpoint is read. */
  recordCheckpointId(id: string): void {
    this.#probeUrl ??= this.#options.endpoint.baseUrl + documentPath(id);
  }

  /** @throws if there is no response. */
  async sendProbe(settings: RequestSettings = {}): Promise<Health> {
    const { baseUrl } = this.#options.endpoint;
    const url = this.#probeUrl ?? baseUrl;
    const operation = 'Checking the server';
    const { status } = await this.#get(url, { ...settings, operation, isOptional: true });
    if (status >= 500) return 'down';
    const isAbsentCheckpoint = status === 404 && url !== baseUrl;
    // A rate limit lets other requests pass.
    const isRefusal = status >= 400 && status !== 429 && !isAbsentCheckpoint;
    return isRefusal && this.canDetectRefusal ? 'refusing' : 'responding';
  }

  /** Sends one request, and returns the response whatever its status. */
  #get(url: string, settings: RequestSettings): Promise<HttpResponse> {
    const headers = createHeadersLike(this.#options.endpoint.headers, [
      ['accept', 'application/json'],
      ...adapterHeadersOf(this.#options.endpoint),
    ]);
    return this.#options.client.fetch(url, { headers, credentials: 'include', settings });
  }

  /** Returns the response unless its status is 5xx or 401, or asks for a delay. */
  getWithRepeats(
    url: string,
    settings: RequestSettings & { operation: string },
    signal = this.#options.client.signal,
  ): Promise<HttpResponse> {
    const { client, database } = this.#options;
    const { operation, isOptional } = settings;
    const request = async () => {
      const response = await this.#get(url, settings);
      // A gateway may refuse an optional request with any token.
      const isRefused = response.status === 401 && !isOptional;
      if (response.status < 500 && !isThrottled(response) && !isRefused) return response;
      throw responseError(response, await readText(response), { operation, url });
    };
    const { liveness } = client;
    const failures = liveness.sharedFailures;
    if (!isOptional) return database.withRepeats(request, { kind: 'info', failures, signal });

    // The app need not hear of a request that the replication can do without, unless all others fail too.
    const onError = (error: unknown) => {
      const isUnavailable = mayBeOutage(error) || isThrottled(error);
      if (isUnavailable && !signal.aborted) liveness.reportUnlessResponding(error);
      throw error;
    };
    return database.withRepeats(() => request().catch(onError), { kind: 'info', signal });
  }

  /** Sends a GET that the replication can do without, and retries it for at most `retryMs`. */
  async getOptional(url: string, operation: string, retryMs: number): Promise<HttpResponse> {
    const deadline = createChildController(this.#options.client.signal);
    void sleep(retryMs, deadline.signal).then(() => deadline.abort());
    try {
      return await this.getWithRepeats(url, { operation, isOptional: true }, deadline.signal);
    } finally {
      deadline.abort();
    }
  }
}
