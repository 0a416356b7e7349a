// Fault injection for the fake server. A fault consists of a condition, which selects requests,
// and an action, which replaces or alters their responses:
//
//   couch.faults.add({ when: { path: /_bulk_get/ }, times: 2, action: faults.status(503) });

/** @import { FakeResponse } from './http.mjs' */
/** @import { LogEntry } from './request-log.mjs' */

/**
 * Runs before a request is handled. If it returns a response, the request is not handled.
 *
 * @callback BeforeHook
 * @param {LogEntry} entry
 * @param {AbortSignal} signal Aborted when the client disconnects.
 * @returns {FakeResponse | void | Promise<FakeResponse | void>}
 */

/**
 * @typedef {object} Action
 * @property {string} name Recorded in the `fault` field of the request's log entry.
 * @property {BeforeHook} [before]
 * @property {(response: FakeResponse, entry: LogEntry) => FakeResponse} [after] Alters the
 *   response after the request has been handled.
 */

/**
 * Selects requests. `path` is tested against the path and the query string. CORS preflights never
 * match.
 *
 * @typedef {((entry: LogEntry) => boolean) | { method?: string, path?: RegExp }} Condition
 */

/**
 * @typedef {object} Fault
 * @property {Condition} when
 * @property {Action} action
 * @property {number} [times] The number of requests to which the action applies. Default: 1.
 * @property {number} [after] The number of matching requests to let through first. Default: 0.
 */

const PROXY_ERROR_PAGE =
  '<!doctype html><html><head><title>Bad gateway</title></head>' +
  '<body><h1>Bad gateway</h1></body></html>\n';

/** The faults of one server. If several apply to a request, the one that was added first wins. */
export class FaultInjector {
  /** @type {(Required<Fault> & { matchCount: number, hits: number })[]} */
  #faults = [];

  /**
   * Adds a fault.
   *
   * @param {Fault} fault
   * @returns {{ readonly hits: number, remove: () => void }} `hits` is the number of requests to
   *   which the action has been applied so far.
   */
  add({ when, times = 1, after = 0, action }) {
    const fault = { when, times, after, action, matchCount: 0, hits: 0 };
    this.#faults.push(fault);
    return {
      get hits() {
        return fault.hits;
      },
      remove: () => {
        this.#faults = this.#faults.filter((other) => other !== fault);
      },
    };
  }

  /** Removes all faults. */
  clear() {
    this.#faults = [];
  }

  /**
   * Returns the action to apply to a request, if any. Call it once per request, because it updates
   * the faults' counters.
   *
   * @param {LogEntry} entry
   * @returns {Action | null}
   */
  selectAction(entry) {
    for (const fault of this.#faults) {
      if (fault.hits >= fault.times || !matchesCondition(fault.when, entry)) continue;
      fault.matchCount += 1;
      if (fault.matchCount <= fault.after) continue;
      fault.hits += 1;
      return fault.action;
    }
    return null;
  }
}

/**
 * @param {Condition} condition
 * @param {LogEntry} entry
 */
function matchesCondition(condition, entry) {
  if (entry.preflight) return false;
  if (typeof condition === 'function') return condition(entry);
  const { method, path } = condition;
  return (!method || method === entry.method) && (!path || path.test(entry.url));
}

/**
 * Returns a condition that matches requests whose URL or JSON body contains a string.
 *
 * @param {string} text
 * @returns {(entry: LogEntry) => boolean}
 */
export function requestContains(text) {
  const escapedText = JSON.stringify(text).slice(1, -1);
  return ({ url, bodyJSON }) =>
    `${decodeURIComponent(url)} ${JSON.stringify(bodyJSON)}`.includes(escapedText);
}

/**
 * Responds with the given status instead of handling the request.
 *
 * @param {number} code
 * @param {object | string} [body]
 * @param {Record<string, string>} [headers] For example, `{ 'Retry-After': '1' }`.
 * @returns {Action}
 */
export function status(code, body = { error: 'fault', reason: 'injected' }, headers = {}) {
  return {
    name: `status ${code}`,
    before: () => ({
      status: code,
      headers: { 'Content-Type': 'application/json', ...headers },
      body,
    }),
  };
}

/**
 * Responds with an HTML page instead of JSON, as a proxy (502) or a captive portal (200) does.
 *
 * @param {number} [code]
 * @returns {Action}
 */
export function html(code = 502) {
  return {
    name: `html ${code}`,
    before: () => ({
      status: code,
      headers: { 'Content-Type': 'text/html; charset=utf-8' },
      body: PROXY_ERROR_PAGE,
    }),
  };
}

