// The connection to one database on a server, and what is known about both. The feed, downloads and
// uploads of couch-database.ts send their requests through it.
import { hasStatus, RestartRequiredError } from '../../../core/errors.js';
import type { Log } from '../../../core/log.js';
import type { StatsCollector } from '../../../core/stats.js';
import { hasTrapped } from '../../../engine/trap-guard.js';
import { parseJsonResponse, readText } from '../../../http/body.js';
import { HttpClient } from '../../../http/client.js';
import { Liveness } from '../../../http/liveness.js';
import { usesBasicAuth } from '../../../http/lockout-guard.js';
import { expectParallelRequests } from '../../../http/node-agent.js';
import type { EarlyResults } from '../../../http/results-parser.js';
import { Transport } from '../../../http/transport.js';
import {
  type AdapterInit,
  getHeader,
  type HttpResponse,
  isHtml,
  type RequestBody,
  type RequestSettings,
} from '../../../http/types.js';
import { isNodeBuild, preconnect } from '../../../platform/environment.js';
import type { HttpOrigin } from '../../../pouchdb-internals/builtin-code.js';
import type { PouchInstance } from '../../../pouchdb-internals/members.js';
import type { DatabaseInfo } from '../../../protocol/types.js';
import type { Options } from '../../../public-types.js';
import { hasMalformedCredentials } from '../../../util/url.js';
import {
  createDefaultFetch,
  createPrivateAdapter,
  type Endpoint,
} from '../../common/private-adapter.js';
import { maxBufferBytesOf } from '../../common/read-sizer.js';
import { PartialDownloads } from '../attachments/partial-downloads.js';
import { SharedDownloads } from '../attachments/shared-downloads.js';
import { findBypassedCode } from './bypassed-code.js';
import { type Capabilities, capabilitiesOf } from './capabilities.js';
import { explainError } from './explain-error.js';
import { Identity } from './identity.js';
import { InfoCache } from './info-cache.js';
import { MetadataRequests } from './metadata-requests.js';

export interface ServerOptions {
  /** The app's instance. */
  pouch: PouchInstance;
  origin: HttpOrigin;
  endpoint: Endpoint;
  pluginOptions: Options;
  stats: StatsCollector;
  log: Log;
}

/** A request whose response is JSON. */
export interface JsonRequest extends Pick<
  RequestSettings,
  'headers' | 'timeoutMs' | 'isOptional' | 'isUpload' | 'earlyResults'
> {
  /** What the request is for, such as `Fetching documents`. Used in error messages. */
  operation: string;
  method?: 'GET' | 'POST';
  body?: RequestBody;
}

export class Server {
  /** The app's instance. */
  readonly pouch: PouchInstance;
  /** An instance like it, whose requests pass through the plugin's client. */
  readonly adapter: PouchInstance;
  /** The URL of the database, with a trailing slash and without credentials. */
  readonly baseUrl: string;
  readonly log: Log;
  readonly capabilities: Capabilities;
  readonly liveness: Liveness;
  readonly metadata: MetadataRequests;
  readonly info: InfoCache;
  readonly identity: Identity;
  readonly partialDownloads: PartialDownloads;
  readonly sharedDownloads: SharedDownloads;

  readonly #options: ServerOptions;
  readonly #transport: Transport;
  readonly #client: HttpClient;
  #whyUnusable: string | undefined;
  #quorumMissCount = 0;

