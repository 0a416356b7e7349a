// An app that syncs with its own database in a cluster, as a normal user.

import assert from 'node:assert/strict';
import { pendingUploads } from '../../../dist/index.js';
import { listLeaves } from '../../../tools/servers/cluster/node.mjs';
import { waitUntil } from '../../../tools/servers/cluster/wait-until.mjs';
import { makeDocs, makeReplicatedDoc, makeRev } from '../../support/fixtures.mjs';
import { createLocalDb, createPouchVariants } from '../../support/pouchdb.mjs';
import { uniqueName } from '../../support/server-database.mjs';

/** The delay between the attempts of a live sync, in ms. PouchDB's default grows to minutes. */
const BACKOFF_MS = 500;

const variants = createPouchVariants();

/** @typedef {import('../../../tools/servers/cluster/index.mjs').Cluster} Cluster */
/** @typedef {import('../../../tools/servers/cluster/node.mjs').ClusterNode} ClusterNode */

/**
 * @typedef {object} LiveSyncOptions
 * @property {boolean} [restartIfRejected] Start another sync after a 401 or a 403. These end a live
 *   sync despite `retry`, as they do with the built-in replicator.
 */

export class Client {
  #cluster;
  #mode;
  #db;
  #database = uniqueName();
  /** @type {string[]} */
  #warnings = [];
  /**
   * The leaves that the writes on both sides have left, each as `"id rev"`.
   *
   * @type {Set<string>}
   */
  #writtenLeaves = new Set();
  #docCount = 0;
  #liveSync;
  #liveSyncError;

  /**
   * @param {import('node:test').TestContext} t
   * @param {Cluster} cluster
   * @param {string} mode A key of `createPouchVariants()`.
   */
  constructor(t, cluster, mode) {
    this.#cluster = cluster;
    this.#mode = mode;
    t.after(() => this.stopLiveSync());
    this.#db = createLocalDb(t, variants[mode]);
  }

  get mode() {
    return this.#mode;
  }

  /** The name of the database in the cluster. */
  get database() {
    return this.#database;
  }

  /** The warnings that the plugin has logged. */
  get warnings() {
    return [...this.#warnings];
  }

  get #url() {
    return `${this.#cluster.userUrl}/${this.#database}`;
  }

  get #options() {
    const logger = { debug() {}, warn: (message) => this.#warnings.push(message) };
    return { fastSync: { logger } };
  }

  sync() {
    return this.#db.sync(this.#url, this.#options);
  }

  pull() {
    return this.#db.replicate.from(this.#url, this.#options);
  }