/** @returns {FakeResponse} */
function createResetResponse() {
  return { status: 0, headers: {}, body: '', reset: true };
}

/**
 * Closes the connection without handling the request.
 *
 * @returns {Action}
 */
export function resetBeforeHandling() {
  return { name: 'reset before', before: createResetResponse };
}

/**
 * Handles the request, then closes the connection instead of sending the response.
 *
 * @returns {Action}
 */
export function resetAfterHandling() {
  return { name: 'reset after', after: (response) => ({ ...response, reset: true }) };
}

/**
 * Truncates the response body. By default, the result is a valid HTTP response with incomplete
 * JSON.
 *
 * @param {number} bytes The number of body bytes to send.
 * @param {{ reset?: boolean }} [options] With `reset`, the connection is closed in the middle of
 *   the response instead.
 * @returns {Action}
 */
export function truncate(bytes, { reset = false } = {}) {
  return {
    name: `truncate ${bytes}`,
    after: (response) => ({ ...response, truncateAfterBytes: bytes, resetAfterBody: reset }),
  };
}

/**
 * Never responds. The request stays open until the client disconnects.
 *
 * @returns {Action}
 */
export function hang() {
  return {
    name: 'hang',
    before: (_entry, signal) =>
      new Promise((resolve) => {
        signal.addEventListener('abort', () => resolve(createResetResponse()));
      }),
  };
}

/**
 * Handles the request after a delay, or as soon as the client disconnects.
 *
 * @param {number} delayMs
 * @returns {Action}
 */
export function delay(delayMs) {
  return {
    name: `delay ${delayMs}`,
    before: (_entry, signal) =>
      new Promise((resolve) => {
        const timer = setTimeout(resolve, delayMs);
        signal.addEventListener('abort', () => {
          clearTimeout(timer);
          resolve();
        });
      }),
  };
}

/**
 * Handles the request, then replaces the JSON body of the response.
 *
 * @param {(json: any, entry: LogEntry) => unknown} transform Returns the new body.
 * @param {string} [name] The name of the action in the request log.
 * @returns {Action}
 */
export function mapJson(transform, name = 'changed JSON') {
  return {
    name,
    after: (response, entry) => ({
      ...response,
      transformBody: (text) => `${JSON.stringify(transform(JSON.parse(text), entry))}\n`,
    }),
  };
}

/**
 * Keeps only the first results of a `_bulk_get` response.
 *
 * @param {number} count
 */
export function truncateResults(count) {
  return mapJson((json) => ({ ...json, results: json.results.slice(0, count) }), 'short results');
}

/**
 * Makes `_bulk_get` report documents as missing, regardless of the read quorum.
 *
 * @param {Iterable<string>} ids
 */
export function reportMissing(ids) {
  const missingIds = new Set(ids);
  return mapJson((json, entry) => {
    const results = json.results.map((result, index) => {
      const { id } = result;
      if (!missingIds.has(id)) return result;
      const { rev } = entry.bodyJSON.docs[index];
      return { id, docs: [{ error: { rev, reason: 'missing', id, error: 'not_found' } }] };
    });
    return { ...json, results };
  }, 'missing in results');
}

/**
 * Adds a document that was not requested to a `_bulk_get` response.
 *
 * @param {{ id?: string, first?: boolean }} [options] With `first`, the document is the first
 *   result instead of the last.
 */
export function unexpectedResult({ id = 'unexpected', first = false } = {}) {
  const revId = 'f'.repeat(32);
  const extraResult = {
    id,
    docs: [{ ok: { _id: id, _rev: `1-${revId}`, _revisions: { start: 1, ids: [revId] } } }],
  };
  return mapJson((json) => {
    const results = first ? [extraResult, ...json.results] : [...json.results, extraResult];
    return { ...json, results };
  }, 'unexpected result');
}

/**
 * Removes the `changes` field from rows of a `_changes` response.
 *
 * @param {(row: any, index: number) => boolean} [isAffected] Selects the rows. Default: all.
 */
export function rowsWithoutChanges(isAffected = () => true) {
  return mapJson((json) => {
    const results = json.results.map((row, index) => {
      if (!isAffected(row, index)) return row;
      const { changes: _changes, ...otherFields } = row;
      return otherFields;
    });
    return { ...json, results };
  }, 'rows without changes');
}

/** Matches a request for more than the 100 documents of a batch of the built-in replicator. */
export function exceedsBuiltinBatch({ query, bodyJSON }) {
  return Number(query.limit ?? Object.keys(bodyJSON?.docs ?? bodyJSON ?? {}).length) > 100;
}