  /** @param onInfo - Receives each result of `GET /db`. */
  constructor(options: ServerOptions, onInfo: (info: DatabaseInfo) => void) {
    const { pouch, origin, endpoint, pluginOptions, stats, log } = options;
    const { baseUrl } = endpoint;
    this.#options = options;
    this.pouch = pouch;
    this.baseUrl = baseUrl;
    this.log = log;
    this.capabilities = capabilitiesOf(pouch);
    this.partialDownloads = new PartialDownloads(maxBufferBytesOf(pluginOptions));
    this.sharedDownloads = new SharedDownloads(maxBufferBytesOf(pluginOptions));

    const nodeFetch = isNodeBuild() ? createDefaultFetch(pouch, origin, baseUrl) : undefined;
    this.#transport = new Transport(
      origin.options.fetch,
      nodeFetch,
      pluginOptions.transparentFetch,
    );
    const sendProbe = () => this.metadata.sendProbe();
    const stallTimeoutMs = pluginOptions.stallTimeout;
    this.liveness = new Liveness({ databaseUrl: baseUrl, sendProbe, stallTimeoutMs, log });
    this.#client = new HttpClient({
      databaseUrl: baseUrl,
      transport: this.#transport,
      stats,
      liveness: this.liveness,
      onSuccess: (url, response) => this.#onSuccess(url, response),
    });
    this.adapter = createPrivateAdapter(
      pouch,
      origin,
      (url, init) => this.identity.earlierResponseTo(url) ?? this.#client.fetch(url, init),
    );

    const skipsSetup = Boolean(origin.options.skip_setup);
    const requests = new MetadataRequests(this.#client, endpoint, skipsSetup, log);
    this.metadata = requests;
    this.info = new InfoCache({
      pouch,
      endpoint,
      setup: origin.setup,
      skipsSetup,
      client: this.#client,
      requests,
      capabilities: this.capabilities,
      onInfo: (info) => {
        if (info.update_seq !== undefined) requests.recordInfo();
        onInfo(info);
      },
      log,
    });
    this.identity = new Identity({
      pouch,
      adapter: this.adapter,
      baseUrl,
      hasMalformedCredentials: this.#hasMalformedCredentials,
      requests,
      info: this.info,
      log,
    });
    preconnect(baseUrl);
  }

  /** Aborts when the server is closed, or its connections are reset. */
  get signal(): AbortSignal {
    return this.#client.signal;
  }

  get stallTimeoutMs(): number {
    return this.#client.stallTimeoutMs;
  }

  /** How long a request that has timed out may still deliver its response. */
  get abortGraceMs(): number {
    return this.#client.abortGraceMs;
  }

  /** The number of responses with status 202. See write-quorum.ts. */
  get quorumMissCount(): number {
    return this.#quorumMissCount;
  }

  /** Whether requests are known to have a password, from PouchDB or from the app's `fetch`. */
  get usesPassword(): boolean {
    return usesBasicAuth(this.#options.endpoint.headers) || this.#client.hasSentPassword;
  }

  /** Whether the database has accepted the credentials, with no 401 or interruption since. */
  get isLoggedIn(): boolean {
    return this.#client.isLoggedIn;
  }

  /** Which `fetch` sends the requests, and what it supports. */
  get transport(): Omit<Transport, 'send'> {
    return this.#transport;
  }

  /** Why the plugin may no longer send its own requests. Once it is set, it stays set. */
  get whyUnusable(): string | undefined {
    this.#whyUnusable ??= hasTrapped() ? 'the engine trapped' : findBypassedCode(this.pouch);
    return this.#whyUnusable;
  }

  /**
   * Call this before each request, and before a prefetched result is used.
   *
   * @throws {RestartRequiredError} if the engine has trapped, or the app has replaced a method.
   */
  assertUsable(): void {
    const reason = this.whyUnusable;
    if (reason) throw new RestartRequiredError(reason);
  }

  /** Whether a small request without documents gets a 4xx status, as after a token has expired. */
  async isRefusing(): Promise<boolean> {
    return this.metadata.canDetectRefusal && (await this.liveness.probe()) === 'refusing';
  }

  /** Call this before the first request, if parallel ones will follow it. */
  prepareConnections(): void {
    if (!this.#transport.usesAppFetch) expectParallelRequests(this.baseUrl);
  }

  /** Aborts all requests and forgets their results, because the network has changed. */
  resetConnections(): void {
    this.#client.resetConnections();
    this.info.forget();
    this.identity.forget();
  }

  /** Aborts all requests. A checkpoint that is being written gets a few more seconds. */
  close(): void {
    this.#client.close();
    this.partialDownloads.close();
    this.sharedDownloads.close();
  }

  /** Sends a request to a path below the database. See {@link HttpClient.fetch} for timeouts. */
  async fetch(path: string, init: Partial<AdapterInit>): Promise<HttpResponse> {
    this.assertUsable();
    if (!this.adapter.fetch) throw new TypeError('The adapter has no fetch method');
    return this.adapter.fetch(path, init);
  }

  /**
   * Sends a request without retries, and returns the parsed body.
   *
   * @throws {FastSyncError} unless the response is successful and holds a JSON object or array.
   */
  async requestJson(path: string, request: JsonRequest): Promise<Record<string, unknown>> {
    const { method, body, ...settings } = request;
    const earlyResults = request.earlyResults && this.#withByteCount(request.earlyResults);
    try {
      const response = await this.fetch(path, {
        ...(method && { method, body }),
        settings: { ...settings, earlyResults, isCountedByCaller: true },
      });
      const text = await readText(response);
      const context = { operation: request.operation, url: this.baseUrl };
      const json = parseJsonResponse(response, text, context);
      this.#options.stats.recordBytesReceived(text.length);
      return json;
    } catch (error) {
      // The database may have been deleted, and may be restored before the request is retried.
      if (request.isUpload && hasStatus(error, 404)) this.liveness.recordInterruption();
      throw error;
    }
  }

  /** See explain-error.ts. */
  explainError(error: unknown): Promise<void> {
    const { pouch, endpoint } = this.#options;
    const transport = this.#transport;
    const hasMalformedCredentials = this.#hasMalformedCredentials;
    return explainError(
      error,
      { pouch, endpoint, transport, hasMalformedCredentials },
      this.signal,
    );
  }

  get #hasMalformedCredentials(): boolean {
    return hasMalformedCredentials(this.#options.origin.options.name ?? '');
  }

  #onSuccess(url: string, response: HttpResponse): void {
    if (!url.startsWith(this.baseUrl)) return;
    if (response.status === 202) this.#quorumMissCount += 1;
    // The login page of a proxy does not show that the database exists.
    if (isHtml(getHeader(response, 'content-type'))) return;
    this.#options.origin.setup.complete();
    if (url.startsWith(`${this.baseUrl}_bulk_get`)) this.capabilities.recordBulkGet();
  }

  /** Adds early results to the statistics, because the text of the response omits them. */
  #withByteCount(earlyResults: EarlyResults): EarlyResults {
    const onResults = (results: unknown[], textLength: number) => {
      earlyResults.onResults(results, textLength);
      this.#options.stats.recordBytesReceived(textLength);
    };
    return { ...earlyResults, onResults };
  }
}
