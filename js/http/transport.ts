// The lowest layer of the HTTP client. It sends one request with the app's `fetch` if there is one,
// otherwise with PouchDB's `fetch` in Node, and with the global `fetch` elsewhere.
import { inspectError, networkError, type RequestContext } from '../core/errors.ts';
import { isNodeBuild } from '../platform/environment.ts';
import { canStreamText } from './body.ts';
import { markAsNetworkError } from './error-classes.ts';
import { closeIdleConnections, getAgentSelector } from './node-agent.ts';
import { isGlobalFetchReplaced, isRebuiltResponse } from './replaced-fetch.ts';
import type { Fetch, FetchInit, HttpResponse, RequestSettings } from './types.ts';

type AbortableInit = FetchInit & { signal: AbortSignal };

interface RequestDetails extends Pick<RequestSettings, 'callNativeFetch'> {
  context: RequestContext;
}

export class Transport {
  readonly #appFetch: Fetch | undefined;
  readonly #nodeFetch: Fetch | undefined;
  readonly #agentSelector: FetchInit['agent'];
  readonly #isTransparent: boolean;
  #roundTripMs: number | undefined;
  #isUnreachable = false;
  #streamsResponses = true;

  /**
   * @param appFetch - The `fetch` option of the PouchDB instance.
   * @param nodeFetch - The adapter's default in Node. It holds the session cookies, and is already
   *   loaded, whereas the first use of Node's global `fetch` takes 60 to 100 ms.
   * @param isTransparent - The `transparentFetch` option.
   */
  constructor(appFetch: Fetch | undefined, nodeFetch: Fetch | undefined, isTransparent = false) {
    this.#appFetch = appFetch;
    this.#nodeFetch = nodeFetch;
    this.#agentSelector = nodeFetch && getAgentSelector();
    this.#isTransparent = isTransparent;
  }

  get usesAppFetch(): boolean {
    return Boolean(this.#appFetch);
  }

  get usesGlobalFetch(): boolean {
    return !this.#appFetch && !this.#nodeFetch;
  }

  /**
   * Whether `fetch` may change bodies, for example to encrypt them. No response could rule that out.
   * So, as in PouchDB, uploads then have to be JSON strings, and each attachment needs a GET.
   */
  get mayTransformBodies(): boolean {
    if (this.#isTransparent) return false;
    return this.usesAppFetch || (this.usesGlobalFetch && isGlobalFetchReplaced());
  }

  /** Whether the server has sent any response. */
  get hasResponded(): boolean {
    return this.#roundTripMs !== undefined;
  }

  /** The shortest time so far from calling `fetch` to the headers of its response. */
  get roundTripMs(): number | undefined {
    return this.#roundTripMs;
  }

  /**
   * Whether responses can be cut off. A `fetch` that builds its own responses has usually read
   * them completely.
   */
  get streamsResponses(): boolean {
    return this.#streamsResponses;
  }

  /** Whether `fetch` has thrown for the latest request that has ended and was not aborted. */
  get isUnreachable(): boolean {
    return this.#isUnreachable;
  }

  /** @throws A network error, or whatever the app's `fetch` throws. */
  async send(url: string, init: AbortableInit, details: RequestDetails): Promise<HttpResponse> {
    const sentAt = performance.now();
    const request = this.#appFetch
      ? this.#sendWithAppFetch(this.#appFetch, url, init)
      : this.#sendWithPlatformFetch(url, init, details);
    const response = await request.catch((error: unknown) => {
      this.#isUnreachable ||= !init.signal.aborted;
      throw error;
    });
    this.#roundTripMs = Math.min(this.#roundTripMs ?? Infinity, performance.now() - sentAt);
    this.#isUnreachable = false;
    if (response.status === 200) {
      this.#streamsResponses &&= canStreamText(response) && !isRebuiltResponse(response);
    }
    return response;
  }

  async #sendWithAppFetch(
    appFetch: Fetch,
    url: string,
    init: AbortableInit,
  ): Promise<HttpResponse> {
    try {
      return await appFetch(url, init);
    } catch (error) {
      // Parallel requests may have hit a limit that PouchDB's would not, so retry them. Before the
      // first response that is unlikely, and the error is reported at once, as by PouchDB.
      if (this.hasResponded) markAsNetworkError(error);
      throw error;
    }
  }

  async #sendWithPlatformFetch(
    url: string,
    init: AbortableInit,
    details: RequestDetails,
  ): Promise<HttpResponse> {
    // The request may be aborted because its connection is dead. Others may be dead too.
    init.signal.addEventListener('abort', () => closeIdleConnections(url), { once: true });
    // Without a body, this header would only force a CORS preflight. Browsers keep it for reading a
    // checkpoint, because the cached preflight then also serves the PUT that follows.
    const primesPreflight = !isNodeBuild() && isLocalDocUrl(url);
    if (!init.body && !primesPreflight) init.headers.delete('content-type');
    try {
      if (this.#nodeFetch) return await this.#sendWithNodeFetch(this.#nodeFetch, url, init);
      return await sendWithGlobalFetch(url, init, details);
    } catch (error) {
      throw networkError(details.context, error);
    }
  }

  async #sendWithNodeFetch(
    nodeFetch: Fetch,
    url: string,
    init: AbortableInit,
  ): Promise<HttpResponse> {
    const agent = this.#agentSelector;
    try {
      return await nodeFetch(url, { ...init, agent });
    } catch (error) {
      const { code } = inspectError(error);
      const wasConnectionClosed = code === 'ECONNRESET' || code === 'EPIPE';
      // The other idle connections may be closed too, and would make the repeats fail.
      if (wasConnectionClosed) closeIdleConnections(url);
      throw error;
    }
  }
}

/** Whether the URL names a `_local` document. The plugin only requests those for checkpoints. */
export function isLocalDocUrl(url: string): boolean {
  return url.includes('/_local/');
}

function sendWithGlobalFetch(
  url: string,
  init: AbortableInit,
  { callNativeFetch }: RequestDetails,
): Promise<HttpResponse> {
  // PouchDB may use a polyfill of `Headers` that the global `fetch` does not accept.
  const headers = new Headers(Array.from(init.headers));
  // A replacement expects a URL and options, as from PouchDB, but the engine passes a `Request`.
  if (callNativeFetch && !isGlobalFetchReplaced()) return callNativeFetch(url, init, headers);
  return fetch(url, { ...init, headers });
}
