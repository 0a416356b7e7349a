// Keeps the upload records of one call true to its server. Both directions of a `sync` share it.
import { hasStatus } from '../../core/errors.js';
import { loadCachedServer } from '../../databases/local/known-servers.js';
import type { LocalDatabase } from '../../databases/local/local-database.js';
import type { OpenServer } from '../../databases/open.js';
import { createFilteredQuery } from '../../databases/pouch/page-query.js';
import { findLoss, type LossOptions } from '../../databases/server-checks.js';
import { mayBeOutage } from '../../http/error-classes.js';
import type { Start } from '../../pipeline/hooks.js';
import type { DatabaseArgument, ReplicateOptions } from '../../pouchdb-internals/members.js';
import { leavesOf } from '../../protocol/revisions.js';
import { scopeOf } from '../../protocol/scope.js';
import type { RevisionRef } from '../../protocol/types.js';
import type { ServerPair } from '../../replication/server-pair.js';
import { canonicalUrl } from '../../util/url.js';
import { UploadRecordStore } from './record-store.js';
import { UploadRecordView } from './record-view.js';
import { hasWriteQuorum } from './write-quorum.js';

/** The number of changes that a restore check looks up. It equals PouchDB's default batch size. */
const RESTORE_SAMPLE_ROWS = 100;

/**
 * A restore check samples the most recent local sequences. If they contain no confirmed revision,
 * the number of sequences to look back is multiplied by this factor.
 */
const SAMPLE_RANGE_GROWTH = 4;

/**
 * Returns the record store for `remote`, using the server ID that was cached at the last connection
 * to it. Returns `undefined` if no ID is cached. Sends no request.
 */
export async function findRecordStore(
  local: LocalDatabase,
  remote: DatabaseArgument,
): Promise<UploadRecordStore | undefined> {
  const server = await loadCachedServer(local, remote);
  return server && new UploadRecordStore(local, canonicalUrl(remote), server.id);
}

/** An attempt of a push that has started. */
export interface StartedPush extends Pick<Start, 'checkpointSeq' | 'checkpoints'> {
  /** `position` is the local sequence up to which the attempt is finished and recorded. */
  tracker: { readonly position: number };
  /** The upload records have covered all changes before those that it reads. */
  continuesRecords: boolean;
}

export class RemoteState {
  readonly #pair: ServerPair;
  readonly #onRestore: (() => void) | undefined;
  #recordStore: Promise<UploadRecordStore> | undefined;
  #interruptedPullCheck: Promise<void> | undefined;
  #restoreCount = 0;
  #push: StartedPush | undefined;

  /** @param onRestore - Is called if the server is found to have lost documents. */
  constructor(pair: ServerPair, onRestore?: () => void) {
    this.#pair = pair;
    this.#onRestore = onRestore;
  }

  get local(): LocalDatabase {
    return this.#pair.local;
  }

  get remote(): OpenServer {
    return this.#pair.remote;
  }

  /** The latest one. It may have ended since. */
  get push(): StartedPush | undefined {
    return this.#push;
  }

  startPush(push: StartedPush): void {
    this.#push = push;
  }

  /** How often the server was found to have lost documents. */
  get restoreCount(): number {
    return this.#restoreCount;
  }

