// The fake server's log of requests, and the queries that tests run on it.

/**
 * @typedef {object} LogEntry
 * @property {number} id Requests are numbered from 1, in order of arrival.
 * @property {string} method
 * @property {string} url The path and the query string.
 * @property {string} path
 * @property {Record<string, string>} query
 * @property {import('node:http').IncomingHttpHeaders} headers
 * @property {any} bodyJSON The parsed request body, or `undefined` if it is not JSON.
 * @property {boolean} preflight Whether this is a CORS preflight request.
 * @property {number} connection The ID of the connection that the request used.
 * @property {number | null} status `null` if no response has been sent.
 * @property {number} bytesIn The size of the request body.
 * @property {number} bytesOut The number of response body bytes that were sent.
 * @property {number} start When the request arrived, from `performance.now()`.
 * @property {number | null} end When the request ended, or `null` while it is in flight.
 * @property {string | null} fault The name of the injected action, if any.
 */

/**
 * The fields of a log entry that are known when the request arrives.
 *
 * @typedef {Omit<
 *   LogEntry,
 *   'id' | 'status' | 'bytesIn' | 'bytesOut' | 'bodyJSON' | 'end' | 'fault'
 * >} RequestDetails
 */

/** The requests that one server has received. */
export class RequestLog {
  /** @type {LogEntry[]} */
  entries = [];

  #nextId = 1;

  /**
   * For each finished request, the ID of the first request that arrived after it ended. Timestamps
   * cannot order these events, because many are equal in virtual time.
   *
   * @type {WeakMap<LogEntry, number>}
   */
  #successorIds = new WeakMap();

  /**
   * Adds an entry for a request that has just arrived. The server fills in its remaining fields.
   *
   * @param {RequestDetails} details
   * @returns {LogEntry}
   */
  recordStart(details) {
    const entry = {
      id: this.#nextId,
      ...details,
      status: null,
      bytesIn: 0,
      bytesOut: 0,
      bodyJSON: undefined,
      end: null,
      fault: null,
    };
    this.#nextId += 1;
    this.entries.push(entry);
    return entry;
  }

  /** @param {LogEntry} entry */
  recordEnd(entry) {
    entry.end = performance.now();
    this.#successorIds.set(entry, this.#nextId);
  }

  /**
   * Returns the matching entries, excluding CORS preflights.
   *
   * @param {RegExp} [pattern] Tested against `METHOD /path?query`. Default: all requests.
   */
  findRequests(pattern = /^/) {
    return this.entries.filter(
      (entry) => !entry.preflight && pattern.test(`${entry.method} ${entry.url}`),
    );
  }

  /**
   * Returns the highest number of matching requests that were in flight at the same time.
   *
   * @param {RegExp} [pattern] As in {@link findRequests}.
   */
  peakConcurrency(pattern) {
    const events = this.findRequests(pattern).flatMap((entry) => [
      { order: entry.id, delta: 1 },
      { order: this.#successorIds.get(entry) ?? Infinity, delta: -1 },
    ]);
    // On a tie, the end of a request sorts before the start of its successor.
    events.sort((a, b) => a.order - b.order || a.delta - b.delta);
    let inFlight = 0;
    let peak = 0;
    for (const { delta } of events) {
      inFlight += delta;
      peak = Math.max(peak, inFlight);
    }
    return peak;
  }
}