  /** @param {LiveSyncOptions} [liveSyncOptions] */
  startLiveSync({ restartIfRejected = false } = {}) {
    const options = { live: true, retry: true, back_off_function: () => BACKOFF_MS };
    this.#liveSync = this.#db.sync(this.#url, { ...options, ...this.#options });
    this.#liveSync.on('error', (error) => {
      const isRejected = error.status === 401 || error.status === 403;
      if (isRejected && restartIfRejected) this.startLiveSync({ restartIfRejected });
      else this.#liveSyncError = error;
    });
  }

  async stopLiveSync() {
    this.#liveSync?.cancel();
    await this.#liveSync;
  }

  /** @returns {Promise<string[]>} */
  pendingUploads() {
    return pendingUploads(this.#db, this.#url);
  }

  /**
   * Reads both copies of each checkpoint.
   *
   * @returns {Promise<{ local: any, remote: any }[]>}
   */
  async readCheckpoints() {
    const [node] = this.#cluster.nodes;
    const { rows } = await node.request('GET', `${this.#database}/_local_docs`);
    // A cluster stores `_local` documents of its own.
    const ids = rows.map(({ id }) => id).filter((id) => !/^_local\/(shard-sync|purge)-/.test(id));
    const readCopies = async (id) => ({
      local: await this.#db.get(id),
      remote: await node.request('GET', `${this.#database}/${id}`),
    });
    return Promise.all(ids.map(readCopies));
  }

  /**
   * Creates documents in the local database.
   *
   * @param {number} count
   * @returns {Promise<{ id: string, rev: string }[]>}
   */
  async createLocally(count) {
    const results = await this.#db.bulkDocs(this.#makeDocs(count));
    for (const { id, rev } of results) this.#recordWrite(id, rev);
    return results;
  }

  /**
   * Creates documents in the cluster, as the push of another device does.
   *
   * @param {ClusterNode} node
   * @param {number} count
   * @returns {Promise<{ id: string, rev: string }[]>}
   */
  async createOnNode(node, count) {
    const docs = this.#makeDocs(count).map(({ _id, text }) =>
      makeReplicatedDoc(_id, [makeRev(1, _id)], { text }),
    );
    await this.#writeOnNode(node, docs);
    return docs.map(({ _id, _rev }) => ({ id: _id, rev: _rev }));
  }

  /**
   * Creates, updates and deletes documents on both sides, and causes a conflict.
   *
   * @param {ClusterNode} node Receives the writes on the server's side.
   * @returns {Promise<{ id: string, rev: string }>} A local revision that stays a leaf.
   */
  async editBothSides(node) {
    const [kept, updated, deleted, conflicted] = await this.createLocally(4);
    const [updatedOnNode, deletedOnNode] = await this.createOnNode(node, 3);
    await this.#updateLocally(updated, { text: 'updated' });
    await this.#updateLocally(deleted, { _deleted: true });
    await this.#updateLocally(conflicted, { text: 'mine' });
    await this.#writeOnNode(node, [
      makeChild(updatedOnNode, { text: 'updated' }),
      makeChild(deletedOnNode, { _deleted: true }),
      makeChild(conflicted, { text: 'theirs' }),
    ]);
    return kept;
  }

  /**
   * Waits until at least one node has a leaf.
   *
   * @param {{ id: string, rev: string }} leaf
   */
  async waitForUpload({ id, rev }) {
    const path = `${this.#database}/${id}?rev=${rev}&r=1`;
    await this.#waitDuringLiveSync(`${id} is uploaded`, () =>
      Promise.any(this.#cluster.nodes.map((node) => node.request('GET', path))),
    );
  }

  /** @param {{ id: string, rev: string }} leaf */
  async waitForDownload({ id, rev }) {
    await this.#waitDuringLiveSync(`${id} is downloaded`, () => this.#db.get(id, { rev }));
  }

  /** Waits until the local database and every replica have exactly the leaves that were written. */
  async waitForConvergence() {
    await this.#waitDuringLiveSync('all databases have the written leaves', async () => {
      const local = listLeaves(await this.#db.changes({ style: 'all_docs' }));
      this.#assertWrittenLeaves(local, 'the local database');
      for (const node of this.#cluster.nodes) {
        this.#assertWrittenLeaves(await node.readLeaves(this.#database), node.name);
      }
      return true;
    });
  }

  /**
   * Like `waitUntil`, but fails at once if a live sync has ended with an error.
   *
   * @param {string} description
   * @param {() => unknown} condition
   */
  async #waitDuringLiveSync(description, condition) {
    await waitUntil(`${description} (${this.#mode})`, () => this.#liveSyncError ?? condition());
    const cause = this.#liveSyncError;
    if (cause) throw new Error(`The live sync has failed (${this.#mode})`, { cause });
  }

  /**
   * @param {string[]} leaves
   * @param {string} location
   */
  #assertWrittenLeaves(leaves, location) {
    const missing = [...this.#writtenLeaves].filter((leaf) => !leaves.includes(leaf));
    const unexpected = leaves.filter((leaf) => !this.#writtenLeaves.has(leaf));
    assert.ok(missing.length === 0, `${location} lacks ${missing.join(', ')}`);
    assert.ok(unexpected.length === 0, `${location} should not have ${unexpected.join(', ')}`);
  }

  /** @param {number} count */
  #makeDocs(count) {
    const docs = makeDocs(count, this.#docCount);
    this.#docCount += count;
    return docs;
  }

  /**
   * @param {{ id: string, rev: string }} parent
   * @param {object} body
   */
  async #updateLocally({ id, rev: parentRev }, body) {
    const { rev } = await this.#db.put({ _id: id, _rev: parentRev, ...body });
    this.#recordWrite(id, rev, parentRev);
  }

  /**
   * @param {ClusterNode} node
   * @param {ReturnType<typeof makeReplicatedDoc>[]} docs
   */
  async #writeOnNode(node, docs) {
    // A write can fail while another node stops. With `new_edits: false`, repeating it is harmless.
    await waitUntil(`${node.name} has accepted a write`, async () => {
      const body = { docs, new_edits: false };
      const failures = await node.request('POST', `${this.#database}/_bulk_docs`, body);
      return failures.length === 0;
    });
    for (const { _id, _rev, _revisions } of docs) {
      const parentId = _revisions.ids[1];
      this.#recordWrite(_id, _rev, parentId && `${_revisions.start - 1}-${parentId}`);
    }
  }

  /**
   * @param {string} id
   * @param {string} rev
   * @param {string} [parentRev]
   */
  #recordWrite(id, rev, parentRev) {
    if (parentRev) this.#writtenLeaves.delete(`${id} ${parentRev}`);
    this.#writtenLeaves.add(`${id} ${rev}`);
  }
}

/**
 * @param {{ id: string, rev: string }} parent A revision of the first generation.
 * @param {object} body
 */
function makeChild({ id, rev }, body) {
  return makeReplicatedDoc(id, [makeRev(2, id), rev], body);
}