  /** Returns the record store. The first call identifies the server, which takes a request. */
  recordStore(): Promise<UploadRecordStore> {
    this.#recordStore ??= this.#openRecordStore().catch((error: unknown) => {
      this.#recordStore = undefined;
      throw error;
    });
    return this.#recordStore;
  }

  /** Call this after a failure, during which the server may have been restored or replaced. */
  reset(): void {
    this.#recordStore = undefined;
    this.#interruptedPullCheck = undefined;
  }

  /** Clears the upload records, because the server has lost documents. */
  async discardRecords(): Promise<void> {
    this.local.log.warn('The server may have lost documents; discarding the upload records');
    this.#restoreCount += 1;
    this.#onRestore?.();
    const recordStore = await this.recordStore();
    await recordStore.clear();
  }

  /** Clears the records if a restore is confirmed, or if a sample of them confirms it. */
  async handleDoubt(pushOptions: ReplicateOptions, doubt: { isConfirmed: boolean }): Promise<void> {
    if (doubt.isConfirmed) await this.discardRecords();
    else await this.checkForRestore(pushOptions, { isSuspected: true });
  }

  /** Makes the changes after `seq` pending, because one node may hold their only copy. */
  async handleLostQuorum(seq: number): Promise<void> {
    this.local.log.warn('The server has accepted a write without a quorum; uploads stay pending');
    const recordStore = await this.recordStore();
    await recordStore.suspend(seq);
  }

  /** Whether the records say that the server has no write quorum. */
  async lacksQuorum(): Promise<boolean> {
    const recordStore = await this.recordStore();
    const state = await recordStore.read();
    return state.lacksQuorum;
  }

  /**
   * Records confirmations again if the server has a write quorum, and returns whether it has.
   *
   * @throws if the server cannot be reached.
   */
  async resumeIfQuorum(signal: AbortSignal): Promise<boolean> {
    if (!(await hasWriteQuorum(this.remote, signal))) return false;
    const recordStore = await this.recordStore();
    await recordStore.resume();
    return true;
  }

  /**
   * Calls {@link discardRecords} if the server lacks any of a sample of the revisions that it is
   * recorded to have. This is for a checkpoint that has gone back, which a stale replica or a cache
   * causes too, and for replications whose checkpoints cannot reveal a restore. A failed lookup is
   * ignored, because a gateway may deny the request to a read-only user.
   *
   * @param pushOptions - The filter of the push.
   * @param isSuspected - A checkpoint points to a restore, and the next one will erase that sign. A
   *   lookup that gets a 404, a 5xx status or no response then counts as a restore.
   */
  async checkForRestore(
    pushOptions: ReplicateOptions,
    { isSuspected = false } = {},
  ): Promise<void> {
    const hasLostRevisions = await this.#lacksRecordedRevisions(pushOptions, { isSuspected }).catch(
      (error: unknown) => {
        this.local.log.debug('Checking for a restore failed', error);
        return isSuspected && (hasStatus(error, 404) || mayBeOutage(error));
      },
    );
    if (hasLostRevisions) await this.discardRecords();
  }

  /**
   * Checks for a restore if a pulled revision was recorded but not written, because no checkpoint
   * may cover that record. Runs once until {@link reset} is called. Never rejects.
   */
  checkInterruptedPull(): Promise<void> {
    const check = async () => {
      const unwritten = await this.findUnwritten();
      if (unwritten.length > 0) await this.checkForRestore({});
    };
    this.#interruptedPullCheck ??= check().catch(
      this.local.log.ignoreFailureOf('Checking for a restore'),
    );
    return this.#interruptedPullCheck;
  }

  /** Records which of the last pulled revisions were written, and returns the others. */
  async findUnwritten(): Promise<RevisionRef[]> {
    const recordStore = await this.recordStore();
    return recordStore.confirmWrites();
  }

  async #lacksRecordedRevisions(
    pushOptions: ReplicateOptions,
    options: LossOptions,
  ): Promise<boolean> {
    const written = await this.#sampleNewestRecorded(pushOptions);
    const unwritten = await this.findUnwritten();
    const sample = [...written, ...unwritten];
    if (sample.length === 0) return false;
    const loss = await findLoss(this.remote, sample, options);
    return loss === 'lost';
  }

  /** Samples the newest confirmed revisions, because those are the ones that a restore loses. */
  async #sampleNewestRecorded(pushOptions: ReplicateOptions): Promise<RevisionRef[]> {
    const records = await new UploadRecordView(
      await this.recordStore(),
      scopeOf(pushOptions),
    ).load();
    if (records.lastSeq === 0) return [];
    const pageQuery = createFilteredQuery(this.local, pushOptions);
    for (let rangeLength = RESTORE_SAMPLE_ROWS; ; rangeLength *= SAMPLE_RANGE_GROWTH) {
      const since = Math.max(0, records.lastSeq - rangeLength);
      const { changes } = await pageQuery.read(since, RESTORE_SAMPLE_ROWS);
      const sample = changes.flatMap((change) =>
        leavesOf(change).filter((leaf) => records.isOnServer(leaf, change.seq)),
      );
      if (sample.length > 0 || since === 0) return sample;
    }
  }

  async #openRecordStore(): Promise<UploadRecordStore> {
    const { local, remote } = this;
    const { id, isStored } = await this.#pair.identify();
    const url = canonicalUrl(remote.pouch);
    if (!isStored) {
      // `findRecordStore` would still use the ID of the previous server.
      const previous = await findRecordStore(local, url).catch(
        local.log.ignoreFailureOf("Reading the server's ID"),
      );
      await previous?.clear();
    }
    return new UploadRecordStore(local, url, id);
  }
}
