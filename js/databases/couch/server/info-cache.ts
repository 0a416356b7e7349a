// Requests and caches the result of `GET /db`. As in PouchDB, that also creates a missing database.
import { type RequestContext, requestError, statusError } from '../../../core/errors.ts';
import type { HttpClient } from '../../../http/client.ts';
import { Deadline } from '../../../http/deadline.ts';
import { usesBasicAuth } from '../../../http/lockout-guard.ts';
import { parseDatabaseInfo } from '../../../protocol/database-info.ts';
import type { DatabaseInfo } from '../../../protocol/types.ts';
import { resolveWithin } from '../../../util/async.ts';
import { getProperty } from '../../../util/guards.ts';
import { capabilitiesOf } from './capabilities.ts';
import { type Connection, type MetadataRequests, OPTIONAL_RETRY_MS } from './metadata-requests.ts';

const OPERATION = 'Reading the database information';

/** With `skip_setup`, how long the replication waits for a `GET /db` that it can do without. */
const OPTIONAL_INFO_WAIT_MS = 5_000;

export interface InfoCacheOptions extends Connection {
  client: HttpClient;
  requests: MetadataRequests;
}

export class InfoCache {
  readonly #options: InfoCacheOptions;
  readonly #context: RequestContext;
  readonly #skipsSetup: boolean;
  #info: Promise<DatabaseInfo> | undefined;
  /** The result of `#info`, or `undefined` if it fails or takes too long. */
  #timelyInfo: Promise<DatabaseInfo | undefined> | undefined;
  #latest: DatabaseInfo | undefined;
  #hasRequested = false;

  constructor(options: InfoCacheOptions) {
    this.#options = options;
    this.#context = { operation: OPERATION, url: options.endpoint.baseUrl };
    this.#skipsSetup = Boolean(options.origin.options.skip_setup);
  }

  /** The latest result of {@link read} that has arrived. */
  get latest(): DatabaseInfo | undefined {
    return this.#latest;
  }

  /** Returns the result of `GET /db`. A valid result is cached. */
  read(): Promise<DatabaseInfo> {
    return this.#info ?? this.#cache(this.#fetch());
  }

  /** Like {@link read}, but returns `undefined` if the request fails or takes too long. */
  async readOptional(): Promise<DatabaseInfo | undefined> {
    const { pouch, log } = this.#options;
    if (capabilitiesOf(pouch).isDisabled('optionalInfo')) return this.cached();
    this.read().catch(log.ignoreFailureOf(OPERATION));
    return this.cached();
  }

  /** Starts the request in the background, unless it was sent before. */
  prefetch(): void {
    if (!this.#hasRequested) void this.readOptional();
  }

  /** Returns the result of an earlier {@link read}, if it succeeds in time. Sends no request. */
  async cached(): Promise<DatabaseInfo | undefined> {
    return this.#timelyInfo;
  }

  /** Makes the next {@link read} ask the server. */
  forget(): void {
    this.#info = undefined;
    this.#timelyInfo = undefined;
    this.#latest = undefined;
  }

  /** With `skip_setup`, errors are ignored: PouchDB sends no request, and a gateway may forbid it. */
  async ensureExists(): Promise<void> {
    await (this.#skipsSetup ? this.readOptional() : this.read());
  }

  /** Like {@link ensureExists}, after another request has got a 404. */
  async createIfAllowed(): Promise<void> {
    await (this.#mayCreate ? this.#cache(this.#create()) : this.ensureExists());
  }

  /** Only the app's instance may create the database, and it only does so on its first use. */
  get #mayCreate(): boolean {
    return !this.#skipsSetup && !this.#options.origin.setup.isComplete;
  }

  #cache(info: Promise<DatabaseInfo>): Promise<DatabaseInfo> {
    this.#hasRequested = true;
    this.#info = info;
    this.#timelyInfo = this.#limitWait(info);
    const forget = () => this.forget();
    // A response without `update_seq` comes from a proxy, not from the database.
    info.then(({ update_seq }) => update_seq ?? forget(), forget);
    return info;
  }

  /** With `skip_setup`, PouchDB's push never sends `GET /db`, so it must not depend on an answer. */
  async #limitWait(info: Promise<DatabaseInfo>): Promise<DatabaseInfo | undefined> {
    const result = info.catch(() => undefined);
    if (!this.#skipsSetup) return result;
    return resolveWithin(result, OPTIONAL_INFO_WAIT_MS, this.#options.client.signal);
  }

  async #fetch(): Promise<DatabaseInfo> {
    const { pouch, endpoint, client, requests } = this.#options;
    // Otherwise, a 401 may only mean that a session has expired.
    const isRefusalFinal = usesBasicAuth(endpoint.headers) || client.login.isAccepted;
    // Another call may create the database while a 404 is on its way.
    const mayCreate = this.#mayCreate;
    const response = this.#skipsSetup
      ? await requests.getOptional(endpoint.baseUrl, OPERATION, OPTIONAL_RETRY_MS)
      : await requests.getWithRepeats(endpoint.baseUrl, { operation: OPERATION });
    const { status } = response;
    if (status === 401 && this.#skipsSetup && isRefusalFinal)
      capabilitiesOf(pouch).disable('optionalInfo');
    const body = await response.json().catch(() => undefined);
    if (response.ok && body === undefined) {
      throw requestError(this.#context, 'the response is not valid JSON', {
        code: 'fast_sync_bad_json',
      });
    }
    if (status === 404 && mayCreate) return this.#create();
    const isRefused = status === 401 || (!response.ok && Boolean(getProperty(body, 'error')));
    if (isRefused) throw statusError(this.#context, body, { status });
    return this.#record(body);
  }

  async #create(): Promise<DatabaseInfo> {
    const { pouch, client } = this.#options;
    const { signal, liveness } = client;
    const deadline = new Deadline({
      context: this.#context,
      timeoutMs: liveness.stallTimeoutMs,
      signal,
    });
    const body = await deadline.run(() => pouch.info()).finally(() => deadline.end());
    if (getProperty(body, 'error')) throw statusError(this.#context, body, { status: 404 });
    return this.#record(body);
  }

  #record(body: unknown): DatabaseInfo {
    const info = parseDatabaseInfo(body);
    this.#latest = info;
    if (info.update_seq !== undefined) this.#options.requests.recordInfo();
    return info;
  }
}
