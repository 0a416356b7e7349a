// Syncs with a real three-node cluster while its nodes fail. In each test, one client with
// WebAssembly and one without go through the same fault, each with its own database.

import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { Cluster } from '../../tools/servers/cluster/index.mjs';
import { waitUntil } from '../../tools/servers/cluster/wait-until.mjs';
import { makeReplicatedDoc, makeRev } from '../support/fixtures.mjs';
import { getPouchVariants } from '../support/parity.mjs';
import { createLocalDb } from '../support/pouchdb.mjs';
import { ServerDatabase, uniqueName } from '../support/server-database.mjs';
import { assertSameDatabase, takeSnapshot } from '../support/snapshot.mjs';
import { editNote, makeNote, swapPhotos } from '../support/suites/push-stubs.mjs';
import { Client } from './support/client.mjs';

const PLUGIN_MODES = ['withWasm', 'withoutWasm'];

/** The documents with which each client is in sync when a test starts. */
const INITIAL_DOCS = 200;

/** The rounds of edits in each state of the cluster. With round robin, they reach every node. */
const MIN_EDIT_ROUNDS = 3;

/** The round-trip time to a lagging node, in ms. It gets a write long after the client's response. */
const LAG_RTT_MS = 600;

/** How long a node reports a revision as missing, in ms. This outlasts the retries of a request. */
const MISSING_MS = 8_000;

/** @typedef {import('../../tools/servers/cluster/node.mjs').ClusterNode} ClusterNode */

