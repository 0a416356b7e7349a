// An HTTP client that times each request and detects rate limiting. It sends requests through the
// database's `fetch`, so the app's credentials and headers apply.
import { ConnectionTracker } from './connections.js';

/** Timeout for one request, including its body, in ms. */
const REQUEST_TIMEOUT_MS = 30_000;

/** Maximum number of retries after a 429 response. */
const MAX_RETRIES = 3;

/** Upper bound on the `Retry-After` delay, in ms. */
const MAX_RETRY_DELAY_MS = 5_000;

/**
 * @typedef {object} TimedResponse
 * @property {number} status
 * @property {boolean} ok
 * @property {Headers} headers
 * @property {any} json - The parsed body, or `undefined` if it is not JSON.
 * @property {number} ms - Time from sending the request to receiving the last byte.
 * @property {number} bodyMs - The part of `ms` after the headers arrived.
 * @property {number} bytes - Length of the decoded body.
 */

/** @typedef {{ rejectedRequests: number, requestsPerSecond: number }} RateLimit */

export class TimingClient {
  #db;
  #signal;
  #connections = ConnectionTracker.create();
  #requestCount = 0;
  #sawCompression = false;
  /** @type {RateLimit | null} */
  #rateLimit = null;
  /**
   * The requests that were accepted before the first 429 response.
   *
   * @type {{ endpoint: string, completedAt: number }[]}
   */
  #acceptedRequests = [];

  /**
   * @param {any} db - A remote PouchDB instance.
   * @param {AbortSignal} signal - Aborts all requests.
   */
  constructor(db, signal) {
    this.#db = db;
    this.#signal = signal;
  }

  /** The signal that aborts all requests. */
  get signal() {
    return this.#signal;
  }

  /** The connection tracker, or `undefined` if the platform does not expose connections. */
  get connections() {
    return this.#connections;
  }

  /** The number of requests sent, including retries. */
  get requestCount() {
    return this.#requestCount;
  }

  /** Whether the server or a proxy has compressed any response. */
  get sawCompression() {
    return this.#sawCompression;
  }

  /** The estimated rate limit, or `null` if there has been no 429 response. */
  get rateLimit() {
    return this.#rateLimit;
  }

  /**
   * Sends a request. Rejects on a network error, timeout or abort, but not on an HTTP error status.
   *
   * @param {string} path - Relative to the database, or to the server if it starts with `/`.
   * @param {object} [options]
   * @param {object} [options.body] - Sent as JSON with POST. Without a body, the method is GET.
   * @param {boolean} [options.newConnection] - Do not reuse a connection. Ignored in browsers.
   * @param {boolean} [options.retry] - Retry after a 429 response. Default: true.
   * @returns {Promise<TimedResponse>}
   */
  async request(path, { body, newConnection = false, retry = true } = {}) {
    const [endpoint] = path.split('?');
    for (let retries = 0; ; retries += 1) {
      const response = await this.#send(path, body, newConnection);
      if (response.status !== 429) {
        this.#recordAccepted(endpoint);
        return response;
      }
      this.#recordRejected(endpoint);
      if (!retry || retries === MAX_RETRIES) return response;
      const retryAfterSeconds = Number(response.headers.get('retry-after')) || 1;
      await sleep(Math.min(retryAfterSeconds * 1000, MAX_RETRY_DELAY_MS), this.#signal);
    }
  }

  /** Closes all connections. */
  close() {
    this.#connections?.close();
  }

  /**
   * @param {string} path
   * @param {object | undefined} body
   * @param {boolean} newConnection
   * @returns {Promise<TimedResponse>}
   */
  async #send(path, body, newConnection) {
    this.#signal.throwIfAborted();
    this.#requestCount += 1;
    const controller = new AbortController();
    const onAbort = () => controller.abort(this.#signal.reason);
    const timer = setTimeout(
      () => controller.abort(new Error(`no response within ${REQUEST_TIMEOUT_MS / 1000} s`)),
      REQUEST_TIMEOUT_MS,
    );
    this.#signal.addEventListener('abort', onAbort);
    try {
      const startedAt = performance.now();
      const response = await this.#db.fetch(path, {
        signal: controller.signal,
        headers: new Headers({
          accept: 'application/json',
          ...(body && { 'content-type': 'application/json' }),
        }),
        ...(body && { method: 'POST', body: JSON.stringify(body) }),
        ...(this.#connections && { agent: this.#connections.getAgent(newConnection) }),
      });
      const headersReceivedAt = performance.now();
      const text = await response.text();
      const completedAt = performance.now();
      if (response.headers.get('content-encoding')) this.#sawCompression = true;
      return {
        status: response.status,
        ok: response.ok,
        headers: response.headers,
        json: tryParseJson(text),
        ms: completedAt - startedAt,
        bodyMs: completedAt - headersReceivedAt,
        bytes: text.length,
      };
    } catch (error) {
      // `fetch` may reject with a generic abort error instead of the abort reason.
      throw controller.signal.aborted ? controller.signal.reason : error;
    } finally {
      clearTimeout(timer);
      this.#signal.removeEventListener('abort', onAbort);
    }
  }

  /** @param {string} endpoint */
  #recordAccepted(endpoint) {
    if (!this.#rateLimit) this.#acceptedRequests.push({ endpoint, completedAt: performance.now() });
  }

  /**
   * Counts a 429 response. On the first one, estimates the limit as the number of requests to the
   * same endpoint that were accepted during the previous second.
   *
   * @param {string} endpoint
   */
  #recordRejected(endpoint) {
    if (!this.#rateLimit) {
      const oneSecondAgo = performance.now() - 1000;
      const recent = this.#acceptedRequests.filter(
        (request) => request.endpoint === endpoint && request.completedAt > oneSecondAgo,
      );
      this.#rateLimit = { rejectedRequests: 0, requestsPerSecond: Math.max(1, recent.length) };
    }
    this.#rateLimit.rejectedRequests += 1;
  }
}

/** @param {string} text */
function tryParseJson(text) {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/**
 * @param {number} ms
 * @param {AbortSignal} signal
 */
function sleep(ms, signal) {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(resolve, ms);
    const onAbort = () => {
      clearTimeout(timer);
      reject(signal.reason);
    };
    signal.addEventListener('abort', onAbort, { once: true });
  });
}
