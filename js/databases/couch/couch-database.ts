// A server on the planned route. The plugin sends the requests itself, in place of the methods of
// PouchDB's HTTP adapter.
import { hasTrapped } from '../../engine/trap-guard.js';
import {
  hasStatus,
  hideMisparsedUrl,
  inspectError,
  messageOf,
  requestError,
  statusError,
} from '../../core/errors.js';
import { parseJsonResponse, readText, responseError } from '../../http/body.js';
import { HttpClient } from '../../http/client.js';
import { Deadline } from '../../http/deadline.js';
import { usesBasicAuth } from '../../http/lockout-guard.js';
import { expectParallelRequests } from '../../http/node-agent.js';
import type { OutageDetector } from '../../http/outage-detector.js';
import type { EarlyResults } from '../../http/results-parser.js';
import { isThrottled, markAsNetworkError } from '../../http/error-classes.js';
import { withRetries } from '../../http/retry.js';
import { markConnectionsStale } from '../../http/stale-connections.js';
import { Transport } from '../../http/transport.js';
import {
  createHeadersLike,
  getHeader,
  isHtml,
  type AdapterInit,
  type HttpResponse,
  type RequestBody,
  type RequestSettings,
} from '../../http/types.js';
import { diagnoseWithCredentials } from '../../http/why-unreachable.js';
import type { Log } from '../../core/log.js';
import { DEFAULT_STALL_TIMEOUT_MS } from '../../core/options.js';
import { globals, isNodeBuild, preconnect } from '../../platform/environment.js';
import type { HttpOrigin, MethodName } from '../../pouchdb-internals/builtin-code.js';
import type { HttpSetup } from '../../pouchdb-internals/http-setup.js';
import type { DatabaseOptions, Method, PouchInstance } from '../../pouchdb-internals/members.js';
import { isBuiltinHttpMethod, isWrapped, withWrappers } from '../../pouchdb-internals/wrappers.js';
import { ONE_REPLICA_BULK_GET_PATH } from '../../protocol/bulk-get.js';
import { skipToSortedRev } from '../../protocol/checkpoint.js';
import {
  parseDatabaseInfo,
  parseServerInfo,
  type ServerInfo,
} from '../../protocol/database-info.js';
import type { DiffFunction } from '../../protocol/diff-result.js';
import { documentPath } from '../../protocol/paths.js';
import { isCouchDBSeq } from '../../protocol/sequences.js';
import type {
  DatabaseInfo,
  Doc,
  NewDoc,
  RevsDiff,
  RevsDiffRequest,
  Seq,
} from '../../protocol/types.js';
import type { Options } from '../../public-types.js';
import type { StatsCollector } from '../../core/stats.js';
import { createChildController, fromCallback, resolveWithin, sleep } from '../../util/async.js';
import { getProperty, isRecord } from '../../util/guards.js';
import { canonicalUrl, hasMalformedCredentials, originOf, redactedUrl } from '../../util/url.js';
import { maxBufferBytesOf } from '../common/read-sizer.js';
import { BaseDatabase, type CheckpointRetryOptions } from '../database.js';
import { Capabilities } from './server/capabilities.js';
import { PartialDownloads } from './attachments/partial-downloads.js';
import { SharedDownloads } from './attachments/shared-downloads.js';
import { Job } from './job.js';
import {
  createDefaultFetch,
  createPrivateAdapter,
  type Endpoint,
} from '../common/private-adapter.js';
import { createServerDiff, postRevsDiff } from './revs-diff.js';
import type { JsonRequest, TransferSettings, WriteFunction } from '../common/transfer.js';
import { Uploader } from './upload/uploader.js';

const INFO_OPERATION = 'Reading the database information';

/** How long a request is retried if the replication can continue without it. */
const OPTIONAL_RETRY_MS = 2_000;

/** With `skip_setup`, how long the replication waits for a `GET /db` that it can do without. */
const OPTIONAL_INFO_WAIT_MS = 5_000;

/** The methods that the plugin's requests stand in for. */
const BYPASSED_METHODS: MethodName[] = [
  'bulkDocs',
  'bulkGet',
  'changes',
  'get',
  'getAttachment',
  'id',
  'info',
  'put',
  'revsDiff',
];

