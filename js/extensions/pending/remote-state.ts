// Keeps the upload records of one call true to its server. Both directions of a `sync` share it.
import type { RemoteDatabase } from '../../databases/database.ts';
import { loadCachedServer } from '../../databases/local/known-servers.ts';
import type { LocalDatabase } from '../../databases/local/local-database.ts';
import type { DatabaseArgument } from '../../pouchdb-internals/members.ts';
import type { Seq } from '../../protocol/types.ts';
import type { ServerPair } from '../../replication/server-pair.ts';
import { canonicalUrl } from '../../util/url.ts';
import { UploadRecordStore } from './record-store.ts';
import { hasWriteQuorum } from './write-quorum.ts';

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
export interface StartedPush {
  /** The sequence that both checkpoints have reached, or 0. */
  checkpointSeq: Seq;
  /** `position` is the local sequence up to which the attempt is finished and recorded. */
  tracker: { readonly position: number };
  /** The upload records have covered all changes before those that it reads. */
  continuesRecords: boolean;
}

export class RemoteState {
  readonly #pair: ServerPair;
  #recordStore: Promise<UploadRecordStore> | undefined;
  #restoreCount = 0;
  #push: StartedPush | undefined;

  constructor(pair: ServerPair) {
    this.#pair = pair;
  }

  get local(): LocalDatabase {
    return this.#pair.local;
  }

  get remote(): RemoteDatabase {
    return this.#pair.remote;
  }

  /** The latest one. It may have ended since. */
  get push(): StartedPush | undefined {
    return this.#push;
  }

  startPush(push: StartedPush): void {
    this.#push = push;
  }

  /** How often the records were discarded. */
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
  }

  /** Clears the upload records, because the server's checkpoint has gone back. */
  async discardRecords(): Promise<void> {
    this.local.log.warn('The server may have lost documents; discarding the upload records');
    this.#restoreCount += 1;
    const recordStore = await this.recordStore();
    await recordStore.clear();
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
