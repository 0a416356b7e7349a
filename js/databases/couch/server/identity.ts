// Finds out which server this is, mostly from `GET /`: the database's ID, after which checkpoints
// are named, and whether the server is CouchDB.
import type { HttpResponse } from '../../../http/types.ts';
import type { PouchInstance } from '../../../pouchdb-internals/members.ts';
import { parseServerInfo, type ServerInfo } from '../../../protocol/database-info.ts';
import { isCouchDBSeq } from '../../../protocol/sequences.ts';
import type { Seq } from '../../../protocol/types.ts';
import { canonicalUrl, hasMalformedCredentials } from '../../../util/url.ts';
import type { InfoCache } from './info-cache.ts';
import { type Connection, type MetadataRequests, OPTIONAL_RETRY_MS } from './metadata-requests.ts';

export interface IdentityOptions extends Connection {
  /** Its `GET /` must be answered with {@link Identity.earlierResponseTo}. */
  adapter: PouchInstance;
  requests: MetadataRequests;
  info: InfoCache;
}

export class Identity {
  readonly #options: IdentityOptions;
  readonly #rootUrl: string;
  #hasCouchDBFeed = false;
  #serverInfo: Promise<ServerInfo | undefined> | undefined;
  #rootResponse: Promise<HttpResponse> | undefined;
  /** `GET /` failed in a way that may be temporary, so the next attempt sends it again. */
  #hasRootFailed = false;
  /** `GET /` got a 401. Sending it again after each network change would add failed logins. */
  #isRootRefused = false;
  #id: Promise<string> | undefined;
  #cachedId: string | undefined;

  constructor(options: IdentityOptions) {
    this.#options = options;
    this.#rootUrl = options.endpoint.baseUrl.replace(/[^/]+\/$/, '');
  }

  /** Returns the same value as PouchDB's `id()`. It is cached. */
  id(): Promise<string> {
    if (this.#hasRootFailed) {
      this.#hasRootFailed = false;
      this.#serverInfo = undefined;
      this.#id = undefined;
    }
    this.#id ??= this.#resolveId();
    return this.#id;
  }

  /** Provides the ID from an earlier session. It is used if the server does not identify itself. */
  useCachedId(id: string): void {
    this.#cachedId = id;
  }

  /** Lets the adapter's `id()` use the response to `GET /`, instead of sending it again. */
  earlierResponseTo(url: string): Promise<HttpResponse> | undefined {
    return url === this.#rootUrl ? this.#rootResponse : undefined;
  }

  /** Call this when the network has changed. */
  forget(): void {
    if (this.#isRootRefused) return;
    this.#serverInfo = undefined;
    this.#id = undefined;
  }

  /** Whether the server is CouchDB, according to its shard count or its welcome message. */
  async isCouchDB(): Promise<boolean> {
    const hasShards = this.#options.info.cached().then((info) => info?.cluster?.q !== undefined);
    const welcomes = async () => (await this.#readServerInfo())?.isCouchDB ?? false;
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

  /** Returns the cached result of `GET /`, or `undefined` if it failed. Never rejects. */
  #readServerInfo(): Promise<ServerInfo | undefined> {
    this.#serverInfo ??= this.#fetchServerInfo();
    return this.#serverInfo;
  }

  async #fetchServerInfo(): Promise<ServerInfo | undefined> {
    const { requests, log } = this.#options;
    // Without a cached ID, a failure changes the replication ID and loses the checkpoint.
    const retryMs = this.#cachedId ? 0 : OPTIONAL_RETRY_MS;
    const request = requests.getOptional(this.#rootUrl, 'Identifying the server', retryMs);
    this.#rootResponse = request;
    try {
      const response = await request;
      this.#isRootRefused = response.status === 401;
      return response.ok ? parseServerInfo(await response.json()) : undefined;
    } catch (error) {
      log.debug('Identifying the server failed; continuing without it', error);
      this.#hasRootFailed = true;
      return undefined;
    }
  }

  async #resolveId(): Promise<string> {
    const { pouch, adapter, origin } = this.#options;
    const serverInfo = await this.#readServerInfo();
    // If `GET /` fails, PouchDB derives the ID from the URL, which would lose the checkpoint.
    if (!serverInfo && this.#cachedId) return this.#cachedId;
    // That URL must not be stored if it contains part of the password.
    if (!serverInfo?.uuid && hasMalformedCredentials(origin.options.name ?? ''))
      return canonicalUrl(pouch);
    return adapter.id();
  }
}
