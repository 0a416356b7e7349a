// The HTTP layer of the fake server: parses requests for the handlers, and sends their responses
// with the configured latency and injected faults.

import { concat, gunzip, md5 } from './bytes.mjs';
import { badRequest, CouchError } from './errors.mjs';

/** @import { IncomingMessage, ServerResponse } from 'node:http' */
/** @import { UserContext } from './database.mjs' */
/** @import { LogEntry } from './request-log.mjs' */

/**
 * Produces a response body over time. The response ends when the returned promise resolves.
 *
 * @callback BodyStream
 * @param {(text: string) => void} write
 * @param {AbortSignal} signal Aborted when the client disconnects.
 * @returns {Promise<void>}
 */

/**
 * The response that a handler returns. The last four properties are set only by faults.
 *
 * @typedef {object} FakeResponse
 * @property {number} status
 * @property {Record<string, string>} headers
 * @property {object | string | Buffer} [body] An object is sent as JSON.
 * @property {BodyStream} [stream] Used instead of `body`.
 * @property {boolean} [chunked] Use chunked encoding instead of `Content-Length`.
 * @property {boolean} [close] Close the connection after the response.
 * @property {boolean} [reset] Close the connection instead of sending the response.
 * @property {number} [truncateAfterBytes] Send only this many bytes of the body.
 * @property {boolean} [resetAfterBody] Announce the full length of the body, and close the
 *   connection after the truncated body.
 * @property {(text: string) => string} [transformBody] Replaces the serialized body.
 */

/**
 * @typedef {object} SendContext
 * @property {LogEntry} entry Updated with the status and the number of bytes sent.
 * @property {AbortSignal} signal Aborted when the client disconnects.
 * @property {() => Promise<void>} waitOneWayLatency Waits for half of the round-trip time.
 */

/**
 * Removes the content encoding of a request body. CouchDB does that only for JSON.
 *
 * @param {Buffer} body
 * @param {IncomingMessage['headers']} headers
 * @throws 415 if the encoding is not supported, or 400 if the body does not have that encoding.
 */
export function decodeBody(body, { 'content-encoding': encoding = 'identity' }) {
  if (encoding === 'identity') return body;
  if (encoding !== 'gzip') {
    const reason = `${encoding} is not a supported content encoding.`;
    throw new CouchError(415, 'bad_content_type', reason);
  }
  try {
    return gunzip(body);
  } catch {
    throw badRequest('Request body is not properly gzipped.');
  }
}

/** A parsed request, as the handlers receive it. `HEAD` requests appear as `GET`. */
export class Request {
  #body;
  #wasBodyRead = false;

  /**
   * @param {IncomingMessage} req
   * @param {Buffer} body
   * @param {string} origin The server's origin, for `Location` headers.
   */
  constructor(req, body, origin) {
    const { path, query } = parseRequestUrl(req.url);
    const segments = path.split('/').slice(1);
    if (segments.at(-1) === '') segments.pop();

    this.url = req.url;
    this.method = req.method === 'HEAD' ? 'GET' : req.method;
    this.path = path;
    this.segments = segments.map(decodePathSegment);
    this.query = query;
    this.headers = req.headers;
    this.origin = origin;
    /** @type {UserContext} */
    this.user = { name: null, roles: [] };
    this.#body = body;
  }

  get hasBody() {
    return this.#body.length > 0;
  }

  get hasUnreadBody() {
    return this.hasBody && !this.#wasBodyRead;
  }

  /** Returns the body, and marks it as read. */
  bytes() {
    this.#wasBodyRead = true;
    return this.#body;
  }

  /**
   * Parses the body as JSON, regardless of its content type.
   *
   * @throws 400 if it is not valid JSON, or an error of {@link decodeBody}.
   */
  json() {
    const text = decodeBody(this.bytes(), this.headers).toString();
    try {
      return JSON.parse(text);
    } catch {
      throw badRequest('invalid UTF-8 JSON');
    }
  }

  /**
   * Parses the body as a JSON object.
   *
   * @returns {Record<string, any>}
   * @throws 415 if the content type is not JSON, or 400 if the body is not a JSON object.
   */
  jsonObject() {
    if (!/^application\/json(;|$)/.test(this.headers['content-type'] ?? '')) {
      throw new CouchError(415, 'bad_content_type', 'Content-Type must be application/json');
    }
    const json = this.json();
    if (!isJsonObject(json)) throw badRequest('Request body must be a JSON object');
    return json;
  }

  /**
   * Returns whether the `Accept` header allows a media type.
   *
   * @param {string} mediaType
   */
  accepts(mediaType) {
    const { accept } = this.headers;
    if (!accept) return true;
    const [topLevelType] = mediaType.split('/');
    return accept.split(',').some((mediaRange) => {
      const [name, ...parameters] = mediaRange.trim().split(/\s*;\s*/);
      if (parameters.some((parameter) => /^q=0(\.0*)?$/.test(parameter))) return false;
      return name === mediaType || name === '*/*' || name === `${topLevelType}/*`;
    });
  }
}