type ProbeResult = 'responding' | 'refusing' | 'down';

const capabilitiesByInstance = new WeakMap<PouchInstance, Capabilities>();

/** Returns why the plugin's own requests would bypass code of the app, if they would. */
export function findBypassedCode(pouch: PouchInstance): string | undefined {
  const replaced = BYPASSED_METHODS.find((name) => !isBuiltinHttpMethod(pouch, name));
  if (replaced) return `the method ${replaced} was replaced`;
  // The plugin's GETs pass through the wrappers of `bulkGet`, and PouchDB's through those of `get`.
  if (isWrapped(pouch, 'get') && !isWrapped(pouch, 'bulkGet'))
    return 'get is wrapped, and bulkGet is not';
  if (capabilitiesByInstance.get(pouch)?.isDisabled('ownFeed'))
    return 'a wrapper changes the options of the feed';
  return undefined;
}

export interface CouchDatabaseOptions {
  pouch: PouchInstance;
  origin: HttpOrigin;
  endpoint: Endpoint;
  pluginOptions: Options;
  stats: StatsCollector;
  log: Log;
}

export class CouchDatabase extends BaseDatabase {
  readonly isRemote = true;
  /** The URL of the database, with a trailing slash and without credentials. */
  readonly baseUrl: string;
  /** The headers that PouchDB adds to every request, including the credentials. */
  readonly #headers: readonly [string, string][];
  readonly capabilities: Capabilities;
  readonly partialDownloads: PartialDownloads;
  readonly sharedDownloads: SharedDownloads;

  readonly #transport: Transport;
  readonly #client: HttpClient;
  readonly #adapter: PouchInstance;
  readonly #adapterOptions: DatabaseOptions;
  readonly #adapterHeaders: Headers;
  readonly #stats: StatsCollector;
  readonly #setup: HttpSetup;
  #whyUnusable: string | undefined;
  #quorumMissCount = 0;
  /** The database once `GET /db` has worked. Until then a checkpoint, which PouchDB reads too. */
  #probeUrl: string | undefined;
  /** Shared by requests that fail at the same time. */
  #runningProbe: Promise<ProbeResult> | undefined;

  #info: Promise<DatabaseInfo> | undefined;
  /** The result of `#info`, or `undefined` if it fails or takes too long. */
  #timelyInfo: Promise<DatabaseInfo | undefined> | undefined;
  #latestInfo: DatabaseInfo | undefined;
  #hasRequestedInfo = false;
  #hasCouchDBFeed = false;
  #serverInfo: Promise<ServerInfo | undefined> | undefined;
  #rootResponse: Promise<HttpResponse> | undefined;
  /** `GET /` failed in a way that may be temporary, so the next attempt sends it again. */
  #hasServerInfoFailed = false;
  /** `GET /` got a 401. Sending it again after each network change would add failed logins. */
  #isRootRefused = false;
  #id: Promise<string> | undefined;
  #cachedId: string | undefined;

