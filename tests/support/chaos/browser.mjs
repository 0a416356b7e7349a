// What PouchDB's browser build and the plugin need of a browser, on the simulated network. Here the
// engine calls the global `fetch` itself, and attachments are `Blob`s. The server has the origin of
// the page, so there is no CORS.

import { setMaxListeners } from 'node:events';
import { Agent, request as httpRequest } from 'node:http';
import { SENT_AT_HEADER } from './network.mjs';

/** @import { IncomingMessage } from 'node:http' */

/** The number of HTTP/1.1 connections that browsers open to one server. */
const MAX_CONNECTIONS = 6;

const OutdatedObject = new Proxy(Object, {
  get: (target, name) => (name === 'hasOwn' ? undefined : target[name]),
  has: (target, name) => name !== 'hasOwn' && name in target,
});

/**
 * Returns the global variables that differ from those of Node.
 *
 * @param {typeof globalThis.fetch} fetch
 * @param {{ document: EventTarget, isOutdated?: boolean }} page An outdated browser lacks
 *   `Object.hasOwn`, like Safari before 15.4.
 * @returns {Record<string, unknown>}
 */
export function createBrowserGlobals(fetch, { document, isOutdated }) {
  const window = new EventTarget();
  const overrides = {
    // Without this mark, the plugin assumes that the app has replaced the platform's `fetch`.
    fetch: Object.assign(fetch, { polyfill: true }),
    AbortController: BrowserAbortController,
    FileReader,
    document,
    addEventListener: window.addEventListener.bind(window),
    removeEventListener: window.removeEventListener.bind(window),
    // Simulated time would not wait for a message.
    MessageChannel: undefined,
    Buffer: undefined,
    process: undefined,
    Object: isOutdated ? OutdatedObject : Object,
  };
  const self = new Proxy(globalThis, {
    get: (target, name) => (Object.hasOwn(overrides, name) ? overrides[name] : target[name]),
  });
  return { ...overrides, self, globalThis: self };
}

/** Does not warn about more than ten listeners. */
class BrowserAbortController extends AbortController {
  constructor() {
    super();
    setMaxListeners(0, this.signal);
  }
}

/** The part of `FileReader` with which PouchDB encodes attachments. */
class FileReader {
  /** @type {(event: { target: { result: string } }) => void} */
  onloadend;

  /** @param {Blob} blob */
  async readAsBinaryString(blob) {
    const bytes = Buffer.from(await blob.arrayBuffer());
    this.onloadend({ target: { result: bytes.toString('latin1') } });
  }
}

/**
 * Returns a standard `fetch` with its own pool of connections. Node's global `fetch` would use
 * neither the simulated network nor simulated time.
 *
 * @returns {typeof fetch}
 */
export function createBrowserFetch() {
  const agent = new Agent({ keepAlive: true, maxSockets: MAX_CONNECTIONS });
  return async (input, init) => {
    const request = input instanceof Request && !init ? input : new Request(input, init);
    // The signal of a `Request` stops following the caller's when it is garbage collected.
    const signal = init?.signal ?? request.signal;
    const body = new Uint8Array(await request.arrayBuffer());
    const headers = { ...Object.fromEntries(request.headers), [SENT_AT_HEADER]: Date.now() };
    return send(request.url, { agent, method: request.method, headers, signal }, body);
  };
}

/**
 * Sends a request, and follows the gateway's redirects.
 *
 * @param {string} url
 * @param {import('node:http').RequestOptions} options
 * @param {Uint8Array} body
 * @returns {Promise<Response>}
 */
async function send(url, options, body) {
  const { signal, ...requestOptions } = options;
  signal.throwIfAborted();
  /** @type {IncomingMessage} */
  const message = await new Promise((resolve, reject) => {
    const request = httpRequest(url, requestOptions, resolve);
    const abort = () => {
      reject(signal.reason);
      request.destroy();
    };
    signal.addEventListener('abort', abort);
    request.on('close', () => signal.removeEventListener('abort', abort));
    request.on('error', () => reject(new TypeError('Failed to fetch')));
    request.end(body);
  });
  const { statusCode: status } = message;
  const headers = /** @type {Record<string, string>} */ (message.headers);
  if (status === 307 || status === 308) {
    message.resume();
    return send(new URL(headers.location, url).href, options, body);
  }
  const response = new Response(streamBody(message, signal), { status, headers });
  return Object.defineProperties(response, { url: { value: url }, type: { value: 'basic' } });
}

/**
 * Receives a body even if it is not read, so that its connection becomes free.
 *
 * @param {IncomingMessage} message
 * @param {AbortSignal} signal
 */
function streamBody(message, signal) {
  return new ReadableStream({
    async start(controller) {
      try {
        for await (const chunk of message) controller.enqueue(new Uint8Array(chunk));
        controller.close();
      } catch {
        controller.error(signal.aborted ? signal.reason : new TypeError('network error'));
      }
    },
    cancel() {
      message.destroy();
    },
  });
}

/**
 * Makes a database with Node's memory adapter take and return attachments as `Blob`s.
 *
 * @param {any} db
 */
export function useBlobAttachments(db) {
  const { _bulkDocs: bulkDocs, _getAttachment: getAttachment } = db;
  // Writes must stay in order, although some take longer to convert.
  let previousWrite = Promise.resolve();
  db._bulkDocs = (request, options, callback) => {
    previousWrite = previousWrite.then(async () => {
      const docs = await Promise.all(request.docs.map(withBufferAttachments));
      bulkDocs.call(db, { ...request, docs }, options, callback);
    });
  };
  db._getAttachment = (...args) => {
    const callback = args.pop();
    getAttachment.call(db, ...args, (error, data) => {
      const isBinary = !error && typeof data !== 'string';
      callback(error, isBinary ? new Blob([data], { type: data.type }) : data);
    });
  };
}

/** @param {any} doc */
async function withBufferAttachments(doc) {
  if (!doc._attachments) return doc;
  const attachments = { ...doc._attachments };
  for (const [name, attachment] of Object.entries(attachments)) {
    if (!(attachment.data instanceof Blob)) continue;
    attachments[name] = { ...attachment, data: Buffer.from(await attachment.data.arrayBuffer()) };
  }
  return { ...doc, _attachments: attachments };
}
