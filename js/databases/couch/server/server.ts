// The connection to one database on a server, and what is known about both. The feed, downloads and
// uploads send their requests through it.
import type { Lookup } from '../../../../pkg/engine.js';
import { hideMisparsedUrl, messageOf } from '../../../core/errors.ts';
import { maxBufferBytesOf } from '../../../core/options.ts';
import { RestartRequiredError } from '../../../core/restarts.ts';
import type { StatsCollector } from '../../../core/stats.ts';
import { fetchWithEngine, requireEngine } from '../../../engine/engine.ts';
import { hasTrapped } from '../../../engine/trap-guard.ts';
import { parseJsonResponse, readText } from '../../../http/body.ts';
import { HttpClient } from '../../../http/client.ts';
import { markAsNetworkError } from '../../../http/error-classes.ts';
import { Liveness } from '../../../http/liveness.ts';
import { usesBasicAuth } from '../../../http/lockout-guard.ts';
import { expectParallelRequests } from '../../../http/node-agent.ts';
import { Transport } from '../../../http/transport.ts';
import {
  type AdapterInit,
  getHeader,
  type HttpResponse,
  isHtml,
  JSON_HEADERS,
  type RequestBody,
  type RequestSettings,
} from '../../../http/types.ts';
import { diagnoseWithCredentials } from '../../../http/why-unreachable.ts';
import { globals, isNodeBuild, preconnect } from '../../../platform/environment.ts';
import { CORE_METHODS } from '../../../pouchdb-internals/builtin-code.ts';
import type { PouchInstance } from '../../../pouchdb-internals/members.ts';
import { isBuiltinHttpMethod, isWrapped } from '../../../pouchdb-internals/wrappers.ts';
import type { BulkGetEntry, DatabaseInfo } from '../../../protocol/types.ts';
import type { Options } from '../../../public-types.ts';
import { isRecord } from '../../../util/guards.ts';
import { canonicalUrl, hasMalformedCredentials, redactedUrl } from '../../../util/url.ts';
import {
  adapterHeadersOf,
  createDefaultFetch,
  createPrivateAdapter,
} from '../../common/private-adapter.ts';
import { RemoteDatabase } from '../../database.ts';
import { PartialDownloads } from '../attachments/partial-downloads.ts';
import { SharedDownloads } from '../attachments/shared-downloads.ts';
import { type Capabilities, capabilitiesOf } from './capabilities.ts';
import { Identity } from './identity.ts';
import { InfoCache } from './info-cache.ts';
import { type Connection, MetadataRequests } from './metadata-requests.ts';

export interface ServerOptions extends Connection {
  pluginOptions: Options;
  stats: StatsCollector;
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

export abstract class Server extends RemoteDatabase {
  /** An instance like the app's, whose requests pass through the plugin's client. */
  readonly adapter: PouchInstance;
  /** The URL of the database, with a trailing slash and without credentials. */
  readonly baseUrl: string;
  readonly capabilities: Capabilities;
  readonly liveness: Liveness;
  readonly metadata: MetadataRequests;
  readonly infoCache: InfoCache;
  readonly identity: Identity;
  readonly partialDownloads: PartialDownloads;
  readonly sharedDownloads: SharedDownloads;
  /** Which `fetch` sends the requests, and what it supports. */
  readonly transport: Omit<Transport, 'send'>;
  readonly client: Omit<HttpClient, 'fetch'>;

  readonly #options: ServerOptions;
  #whyUnusable: string | undefined;

  constructor(options: ServerOptions) {
    const { pouch, origin, endpoint, pluginOptions, stats, log } = options;
    const { baseUrl } = endpoint;
    super(pouch, log);
    this.#options = options;
    this.baseUrl = baseUrl;
    this.capabilities = capabilitiesOf(pouch);
    this.partialDownloads = new PartialDownloads(maxBufferBytesOf(pluginOptions));
    this.sharedDownloads = new SharedDownloads(maxBufferBytesOf(pluginOptions));

    const nodeFetch = isNodeBuild() ? createDefaultFetch(pouch, origin, baseUrl) : undefined;
    const transport = new Transport(
      origin.options.fetch,
      nodeFetch,
      pluginOptions.transparentFetch,
    );
    const sendProbe = (settings?: RequestSettings) => this.metadata.sendProbe(settings);
    const stallTimeoutMs = pluginOptions.stallTimeout;
    this.liveness = new Liveness({ databaseUrl: baseUrl, sendProbe, stallTimeoutMs, log });
    const client = new HttpClient({
      transport,
      stats,
      liveness: this.liveness,
      onSuccess: (url, response) => this.#onSuccess(url, response),
    });
    this.transport = transport;
    this.client = client;
    this.adapter = createPrivateAdapter(
      pouch,
      origin,
      (url, init) => this.identity.earlierResponseTo(url) ?? client.fetch(url, init),
    );

    const requests = new MetadataRequests({ ...options, client, database: this });
    this.metadata = requests;
    this.infoCache = new InfoCache({ ...options, client, requests });
    this.identity = new Identity({
      ...options,
      adapter: this.adapter,
      requests,
      info: this.infoCache,
    });
    preconnect(baseUrl);
  }

  // The connection

  /** Sends an empty `_bulk_get`, so that a browser has cached its CORS preflight, if it needs one. */
  prepareReads(): void {
    if (isNodeBuild() || !globals.origin || this.liveness.origin === globals.origin) return;
    const operation = 'Priming the preflight cache';
    this.lookUp('preflight', [], { operation }).catch(this.log.ignoreFailureOf(operation));
  }

