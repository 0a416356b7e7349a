// Measures a worker's traffic to one server. Requests come from the Resource Timing API, which does
// not list CORS preflights. Bytes are those of the response bodies after decompression.

/** @typedef {'feed' | 'documents' | 'attachments' | 'checkpoints' | 'info'} RequestType */

/**
 * Times are in ms since {@link TrafficMeter.start}.
 *
 * @typedef {{ type: RequestType, startMs: number, endMs: number }} RequestTiming
 */

export class TrafficMeter {
  #receivedBytes = 0;
  #requestCount = 0;
  #dbUrl = '';
  #startedAt = 0;
  #onRequests;
  #observer = new PerformanceObserver((list) => this.#recordEntries(list.getEntries()));

  /**
   * Wraps the global `fetch`. Create the meter before loading PouchDB, which keeps a reference to
   * the `fetch` that it finds.
   *
   * @param {(requests: RequestTiming[]) => void} onRequests - Called as requests complete.
   */
  constructor(onRequests) {
    this.#onRequests = onRequests;
    const originalFetch = globalThis.fetch;
    globalThis.fetch = async (input, init) => {
      const response = await originalFetch(input, init);
      // Whoever has sent the request sees the error too.
      this.#countBytes(response.clone()).catch(() => {});
      return response;
    };
    presentAs(originalFetch, globalThis.fetch);
  }

  get receivedBytes() {
    return this.#receivedBytes;
  }

  get requestCount() {
    return this.#requestCount;
  }

  /**
   * Starts recording the requests to a database's server.
   *
   * @param {string} dbUrl
   */
  start(dbUrl) {
    this.#dbUrl = dbUrl.replace(/\/$/, '');
    this.#startedAt = performance.now();
    this.#observer.observe({ type: 'resource' });
  }

  /** Reports any remaining requests and stops recording. */
  stop() {
    this.#recordEntries(this.#observer.takeRecords());
    this.#observer.disconnect();
  }

  /** @param {PerformanceEntryList} entries */
  #recordEntries(entries) {
    const { origin } = new URL(this.#dbUrl);
    const requests = entries
      .filter(
        ({ name, startTime }) => name.startsWith(`${origin}/`) && startTime >= this.#startedAt,
      )
      .map(({ name, startTime, duration }) => {
        const startMs = startTime - this.#startedAt;
        return { type: getRequestType(name, this.#dbUrl), startMs, endMs: startMs + duration };
      });
    this.#requestCount += requests.length;
    if (requests.length > 0) this.#onRequests(requests);
  }

  /** @param {Response} response */
  async #countBytes({ body }) {
    const counter = new WritableStream({
      write: (chunk) => {
        this.#receivedBytes += chunk.byteLength;
      },
    });
    await body?.pipeTo(counter);
  }
}

/**
 * Makes a wrapper show the source text of the function that it observes, as monitoring libraries do.
 * The plugin would otherwise assume that it changes bodies, and would send slower requests.
 *
 * @param {Function} original
 * @param {Function} wrapper
 */
function presentAs(original, wrapper) {
  const { toString } = Function.prototype;
  Function.prototype.toString = function () {
    return toString.call(this === wrapper ? original : this);
  };
}

/**
 * @param {string} requestUrl
 * @param {string} dbUrl
 * @returns {RequestType}
 */
function getRequestType(requestUrl, dbUrl) {
  const [url] = requestUrl.split('?');
  if (!url.startsWith(`${dbUrl}/`)) return 'info';
  const segments = url.slice(dbUrl.length + 1).split('/');
  const [resource] = segments;
  if (!resource) return 'info';
  if (resource === '_changes') return 'feed';
  if (resource === '_local') return 'checkpoints';
  const docIdSegments = resource === '_design' ? 2 : 1;
  return segments.length > docIdSegments ? 'attachments' : 'documents';
}
