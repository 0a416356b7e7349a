// The test oracle for one local and one remote database. It compares what the plugin reports with
// what the databases actually contain, and reports violations.

import { isDeepStrictEqual } from 'node:util';
import { areLargeFiles, keyOf, RemoteReplica } from './replicas.mjs';

/** @typedef {import('./replicas.mjs').Leaf} Leaf */
/** @typedef {'push' | 'pull'} Direction */
/** @typedef {Leaf & { direction: Direction }} MissingLeaf */

/**
 * What a replication covers. The default is both directions and all documents.
 *
 * @typedef {object} Scope
 * @property {Direction[]} [directions]
 * @property {(id: string) => boolean} [covers]
 * @property {boolean} [defersFiles] Whether the `filesLast` option must have an effect.
 * @property {boolean} [mayDeferFiles] Whether it can have one.
 * @property {number} [batchSize] The number of changes that PouchDB would write at once.
 */

/**
 * @typedef {object} Violation
 * @property {string} kind
 * @property {string} detail
 * @property {string[]} [ids] The IDs of the affected documents.
 * @property {boolean} [dependsOnBuiltin] Whether this is only a failure if the built-in replicator
 *   does better in the same scenario.
 */

/** The default of PouchDB's `batch_size`. */
export const DEFAULT_BATCH_SIZE = 100;