  /** Whether requests are known to have a password, from PouchDB or from the app's `fetch`. */
  get usesPassword(): boolean {
    return usesBasicAuth(this.#options.endpoint.headers) || this.client.login.hasSentPassword;
  }

  override get whyUnusable(): string | undefined {
    this.#whyUnusable ??= hasTrapped() ? 'the engine trapped' : findBypassedCode(this.pouch);
    return this.#whyUnusable;
  }

  /** Call this before each request, and before a prefetched result is used. */
  override assertUsable(): void {
    const reason = this.whyUnusable;
    if (reason) throw new RestartRequiredError('routeUnusable', reason);
  }

  /** Whether a small request without documents gets a 4xx status, as after a token has expired. */
  async isRefusing(): Promise<boolean> {
    return this.metadata.canDetectRefusal && (await this.liveness.probe()) === 'refusing';
  }

  /** Call this before the first request, if parallel ones will follow it. */
  prepareConnections(): void {
    if (!this.transport.usesAppFetch) expectParallelRequests(this.baseUrl);
  }

  override resetConnections(): void {
    this.client.resetConnections();
    this.infoCache.forget();
    this.identity.forget();
  }

  /** A checkpoint that is being written gets a few more seconds. */
  override close(): void {
    this.client.close();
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
    const response = await this.fetch(path, { ...(method && { method, body }), settings });
    const context = { operation: request.operation, url: this.baseUrl };
    return parseJsonResponse(response, await readText(response), context);
  }

  /** Like {@link requestJson}, for a POST whose body is JSON, and which the engine sends. */
  async postJson(
    path: string,
    body: RequestBody,
    request: JsonRequest,
  ): Promise<Record<string, unknown>> {
    const headers = { ...JSON_HEADERS, ...request.headers };
    return this.requestJson(path, {
      ...this.announce(path, 'POST'),
      ...request,
      method: 'POST',
      body,
      headers,
    });
  }

  /** Like {@link postJson}, for an optional `_bulk_get` whose query the engine chooses. */
  async lookUp(
    lookup: Lookup,
    docs: BulkGetEntry[],
    request: JsonRequest,
  ): Promise<Record<string, unknown>> {
    const path = `_bulk_get?${requireEngine().queryOf(lookup)}`;
    return this.postJson(path, JSON.stringify({ docs }), { ...request, isOptional: true });
  }

  /** Logs a request, and returns the settings with which the engine calls `fetch` for it. */
  announce(path: string, method: string): RequestSettings {
    this.log.debug(`Planned ${method} ${path}`);
    return { callNativeFetch: fetchWithEngine };
  }

  /**
   * Removes parts of a password that PouchDB has misparsed, and in a browser adds the setting that
   * blocks the request.
   */
  override async explainError(error: unknown): Promise<void> {
    if (!isRecord(error)) return;
    const { usesGlobalFetch, hasResponded, isUnreachable } = this.transport;
    const { pouch, origin, endpoint } = this.#options;
    // Neither an error of the app's `fetch` nor that of a broken body says what it is.
    if (isUnreachable) markAsNetworkError(error);
    const url = redactedUrl(pouch);
    const mayBeMisparsed = url !== canonicalUrl(pouch) && !hasResponded;
    if ((hasMalformedCredentials(origin.options.name ?? '') || mayBeMisparsed) && error.url) {
      hideMisparsedUrl(error, url);
      return;
    }
    // If the server has responded before, the CORS settings are correct.
    if (error.code !== 'fast_sync_network' || hasResponded || !usesGlobalFetch) return;
    const headers = adapterHeadersOf(endpoint);
    const reason = await diagnoseWithCredentials(endpoint.baseUrl, headers, this.client.signal);
    // Apps recognize an outage by the platform's message. Only a wrong setting needs more words.
    if (!reason || reason.code === 'fast_sync_network') return;
    const message = `${messageOf(error.cause)}. ${reason.message}`;
    Object.assign(error, { code: reason.code, message, reason: message });
  }

  // Information

  id(): Promise<string> {
    return this.identity.id();
  }

  isCouchDB(): Promise<boolean> {
    return this.identity.isCouchDB();
  }

  info(): Promise<DatabaseInfo> {
    return this.infoCache.read();
  }

  override optionalInfo(): Promise<DatabaseInfo | undefined> {
    return this.infoCache.readOptional();
  }

  override forgetInfo(): void {
    this.infoCache.forget();
  }

  override ensureExists(): Promise<void> {
    return this.infoCache.ensureExists();
  }

  #onSuccess(url: string, response: HttpResponse): void {
    if (!url.startsWith(this.baseUrl)) return;
    this.recordStatus(response.status);
    // The login page of a proxy does not show that the database exists.
    if (isHtml(getHeader(response, 'content-type'))) return;
    this.#options.origin.setup.complete();
    if (url.startsWith(`${this.baseUrl}_bulk_get`)) this.capabilities.recordBulkGet();
  }
}

/**
 * Returns why the plugin's own requests would bypass code of the app, if they would. The database is
 * then reached through PouchDB's methods instead.
 */
export function findBypassedCode(pouch: PouchInstance): string | undefined {
  // The requests stand in for all of these methods.
  const replaced = CORE_METHODS.find((name) => !isBuiltinHttpMethod(pouch, name));
  if (replaced) return `the method ${replaced} was replaced`;
  // The plugin's GETs pass through the wrappers of `bulkGet`, and PouchDB's through those of `get`.
  if (isWrapped(pouch, 'get') && !isWrapped(pouch, 'bulkGet'))
    return 'get is wrapped, and bulkGet is not';
  if (capabilitiesOf(pouch).isDisabled('ownFeed'))
    return 'a wrapper changes the options of the feed';
  return undefined;
}
