// Checks the plugin's claims about one local and one remote database against their contents.

import { isDeepStrictEqual } from 'node:util';
import { keyOf, RemoteReplica } from './replicas.mjs';

/**
 * @typedef {import('./replicas.mjs').Leaf} Leaf
 * @typedef {'push' | 'pull'} Direction
 * @typedef {Leaf & { direction: Direction }} MissingLeaf
 * @typedef {{ directions?: Direction[], docIds?: string[] }} Scope by default, everything
 *
 * @typedef {object} Violation
 * @property {string} kind
 * @property {string} detail
 * @property {string[]} [ids] of the affected documents
 * @property {boolean} [dependsOnBuiltin] it only counts if stock does better in the same scenario
 */

export class Oracle {
  #server;
  #user;
  #databaseName;
  #local;
  #onViolation;
  /** Leaves that a checkpoint may have passed because of stock or `since`. @type {Set<string>} */
  #skipped = new Set();
  /** As in stock, a `denied` event stands for all leaves of a document. @type {Set<string>} */
  #deniedIds = new Set();
  /** The server's contents before each restore that the device need not have noticed. @type {{ at: number, before: RemoteReplica }[]} */
  #restores = [];
  /** The server's contents before every restore. @type {RemoteReplica[]} */
  #replaced = [];
  /** False once stock or `since` may have overwritten the checkpoints that would reveal a restore. */
  #canDetectRestore = true;

  /**
   * @param {object} params
   * @param {import('./server.mjs').Server} params.server
   * @param {string} params.user
   * @param {string} params.databaseName
   * @param {import('./replicas.mjs').LocalReplica} params.local
   * @param {(violation: Violation) => void} params.onViolation
   */
  constructor({ server, user, databaseName, local, onViolation }) {
    this.#server = server;
    this.#user = user;
    this.#databaseName = databaseName;
    this.#local = local;
    this.#onViolation = onViolation;
  }

