// A proxy that records requests, for tests that cannot read the server's own log.

import { once } from 'node:events';
import http from 'node:http';
import https from 'node:https';
import { buffer } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';

/**
 * @typedef {object} RecordedRequest
 * @property {string} requestLine For example, `GET /path?query`.
 * @property {Record<string, string>} query
 * @property {http.IncomingHttpHeaders} headers
 * @property {string} body
 * @property {number | null} status `null` until the server responds.
 * @property {number} responseBytes
 */

/**
 * Starts a proxy that stops when the test ends. Its `url` is `targetUrl` with the proxy's address
 * in place of the server's address.
 *
 * @param {import('node:test').TestContext} t
 * @param {string} targetUrl
 * @param {(request: RecordedRequest) => unknown} [beforeForwarding] Is awaited for each request.
 */
export async function startRecordingProxy(t, targetUrl, beforeForwarding) {
  const target = new URL(targetUrl);
  const client = target.protocol === 'https:' ? https : http;
  /** @type {RecordedRequest[]} */
  const requests = [];

  /**
   * @param {http.IncomingMessage} request
   * @param {http.ServerResponse} response
   */
  async function forward(request, response) {
    const { method, url: path, headers } = request;
    const body = await buffer(request);
    const query = Object.fromEntries(new URL(path, target).searchParams);
    const record = {
      requestLine: `${method} ${path}`,
      query,
      headers,
      body: body.toString(),
      status: null,
      responseBytes: 0,
    };
    requests.push(record);
    await beforeForwarding?.(record);

    const upstream = client.request(target.origin, {
      method,
      path,
      headers: { ...headers, host: target.host },
    });
    upstream.on('error', () => response.destroy());
    upstream.end(body);
    const [upstreamResponse] = await once(upstream, 'response');
    record.status = upstreamResponse.statusCode;
    upstreamResponse.on('data', (chunk) => {
      record.responseBytes += chunk.length;
    });
    response.writeHead(upstreamResponse.statusCode, upstreamResponse.headers);
    await pipeline(upstreamResponse, response);
  }

  const server = http.createServer({ keepAliveTimeout: 0 }, (request, response) => {
    forward(request, response).catch(() => response.destroy());
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => {
    server.close();
    server.closeAllConnections();
  });

  const url = new URL(target);
  url.protocol = 'http:';
  url.host = `127.0.0.1:${/** @type {import('node:net').AddressInfo} */ (server.address()).port}`;
  return {
    url: url.href,
    /** Returns the requests whose `requestLine` matches the pattern. Default: all requests. */
    requests: (pattern = /^/) => requests.filter(({ requestLine }) => pattern.test(requestLine)),
    clear: () => {
      requests.length = 0;
    },
  };
}