/**
 * Returns whether a JSON value is an object, as opposed to an array or a primitive.
 *
 * @param {unknown} value
 */
export function isJsonObject(value) {
  return value !== null && typeof value === 'object' && !Array.isArray(value);
}

/**
 * Splits the URL of a request into its undecoded path and its decoded query parameters.
 *
 * @param {string} url
 * @returns {{ path: string, query: Record<string, string> }}
 */
export function parseRequestUrl(url) {
  const [path, queryString = ''] = url.split(/\?(.*)/s);
  return { path, query: Object.fromEntries(new URLSearchParams(queryString)) };
}

/** @param {string} segment */
function decodePathSegment(segment) {
  try {
    // CouchDB decodes a plus sign in a path as a space.
    return decodeURIComponent(segment.replaceAll('+', ' '));
  } catch {
    return segment;
  }
}

/**
 * Reads the body of a request.
 *
 * @param {IncomingMessage} req
 * @param {number} maxBytes
 * @returns {Promise<Buffer | null>} `null` if the body is larger than `maxBytes`.
 */
export async function readBody(req, maxBytes) {
  if (Number(req.headers['content-length'] ?? 0) > maxBytes) return null;
  const chunks = [];
  let totalBytes = 0;
  for await (const chunk of req) {
    totalBytes += chunk.length;
    if (totalBytes > maxBytes) return null;
    chunks.push(chunk);
  }
  return concat(chunks);
}

/**
 * Serializes a response body. JSON ends with a newline, as in CouchDB.
 *
 * @param {FakeResponse['body']} body
 */
export function serializeBody(body) {
  if (Buffer.isBuffer(body)) return body;
  return Buffer.from(typeof body === 'string' ? body : `${JSON.stringify(body)}\n`);
}

/**
 * Returns a quoted ETag that resembles a CouchDB ETag.
 *
 * @param {string} content
 */
export function computeEtag(content) {
  return `"${md5(content, 'hex').slice(0, 25).toUpperCase()}"`;
}

/**
 * Sends a response to the client.
 *
 * @param {ServerResponse} res
 * @param {FakeResponse} response
 * @param {SendContext} context
 * @returns {Promise<void>}
 */
export function sendResponse(res, response, context) {
  // CouchDB sends `Connection: close`, but never `Connection: keep-alive`.
  if (response.close || !res.shouldKeepAlive) res.setHeader('Connection', 'close');
  else res.removeHeader('Connection');
  const canStream = response.stream && !response.transformBody;
  return canStream ? sendStreamed(res, response, context) : sendBuffered(res, response, context);
}

/**
 * @param {ServerResponse} res
 * @param {FakeResponse} response
 * @param {SendContext} context
 */
async function sendStreamed(res, response, { entry, signal, waitOneWayLatency }) {
  await waitOneWayLatency();
  res.writeHead(response.status, response.headers);
  entry.status = response.status;
  let pendingWrites = Promise.resolve();
  await response.stream((text) => {
    const isFirstChunk = entry.bytesOut === 0;
    entry.bytesOut += Buffer.byteLength(text);
    // The first chunk is sent with the headers, which have already been delayed.
    const arrival = isFirstChunk ? Promise.resolve() : waitOneWayLatency();
    pendingWrites = pendingWrites
      .then(() => arrival)
      .then(() => {
        if (!signal.aborted) res.write(text);
      });
  }, signal);
  await pendingWrites;
  res.end();
}

/**
 * @param {ServerResponse} res
 * @param {FakeResponse} response
 * @param {SendContext} context
 */
async function sendBuffered(res, response, { entry, signal, waitOneWayLatency }) {
  let fullBody = response.stream
    ? await bufferStream(response.stream, signal)
    : serializeBody(response.body ?? '');
  if (response.transformBody) fullBody = Buffer.from(response.transformBody(fullBody.toString()));
  await waitOneWayLatency();
  if (signal.aborted) return;
  if (response.reset) {
    res.destroy();
    return;
  }
  entry.status = response.status;
  const sentBody = fullBody.subarray(0, response.truncateAfterBytes);
  if (!response.chunked && response.status !== 304) {
    res.setHeader('Content-Length', response.resetAfterBody ? fullBody.length : sentBody.length);
  }
  res.writeHead(response.status, response.headers);
  entry.bytesOut = sentBody.length;
  if (response.resetAfterBody) res.write(sentBody, () => res.destroy());
  else res.end(sentBody);
}

/**
 * @param {BodyStream} stream
 * @param {AbortSignal} signal
 */
async function bufferStream(stream, signal) {
  let text = '';
  await stream((chunk) => {
    text += chunk;
  }, signal);
  return Buffer.from(text);
}