  get #wasRestored() {
    return this.#replaced.length > 0;
  }

  get #remote() {
    return new RemoteReplica(this.#server.database(this.#databaseName));
  }

  /** @param {Scope} [scope] @returns {Promise<MissingLeaf[]>} the leaves of each source that its target lacks */
  async missing({ directions = ['push', 'pull'], docIds } = {}) {
    const missing = [];
    for (const direction of directions) {
      const [source, target] =
        direction === 'push' ? [this.#local, this.#remote] : [this.#remote, this.#local];
      for (const leaf of await target.lacking(await source.leaves()))
        missing.push({ ...leaf, direction });
    }
    return missing.filter(({ id }) => !docIds || docIds.includes(id));
  }

  /** @param {MissingLeaf[]} leaves @returns {Promise<MissingLeaf[]>} those that are still missing leaves */
  async #stillMissing(leaves) {
    if (leaves.length === 0) return [];
    // After a restore, a leaf that was pulled is missing in the other direction.
    const directedKeyOf = (/** @type {MissingLeaf} */ leaf) => `${leaf.direction} ${keyOf(leaf)}`;
    const keys = new Set(leaves.map(directedKeyOf));
    const missing = await this.missing();
    return missing.filter((leaf) => keys.has(directedKeyOf(leaf)));
  }

  /** @param {MissingLeaf} leaf @returns {Promise<'denied' | 'error' | undefined>} why no client can transfer it */
  async #obstacle(leaf) {
    if (!this.#server.isAccessible(this.#databaseName)) return 'error';
    if (leaf.direction === 'pull')
      return this.#server.isDamaged(this.#databaseName, leaf.id) ? 'error' : undefined;
    const doc = await this.#local.get(leaf);
    if (this.#server.isTooLarge(doc)) return 'error';
    return this.#server.denies(this.#user, doc) ? 'denied' : undefined;
  }

  /** @param {MissingLeaf[]} leaves */
  async #transferable(leaves) {
    const obstacles = await Promise.all(leaves.map((leaf) => this.#obstacle(leaf)));
    return leaves.filter((_, index) => !obstacles[index]);
  }

  /** @param {Scope} scope @returns {Promise<MissingLeaf[]>} what a replication still has to transfer */
  async outstanding(scope) {
    const missing = await this.missing(scope);
    return this.#transferable(missing.filter((leaf) => !this.#mayBeSkipped(leaf)));
  }

  /** Whether a checkpoint may have passed the leaf, through no fault of the plugin. @param {MissingLeaf} leaf */
  #mayBeSkipped(leaf) {
    if (this.#skipped.has(keyOf(leaf))) return true;
    if (!this.#wasRestored || !this.#server.hidesRestoreFrom(this.#user)) return false;
    // A restored server reuses sequences, so a pull can miss any leaf.
    return leaf.direction === 'pull' || this.#replaced.some((before) => before.has(leaf));
  }

  /** Whether an oversized or damaged document keeps a replication from completing. @param {Scope} scope */
  async isBlocked(scope) {
    for (const leaf of await this.missing(scope)) {
      if ((await this.#obstacle(leaf)) === 'error') return true;
    }
    return false;
  }

  /** Whether the gateway has a reason to end a replication with 401 or 403. @param {Scope} scope */
  async isUnauthorized({ directions }) {
    if (!this.#server.isAccessible(this.#databaseName)) return true;
    if (!directions.includes('push')) return false;
    const mode = this.#server.readOnlyMode(this.#user);
    // Even a push without documents writes a checkpoint.
    if (mode === 'database') return true;
    const uploads = await this.missing({ directions: ['push'] });
    return mode === 'gateway' && uploads.length > 0;
  }

  /** @param {string} id of a `denied` event */
  recordDenied(id) {
    this.#deniedIds.add(id);
  }

  /** Stock skips batches after an error, and `since` skips on purpose. Only `verify()` recovers those. @param {Scope} scope */
  async recordSkipped(scope) {
    for (const leaf of await this.missing(scope)) this.#skipped.add(keyOf(leaf));
    if (this.#wasRestored) this.#canDetectRestore = false;
  }

  /** @param {import('../fake-couchdb/database.mjs').Database} replaced */
  recordRestore(replaced) {
    const before = new RemoteReplica(replaced);
    this.#replaced.push(before);
    this.#restores.push({ at: Date.now(), before });
  }

  /** A complete sync with checkpoints reveals the restores before its start. @param {number} startedAt */
  recordFullSync(startedAt) {
    if (this.#canDetectRestore && !this.#server.hidesRestoreFrom(this.#user))
      this.#expectRestoresKnown(startedAt);
  }

  /** @param {number} time of restores up to which the device has to know */
  #expectRestoresKnown(time) {
    this.#restores = this.#restores.filter(({ at }) => at >= time);
  }

  /** @param {Leaf} leaf @param {number} [since] ignore earlier restores */
  #mayBelieveUploaded(leaf, since = 0) {
    return this.#restores.some(({ at, before }) => at >= since && before.has(leaf));
  }

  /**
   * @param {Scope} scope @param {string} kind
   * @param {number} [idleSince] the replication has had no reason to contact the server since then
   */
  async checkConverged(scope, kind, idleSince = Infinity) {
    const outstanding = await this.outstanding(scope);
    this.#reportLeaves(
      kind,
      outstanding.filter((leaf) => !this.#mayBelieveUploaded(leaf, idleSince)),
      this.#wasRestored,
    );
  }

  /** `complete` means that everything arrived or was reported. @param {MissingLeaf[]} missingAtStart */
  async checkComplete(missingAtStart) {
    const missing = await this.#stillMissing(missingAtStart);
    const unreported = missing.filter(
      (leaf) => !this.#deniedIds.has(leaf.id) && !this.#mayBeSkipped(leaf),
    );
    this.#reportLeaves('false-complete', unreported, this.#wasRestored);
  }

  /** @param {() => Promise<string[]>} pendingUploads */
  async checkPending(pendingUploads) {
    const before = await this.missing({ directions: ['push'] });
    const listed = new Set(await pendingUploads());
    const missing = await this.#stillMissing(before);
    this.#reportLeaves(
      'pending-omits-leaf',
      missing.filter((leaf) => !listed.has(leaf.id) && !this.#mayBelieveUploaded(leaf)),
    );
  }

  /**
   * @param {{ state: string, pendingUploads: number | null }} status
   * @param {MissingLeaf[]} earlier the missing uploads at a time before the status had to be counted
   */
  async checkStatus({ state, pendingUploads }, earlier) {
    const missing = await this.#stillMissing(earlier);
    const uploads = missing.filter((leaf) => !this.#mayBelieveUploaded(leaf));
    if (pendingUploads === null || pendingUploads >= idsOf(uploads).length) return;
    this.report({
      kind: 'status-omits-leaf',
      detail: `${state} with ${pendingUploads} pending, but missing: ${describe(uploads)}`,
    });
  }

  /**
   * @param {() => Promise<{ missingOnLocal: string[], missingOnRemote: string[] }>} verify
   * @param {{ isIdle: boolean, repair?: boolean }} conditions `isIdle`: no other replication runs, and no request fails
   */
  async checkVerify(verify, { isIdle, repair }) {
    const startedAt = Date.now();
    const before = await this.missing();
    const result = await verify();
    const missing = await this.#stillMissing(before);
    this.#expectRestoresKnown(startedAt);
    for (const [direction, ids] of Object.entries({
      pull: result.missingOnLocal,
      push: result.missingOnRemote,
    })) {
      const expected = missing.filter((leaf) => leaf.direction === direction);
      const listed = new Set(ids);
      this.#reportLeaves(
        'verify-omits-leaf',
        expected.filter(({ id }) => !listed.has(id)),
      );
      for (const { id } of expected) listed.delete(id);
      if (isIdle && listed.size > 0)
        this.report({
          kind: 'verify-lists-present',
          detail: `${direction}: ${[...listed].slice(0, 3)}`,
        });
    }
    if (isIdle && repair) this.#reportLeaves('not-repaired', await this.#transferable(missing));
  }

  /**
   * Documents of which nothing is missing have the same leaves, bodies, histories and attachments.
   * @param {object} exemptions
   * @param {boolean} exemptions.hasRevsLimit histories may be shorter
   * @param {Set<string>} exemptions.idsPulledByBuiltin stock can store the wrong bytes of an attachment (docs/differences.md)
   */
  async checkContents({ hasRevsLimit, idsPulledByBuiltin }) {
    const remote = this.#remote;
    const incomplete = new Set(idsOf(await this.missing()));
    const remoteKeys = new Set(remote.leaves().map(keyOf));
    const localLeaves = await this.#local.leaves();
    const localKeys = new Set(localLeaves.map(keyOf));
    const isShared = (/** @type {Leaf} */ leaf) =>
      localKeys.has(keyOf(leaf)) && remoteKeys.has(keyOf(leaf));
    const unshared = [...localLeaves, ...remote.leaves()].filter(
      (leaf) => !isShared(leaf) && !incomplete.has(leaf.id),
    );
    if (!hasRevsLimit) this.#reportLeaves('false-conflict', unshared);

    for (const leaf of localLeaves.filter(isShared)) {
      const localContent = await this.#local.content(leaf);
      const remoteContent = remote.content(leaf);
      const parts = {
        body: true,
        history: !hasRevsLimit,
        attachments: !idsPulledByBuiltin.has(leaf.id),
      };
      for (const [part, isCompared] of Object.entries(parts)) {
        if (isCompared && !isDeepStrictEqual(localContent[part], remoteContent[part]))
          this.#reportLeaves(`different-${part}`, [leaf]);
      }
    }
  }

  /** @param {Violation} violation */
  report(violation) {
    this.#onViolation({
      ...violation,
      detail: `${this.#user} and ${this.#databaseName}: ${violation.detail}`,
    });
  }

  /** @param {string} kind @param {Leaf[]} leaves @param {boolean} [dependsOnBuiltin] */
  #reportLeaves(kind, leaves, dependsOnBuiltin) {
    if (leaves.length > 0)
      this.report({ kind, detail: describe(leaves), ids: idsOf(leaves), dependsOnBuiltin });
  }
}

/** @param {Leaf[]} leaves */
function idsOf(leaves) {
  return [...new Set(leaves.map(({ id }) => id))];
}

/** @param {(Leaf & { direction?: Direction })[]} leaves */
function describe(leaves) {
  const examples = leaves
    .slice(0, 3)
    .map(({ id, rev, direction = 'leaf' }) => `${direction} ${id}@${rev.slice(0, 8)}`);
  return `${examples.join(', ')} (${leaves.length} in all)`;
}