/** Checks one device's replications with one remote database. */
export class Oracle {
  #server;
  #user;
  #databaseName;
  #local;
  #onViolation;
  /**
   * The keys of leaves that the built-in replicator or the `since` option may have skipped.
   *
   * @type {Set<string>}
   */
  #skippedKeys = new Set();
  /**
   * As with the built-in replicator, a `denied` event covers all leaves of its document.
   *
   * @type {Set<string>}
   */
  #deniedIds = new Set();
  /**
   * The restores from backup that the device may not have detected yet, with the server's contents
   * before each.
   *
   * @type {{ restoredAt: number, before: RemoteReplica }[]}
   */
  #undetectedRestores = [];
  /**
   * The server's contents before each restore, whether detected or not.
   *
   * @type {RemoteReplica[]}
   */
  #replacedDatabases = [];
  /**
   * When a restore last removed each leaf from the server, by its key.
   *
   * @type {Map<string, number>}
   */
  #removedAt = new Map();
  /**
   * `false` once the built-in replicator or the `since` option may have overwritten the checkpoints
   * that would reveal a restore.
   */
  #canDetectRestore = true;
  #pushCompletedAt = -Infinity;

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
    return this.#replacedDatabases.length > 0;
  }

  get #remote() {
    return new RemoteReplica(this.#server.database(this.#databaseName));
  }

  /** @param {Direction} direction */
  getReplicas(direction) {
    return direction === 'push'
      ? { source: this.#local, target: this.#remote }
      : { source: this.#remote, target: this.#local };
  }

  /**
   * Returns the leaves that each direction's source has and its target lacks.
   *
   * @param {Scope} [scope]
   * @returns {Promise<MissingLeaf[]>}
   */
  async findMissing({ directions = ['push', 'pull'], covers = () => true } = {}) {
    const missing = [];
    for (const direction of directions) {
      const { source, target } = this.getReplicas(direction);
      for (const leaf of await target.findMissing(await source.leaves()))
        missing.push({ ...leaf, direction });
    }
    return missing.filter(({ id }) => covers(id));
  }

  /**
   * @param {MissingLeaf[]} leaves
   * @returns {Promise<MissingLeaf[]>} The given revisions that are still leaves and are still
   *   missing.
   */
  async #filterStillMissing(leaves) {
    if (leaves.length === 0) return [];
    // After a restore, a leaf that was pulled is missing in the other direction.
    const directedKeyOf = (/** @type {MissingLeaf} */ leaf) => `${leaf.direction} ${keyOf(leaf)}`;
    const keys = new Set(leaves.map(directedKeyOf));
    const missing = await this.findMissing();
    return missing.filter((leaf) => keys.has(directedKeyOf(leaf)));
  }

  /**
   * @param {MissingLeaf[]} revisions Former leaves, which edits may have replaced.
   * @returns {Promise<MissingLeaf[]>} Those that the source still has, and that the target has
   *   neither as a leaf nor as an ancestor.
   */
  async #filterNotArrived(revisions) {
    if (revisions.length === 0) return [];
    const notArrived = [];
    for (const direction of new Set(revisions.map((revision) => revision.direction))) {
      const { source, target } = this.getReplicas(direction);
      const candidates = revisions.filter((revision) => revision.direction === direction);
      const lost = new Set(await source.findMissing(candidates));
      const missing = new Set(await target.findMissing(candidates));
      notArrived.push(...candidates.filter((each) => missing.has(each) && !lost.has(each)));
    }
    return notArrived;
  }

  /**
   * Returns why no replicator could transfer a leaf, or `undefined` if it can be transferred.
   *
   * @param {MissingLeaf} leaf
   * @returns {Promise<'denied' | 'error' | undefined>}
   */
  async #findObstacle(leaf) {
    if (!this.isAccessible) return 'error';
    if (leaf.direction === 'pull')
      return this.#server.isCorrupt(this.#databaseName, leaf.id) ? 'error' : undefined;
    if (await this.#isTooLarge(leaf.id)) return 'error';
    return (await this.#isDenied(leaf)) ? 'denied' : undefined;
  }

  /** @param {Leaf} leaf A local one. */
  async #isDenied(leaf) {
    return this.#server.denies(this.#user, await this.#local.get(leaf));
  }

  /**
   * Returns whether the leaves of a document that the server lacks do not fit into one request.
   *
   * @param {string} id
   */
  async #isTooLarge(id) {
    const unsent = this.#remote.findMissing(this.#local.leavesOf(id));
    return this.#server.isTooLarge(await Promise.all(unsent.map((leaf) => this.#local.get(leaf))));
  }

  /** @param {MissingLeaf[]} leaves */
  async #filterTransferable(leaves) {
    const obstacles = await Promise.all(leaves.map((leaf) => this.#findObstacle(leaf)));
    return leaves.filter((_, index) => !obstacles[index]);
  }

  /**
   * @param {Scope} scope
   * @returns {Promise<MissingLeaf[]>} The leaves that a replication must still transfer.
   */
  async findOutstanding(scope) {
    const reachable = [];
    for (const direction of scope.directions ?? ['push', 'pull']) {
      const missing = await this.findMissing({ ...scope, directions: [direction] });
      reachable.push(...(await this.#filterNotHeldUp(missing, scope)));
    }
    return this.#filterTransferable(reachable.filter((leaf) => !this.#mayBeSkipped(leaf)));
  }

  /**
   * A document that keeps failing holds up all later ones, and the removals of its batch. If
   * `filesLast` skips it, the only later ones that it holds up are those that wait for files.
   *
   * @param {MissingLeaf[]} leaves Those of one direction, in the order of its feed.
   * @param {Scope} scope
   */
  async #filterNotHeldUp(leaves, { defersFiles, batchSize = DEFAULT_BATCH_SIZE }) {
    const reachable = new Set();
    let isBehindFile = false;
    for (const [index, leaf] of leaves.entries()) {
      if ((await this.#findObstacle(leaf)) !== 'error') {
        if (!isBehindFile || !(await this.mayWaitForFiles(leaf))) reachable.add(leaf);
        continue;
      }
      const earlier = leaves.slice(0, index);
      const batchIds = new Set(getUniqueIds(earlier).slice(-batchSize));
      for (const each of earlier.filter(({ id }) => batchIds.has(id))) {
        if (await this.mayRemove(each)) reachable.delete(each);
      }
      if (!defersFiles || !(await this.#uploadsLargeFiles(leaf))) break;
      isBehindFile = true;
    }
    return [...reachable];
  }

  /**
   * Returns whether a leaf has large files that are new to the server. A corrupt document fails
   * before a pull can learn of its files.
   *
   * @param {MissingLeaf} leaf
   */
  async #uploadsLargeFiles(leaf) {
    if (leaf.direction === 'pull') return false;
    const storedDigests = new Set(
      getStubs(this.#remote.leafDocs(leaf.id)).map(({ digest }) => digest),
    );
    const stubs = getStubs([await this.#local.get(leaf)]);
    return areLargeFiles(stubs.filter(({ digest }) => !storedDigests.has(digest)));
  }

  /**
   * Returns whether `filesLast` may leave a document to its second pass.
   *
   * @param {MissingLeaf} leaf
   */
  async mayWaitForFiles(leaf) {
    const docs = await this.getReplicas(leaf.direction).source.leafDocs(leaf.id);
    return areLargeFiles(getStubs(docs)) || this.mayRemove(leaf);
  }

  /**
   * Returns whether a document is deleted, only brings tombstones, or has a leaf without one of the
   * target's attachments.
   *
   * @param {MissingLeaf} leaf
   */
  async mayRemove({ id, direction }) {
    const { source, target } = this.getReplicas(direction);
    const docs = await source.leafDocs(id);
    const liveLeaves = docs.filter((doc) => !doc._deleted).map(({ _rev: rev }) => ({ id, rev }));
    if ((await target.findMissing(liveLeaves)).length === 0) return true;
    const dropsAttachmentOf = ({ _attachments: stored = {} }) =>
      Object.entries(stored).some(([name, { digest }]) =>
        docs.some((doc) => doc._attachments?.[name]?.digest !== digest),
      );
    return (await target.leafDocs(id)).some(dropsAttachmentOf);
  }

  /**
   * Returns whether the checkpoint may be past the leaf for a reason outside the plugin's control.
   *
   * @param {MissingLeaf} leaf
   */
  #mayBeSkipped(leaf) {
    if (this.#skippedKeys.has(keyOf(leaf))) return true;
    if (!this.#wasRestored || !this.#server.hidesRestoreFrom(this.#user)) return false;
    // A restored server reuses sequences, so a pull can miss any leaf.
    return leaf.direction === 'pull' || this.#wasOnServer(leaf);
  }

  /**
   * Returns whether the server had a leaf before a restore. The device may still rely on that.
   *
   * @param {Leaf} leaf
   */
  #wasOnServer(leaf) {
    return this.#replacedDatabases.some((before) => before.has(leaf));
  }

  /**
   * Returns whether an oversized or corrupt document keeps a replication from completing.
   *
   * @param {Scope} scope
   */
  async isBlocked(scope) {
    for (const leaf of await this.findMissing(scope)) {
      if ((await this.#findObstacle(leaf)) === 'error') return true;
    }
    return false;
  }

  /** Whether the server lets the user access the database at all. */
  get isAccessible() {
    return this.#server.isAccessible(this.#databaseName);
  }

  /**
   * Returns whether PouchDB's own requests may keep failing after all transient faults have ended.
   *
   * @param {Scope} scope
   */
  async hasObstacles(scope) {
    if (!this.isAccessible) return false;
    return this.#server.hasRestrictiveGateway || this.isBlocked(scope);
  }

  async hasUnsentEditOfCorruptDocument() {
    const unsent = await this.findMissing({ directions: ['push'] });
    return unsent.some(({ id }) => this.#server.isCorrupt(this.#databaseName, id));
  }

  /**
   * @param {import('./app.mjs').App} app
   * @param {number} sinceTime
   */
  findStalledPaths(app, sinceTime) {
    const sender = { user: this.#user, database: this.#databaseName, app };
    return this.#server.findStalledPaths(sender, sinceTime);
  }

  /** @param {number} time */
  hasOtherFaultsSince(time) {
    return this.#server.hasOtherFaultsSince(time);
  }

  waitForHeldCheckpoints() {
    return this.#server.waitForHeldCheckpoints();
  }

  /**
   * Returns whether the gateway is expected to end a replication with 401 or 403.
   *
   * @param {Scope} scope
   */
  async isUnauthorized({ directions }) {
    if (!this.isAccessible) return true;
    if (!directions.includes('push')) return false;
    const mode = this.#server.readOnlyMode(this.#user);
    // Even a push without documents writes a checkpoint.
    if (mode === 'database') return true;
    const uploads = await this.findMissing({ directions: ['push'] });
    // A stale node reports pulled revisions as missing, and PouchDB uploads those too.
    const hasStaleNode = Boolean(this.#server.database(this.#databaseName).staleNode);
    return mode === 'gateway' && (uploads.length > 0 || hasStaleNode);
  }

  /**
   * Returns whether an error is a 401 or 403, which ends a replication, from a temporary refusal.
   *
   * @param {{ status: number }} error
   * @param {number} startedAt
   */
  isFinalRefusal({ status }, startedAt) {
    // After a 404, PouchDB tries to create the database, which only an admin may do.
    if (status === 401 && this.#server.hasRefusedSince(404, startedAt)) return true;
    return [401, 403].includes(status) && this.#server.hasRefusedSince(status, startedAt);
  }

  recordPushComplete() {
    this.#pushCompletedAt = Date.now();
  }

  /** @param {string} id The document ID in a `denied` event. */
  recordDenied(id) {
    this.#deniedIds.add(id);
  }

  /**
   * Records that the leaves that are missing now may have been skipped. The built-in replicator
   * skips batches after an error, and `since` skips changes on purpose. Only `verify()` can recover
   * such leaves.
   *
   * @param {Scope} scope
   */
  async recordSkipped(scope) {
    for (const leaf of await this.findMissing(scope)) this.#skippedKeys.add(keyOf(leaf));
    if (this.#wasRestored) this.#canDetectRestore = false;
  }

  /** @param {import('../../../tools/servers/fake-couchdb/database.mjs').Database} replaced */
  recordRestore(replaced) {
    const before = new RemoteReplica(replaced);
    this.#replacedDatabases.push(before);
    for (const leaf of this.#remote.findMissing(before.leaves()))
      this.#removedAt.set(keyOf(leaf), Date.now());
    this.#undetectedRestores.push({ restoredAt: Date.now(), before });
  }

  /**
   * Records a completed sync with checkpoints, which must have detected all earlier restores.
   *
   * @param {number} startedAt
   */
  recordFullSync(startedAt) {
    if (this.#canDetectRestore && !this.#server.hidesRestoreFrom(this.#user))
      this.#markRestoresDetected(startedAt);
  }

  /**
   * Records that the device must have detected all restores before the given time.
   *
   * @param {number} time
   */
  #markRestoresDetected(time) {
    this.#undetectedRestores = this.#undetectedRestores.filter(
      ({ restoredAt }) => restoredAt >= time,
    );
  }

  /**
   * Returns whether the server lost the leaf in a restore that the device may not have detected.
   *
   * @param {Leaf} leaf
   * @param {number} [sinceTime] Restores before this time are ignored.
   */
  #wasLostInUndetectedRestore(leaf, sinceTime = 0) {
    return this.#undetectedRestores.some(
      ({ restoredAt, before }) => restoredAt >= sinceTime && before.has(leaf),
    );
  }

  /**
   * Checks that no transferable leaf is still missing.
   *
   * @param {Scope} scope
   * @param {string} kind The kind of violation to report.
   * @param {number} [idleSince] The time since which the replication has had no reason to contact
   *   the server.
   */
  async checkConverged(scope, kind, idleSince = Infinity) {
    const outstanding = await this.findOutstanding(scope);
    this.reportLeaves(
      kind,
      outstanding.filter((leaf) => !this.#wasLostInUndetectedRestore(leaf, idleSince)),
      this.#wasRestored,
    );
  }

  /**
   * Returns the leaves that no later document may pass: those that the target lacks, unless it denies
   * them, has lost them, or has a checkpoint that is past them.
   *
   * @param {Direction} direction
   * @param {Leaf[]} leaves Leaves of the source.
   * @returns {Promise<MissingLeaf[]>}
   */
  async filterOwed(direction, leaves) {
    const missing = await this.getReplicas(direction).target.findMissing(leaves);
    const owed = direction === 'push' ? await this.#filterOwedUploads(missing) : missing;
    return owed.map((leaf) => ({ ...leaf, direction })).filter((leaf) => !this.#mayBeSkipped(leaf));
  }

  /**
   * Returns whether the server's feed has listed all its leaves since the given time. After a restore
   * or from a stale node, it may not have.
   *
   * @param {number} time
   */
  hasReliableFeedSince(time) {
    return !this.#wasRestored && !this.#server.hasStaleNodeSince(time);
  }

  /**
   * Checks that an upload has the other missing leaves of its documents, unless those
   * were written later.
   *
   * @param {Leaf[]} sent The revisions of one request.
   */
  async checkUploadIsWhole(sent) {
    await this.#local.feed();
    const sentKeys = new Set(sent.map(keyOf));
    const siblings = sent.flatMap((leaf) =>
      this.#local
        .leavesOf(leaf.id)
        .filter((sibling) => !sentKeys.has(keyOf(sibling)))
        .filter((sibling) => this.#local.existedWith(sibling, leaf)),
    );
    const missing = this.#remote.findMissing(siblings);
    this.reportLeaves('divided-upload', await this.#filterOwedUploads(missing));
  }

  /**
   * @param {Leaf[]} leaves Local leaves that the server lacks.
   * @returns {Promise<Leaf[]>} Those that it neither denies nor has lost.
   */
  async #filterOwedUploads(leaves) {
    const isDenied = await Promise.all(leaves.map((leaf) => this.#isDenied(leaf)));
    return leaves.filter((leaf, index) => !isDenied[index] && !this.#wasOnServer(leaf));
  }

  /**
   * Checks that a local write has the other missing leaves of its documents.
   *
   * @param {Leaf[]} written The revisions of one call.
   * @param {MissingLeaf[]} missingAtStart Every row of the feed lists these.
   */
  async checkDownloadIsWhole(written, missingAtStart) {
    const ids = new Set(written.map(({ id }) => id));
    const writtenKeys = new Set(written.map(keyOf));
    const siblings = missingAtStart.filter(
      (leaf) => leaf.direction === 'pull' && ids.has(leaf.id) && !writtenKeys.has(keyOf(leaf)),
    );
    this.reportLeaves('divided-download', await this.#filterStillMissing(siblings));
  }

  /**
   * Checks that a completed replication has transferred every leaf that existed at its start, or a
   * descendant, or has reported it as denied.
   *
   * @param {MissingLeaf[]} missingAtStart
   * @param {number} startedAt
   * @param {string} [kind] The kind of violation to report.
   */
  async checkComplete(missingAtStart, startedAt, kind = 'false-complete') {
    const missing = await this.#filterNotArrived(missingAtStart);
    // No replicator can know that its uploads were lost while its last response was in transit.
    const lastRequestAt = Math.max(startedAt, this.#server.lastRequestAt(this.#user));
    // The push of a one-shot sync may end long before its pull.
    const pushEndedAt = this.#pushCompletedAt > startedAt ? this.#pushCompletedAt : Infinity;
    const lastCheckAt = Math.min(lastRequestAt, pushEndedAt);
    const wasLostAfterwards = (/** @type {MissingLeaf} */ leaf) =>
      leaf.direction === 'push' && this.#wasLostInUndetectedRestore(leaf, lastCheckAt + 1);
    // Another device may have uploaded the leaf again after the pull had reached the end of the feed.
    const wasRemovedMeanwhile = (/** @type {MissingLeaf} */ leaf) =>
      leaf.direction === 'pull' && (this.#removedAt.get(keyOf(leaf)) ?? -1) >= startedAt;
    const unreported = missing.filter(
      (leaf) =>
        !this.#deniedIds.has(leaf.id) &&
        !this.#mayBeSkipped(leaf) &&
        !wasLostAfterwards(leaf) &&
        !wasRemovedMeanwhile(leaf),
    );
    this.reportLeaves(kind, unreported, this.#wasRestored);
  }

  /**
   * Checks what `status.filesLeft` claims: that the backlog has arrived, apart from the documents
   * with large files, and from the removals and denials that wait for those.
   *
   * @param {MissingLeaf[]} missingAtStart
   * @param {number} startedAt
   */
  async checkOnlyFilesLeft(missingAtStart, startedAt) {
    const notes = [];
    for (const leaf of await this.#filterStillMissing(missingAtStart)) {
      const mayWait = await this.mayWaitForFiles(leaf);
      if (!mayWait && (await this.#findObstacle(leaf)) !== 'denied') notes.push(leaf);
    }
    await this.checkComplete(notes, startedAt, 'false-files-left');
  }

  /**
   * Checks that `pendingUploads()` lists every document with a leaf that the server lacks.
   *
   * @param {() => Promise<string[]>} pendingUploads
   */
  async checkPending(pendingUploads) {
    const missingBefore = await this.findMissing({ directions: ['push'] });
    const listedIds = new Set(await pendingUploads());
    const missing = await this.#filterStillMissing(missingBefore.filter(mustBeListed));
    this.reportLeaves(
      'pending-omits-leaf',
      missing.filter((leaf) => !listedIds.has(leaf.id) && !this.#wasLostInUndetectedRestore(leaf)),
    );
  }

  /** @param {string} id */
  async #hasOtherAttachments(id) {
    const listDigests = (/** @type {any[]} */ docs) =>
      docs.flatMap((doc) => getStubs([doc]).map(({ digest }) => `${doc._rev} ${digest}`));
    const remoteDigests = new Set(listDigests(this.#remote.leafDocs(id)));
    return listDigests(await this.#local.leafDocs(id)).some((each) => !remoteDigests.has(each));
  }

  /**
   * @param {string} id
   * @returns {boolean} Whether the server has several leaves of the document.
   */
  hasConflict(id) {
    return this.#remote.leafDocs(id).length > 1;
  }

  /**
   * Checks that no document is pending whose leaves the server has. That holds after a sync without
   * faults.
   *
   * @param {string[]} pendingIds
   */
  async checkOnlyMissingArePending(pendingIds) {
    const missingIds = new Set(getUniqueIds(await this.findMissing({ directions: ['push'] })));
    const ids = pendingIds.filter((id) => !missingIds.has(id));
    if (ids.length > 0)
      this.report({ kind: 'pending-lists-present', detail: `${ids.slice(0, 3)}` });
  }

  /**
   * Checks that `status.pendingUploads` is not too low.
   *
   * @param {{ state: string, pendingUploads: number | null }} status
   * @param {MissingLeaf[]} earlierUploads Leaves that were missing on the server early enough for
   *   the status to include them.
   */
  async checkStatus({ state, pendingUploads }, earlierUploads) {
    const missing = await this.#filterStillMissing(earlierUploads.filter(mustBeListed));
    const uploads = missing.filter((leaf) => !this.#wasLostInUndetectedRestore(leaf));
    if (pendingUploads === null || pendingUploads >= getUniqueIds(uploads).length) return;
    this.report({
      kind: 'status-omits-leaf',
      detail: `${state} with ${pendingUploads} pending, but missing: ${describeLeaves(uploads)}`,
    });
  }

  /**
   * Checks that `verify()` lists the missing documents and, with `repair`, transfers them.
   *
   * @param {() => Promise<{ missingOnLocal: string[], missingOnRemote: string[], differentAttachments?: string[] }>} verify
   * @param {{ isIdle: boolean, repair?: boolean, usesPlainRoute: boolean, mayHaveDamagedFiles: boolean }} conditions
   *   `isIdle` means that no other replication is running and no fault is active, so the result must
   *   be exact.
   */
  async checkVerify(verify, { isIdle, repair, usesPlainRoute, mayHaveDamagedFiles }) {
    const startedAt = Date.now();
    const missingBefore = await this.findMissing();
    const result = await verify();
    const missing = await this.#filterStillMissing(missingBefore);
    this.#markRestoresDetected(startedAt);
    for (const [direction, ids] of Object.entries({
      pull: result.missingOnLocal,
      push: result.missingOnRemote,
    })) {
      const expected = missing.filter((leaf) => leaf.direction === direction);
      const listedIds = new Set(ids);
      this.reportLeaves(
        'verify-omits-leaf',
        expected.filter((leaf) => mustBeListed(leaf) && !listedIds.has(leaf.id)),
      );
      for (const { id } of expected) listedIds.delete(id);
      // The device has the only attachments of a document that the server cannot read.
      // To PouchDB's own requests, it looks the same if the gateway decodes their paths.
      const mayMissFiles = usesPlainRoute && this.#server.rewritesUrls;
      for (const id of result.differentAttachments ?? []) {
        const isDamaged = mayHaveDamagedFiles && (await this.#hasOtherAttachments(id));
        if (isDamaged || mayMissFiles || this.#server.isCorrupt(this.#databaseName, id))
          listedIds.delete(id);
      }
      if (isIdle && listedIds.size > 0)
        this.report({
          kind: 'verify-lists-present',
          detail: `${direction}: ${[...listedIds].slice(0, 3)}`,
        });
    }
    if (isIdle && repair)
      this.reportLeaves('not-repaired', await this.#filterTransferable(missing));
  }

  /**
   * Checks that documents without missing leaves have the same leaves, bodies, histories and
   * attachments in both databases.
   *
   * @param {object} exemptions
   * @param {Set<string>} exemptions.possiblyDamagedIds The attachments of these documents are not
   *   compared, because the built-in replicator can store the wrong bytes (see
   *   docs/differences.md), and the plain route does not notice a truncated download either.
   */
  async checkContents({ possiblyDamagedIds }) {
    const remote = this.#remote;
    const incompleteIds = new Set(getUniqueIds(await this.findMissing()));
    const remoteKeys = new Set(remote.leaves().map(keyOf));
    const localLeaves = await this.#local.leaves();
    const localKeys = new Set(localLeaves.map(keyOf));
    const isShared = (/** @type {Leaf} */ leaf) =>
      localKeys.has(keyOf(leaf)) && remoteKeys.has(keyOf(leaf));
    const unshared = [...localLeaves, ...remote.leaves()].filter(
      (leaf) => !isShared(leaf) && !incompleteIds.has(leaf.id),
    );
    this.reportLeaves('false-conflict', unshared);

    for (const leaf of localLeaves.filter(isShared)) {
      const localContent = await this.#local.content(leaf);
      const remoteContent = remote.content(leaf);
      const parts = {
        body: true,
        history: true,
        attachments: !possiblyDamagedIds.has(leaf.id),
      };
      for (const [part, isCompared] of Object.entries(parts)) {
        if (isCompared && !isDeepStrictEqual(localContent[part], remoteContent[part]))
          this.reportLeaves(`different-${part}`, [leaf]);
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

  /**
   * @param {string} kind
   * @param {Leaf[]} leaves
   * @param {boolean} [dependsOnBuiltin]
   */
  reportLeaves(kind, leaves, dependsOnBuiltin) {
    if (leaves.length > 0)
      this.report({
        kind,
        detail: describeLeaves(leaves),
        ids: getUniqueIds(leaves),
        dependsOnBuiltin,
      });
  }
}

/**
 * @param {any[]} docs
 * @returns {{ digest: string, length: number }[]} The stubs of all their attachments.
 */
function getStubs(docs) {
  return docs.flatMap(({ _attachments = {} }) => Object.values(_attachments));
}

/** @param {Leaf[]} leaves */
function getUniqueIds(leaves) {
  return [...new Set(leaves.map(({ id }) => id))];
}

/** @param {(Leaf & { direction?: Direction })[]} leaves */
function describeLeaves(leaves) {
  const examples = leaves
    .slice(0, 3)
    .map(({ id, rev, direction = 'leaf' }) => `${direction} ${id}@${rev.slice(0, 8)}`);
  return `${examples.join(', ')} (${leaves.length} in total)`;
}

/**
 * The server denies every design document of a device, which is then no unsaved work.
 *
 * @param {MissingLeaf} leaf
 */
function mustBeListed({ direction, id }) {
  return direction === 'pull' || !id.startsWith('_design/');
}
