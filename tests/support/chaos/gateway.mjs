// The reverse proxy in front of the fake CouchDB, configured by a scenario's deployment.

import { posix } from 'node:path';
import { finished } from 'node:stream/promises';
import { faults } from '../fake-couchdb/index.mjs';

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
  badGateway: faults.html(502),
  captivePortal: faults.html(200),
  resetBefore: faults.resetBeforeHandling(),
  resetAfter: faults.resetAfterHandling(),
  truncateEarly: faults.truncate(20),
  truncateLate: faults.truncate(5000),
  resetEarly: faults.truncate(20, { reset: true }),
  resetLate: faults.truncate(5000, { reset: true }),
  delay: faults.delay(4000),
  hang: faults.hang(),
};

/** With `redirectStatus`, apps use this prefix, and every request is redirected to the path without it. */
export const REDIRECTED_PREFIX = '/moved';
/** The user to whom the deployment's `readOnly` applies. */
export const READER = 'device1';

const BURST_REQUESTS = 10;
const ERROR_NAMES = { 401: 'unauthorized', 403: 'forbidden', 404: 'not_found' };

/** @typedef {import('node:http').IncomingMessage} Request */

export class Gateway {
  #deployment;
  #couch;
  #tokens = BURST_REQUESTS;
  #refilledAt = Date.now();

  /** @param {any} deployment @param {import('../fake-couchdb/index.mjs').FakeCouchDB} couch */
  constructor(deployment, couch) {
    this.#deployment = deployment;
    this.#couch = couch;
  }

  /** @param {Request} request @param {import('node:http').ServerResponse} response */
  async handle(request, response) {
    if (request.url.startsWith(REDIRECTED_PREFIX)) {
      response.setHeader('Location', request.url.slice(REDIRECTED_PREFIX.length));
      await respond(request, response, this.#deployment.redirectStatus);
      return;
    }
    const status = this.#rejectionStatus(request);
    if (status) {
      await respond(request, response, status);
      return;
    }
    if (this.#deployment.decodesUrls) request.url = rewriteLikeNginx(request.url);
    // Node decompresses in its thread pool, for which simulated time does not wait.
    delete request.headers['accept-encoding'];
    await this.#couch.serve(request, response);
  }

  /** @param {Request} request @returns {number | undefined} */
  #rejectionStatus(request) {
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
    if (!isWrite || userOf(request) !== READER) return undefined;
    if (readOnly === 'database') return 403;
    if (readOnly === 'gateway' && !url.includes('/_local')) return 401;
    return undefined;
  }

  /** A token bucket. @param {number} perSecond */
  #takeToken(perSecond) {
    const refill = ((Date.now() - this.#refilledAt) * perSecond) / 1000;
    this.#refilledAt = Date.now();
    this.#tokens = Math.min(BURST_REQUESTS, this.#tokens + refill);
    if (this.#tokens < 1) return false;
    this.#tokens -= 1;
    return true;
  }
}

/** @param {Request} request @returns {string} the name in its Basic credentials, or '' */
export function userOf({ headers }) {
  const credentials = atob(headers.authorization?.replace('Basic ', '') ?? '');
  return credentials.split(':')[0];
}

/** @param {Request} request @param {import('node:http').ServerResponse} response @param {number} status */
async function respond(request, response, status) {
  // It rejects if the client disconnects.
  await finished(request.resume()).catch(() => {});
  const error = ERROR_NAMES[status];
  response.statusCode = status;
  response.setHeader('Content-Type', error ? 'application/json' : 'text/html');
  response.end(
    error ? JSON.stringify({ error, reason: 'Rejected by the gateway.' }) : `<h1>${status}</h1>`,
  );
}

/**
 * nginx's `rewrite` decodes and normalises a path, and escapes only what cannot appear in one.
 * @param {string} url
 */
function rewriteLikeNginx(url) {
  return url.replace(/^[^?]*/, (path) => {
    const normalized = posix.normalize(decodeURIComponent(path));
    return encodeURI(normalized).replace(/[?#]/g, encodeURIComponent);
  });
}
