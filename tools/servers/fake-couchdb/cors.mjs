// CouchDB's CORS behavior: preflight responses, and the CORS headers of other responses.

/** @import { IncomingHttpHeaders } from 'node:http' */
/** @import { FakeResponse } from './http.mjs' */

/**
 * The settings of CouchDB's `[cors]` section.
 *
 * @typedef {object} CorsConfig
 * @property {string[]} [origins] `*` allows every origin.
 * @property {boolean} [credentials]
 * @property {string} [methods] Separated by commas.
 * @property {string[]} [headers] The allowed request headers, in lowercase.
 * @property {number} [maxAge] The number of seconds for which a preflight may be cached.
 */

const SUPPORTED_HEADERS = [
  'accept',
  'accept-language',
  'authorization',
  'content-length',
  'content-range',
  'content-type',
  'destination',
  'expires',
  'if-match',
  'last-modified',
  'origin',
  'pragma',
  'x-couch-full-commit',
  'x-couch-id',
  'x-couch-persist',
  'x-couchdb-www-authenticate',
  'x-http-method-override',
  'x-requested-with',
  'x-couchdb-vhost-path',
];
const EXPOSED_HEADERS =
  'content-type, cache-control, accept-ranges, etag, server, x-couch-request-id, ' +
  'x-couch-update-newrev, x-couchdb-body-time';

/** @type {Required<CorsConfig>} */
export const DEFAULT_CORS = {
  origins: ['*'],
  credentials: true,
  methods: 'GET, PUT, POST, HEAD, DELETE, COPY',
  headers: SUPPORTED_HEADERS,
  maxAge: 600,
};

/**
 * Returns the CORS headers for the response to an ordinary request.
 *
 * @param {Required<CorsConfig> | null} cors `null` if CORS is disabled.
 * @param {IncomingHttpHeaders} requestHeaders
 * @returns {Record<string, string>}
 */
export function getCorsHeaders(cors, { origin }) {
  if (!cors || !isOriginAllowed(cors, origin)) return {};
  return {
    'Access-Control-Allow-Origin': origin,
    ...(cors.credentials && { 'Access-Control-Allow-Credentials': 'true' }),
    'Access-Control-Expose-Headers': EXPOSED_HEADERS,
  };
}

/**
 * Handles an `OPTIONS` request. CouchDB does not reject a disallowed preflight explicitly. It
 * routes it like an ordinary request, which results in 405.
 *
 * @param {Required<CorsConfig> | null} cors `null` if CORS is disabled.
 * @param {IncomingHttpHeaders} requestHeaders
 * @returns {FakeResponse | null} `null` unless the request is an allowed preflight.
 */
export function handlePreflight(cors, requestHeaders) {
  const { origin } = requestHeaders;
  const method = requestHeaders['access-control-request-method'];
  if (!cors || !method || !isOriginAllowed(cors, origin)) return null;
  if (!cors.methods.split(/,\s*/).includes(method)) return null;
  const requestedHeaders = requestHeaders['access-control-request-headers'] ?? '';
  const headerNames = requestedHeaders
    .split(',')
    .map((name) => name.trim().toLowerCase())
    .filter(Boolean);
  if (headerNames.some((name) => !cors.headers.includes(name))) return null;
  return {
    status: 204,
    headers: {
      'Access-Control-Allow-Origin': origin,
      'Access-Control-Allow-Methods': cors.methods,
      'Access-Control-Allow-Headers': requestedHeaders,
      'Access-Control-Max-Age': String(cors.maxAge),
      ...(cors.credentials && { 'Access-Control-Allow-Credentials': 'true' }),
    },
    body: '',
  };
}

/**
 * @param {Required<CorsConfig>} cors
 * @param {string | undefined} origin
 */
function isOriginAllowed({ origins }, origin) {
  return origin !== undefined && (origins.includes('*') || origins.includes(origin));
}
