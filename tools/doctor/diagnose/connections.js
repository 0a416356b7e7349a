// Node's connections, counted: PouchDB's fetch there takes an agent. Browsers keep
// theirs to themselves.

/** @type {any} */
const { process, document } = globalThis;

export class Connections {
  /** Undefined where there is no Node, or one that does not hand out its modules. */
  static inNode() {
    const builtin = !document && process?.versions?.node && process.getBuiltinModule;
    return builtin ? new Connections(builtin) : undefined;
  }

  /** @param {(name: string) => any} builtin */
  constructor(builtin) {
    this.builtin = builtin;
    this.opened = 0;
    /** What the last one was secured with. @type {{ version: string, ms: number } | null} */
    this.tls = null;
    /** @type {any[]} */
    this.agents = [];
    const [kept, fresh] = [this.pair(true), this.pair(false)];
    this.agent = (/** @type {boolean} */ isFresh) => (isFresh ? fresh : kept);
  }

  /** @param {boolean} keepAlive @returns {(url: URL) => any} by the protocol, as node-fetch wants it */
  pair(keepAlive) {
    const [plain, secure] = ['http', 'https'].map((name) =>
      this.counted(new (this.builtin(name).Agent)({ keepAlive })),
    );
    return ({ protocol }) => (protocol === 'https:' ? secure : plain);
  }

  /** @param {any} agent */
  counted(agent) {
    const { createConnection } = agent;
    agent.createConnection = (/** @type {any[]} */ ...args) => {
      const socket = createConnection.apply(agent, args);
      this.opened += 1;
      let connected = 0;
      socket.once('connect', () => {
        connected = performance.now();
      });
      socket.once('secureConnect', () => {
        this.tls = { version: socket.getProtocol(), ms: performance.now() - connected };
      });
      return socket;
    };
    this.agents.push(agent);
    return agent;
  }

  /**
   * Whether browsers would get HTTP/2 there; PouchDB in Node speaks HTTP/1.1 only.
   * Null where it cannot be told, as behind a proxy.
   * @param {URL} url
   * @returns {Promise<boolean | null>}
   */
  async offersHttp2({ protocol, hostname, port }) {
    if (protocol !== 'https:') return false;
    const options = {
      host: hostname,
      port: port || 443,
      ALPNProtocols: ['h2', 'http/1.1'],
      timeout: 5_000,
    };
    return new Promise((resolve) => {
      const socket = this.builtin('tls').connect(options, () => done(socket.alpnProtocol === 'h2'));
      const done = (/** @type {boolean | null} */ answer) => {
        socket.destroy();
        resolve(answer);
      };
      socket.on('error', () => done(null)).on('timeout', () => done(null));
    });
  }

  close() {
    for (const agent of this.agents) agent.destroy();
  }
}
