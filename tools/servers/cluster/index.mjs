// Provides a real three-node CouchDB cluster behind a load balancer, for the tests and the benchmark.
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { createSecret, installCouchDB } from '../couchdb.mjs';
import { createSupervisedDir } from '../server-process.mjs';
import { LoadBalancer } from './load-balancer.mjs';
import { NetworkInterface } from './network.mjs';
import { ClusterNode } from './node.mjs';
import { waitUntil } from './wait-until.mjs';

/** With CouchDB's default of three replicas, each node has a copy of every shard. */
const NODE_NAMES = ['node0', 'node1', 'node2'];

const USER_NAME = 'app';

export class Cluster {
  #dir = createSupervisedDir('fast-sync-cluster-');
  #adminPassword = createSecret();
  #userPassword = createSecret();
  #networks = new Map(NODE_NAMES.map((name) => [name, new NetworkInterface()]));
  /** @type {ClusterNode[]} */
  #nodes = [];
  #balancer = new LoadBalancer(this.#nodes);

  /**
   * Starts an empty cluster on loopback, installing CouchDB first if necessary. The nodes stop, and
   * their data is deleted, when this process exits. `COUCH_URL` has no effect.
   *
   * @param {object} [options]
   * @param {string} [options.version] The CouchDB version to install from conda-forge.
   * @throws {import('../couchdb.mjs').CouchDBUnavailableError} If CouchDB cannot be installed.
   */
  static async start({ version } = {}) {
    const installDir = await installCouchDB(version);
    const cluster = new Cluster();
    try {
      await cluster.#startNodes(installDir);
      await cluster.#joinNodes();
      await cluster.#createUser();
    } catch (error) {
      await cluster.stop();
      throw error;
    }
    return cluster;
  }

  /** @returns {readonly ClusterNode[]} */
  get nodes() {
    return this.#nodes;
  }

  get balancer() {
    return this.#balancer;
  }

  /** The load balancer's URL, with the credentials of a normal user and no trailing slash. */
  get userUrl() {
    return `http://${USER_NAME}:${this.#userPassword}@${this.#balancer.host}`;
  }

  /** Stops the nodes and the load balancer, and deletes the data. */
  async stop() {
    this.#balancer.stop();
    await Promise.all(this.#nodes.map((node) => node.stop()));
    for (const network of this.#networks.values()) network.close();
    await this.#dir.remove();
  }

  /**
   * Creates a database that the normal user may read and write.
   *
   * @param {string} name
   */
  async createDatabase(name) {
    const [node] = this.#nodes;
    await node.request('PUT', name);
    // This fails until the shard map has reached every node.
    await waitUntil(`${name} has its members`, () =>
      node.request('PUT', `${name}/_security`, { members: { names: [USER_NAME] } }),
    );
  }

  /**
   * Sets the round-trip time between all nodes.
   *
   * @param {number} rttMs
   */
  setRtt(rttMs) {
    for (const network of this.#networks.values()) network.rttMs = rttMs;
  }

  /** Ends all faults, and waits until the nodes are connected. Their replicas may still differ. */
  async heal() {
    this.setRtt(0);
    this.#balancer.route = undefined;
    for (const node of this.#nodes) {
      node.network.restore();
      if (!node.url) await node.start();
      await node.setMaintenanceMode(false);
    }
    await this.waitUntilConnected();
  }

  /** Waits until each node is connected to all others, and gets requests from the load balancer. */
  async waitUntilConnected() {
    const names = this.#nodes.map(({ name }) => name);
    const membership = { all_nodes: names, cluster_nodes: names };
    await waitUntil('the nodes are connected', async () => {
      // A node only connects to another one when it has a message for it.
      await Promise.allSettled(this.#nodes.map((node) => node.request('GET', '_users')));
      const views = await Promise.all(
        this.#nodes.map((node) => node.request('GET', '_membership')),
      );
      return views.every((view) => isDeepStrictEqual(view, membership));
    });
    await waitUntil('the nodes are healthy', () =>
      this.#nodes.every((node) => this.#balancer.isHealthy(node)),
    );
  }

  /**
   * Waits until all replicas of a database have the same leaves.
   *
   * @param {string} database
   */
  async waitUntilReplicated(database) {
    await waitUntil(`the replicas of ${database} are equal`, async () => {
      const replicas = await Promise.all(this.#nodes.map((node) => node.readLeaves(database)));
      return replicas.every((leaves) => isDeepStrictEqual(leaves, replicas[0]));
    });
  }

  /** @param {string} installDir */
  async #startNodes(installDir) {
    const shared = {
      installDir,
      password: this.#adminPassword,
      secret: createSecret(),
      uuid: createSecret(),
    };
    for (const [name, network] of this.#networks) {
      const portMapperPort = await network.open(this.#networks);
      const dir = join(this.#dir.path, name);
      this.#nodes.push(new ClusterNode({ ...shared, name, dir, network, portMapperPort }));
    }
    // If one node fails, `stop` could not reach another one that is still starting.
    const starts = this.#nodes.map((node) => node.start());
    await Promise.allSettled(starts);
    await Promise.all(starts);
    await this.#balancer.start();
  }

  async #joinNodes() {
    const [first, ...others] = this.#nodes;
    for (const { name } of others) await first.request('PUT', `_node/_local/_nodes/${name}`, {});
    await this.waitUntilConnected();
  }

  async #createUser() {
    const [node] = this.#nodes;
    const user = { name: USER_NAME, password: this.#userPassword, type: 'user', roles: [] };
    await node.request('PUT', '_users');
    await node.request('PUT', `_users/org.couchdb.user:${USER_NAME}`, user);
    await this.waitUntilReplicated('_users');
  }
}