  constructor({ pouch, origin, endpoint, pluginOptions, stats, log }: CouchDatabaseOptions) {
    super(pouch, log);
    this.baseUrl = endpoint.baseUrl;
    this.#headers = Array.from(endpoint.headers).filter(
      ([name]) => !/^(accept|content-type)$/i.test(name),
    );
    this.capabilities = capabilitiesByInstance.get(pouch) ?? new Capabilities();
    capabilitiesByInstance.set(pouch, this.capabilities);
    this.partialDownloads = new PartialDownloads(maxBufferBytesOf(pluginOptions));
    this.sharedDownloads = new SharedDownloads(maxBufferBytesOf(pluginOptions));
    this.#adapterOptions = origin.options;
    this.#setup = origin.setup;
    this.#adapterHeaders = endpoint.headers;
    this.#stats = stats;
    const nodeFetch = isNodeBuild() ? createDefaultFetch(pouch, origin, this.baseUrl) : undefined;
    this.#transport = new Transport(
      origin.options.fetch,
      nodeFetch,
      pluginOptions.transparentFetch,
    );
    this.#client = new HttpClient({
      databaseUrl: this.baseUrl,
      transport: this.#transport,
      stats,
      stallTimeoutMs: pluginOptions.stallTimeout ?? DEFAULT_STALL_TIMEOUT_MS,
      probe: () => this.probe(),
      onSuccess: (url, response) => this.#onSuccess(url, response),
    });
    this.#adapter = createPrivateAdapter(pouch, origin, (url, init) => {
      // The adapter's `id()` uses the response that `serverInfo()` has got.
      if (url === this.#rootUrl && this.#rootResponse) return this.#rootResponse;
      return this.#client.fetch(url, init);
    });
    preconnect(this.baseUrl);
  }

  // Connection

  get stallTimeoutMs(): number {
    return this.#client.stallTimeoutMs;
  }

  /** How long a request that has timed out may still deliver its response. */
  get abortGraceMs(): number {
    return this.#client.abortGraceMs;
  }

  get outages(): OutageDetector {
    return this.#client.outages;
  }

  get quorumMissCount(): number {
    return this.#quorumMissCount;
  }

  /** Whether requests are known to have a password, from PouchDB or from the app's `fetch`. */
  get usesPassword(): boolean {
    return usesBasicAuth(this.#adapterHeaders) || this.#client.hasSentPassword;
  }

  /** Whether the database has accepted the credentials, with no 401 or interruption since. */
  get isLoggedIn(): boolean {
    return this.#client.isLoggedIn;
  }

  /** Which `fetch` sends the requests, and what it supports. */
  get transport(): Omit<Transport, 'send'> {
    return this.#transport;
  }

  /** Call this before the first request, if parallel ones will follow it. */
  prepareConnections(): void {
    if (!this.#transport.usesAppFetch) expectParallelRequests(this.baseUrl);
  }

  override resetConnections(): void {
    markConnectionsStale(this.baseUrl);
    this.#client.resetConnections();
    this.forgetInfo();
    if (this.#isRootRefused) return;
    this.#serverInfo = undefined;
    this.#id = undefined;
  }

  /** Aborts all requests. A checkpoint that is being written gets a few more seconds. */
  override close(): void {
    this.#client.close();
    this.partialDownloads.close();
    this.sharedDownloads.close();
  }

  // The app's instance

  get server(): CouchDatabase {
    return this;
  }

  override get whyUnusable(): string | undefined {
    this.#whyUnusable ??= hasTrapped() ? 'the engine trapped' : findBypassedCode(this.pouch);
    return this.#whyUnusable;
  }

  #onSuccess(url: string, response: HttpResponse): void {
    if (!url.startsWith(this.baseUrl)) return;
    if (response.status === 202) this.#quorumMissCount += 1;
    // The login page of a proxy does not show that the database exists.
    if (isHtml(getHeader(response, 'content-type'))) return;
    this.#setup.complete();
    if (url.startsWith(`${this.baseUrl}_bulk_get`)) this.capabilities.recordBulkGet();
  }

  // Requests

  /** Sends a request to a path below the database. See {@link HttpClient.fetch} for timeouts. */
  async fetch(path: string, init: Partial<AdapterInit>): Promise<HttpResponse> {
    this.assertUsable();
    if (!this.#adapter.fetch) throw new TypeError('The adapter has no fetch method');
    return this.#adapter.fetch(path, init);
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
      this.#stats.recordBytesReceived(text.length);
      return json;
    } catch (error) {
      // The database may have been deleted, and may be restored before the request is retried.
      if (request.isUpload && hasStatus(error, 404)) this.outages.recordInterruption();
      throw error;
    }
  }

  /** Adds early results to the statistics, because the text of the response omits them. */
  #withByteCount(earlyResults: EarlyResults): EarlyResults {
    const onResults = (results: unknown[], textLength: number) => {
      earlyResults.onResults(results, textLength);
      this.#stats.recordBytesReceived(textLength);
    };
    return { ...earlyResults, onResults };
  }

  /** Has the planner send a small POST whose body is JSON, without retries. See {@link requestJson}. */
  async postJson(
    path: string,
    body: RequestBody,
    request: JsonRequest,
  ): Promise<Record<string, unknown>> {
    let response = {};
    const job = new Job<string>({
      server: this,
      settings: { kind: 'check', maxFailures: 1 },
      send: async (planned) => {
        response = await planned.postJson(path, body, { timeoutMs: undefined, ...request });
        planned.report(planned.items);
      },
      signal: this.#client.signal,
    });
    await job.run([path]);
    return response;
  }

  /** Sends one small request, and returns false if the server is down or {@link isRefusing}. */
  async isResponding(): Promise<boolean> {
    return (await this.probe()) === 'responding';
  }

  /** Whether a small request without documents gets a 4xx status, as after a token has expired. */
  async isRefusing(): Promise<boolean> {
    return this.#canDetectRefusal && (await this.probe()) === 'refusing';
  }

  /** With `skip_setup`, a gateway may forbid `GET /db`, and still accept documents. */
  get #canDetectRefusal(): boolean {
    return this.#probeUrl !== undefined || !this.#skipsSetup;
  }

  /** Sends one small request, which concurrent callers share. Never rejects. */
  probe(): Promise<ProbeResult> {
    return this.#joinProbe().catch((error: unknown) => {
      this.log.debug('The server does not respond', error);
      return 'down';
    });
  }

  /** @throws if the server is down. */
  #joinProbe(): Promise<ProbeResult> {
    this.#runningProbe ??= this.#sendProbe().finally(() => {
      this.#runningProbe = undefined;
    });
    return this.#runningProbe;
  }

  async #sendProbe(): Promise<ProbeResult> {
    const url = this.#probeUrl ?? this.baseUrl;
    const operation = 'Checking the server';
    const response = await this.#get(url, { operation, isOptional: true });
    const { status } = response;
    if (status >= 500) throw responseError(response, await readText(response), { operation, url });
    const isAbsentCheckpoint = status === 404 && url !== this.baseUrl;
    // A rate limit lets other requests pass.
    const isRefusal = status >= 400 && status !== 429 && !isAbsentCheckpoint;
    return isRefusal && this.#canDetectRefusal ? 'refusing' : 'responding';
  }

  override async rejectOnOutage<T>(download: Promise<T>, signal: AbortSignal): Promise<T> {
    const controller = createChildController(signal);
    try {
      const watching = this.outages.watch(() => this.#joinProbe(), controller.signal);
      return await Promise.race([download, watching.then(() => download)]);
    } finally {
      controller.abort();
    }
  }

  /**
   * Sends an empty `_bulk_get`, so that the browser has cached the CORS preflight when the first
   * documents are requested. Does nothing if no preflight is needed.
   */
  override prepareReads(): void {
    if (isNodeBuild() || !globals.origin || originOf(this.baseUrl) === globals.origin) return;
    const operation = 'Priming the preflight cache';
    this.postJson(ONE_REPLICA_BULK_GET_PATH, '{"docs":[]}', {
      operation,
      isOptional: true,
    }).catch(this.log.ignoreFailureOf(operation));
  }

  // Diffs and writes

  revsDiff(request: RevsDiffRequest): Promise<RevsDiff> {
    return postRevsDiff(this, request);
  }

  override createDiff(settings: TransferSettings): DiffFunction {
    return createServerDiff(this, settings);
  }

  createWrite(settings: TransferSettings, diff: DiffFunction): WriteFunction {
    const uploader = new Uploader(this, settings, diff);
    return (tally, request) => uploader.upload(tally, request);
  }

  override async probeQuorum(docs: NewDoc[]): Promise<void> {
    await this.postJson('_bulk_docs', JSON.stringify({ docs }), {
      operation: 'Checking the write quorum',
    });
  }

  // Checkpoints

  stableSeq(seq: Seq): Promise<Seq> {
    return Promise.resolve(seq);
  }

  override withCheckpointRetries<T>(
    task: () => Promise<T>,
    options: CheckpointRetryOptions,
  ): Promise<T> {
    const tryTask = (isRetry: boolean) => {
      // Whatever its status, this failure would have stopped PouchDB. See feed-guard.ts.
      if (isRetry) this.outages.recordInterruption();
      return task();
    };
    return withRetries(tryTask, { ...options, log: this.log, outages: this.outages });
  }

  async getCheckpoint(id: string): Promise<Doc> {
    this.assertUsable();
    const get: Method<'get'> = (...args) => {
      this.#probeUrl ??= this.baseUrl + documentPath(args[0]);
      return this.#adapter.get(...args);
    };
    return withWrappers(this.pouch, 'get', get)(id).catch(rethrowWithCode);
  }

  async putCheckpoint(checkpoint: NewDoc): Promise<void> {
    const put: Method<'put'> = (doc) => this.#putInTextOrder(doc);
    await withWrappers(this.pouch, 'put', put)(checkpoint).catch(rethrowWithCode);
  }

  /** Writes a `_local` document so that a cluster prefers it to a replica's older copy. */
  async #putInTextOrder(doc: NewDoc): Promise<unknown> {
    const sortedRev = skipToSortedRev(doc._rev);
    if (sortedRev === undefined || !(await this.isCouchDB())) return this.#put(doc);
    try {
      return await this.#put({ ...doc, _rev: sortedRev });
    } catch (error) {
      // CouchDB 1 and some gateways only accept the stored revision.
      if (hasStatus(error, 409)) return this.#put(doc);
      throw error;
    }
  }

  #put(doc: NewDoc): Promise<unknown> {
    return fromCallback((callback) => {
      this.assertUsable();
      if (!this.#adapter._put) throw new TypeError('The adapter has no _put method');
      this.#adapter._put({ ...doc }, {}, callback);
    });
  }

  #get(url: string, settings: RequestSettings): Promise<HttpResponse> {
    const headers = createHeadersLike(this.#adapterHeaders, [
      ['accept', 'application/json'],
      ...this.#headers,
    ]);
    return this.#client.fetch(url, { headers, credentials: 'include', settings });
  }

  /** Returns the response unless its status is 5xx or asks for a retry. */
  #getWithRetries(
    url: string,
    settings: RequestSettings & { operation: string },
    signal = this.#client.signal,
  ): Promise<HttpResponse> {
    const request = async () => {
      const response = await this.#get(url, settings);
      if (response.status < 500 && !isThrottled(response)) return response;
      throw responseError(response, await readText(response), {
        operation: settings.operation,
        url,
      });
    };
    return withRetries(request, { signal, log: this.log, outages: this.outages });
  }

  /** Sends a GET that the replication can do without, and retries it for at most `retryMs`. */
  async #getOptional(url: string, operation: string, retryMs: number): Promise<HttpResponse> {
    const deadline = createChildController(this.#client.signal);
    void sleep(retryMs, deadline.signal).then(() => deadline.abort());
    try {
      return await this.#getWithRetries(url, { operation, isOptional: true }, deadline.signal);
    } finally {
      deadline.abort();
    }
  }

  // Database information

  /** Returns the result of `GET /db`. A valid result is cached. */
  info(): Promise<DatabaseInfo> {
    return this.#info ?? this.#cacheInfo(this.#fetchInfo());
  }

  /** The latest result of {@link info} that has arrived. */
  get latestInfo(): DatabaseInfo | undefined {
    return this.#latestInfo;
  }

  #cacheInfo(info: Promise<DatabaseInfo>): Promise<DatabaseInfo> {
    this.#hasRequestedInfo = true;
    this.#info = info;
    this.#timelyInfo = this.#limitWait(info);
    const forget = () => this.forgetInfo();
    // A response without `update_seq` comes from a proxy, not from the database.
    info.then(({ update_seq }) => update_seq ?? forget(), forget);
    return info;
  }

  /** Like {@link info}, but returns `undefined` if the request fails or takes too long. */
  override async optionalInfo(): Promise<DatabaseInfo | undefined> {
    if (this.capabilities.isDisabled('optionalInfo')) return this.cachedInfo();
    this.info().catch(this.log.ignoreFailureOf(INFO_OPERATION));
    return this.cachedInfo();
  }

  override prefetchInfo(): void {
    if (!this.#hasRequestedInfo) void this.optionalInfo();
  }

  /** Returns the result of an earlier {@link info} call, if it succeeds in time. Sends no request. */
  async cachedInfo(): Promise<DatabaseInfo | undefined> {
    return this.#timelyInfo;
  }

  override forgetInfo(): void {
    this.#info = undefined;
    this.#timelyInfo = undefined;
    this.#latestInfo = undefined;
  }

  /** With `skip_setup`, errors are ignored: PouchDB sends no request, and a gateway may forbid it. */
  override async ensureExists(): Promise<void> {
    await (this.#skipsSetup ? this.optionalInfo() : this.info());
  }

  /** Like {@link ensureExists}, after another request has got a 404. */
  async createIfAllowed(): Promise<void> {
    await (this.#mayCreate ? this.#cacheInfo(this.#create()) : this.ensureExists());
  }

  /** Only the app's instance may create the database, and it only does so on its first use. */
  get #mayCreate(): boolean {
    return !this.#skipsSetup && !this.#setup.isComplete;
  }

  get #skipsSetup(): boolean {
    return Boolean(this.#adapterOptions.skip_setup);
  }

  /** With `skip_setup`, PouchDB's push never sends `GET /db`, so it must not depend on an answer. */
  async #limitWait(info: Promise<DatabaseInfo>): Promise<DatabaseInfo | undefined> {
    const result = info.catch(() => undefined);
    if (!this.#skipsSetup) return result;
    return resolveWithin(result, OPTIONAL_INFO_WAIT_MS, this.#client.signal);
  }

  async #fetchInfo(): Promise<DatabaseInfo> {
    const operation = INFO_OPERATION;
    const context = { operation, url: this.baseUrl };
    // Otherwise, a 401 may only mean that a session has expired.
    const isRefusalFinal = usesBasicAuth(this.#adapterHeaders) || this.#client.isLoggedIn;
    const response = this.#skipsSetup
      ? await this.#getOptional(this.baseUrl, operation, OPTIONAL_RETRY_MS)
      : await this.#getWithRetries(this.baseUrl, { operation });
    const { status } = response;
    if (status === 401 && this.#skipsSetup && isRefusalFinal)
      this.capabilities.disable('optionalInfo');
    const body = await response.json().catch(() => undefined);
    if (response.ok && body === undefined) {
      throw requestError(context, 'the response is not valid JSON', {
        code: 'fast_sync_bad_json',
      });
    }
    if (status === 404 && this.#mayCreate) return this.#create();
    const isRefused = status === 401 || (!response.ok && Boolean(getProperty(body, 'error')));
    if (isRefused) throw statusError(context, body, { status });
    return this.#recordInfo(body);
  }

  async #create(): Promise<DatabaseInfo> {
    const context = { operation: INFO_OPERATION, url: this.baseUrl };
    const { signal } = this.#client;
    const deadline = new Deadline({ context, timeoutMs: this.stallTimeoutMs, signal });
    const body = await deadline.run(() => this.pouch.info()).finally(() => deadline.end());
    if (getProperty(body, 'error')) throw statusError(context, body, { status: 404 });
    return this.#recordInfo(body);
  }

  #recordInfo(body: unknown): DatabaseInfo {
    const info = parseDatabaseInfo(body);
    this.#latestInfo = info;
    if (info.update_seq !== undefined) this.#probeUrl = this.baseUrl;
    this.recordPurgeCount(info);
    return info;
  }

  // Server identity

  /** Provides the ID from an earlier session. It is used if the server does not identify itself. */
  useCachedId(id: string): void {
    this.#cachedId = id;
  }

  /** Returns the cached result of `GET /`, or `undefined` if it failed. Never rejects. */
  serverInfo(): Promise<ServerInfo | undefined> {
    this.#serverInfo ??= this.#fetchServerInfo();
    return this.#serverInfo;
  }

  /** Whether the server is CouchDB, according to its shard count or its welcome message. */
  async isCouchDB(): Promise<boolean> {
    const hasShards = this.cachedInfo().then((info) => info?.cluster?.q !== undefined);
    const welcomes = async () => (await this.serverInfo())?.isCouchDB ?? false;
    // If both were requested, one positive response is enough. The other may be a round trip later.
    if (await Promise.race(this.#serverInfo ? [hasShards, welcomes()] : [hasShards])) return true;
    return (await hasShards) || welcomes();
  }

  /**
   * Whether the feed that was the login looks like CouchDB's. That is known a round trip before
   * {@link isCouchDB}, and is enough to choose a read, which has a fallback.
   */
  get hasCouchDBFeed(): boolean {
    return this.#hasCouchDBFeed;
  }

  recordFeedSeq(seq: Seq): void {
    this.#hasCouchDBFeed = isCouchDBSeq(seq);
  }

  /** Returns the same value as PouchDB's `id()`. It is cached. */
  id(): Promise<string> {
    if (this.#hasServerInfoFailed) {
      this.#hasServerInfoFailed = false;
      this.#serverInfo = undefined;
      this.#id = undefined;
    }
    this.#id ??= this.#resolveId();
    return this.#id;
  }

  get #rootUrl(): string {
    return this.baseUrl.replace(/[^/]+\/$/, '');
  }

  async #fetchServerInfo(): Promise<ServerInfo | undefined> {
    // Without a cached ID, a failure changes the replication ID and loses the checkpoint.
    const retryMs = this.#cachedId ? 0 : OPTIONAL_RETRY_MS;
    const request = this.#getOptional(this.#rootUrl, 'Identifying the server', retryMs);
    this.#rootResponse = request;
    try {
      const response = await request;
      this.#isRootRefused = response.status === 401;
      return response.ok ? parseServerInfo(await response.json()) : undefined;
    } catch (error) {
      this.log.debug('Identifying the server failed; continuing without it', error);
      this.#hasServerInfoFailed = true;
      return undefined;
    }
  }

  async #resolveId(): Promise<string> {
    const serverInfo = await this.serverInfo();
    // If `GET /` fails, PouchDB derives the ID from the URL, which would lose the checkpoint.
    if (!serverInfo && this.#cachedId) return this.#cachedId;
    // That URL must not be stored if it contains part of the password.
    if (!serverInfo?.uuid && this.#hasMalformedCredentials) return canonicalUrl(this.pouch);
    return this.#adapter.id();
  }

  // Errors

  get #hasMalformedCredentials(): boolean {
    return hasMalformedCredentials(this.#adapterOptions.name ?? '');
  }

  /**
   * Rewrites an error in place before the app sees it. It removes parts of a password that PouchDB
   * has misparsed, and in a browser it adds the setting that blocks the request.
   */
  override async explainError(error: unknown): Promise<void> {
    if (!isRecord(error)) return;
    const { usesGlobalFetch, hasResponded, isUnreachable } = this.#transport;
    // Neither an error of the app's `fetch` nor that of a broken body says what it is.
    if (isUnreachable) markAsNetworkError(error);
    const url = redactedUrl(this.pouch);
    const mayBeMisparsed = url !== canonicalUrl(this.pouch) && !hasResponded;
    if ((this.#hasMalformedCredentials || mayBeMisparsed) && error.url) {
      hideMisparsedUrl(error, url);
      return;
    }
    // If the server has responded before, the CORS settings are correct.
    if (error.code !== 'fast_sync_network' || hasResponded || !usesGlobalFetch) return;
    const { signal } = this.#client;
    const reason = await diagnoseWithCredentials(this.baseUrl, [...this.#headers], signal);
    // Apps recognize an outage by the platform's message. Only a wrong setting needs more words.
    if (!reason || reason.code === 'fast_sync_network') return;
    const message = `${messageOf(error.cause)}. ${reason.message}`;
    Object.assign(error, { code: reason.code, message, reason: message });
  }
}

/** Adds the plugin's error code to an error that PouchDB's adapter has created from a response. */
function rethrowWithCode(error: unknown): never {
  const { status, code } = inspectError(error);
  if (status && !code && isRecord(error)) error.code = 'fast_sync_status';
  throw error;
}
