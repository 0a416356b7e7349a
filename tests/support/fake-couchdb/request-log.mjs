// What went over the wire: one entry a request, in order of arrival, and the questions that
// tests ask of it (how many, how many at once). Decides nothing.

/**
 * @typedef {{ id: number, method: string, path: string, url: string, query: Record<string, string>,
 *   headers: import('node:http').IncomingHttpHeaders, status: number | null, bytesIn: number,
 *   bytesOut: number, bodyJSON: any, preflight: boolean, connection: number, start: number,
 *   end: number | null, fault: string | null }} LogEntry
 * `status` stays null for a request that never got an answer; times are of performance.now()
 */

export class RequestLog {
  /**
   * For each finished request, the id of the first one that arrived after it. Timestamps cannot tell: in virtual time, many are equal.
   * @type {WeakMap<LogEntry, number>}
   */
  #successorIds = new WeakMap();

  constructor() {
    /** @type {LogEntry[]} */
    this.entries = [];
    this.nextId = 1;
  }

  /** @param {Omit<LogEntry, 'id' | 'status' | 'bytesIn' | 'bytesOut' | 'bodyJSON' | 'end' | 'fault'>} given */
  open(given) {
    /** @type {LogEntry} */
    const entry = {
      id: this.nextId,
      ...given,
      status: null,
      bytesIn: 0,
      bytesOut: 0,
      bodyJSON: undefined,
      end: null,
      fault: null,
    };
    this.nextId += 1;
    this.entries.push(entry);
    return entry;
  }

  /** @param {LogEntry} entry */
  close(entry) {
    entry.end = performance.now();
    this.#successorIds.set(entry, this.nextId);
  }

  /**
   * Requests whose "METHOD /path?query" matches, preflights left out.
   * @param {RegExp} [pattern]
   */
  findRequests(pattern = /^/) {
    return this.entries.filter(
      (entry) => !entry.preflight && pattern.test(`${entry.method} ${entry.url}`),
    );
  }

  /**
   * The most requests of a kind that were open at one time.
   * @param {RegExp} [pattern]
   */
  peakConcurrency(pattern) {
    const edges = this.findRequests(pattern).flatMap((entry) => [
      [entry.id, 1],
      [this.#successorIds.get(entry) ?? Infinity, -1],
    ]);
    edges.sort((a, b) => a[0] - b[0] || a[1] - b[1]);
    let open = 0;
    return edges.reduce((most, [, step]) => Math.max(most, (open += step)), 0);
  }
}
