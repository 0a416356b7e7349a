// The reverse proxy in front of the fake CouchDB, configured by a scenario's deployment.

import { posix } from 'node:path';
import { finished } from 'node:stream/promises';
import { faults } from '../../../tools/servers/fake-couchdb/index.mjs';

const RESET_IN_BODY = 'reset in body';
/** The wait that the fault `maintenance` asks for. */
export const MAINTENANCE_RETRY_AFTER_MS = 30_000;

/** Transient failures of single requests, by name. */
export const REQUEST_FAULTS = {
  internalError: faults.status(500, {
    error: 'internal_server_error',
    reason: 'No DB shards could be opened.',
  }),
  unavailable: faults.status(503, { error: 'service_unavailable', reason: 'maintenance' }),
  tooManyRequests: faults.status(429, { error: 'too_many_requests', reason: 'slow down' }),
  retryAfter: faults.status(
    429,
    { error: 'too_many_requests', reason: 'slow down' },
    { 'Retry-After': '1' },
  ),
  maintenance: faults.status(503, '<h1>Back soon</h1>', {
    'Content-Type': 'text/html',
    'Retry-After': String(MAINTENANCE_RETRY_AFTER_MS / 1000),
  }),
  badGateway: faults.html(502),
  captivePortal: faults.html(200),
  resetBefore: faults.resetBeforeHandling(),
  resetAfter: faults.resetAfterHandling(),
  truncateEarly: faults.truncate(20),
  truncateLate: faults.truncate(5000),
  resetEarly: resetInBody(20),
  resetLate: resetInBody(5000),
  delay: faults.delay(4000),
  hang: faults.hang(),
};

/** @param {number} afterBytes */
export function resetInBody(afterBytes) {
  return { ...faults.truncate(afterBytes, { reset: true }), name: RESET_IN_BODY };
}

/** @param {import('../../../tools/servers/fake-couchdb/request-log.mjs').LogEntry} entry */
export function isResetInBody({ fault }) {
  return fault === RESET_IN_BODY;
}

const ROW_ERROR = { error: 'unknown_error', reason: 'timeout' };

/**
 * Results of `_bulk_get` that report a failure with other fields than CouchDB 3.5, by name. The
 * built-in replicator fails for each of them.
 *
 * @type {Record<string, (id: string, rev: string) => object>}
 */
export const ERROR_ROWS = {
  undefinedRev: (id) => ({ id, docs: [{ error: { ...ROW_ERROR, id, rev: 'undefined' } }] }),
  nullRev: (id) => ({ id, docs: [{ error: { ...ROW_ERROR, id, rev: null } }] }),
  otherRev: (id) => ({ id, docs: [{ error: { ...ROW_ERROR, id, rev: '1-0' } }] }),
  noRev: (id) => ({ id, docs: [{ error: ROW_ERROR }] }),
  nullId: (_id, rev) => ({ id: null, docs: [{ error: { ...ROW_ERROR, id: null, rev } }] }),
  otherId: (_id, rev) => ({ id: 'undefined', docs: [{ error: { ...ROW_ERROR, rev } }] }),
  flat: (id, rev) => ({ id, docs: [{ ...ROW_ERROR, id, rev }] }),
  empty: (id) => ({ id, docs: [{ error: {} }] }),
  notFound: (id) => ({
    id,
    docs: [{ error: { id, rev: 'undefined', error: 'not_found', reason: 'missing' } }],
  }),
};

/**
 * The ways in which a gateway mishandles every compressed request, by name. Each either changes the
 * request and calls `forward`, or handles the request itself.
 *
 * @type {Record<string, (request: Request, response: Response, forward: () => unknown) => unknown>}
 */
export const GZIP_FAULTS = {
  unsupported: (request, response) => respond(request, response, 415),
  badRequest: (request, response) => respond(request, response, 400),
  forbidden: (request, response) => respond(request, response, 403),
  internalError: (request, response) => respond(request, response, 500),
  unavailable: (request, response) => respond(request, response, 503),
  stripHeader(request, _response, forward) {
    delete request.headers['content-encoding'];
    return forward();
  },
  corruptBody(request, _response, forward) {
    request.unshift('x');
    return forward();
  },
  // This is also what a failed CORS preflight looks like to a page.
  reset: (request) => request.socket.destroy(),
  hang: (request) => request.resume(),
  nonsense: (request, response) => pretendToStore(request, response, { ok: true }),
  discardDocs: (request, response) => pretendToStore(request, response, []),
};

/**
 * If the deployment has a `redirectStatus`, apps use this path prefix, and the gateway redirects
 * every request to the path without it.
 */
export const REDIRECTED_PREFIX = '/moved';
/** The user to whom the deployment's `readOnly` applies. */
export const READ_ONLY_USER = 'device1';

/** The capacity of the rate limiter's token bucket. */
const BURST_REQUESTS = 10;
const ERROR_NAMES = { 401: 'unauthorized', 403: 'forbidden', 404: 'not_found' };

/** @typedef {import('node:http').IncomingMessage} Request */
/** @typedef {import('node:http').ServerResponse} Response */

export class Gateway {
  #deployment;
  #couch;
  #tokens = BURST_REQUESTS;
  #refilledAt = Date.now();
  #refusal = { status: 0, error: undefined, until: 0 };