describe('in a cluster', () => {
  /** @type {Cluster} */
  let cluster;
  /** @type {ClusterNode} */
  let goodNode;
  /** @type {ClusterNode} */
  let badNode;

  before(async () => {
    cluster = await Cluster.start({ version: process.env.COUCH_VERSION });
    [goodNode, , badNode] = cluster.nodes;
  });
  after(() => cluster?.stop());

  /**
   * Creates one client for each mode of the plugin, and brings it in sync with a healthy cluster.
   *
   * @param {import('node:test').TestContext} t
   */
  async function setUpClients(t, modes = PLUGIN_MODES) {
    // The previous test may have failed in the middle of a fault.
    await cluster.heal();
    const clients = modes.map((mode) => new Client(t, cluster, mode));
    await inParallel(clients, async (client) => {
      await cluster.createDatabase(client.database);
      await client.createLocally(INITIAL_DOCS);
      await client.sync();
      await client.waitForConvergence();
      await client.sync();
    });
    return clients;
  }

  /**
   * Starts a live sync in each client, and waits until it receives changes.
   *
   * @param {Client[]} clients
   * @param {import('./support/client.mjs').LiveSyncOptions} [options]
   */
  async function startLiveSyncs(clients, options) {
    await inParallel(clients, async (client) => {
      client.startLiveSync(options);
      const [leaf] = await client.createOnNode(goodNode, 1);
      await client.waitForDownload(leaf);
    });
  }

  /**
   * Heals the cluster, and checks that the live syncs deliver everything by themselves.
   *
   * @param {import('node:test').TestContext} t
   * @param {Client[]} clients
   */
  async function checkRecovery(t, clients) {
    await editDuring(clients, goodNode, () => cluster.heal());
    await checkEach(t, clients, async (client) => {
      await client.waitForConvergence();
      await client.stopLiveSync();
      await client.sync();
      assert.deepEqual(await client.pendingUploads(), []);
    });
  }

  /**
   * Sends the requests whose URL matches a pattern to the bad node, and all others to a good one. A
   * TCP load balancer has this effect, because each connection stays with its node.
   *
   * @param {RegExp} pattern
   * @param {(url: string) => void} [onMatch]
   */
  function routeToBadNode(pattern, onMatch) {
    cluster.balancer.route = ({ url }) => {
      if (!pattern.test(url)) return goodNode;
      onMatch?.(url);
      return badNode;
    };
  }

  describe('a replica that has missed an edit stores the right attachments', () => {
    /**
     * Pushes a note to all nodes, and then an edit that the bad node misses.
     *
     * @param {import('node:test').TestContext} t
     * @param {(stubs: any) => any} [changeAttachments]
     */
    async function missEdit(t, changeAttachments) {
      await cluster.heal();
      const name = uniqueName();
      await cluster.createDatabase(name);
      const url = `${cluster.userUrl}/${name}`;
      const db = createLocalDb(t, getPouchVariants(9).withWasm);
      await db.put(makeNote(100_000));
      await db.replicate.to(url);
      await cluster.waitUntilReplicated(name);
      badNode.network.cutOff();
      cluster.balancer.route = () => goodNode;
      await editNote(db, changeAttachments);
      await db.replicate.to(url);
      const replica = new ServerDatabase(`${badNode.url}/${name}`);

      /** Uploads another edit to the bad node, checks its data, and returns the request count. */
      async function pushEditToReplica() {
        await editNote(db);
        const uploads = [];
        routeToBadNode(/_bulk_docs/, (path) => uploads.push(path));
        await db.replicate.to(url);
        await cluster.heal();
        await cluster.waitUntilReplicated(name);
        await db.replicate.from(url);
        assertSameDatabase(await takeSnapshot(db), await replica.snapshot());
        return uploads.length;
      }
      return { db, replica, pushEditToReplica };
    }

    test('after it has rejected their stubs', async (t) => {
      const { pushEditToReplica } = await missEdit(t);
      assert.ok((await pushEditToReplica()) > 1, 'the data should follow the stubs');
    });

    test('although a conflict leads it to older data with the same revpos', async (t) => {
      const { db, replica, pushEditToReplica } = await missEdit(t, swapPhotos);
      const { _revs_info: history } = await db.get('note', { revs_info: true });
      const revs = [makeRev(3, 'a'), ...history.map(({ rev }) => rev)];
      await replica.putRevisions([makeReplicatedDoc('note', revs)]);
      await pushEditToReplica();
    });
  });

  describe('a live sync delivers every edit through', () => {
    test('a rolling restart', async (t) => {
      const clients = await setUpClients(t);
      await startLiveSyncs(clients);
      for (const node of cluster.nodes) {
        const otherNode = cluster.nodes.find((candidate) => candidate !== node);
        await editDuring(clients, otherNode, () => node.stop());
        await editDuring(clients, otherNode, async () => {
          await node.start();
          await cluster.waitUntilConnected();
        });
      }
      await checkRecovery(t, clients);
    });

    test('maintenance mode', async (t) => {
      const clients = await setUpClients(t);
      await startLiveSyncs(clients);
      await editDuring(clients, goodNode, async () => {
        await badNode.setMaintenanceMode(true);
        await waitUntil('the health check fails', () => !cluster.balancer.isHealthy(badNode));
      });
      await editDuring(clients, goodNode);
      await checkRecovery(t, clients);
    });

    test('a partition, with writes on both of its sides', async (t) => {
      const clients = await setUpClients(t);
      await startLiveSyncs(clients);
      badNode.network.cutOff();
      await editDuring(clients, goodNode);
      await editDuring(clients, badNode);
      await checkRecovery(t, clients);
    });

    test('a lagging node', async (t) => {
      const clients = await setUpClients(t);
      await startLiveSyncs(clients);
      badNode.network.rttMs = LAG_RTT_MS;
      await editDuring(clients, goodNode);
      await checkRecovery(t, clients);
    });

    test('the replacement of a node by an empty one', async (t) => {
      const clients = await setUpClients(t);
      // The new node rejects the user until it has received `_users` and `_security`.
      await startLiveSyncs(clients, { restartIfRejected: true });
      // A write that only this node has confirmed would be lost, whatever the client does.
      await editDuring(clients, goodNode);
      await inParallel(clients, (client) => client.waitForConvergence());
      await badNode.erase();
      await editDuring(clients, goodNode);
      // The latency slows down the refill, so the node gets requests while it lacks documents.
      badNode.network.rttMs = LAG_RTT_MS;
      await editDuring(clients, goodNode, async () => {
        await badNode.start();
        await cluster.waitUntilConnected();
      });
      await checkRecovery(t, clients);
    });
  });

  test('a document arrives although a cut-off node has long reported it as missing', async (t) => {
    const clients = await setUpClients(t);
    // A long poll stays on its node. On the cut-off one, it would not list the document.
    cluster.balancer.route = () => goodNode;
    await startLiveSyncs(clients);
    /** @type {{ url: string, time: number }[]} */
    const reads = [];
    routeToBadNode(/\/(_bulk_get|note-)/, (url) => reads.push({ url, time: performance.now() }));
    badNode.network.cutOff();

    await inParallel(clients, async (client) => {
      await client.createOnNode(goodNode, 1);
      await waitUntil('the document has been requested for long enough', () => {
        const ownReads = reads.filter(({ url }) => url.includes(client.database));
        return ownReads.length > 0 && ownReads.at(-1).time - ownReads[0].time > MISSING_MS;
      });
    });
    await cluster.heal();
    await checkEach(t, clients, (client) => client.waitForConvergence());
  });

  test('the responses of a lagging node are not taken for a restore', async (t) => {
    const clients = await setUpClients(t);
    routeToBadNode(/\/_revs_diff/);
    await startLiveSyncs(clients);
    badNode.network.rttMs = LAG_RTT_MS;

    await checkEach(t, clients, async (client) => {
      for (let round = 0; round < 5; round++) {
        const [localLeaf] = await client.createLocally(2);
        const [remoteLeaf] = await client.createOnNode(goodNode, 1);
        await client.waitForUpload(localLeaf);
        await client.waitForDownload(remoteLeaf);
      }
      await client.waitForConvergence();
      const discards = client.warnings.filter((text) => /discarding the upload records/.test(text));
      assert.deepEqual(discards, []);
    });
  });

  test("a node's old copy of a checkpoint does not hide the current one", async (t) => {
    // Like the built-in replicator, the plain route goes back to the old copy, which costs time.
    const clients = await setUpClients(t, ['withWasm']);
    cluster.balancer.route = () => goodNode;
    await badNode.setMaintenanceMode(true);
    // The node misses the tenth revision of each checkpoint, at which text order would break.
    await inParallel(clients, async (client) => {
      for (let round = 0; round < 10; round++) {
        await client.createLocally(1);
        await client.sync();
      }
    });
    await badNode.setMaintenanceMode(false);
    await cluster.nodes[1].setMaintenanceMode(true);

    await checkEach(t, clients, async (client) => {
      const checkpoints = await client.readCheckpoints();
      assert.notEqual(checkpoints.length, 0);
      for (const { local, remote } of checkpoints) assert.equal(remote.last_seq, local.last_seq);
    });
  });

  test('nothing stays pending after a sync with a node that is behind', async (t) => {
    const clients = await setUpClients(t);
    badNode.network.cutOff();
    cluster.balancer.route = () => goodNode;
    await inParallel(clients, async (client) => {
      await client.createLocally(50);
      await client.sync();
      await client.createOnNode(goodNode, 5);
      await client.pull();
      assert.deepEqual(await client.pendingUploads(), []);
    });

    // The node stays cut off, so that it is behind however long this sync takes.
    routeToBadNode(/\/_revs_diff/);
    await inParallel(clients, (client) => client.sync());

    await cluster.heal();
    await checkEach(t, clients, async (client) => {
      await client.waitForConvergence();
      await client.sync();
      assert.deepEqual(await client.pendingUploads(), []);
    });
  });
});

