// One CouchDB node of a cluster.
import { mkdirSync, rmSync } from 'node:fs';
import { basicAuthorization, launchCouchDB } from '../couchdb.mjs';
import { HOST } from '../listen.mjs';

/** In milliseconds. A node can wait forever for another one that has just been cut off. */
const REQUEST_TIMEOUT_MS = 30_000;

/**
 * @typedef {object} NodeOptions
 * @property {string} name Without the host.
 * @property {string} installDir
 * @property {string} dir For the configuration and the data. It is created if necessary.
 * @property {string} password The password of the `admin` user.
 * @property {string} secret The Erlang cookie and the key for session cookies. All nodes share it.
 * @property {string} uuid The server's ID, on which replication IDs depend. All nodes share it.
 * @property {import('./network.mjs').NetworkInterface} network
 * @property {number} portMapperPort
 */

export class ClusterNode {
  #options;
  /** @type {import('../couchdb.mjs').CouchDB | undefined} */
  #server;

  /** @param {NodeOptions} options */
  constructor(options) {
    this.#options = options;
  }

  /** The node's name in Erlang, as in `/_membership`. */
  get name() {
    return `${this.#options.name}@${HOST}`;
  }

  get network() {
    return this.#options.network;
  }

  /** The node's own URL with admin credentials, while it runs. A restart changes the port. */
  get url() {
    return this.#server?.url;
  }

  /** Starts the node. It serves requests before it has connected to the others. */
  async start() {
    const { installDir, dir, password, secret, uuid, portMapperPort } = this.#options;
    mkdirSync(dir, { recursive: true });
    this.#server = await launchCouchDB({
      installDir,
      dir,
      password,
      config: `[couchdb]\nuuid = ${uuid}\n[chttpd_auth]\nsecret = ${secret}\n`,
      vmArgs: [
        `-name ${this.name}`,
        `-setcookie cookie${secret}`,
        '-start_epmd false',
        // One scheduler, because three nodes and the client share the cores.
        '+S 1:1',
      ],
      env: { ERL_EPMD_PORT: String(portMapperPort) },
    });
  }

  /** Kills the node, and keeps its data. */
  async stop() {
    const server = this.#server;
    this.#server = undefined;
    await server?.stop();
  }

  /** Kills the node, and deletes its data. After `start`, the other nodes fill it again. */
  async erase() {
    await this.stop();
    rmSync(this.#options.dir, { recursive: true });
  }

  /**
   * In maintenance mode, a node fails its health check, and its replicas do not respond to reads.
   *
   * @param {boolean} isOn
   */
  async setMaintenanceMode(isOn) {
    await this.request('PUT', '_node/_local/_config/couchdb/maintenance_mode', String(isOn));
  }

  /**
   * Sends a request as the admin, without the load balancer.
   *
   * @param {string} method
   * @param {string} path Without a leading slash.
   * @param {unknown} [body] Sent as JSON.
   * @returns {Promise<any>} The parsed response body.
   * @throws If the node is not running, or the response is not successful.
   */
  async request(method, path, body) {
    if (!this.url) throw new Error(`${this.name} is not running`);
    const url = new URL(this.url);
    const response = await fetch(`${url.origin}/${path}`, {
      method,
      headers: { 'content-type': 'application/json', authorization: basicAuthorization(url) },
      body: JSON.stringify(body),
      signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
    });
    if (!response.ok) {
      const reason = `${response.status} ${await response.text()}`;
      throw new Error(`${method} /${path} failed on ${this.name}: ${reason}`);
    }
    return response.json();
  }

  /**
   * Reads the leaves of a database from this node's own shards. A request for the database itself
   * may be answered from the replicas on other nodes.
   *
   * @param {string} database
   * @returns {Promise<string[]>} Sorted, each as `"id rev"`.
   */
  async readLeaves(database) {
    /** @type {string[]} */
    const files = await this.request('GET', '_node/_local/_all_dbs');
    const leaves = [];
    // A shard is named `shards/RANGE/DATABASE.TIMESTAMP`.
    for (const shard of files.filter((file) => file.includes(`/${database}.`))) {
      const path = `_node/_local/${encodeURIComponent(shard)}/_changes?style=all_docs`;
      leaves.push(...listLeaves(await this.request('GET', path)));
    }
    return leaves.sort();
  }
}

/**
 * @param {{ results: { id: string, changes: { rev: string }[] }[] }} feed A changes feed that was
 *   read with `style=all_docs`.
 * @returns {string[]} Sorted, each as `"id rev"`.
 */
export function listLeaves({ results }) {
  return results.flatMap(({ id, changes }) => changes.map(({ rev }) => `${id} ${rev}`)).sort();
}
