// The benchmark's three-node cluster. Clients reach it through the load balancer, as a normal user:
// an admin's credentials would cost a round trip between the nodes for every request.
import { Cluster } from '../servers/cluster/index.mjs';
import { Server } from './server.mjs';

/** @typedef {import('./scenarios.mjs').Scenario} Scenario */

/**
 * Starts a cluster, passes it to `use`, and stops it when `use` settles.
 *
 * @template T
 * @param {string} version - The version of CouchDB.
 * @param {(server: Server) => Promise<T>} use
 */
export async function withClusterServer(version, use) {
  const server = new ClusterServer(await Cluster.start({ version }));
  try {
    return await use(server);
  } finally {
    await server.close();
  }
}

class ClusterServer extends Server {
  #cluster;

  /** @param {Cluster} cluster */
  constructor(cluster) {
    super({ url: cluster.nodes[0].url, stop: () => cluster.stop() }, cluster.userUrl);
    this.#cluster = cluster;
  }

  /**
   * @param {Scenario} scenario
   * @param {import('./scenarios.mjs').Row} row
   */
  prepareRun(scenario, { isRoundRobin }) {
    const { balancer, nodes } = this.#cluster;
    this.#cluster.setRtt(scenario.cluster.rttMs);
    balancer.route = isRoundRobin ? undefined : () => nodes[0];
  }

  /**
   * @protected
   * @param {string} name
   */
  createDatabase(name) {
    return this.#cluster.createDatabase(name);
  }

  /**
   * @param {string} name
   * @param {Scenario} scenario
   */
  async seed(name, scenario) {
    await super.seed(name, scenario);
    await this.#cluster.waitUntilReplicated(name);
  }
}
