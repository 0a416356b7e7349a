// What a running replication knows about the contents of its remote database. Both directions of a
// `sync` share one instance.
import { lacksAny, type Database } from '../database/database.js';
import type { PouchDatabase } from '../database/pouch-database.js';
import { cacheServer, loadCachedServer } from '../database/server-cache.js';
import type { DatabaseArgument } from '../pouchdb/internals.js';
import { createChangeFilter, toChangesOptions, type FeedOptions } from '../protocol/changes.js';
import { leavesOf, revisionKey } from '../protocol/revisions.js';
import type { DocLeaves, RevisionRef } from '../protocol/types.js';
import { canonicalUrl } from '../util/url.js';
import { Evidence } from './evidence.js';
import { Ledger } from './ledger.js';
import { scopeOf } from './scope.js';

/**
 * Bounds the memory for recently pulled revisions. A push that lags further compares them instead.
 */
const MAX_RECENT_REVISIONS = 20_000;

/** The number of changes that a check for a restore looks up. It equals one batch of PouchDB's. */
const RESTORE_SAMPLE_ROWS = 100;

/**
 * If a range of sequences has no recorded change, the next one reaches back this many times as far.
 */
const SAMPLE_RANGE_GROWTH = 4;

/**
 * Returns the ledger of the database that was last reached under this name, or `undefined` if none
 * was. Sends no request.
 */
export async function findLedger(
  local: PouchDatabase,
  remote: DatabaseArgument,
): Promise<Ledger | undefined> {
  const server = await loadCachedServer(local, remote);
  return server && new Ledger(local, canonicalUrl(remote), server.id);
}

export class RemoteState {
  readonly local: PouchDatabase;
  readonly remote: Database;
  #ledger: Promise<Ledger> | undefined;
  readonly #recentlyPulledKeys = new Set<string>();
  #wasRestoreDetected = false;

  constructor(local: PouchDatabase, remote: Database) {
    this.local = local;
    this.remote = remote;
  }

  /** Returns `undefined` unless exactly one of the two databases is remote. */
  static between(first: Database, second: Database): RemoteState | undefined {
    if (first.isRemote === second.isRemote) return undefined;
    const [local, remote] = first.isRemote ? [second, first] : [first, second];
    return local.isHttp ? undefined : new RemoteState(local, remote);
  }

  /** Whether {@link handleRestore} was called. */
  get wasRestoreDetected(): boolean {
    return this.#wasRestoreDetected;
  }

  /** Returns the ledger. The first call identifies the server, which takes a request. */
  ledger(): Promise<Ledger> {
    this.#ledger ??= this.#openLedger().catch((error: unknown) => {
      this.#ledger = undefined;
      throw error;
    });
    return this.#ledger;
  }

  /** Call this after a failure, during which the server may have been restored or replaced. */
  reset(): void {
    this.#ledger = undefined;
    this.#recentlyPulledKeys.clear();
  }

  /** Whether all leaves of a local change have just been pulled. */
  wasPulled(row: DocLeaves): boolean {
    const keys = this.#recentlyPulledKeys;
    return keys.size > 0 && leavesOf(row).every((leaf) => keys.has(revisionKey(leaf)));
  }

  /**
   * Records that the server has the leaves of these rows. Call this before they are written, so
   * that they never count as pending. Never rejects.
   */
  async recordPulled(rows: DocLeaves[]): Promise<void> {
    const present = rows.filter((row) => !this.wasPulled(row)).flatMap(leavesOf);
    if (present.length === 0) return;
    if (this.#recentlyPulledKeys.size > MAX_RECENT_REVISIONS) this.#recentlyPulledKeys.clear();
    for (const leaf of present) this.#recentlyPulledKeys.add(revisionKey(leaf));
    try {
      const [ledger, updateSeq] = await Promise.all([this.ledger(), this.local.updateSeq()]);
      // Each revision will take one sequence. The estimate only affects when the hashes are
      // deleted.
      await ledger.record({ present, presentSeq: updateSeq + present.length });
    } catch (error) {
      this.local.log.warn(
        'Recording pulled revisions failed; they are pending until the next push',
        error,
      );
    }
  }

  /** Records that both databases have the leaves of these rows, which ends any earlier denial. */
  async recordShared(rows: DocLeaves[]): Promise<void> {
    if (rows.length === 0) return;
    const ledger = await this.ledger();
    await ledger.record({ present: rows.flatMap(leavesOf) });
  }

  /** Discards all evidence, because the server has lost documents. */
  async handleRestore(): Promise<void> {
    this.local.log.warn('The server may have lost documents; discarding the upload records');
    this.#wasRestoreDetected = true;
    this.#recentlyPulledKeys.clear();
    const ledger = await this.ledger();
    await ledger.discardEvidence();
  }

  /**
   * Calls {@link handleRestore} if the server lacks any of a sample of the revisions that it is
   * recorded to have. This is for replications whose checkpoints cannot reveal a restore. A failed
   * lookup is ignored, because a gateway may deny the request to a read-only user.
   *
   * @param pushOptions - The filter of the push.
   */
  async checkForRestore(pushOptions: FeedOptions): Promise<void> {
    const hasLostRevisions = await this.#lacksRecordedRevisions(pushOptions).catch(
      this.local.log.ignoreFailureOf('Checking for a restore'),
    );
    if (hasLostRevisions) await this.handleRestore();
  }

  async #lacksRecordedRevisions(pushOptions: FeedOptions): Promise<boolean> {
    const sample = await this.#sampleNewestRecorded(pushOptions);
    return sample.length > 0 && lacksAny(this.remote, sample);
  }

  /** The newest revisions are the ones that a restore loses. */
  async #sampleNewestRecorded(pushOptions: FeedOptions): Promise<RevisionRef[]> {
    const evidence = await new Evidence(await this.ledger(), scopeOf(pushOptions)).load();
    if (evidence.lastSeq === 0) return [];
    for (let rangeLength = RESTORE_SAMPLE_ROWS; ; rangeLength *= SAMPLE_RANGE_GROWTH) {
      const since = Math.max(0, evidence.lastSeq - rangeLength);
      const query = { ...toChangesOptions(pushOptions), since, limit: RESTORE_SAMPLE_ROWS };
      const { results } = await this.local.changes(query);
      const sample = results
        .filter(createChangeFilter(pushOptions))
        .flatMap((change) =>
          leavesOf(change).filter((leaf) => evidence.isOnServer(leaf, change.seq)),
        );
      if (sample.length > 0 || since === 0) return sample;
    }
  }

  async #openLedger(): Promise<Ledger> {
    const { local, remote } = this;
    const id = await remote.id();
    const isCouch = remote.isHttp && (await remote.isCouchDB());
    const url = canonicalUrl(remote.pouch);
    try {
      return new Ledger(local, url, await cacheServer(local, remote.pouch, { id, isCouch }));
    } catch (error) {
      // A full disk must not stop a push. But offline, the URL would still lead to the previous
      // server's ledger, so that must no longer vouch for any revision.
      local.log.warn("Storing the server's ID failed", error);
      const previous = await findLedger(local, url).catch(
        local.log.ignoreFailureOf("Reading the server's ID"),
      );
      await previous?.discardEvidence();
      return new Ledger(local, url, id);
    }
  }
}