/**
 * Calls a function for all clients at once. If a call fails, the others still run to their end, so
 * that they do not affect the next test.
 *
 * @param {Client[]} clients
 * @param {(client: Client) => Promise<unknown>} action
 */
function inParallel(clients, action) {
  return finishAll(clients.map(action));
}

/**
 * Like `Promise.all`, but only rejects once all promises have settled.
 *
 * @param {Promise<unknown>[]} promises
 */
async function finishAll(promises) {
  await Promise.allSettled(promises);
  await Promise.all(promises);
}

/**
 * Checks all clients at once, and reports each result as a subtest.
 *
 * @param {import('node:test').TestContext} t
 * @param {Client[]} clients
 * @param {(client: Client) => Promise<unknown>} check
 */
async function checkEach(t, clients, check) {
  const checks = clients.map(check);
  await Promise.allSettled(checks);
  for (const [index, { mode }] of clients.entries()) {
    await t.test(mode, async () => {
      await checks[index];
    });
  }
}

/**
 * Edits documents on both sides for a few rounds, and for as long as an operation takes. Each round
 * waits for an upload, so the live syncs must make progress meanwhile.
 *
 * @param {Client[]} clients
 * @param {ClusterNode} node Receives the writes on the server's side.
 * @param {() => Promise<unknown>} [operation]
 */
async function editDuring(clients, node, operation = async () => {}) {
  let isRunning = true;
  const operationDone = operation().finally(() => {
    isRunning = false;
  });
  const editsDone = inParallel(clients, async (client) => {
    for (let round = 0; round < MIN_EDIT_ROUNDS || isRunning; round++) {
      await client.waitForUpload(await client.editBothSides(node));
    }
  });
  await finishAll([operationDone, editsDone]);
}
