// An HTTP load balancer with health checks, as in CouchDB's recommended setup with HAProxy.
import http from 'node:http';
import { pipeline } from 'node:stream';
import { HOST, listen } from '../listen.mjs';

/** In milliseconds. Until the next check, requests for a node that has stopped get a 502. */
const HEALTH_CHECK_INTERVAL_MS = 1_000;

/** How long a client's idle connection stays open, in milliseconds. */
const KEEP_ALIVE_TIMEOUT_MS = 60_000;

/** @typedef {import('./node.mjs').ClusterNode} ClusterNode */

export class LoadBalancer {
  /**
   * Chooses the node for a request, healthy or not. If this is unset or returns `undefined`, the
   * healthy nodes take turns (round robin).
   *
   * @type {((request: { url: string }) => ClusterNode | undefined) | undefined}
   */
  route;

  #nodes;
  /** @type {Set<ClusterNode>} */
  #healthyNodes = new Set();
  #turn = 0;
  /** @type {NodeJS.Timeout | undefined} */
  #healthTimer;
  /** @type {import('../listen.mjs').Listener | undefined} */
  #listener;

  /** @param {ClusterNode[]} nodes */
  constructor(nodes) {
    this.#nodes = nodes;
  }

  /** The host and the port, once the balancer has started. */
  get host() {
    return `${HOST}:${this.#listener?.port}`;
  }

  async start() {
    const server = http.createServer((request, response) => this.#forward(request, response));
    server.keepAliveTimeout = KEEP_ALIVE_TIMEOUT_MS;
    this.#listener = await listen(server);
    this.#healthTimer = setInterval(() => this.#checkHealth(), HEALTH_CHECK_INTERVAL_MS);
  }

  stop() {
    clearInterval(this.#healthTimer);
    this.#listener?.close();
  }

  /**
   * Returns whether a node has passed its latest health check. One that is cut off does.
   *
   * @param {ClusterNode} node
   */
  isHealthy(node) {
    return this.#healthyNodes.has(node);
  }

  #checkHealth() {
    for (const node of this.#nodes) {
      node.request('GET', '_up').then(
        () => this.#healthyNodes.add(node),
        () => this.#healthyNodes.delete(node),
      );
    }
  }

  /** @returns {ClusterNode | undefined} */
  #takeTurn() {
    const candidates = this.#nodes.filter((node) => this.isHealthy(node));
    this.#turn += 1;
    return candidates[this.#turn % candidates.length];
  }

  /**
   * @param {http.IncomingMessage} request
   * @param {http.ServerResponse} response
   */
  #forward(request, response) {
    const { method, url = '/', headers } = request;
    const node = this.route?.({ url }) ?? this.#takeTurn();
    if (!node?.url) {
      respondWithBadGateway(response);
      return;
    }

    // Each request has its own connection, so none fails because the node has closed an idle one.
    const upstream = http.request({
      host: HOST,
      port: new URL(node.url).port,
      method,
      path: url,
      headers: { ...headers, connection: 'close' },
      agent: false,
    });
    upstream.on('response', (nodeResponse) => {
      const { connection: _connection, ...responseHeaders } = nodeResponse.headers;
      response.writeHead(Number(nodeResponse.statusCode), responseHeaders).flushHeaders();
      // If either side fails, `pipeline` closes the other one, which is all there is to do.
      pipeline(nodeResponse, response, () => {});
    });
    upstream.on('error', () => {
      if (!response.headersSent) respondWithBadGateway(response);
    });
    response.on('close', () => upstream.destroy());
    request.pipe(upstream);
  }
}

/** @param {http.ServerResponse} response */
function respondWithBadGateway(response) {
  // Close the connection, because the rest of the request's body is not read.
  response.writeHead(502, { 'content-type': 'text/html', connection: 'close' });
  response.end('<h1>502 Bad Gateway</h1>');
}
