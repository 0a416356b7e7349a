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
    globalThis.fetch = async (input, init) => this.#countBytes(await originalFetch(input, init));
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

  /**
   * Returns a copy of the response whose body is counted as it is read.
   *
   * @param {Response} response
   */
  #countBytes(response) {
    if (!response.body) return response;
    const counter = new TransformStream({
      transform: (chunk, controller) => {
        this.#receivedBytes += chunk.byteLength;
        controller.enqueue(chunk);
      },
    });
    return new Response(response.body.pipeThrough(counter), response);
  }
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
