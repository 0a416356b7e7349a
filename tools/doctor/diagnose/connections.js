// Tracks TCP and TLS connections in Node, by passing instrumented HTTP agents to PouchDB's `fetch`.
// Browsers do not expose their connections, so nothing is tracked there.

/** @import { ClientRequest } from 'node:http' */

/** How long to wait for the TLS handshake that detects HTTP/2, in ms. */
const HTTP2_PROBE_TIMEOUT_MS = 5_000;

/** Provides HTTP agents, and counts the connections that they open. */
export class ConnectionTracker {
  #loadModule;
  /** @type {import('node:http').Agent[]} */
  #agents = [];
  #keepAliveAgents;
  #singleUseAgents;
  #openedCount = 0;
  /** @type {{ version: string, ms: number } | null} */
  #lastTlsHandshake = null;

  /** Returns `undefined` outside Node, and in Node versions without `process.getBuiltinModule`. */
  static create() {
    const { process, document } = globalThis;
    if (document || !process?.versions?.node || !process.getBuiltinModule) return undefined;
    return new ConnectionTracker(process.getBuiltinModule);
  }

  /** @param {(name: string) => any} loadModule - Loads one of Node's built-in modules. */
  constructor(loadModule) {
    this.#loadModule = loadModule;
    this.#keepAliveAgents = this.#createAgents({ keepAlive: true });
    this.#singleUseAgents = this.#createAgents({ keepAlive: false });
  }

  /** The number of connections opened so far. */
  get openedCount() {
    return this.#openedCount;
  }

  /** Protocol version and duration of the latest TLS handshake, or `null` if there was none. */
  get lastTlsHandshake() {
    return this.#lastTlsHandshake;
  }

  /**
   * Returns a value for node-fetch's `agent` option: a function that picks the agent by protocol.
   *
   * @param {boolean} newConnection - Open a new connection instead of reusing one.
   */
  getAgent(newConnection) {
    const { http, https } = newConnection ? this.#singleUseAgents : this.#keepAliveAgents;
    return (/** @type {URL} */ url) => (url.protocol === 'https:' ? https : http);
  }

  /**
   * Checks whether the server offers HTTP/2 to browsers. PouchDB in Node always uses HTTP/1.1.
   *
   * @param {URL} url
   * @returns {Promise<boolean | null>} `null` if a direct connection fails, as behind a proxy.
   */
  async detectHttp2({ protocol, hostname, port }) {
    if (protocol !== 'https:') return false;
    const socket = this.#loadModule('tls').connect({
      host: hostname,
      port: port || 443,
      ALPNProtocols: ['h2', 'http/1.1'],
      timeout: HTTP2_PROBE_TIMEOUT_MS,
    });
    const offersHttp2 = await new Promise((resolve) => {
      socket.on('secureConnect', () => resolve(socket.alpnProtocol === 'h2'));
      socket.on('error', () => resolve(null));
      socket.on('timeout', () => resolve(null));
    });
    socket.destroy();
    return offersHttp2;
  }

  /** Closes all connections. */
  close() {
    for (const agent of this.#agents) agent.destroy();
  }

  /** @param {{ keepAlive: boolean }} options */
  #createAgents(options) {
    return { http: this.#createAgent('http', options), https: this.#createAgent('https', options) };
  }

  /**
   * @param {'http' | 'https'} moduleName
   * @param {{ keepAlive: boolean }} options
   */
  #createAgent(moduleName, options) {
    const { Agent } = this.#loadModule(moduleName);
    const agent = new Agent(options);
    const { addRequest, createConnection } = agent;
    agent.addRequest = (/** @type {ClientRequest} */ request, /** @type {unknown[]} */ ...rest) => {
      useNodeErrors(request);
      addRequest.call(agent, request, ...rest);
    };
    agent.createConnection = (/** @type {unknown[]} */ ...args) => {
      const socket = createConnection.apply(agent, args);
      this.#trackSocket(socket);
      return socket;
    };
    this.#agents.push(agent);
    return agent;
  }

  /** @param {import('node:tls').TLSSocket} socket - A plain socket never emits `secureConnect`. */
  #trackSocket(socket) {
    this.#openedCount += 1;
    let connectedAt = 0;
    socket.once('connect', () => {
      connectedAt = performance.now();
    });
    socket.once('secureConnect', () => {
      const ms = performance.now() - connectedAt;
      this.#lastTlsHandshake = { version: socket.getProtocol(), ms };
    });
  }
}

/**
 * Lets Node decide whether a response has broken off. The check that node-fetch 2 makes of a chunked
 * one misreads a kept-alive socket in Node 24.17.0 and 26.3.1 (nodejs/node#63989).
 *
 * @param {ClientRequest} request
 */
function useNodeErrors(request) {
  request.once('response', (response) => {
    delete response.headers['transfer-encoding'];
    // node-fetch passes the errors of a request on to the reader of its body.
    response.once('error', (error) => request.emit('error', error));
  });
}