  /**
   * @param {any} deployment
   * @param {import('../../../tools/servers/fake-couchdb/index.mjs').FakeCouchDB} couch
   */
  constructor(deployment, couch) {
    this.#deployment = deployment;
    this.#couch = couch;
  }

  /** The status with which every request is refused at the moment, if any. */
  get refusalStatus() {
    return Date.now() < this.#refusal.until ? this.#refusal.status : undefined;
  }

  /** Whether the rate limit will reject the next request. */
  get isThrottling() {
    const { rateLimit } = this.#deployment;
    return Boolean(rateLimit) && this.#countTokens(rateLimit.perSecond) < 1;
  }

  /**
   * Refuses every request, as after a token has expired.
   *
   * @param {{ status: number, error?: string, durationMs: number }} step `error` replaces the usual
   *   response for the status with a JSON error of that name.
   */
  refuse({ status, error, durationMs }) {
    this.#refusal = { status, error, until: Date.now() + durationMs };
  }

  /**
   * @param {Request} request
   * @param {Response} response
   */
  async handle(request, response) {
    if (request.url.startsWith(REDIRECTED_PREFIX)) {
      response.setHeader('Location', request.url.slice(REDIRECTED_PREFIX.length));
      await respond(request, response, this.#deployment.redirectStatus);
      return;
    }
    if (this.refusalStatus) {
      await respond(request, response, this.refusalStatus, this.#refusal.error);
      return;
    }
    const status = this.#getRejectionStatus(request);
    if (status) {
      await respond(request, response, status);
      return;
    }
    if (this.#deployment.decodesUrls) request.url = rewriteLikeNginx(request.url);
    // Disable gzip, because Node decompresses on its thread pool and simulated time would not wait.
    delete request.headers['accept-encoding'];
    const forward = () => this.#couch.serve(request, response);
    const fault = request.headers['content-encoding'] && GZIP_FAULTS[this.#deployment.gzipFault];
    await (fault ? fault(request, response, forward) : forward());
  }

  /**
   * @param {Request} request
   * @returns {number | undefined}
   */
  #getRejectionStatus(request) {
    const {
      rateLimit,
      maxBodyBytes = Infinity,
      rootStatus,
      secondDatabaseStatus,
      readOnly,
    } = this.#deployment;
    const { method, url, headers } = request;
    if (rateLimit && !this.#takeToken(rateLimit.perSecond)) return rateLimit.status;
    if (Number(headers['content-length']) > maxBodyBytes) return 413;
    if (url === '/') return rootStatus;
    if (secondDatabaseStatus && url.startsWith('/notes-1')) return secondDatabaseStatus;

    const isWrite = method === 'PUT' || url.includes('/_bulk_docs');
    if (!isWrite || getUserName(request) !== READ_ONLY_USER) return undefined;
    if (readOnly === 'database') return 403;
    if (readOnly === 'gateway' && !url.includes('/_local')) return 401;
    return undefined;
  }

  /** @param {number} perSecond */
  #countTokens(perSecond) {
    const refill = ((Date.now() - this.#refilledAt) * perSecond) / 1000;
    return Math.min(BURST_REQUESTS, this.#tokens + refill);
  }

  /**
   * Takes a token from the rate limiter's bucket, and returns whether one was available.
   *
   * @param {number} perSecond
   */
  #takeToken(perSecond) {
    this.#tokens = this.#countTokens(perSecond);
    this.#refilledAt = Date.now();
    if (this.#tokens < 1) return false;
    this.#tokens -= 1;
    return true;
  }
}

/**
 * @param {Pick<Request, 'headers'>} request
 * @returns {string} The user name in the Basic credentials, or an empty string.
 */
export function getUserName({ headers }) {
  const credentials = atob(headers.authorization?.replace('Basic ', '') ?? '');
  return credentials.split(':')[0];
}

/**
 * @param {Request} request
 * @param {Response} response
 * @param {number} status
 * @param {string} [error] The name of a JSON error. Without one, the body is HTML.
 */
async function respond(request, response, status, error = ERROR_NAMES[status]) {
  // Discard the request body. The promise rejects if the client disconnects.
  await finished(request.resume()).catch(() => {});
  response.statusCode = status;
  response.setHeader('Content-Type', error ? 'application/json' : 'text/html');
  response.end(
    error ? JSON.stringify({ error, reason: 'Rejected by the gateway.' }) : `<h1>${status}</h1>`,
  );
}

/**
 * Responds with 201, without forwarding the request.
 *
 * @param {Request} request
 * @param {Response} response
 * @param {unknown} body
 */
async function pretendToStore(request, response, body) {
  await finished(request.resume()).catch(() => {});
  response.writeHead(201, { 'Content-Type': 'application/json' });
  response.end(JSON.stringify(body));
}

/**
 * nginx's `rewrite` decodes and normalizes a path, and escapes only what cannot appear in one.
 *
 * @param {string} url
 */
function rewriteLikeNginx(url) {
  return url.replace(/^[^?]*/, (path) => {
    const normalized = posix.normalize(decodeURIComponent(path));
    return encodeURI(normalized).replace(/[?#]/g, encodeURIComponent);
  });
}
