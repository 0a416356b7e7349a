// Detects that a database has lost writes, because it was restored from a backup or recreated.
//
// A checkpoint document that is older than the last known one reveals most restores. It does not
// reveal a backup that was taken after the last checkpoint. So where the plugin saves a request of
// PouchDB, it looks up a sample of the revisions that no checkpoint covers yet:
//
// - after a failure, because PouchDB would stop and compare its batch again;
// - if several uploads share a checkpoint, because PouchDB writes one after each;
// - for revisions that a diff has found, because PouchDB writes a checkpoint after each diff.
//
// For such a backup of the source, see checkpoints/feed-guard.ts. For pulled revisions, see echoes.ts.
import { RestartRequiredError } from '../../core/restarts.js';
import type { Sample } from '../../databases/common/write.js';
import type { Database } from '../../databases/database.js';
import { isRemote } from '../../databases/remote-database.js';
import { findLoss, type Loss, type LossOptions } from '../../databases/server-checks.js';
import { isThrottled, mayBeOutage } from '../../http/error-classes.js';
import type { CheckpointDoc } from '../../protocol/checkpoint.js';
import { awaitLater } from '../../util/async.js';
import { canonicalUrl } from '../../util/url.js';
import type { CheckpointStore } from '../checkpoints/checkpoint-store.js';

/**
 * Of the revisions that a diff has found, one in this many is looked up: two per batch at PouchDB's
 * default batch size.
 */
const SAMPLE_INTERVAL = 50;

/**
 * If a check fails more often in a row, its reads are probably stale because of a cache. It is then
 * ignored until it passes again. PouchDB never makes these checks. The lookup after a failed request
 * is never ignored, because there PouchDB compares again too.
 */
const MAX_CONSECUTIVE_ROLLBACKS = 2;

/** A database stands for the check of its checkpoint document. */
type Check = Database | 'samples' | 'recent';

export class RollbackError extends RestartRequiredError {
  readonly database: Database;
  /** Revisions were found to be lost. Otherwise, the cause may be a stale replica or a purge. */
  readonly isConfirmed: boolean;

  constructor(database: Database, { isConfirmed }: { isConfirmed: boolean }) {
    super('restored', canonicalUrl(database.pouch));
    this.database = database;
    this.isConfirmed = isConfirmed;
  }
}

/** Lives as long as the replication, because it counts failed checks across attempts. */
export class RestoreDetector {
  readonly #target: Database;
  readonly #samplesPerRequest: number;
  /** Consecutive failures of each check. */
  readonly #failuresByCheck = new Map<Check, number>();

  /** @param samplesPerRequest - The size of PouchDB's own `_revs_diff`, which a usable server accepts. */
  constructor(target: Database, samplesPerRequest: number) {
    this.#target = target;
    this.#samplesPerRequest = samplesPerRequest;
  }

  /**
   * While reads seem to be stale, an older document only counts if the database also lacks a
   * revision that it has had.
   *
   * @param recentRevisions - The latest revisions that the database is known to have had.
   * @param signal - Ends retries.
   * @throws {RestartRequiredError} if the stored document is older than the last known one.
   */
  async checkDocument(
    store: CheckpointStore,
    stored: CheckpointDoc | undefined,
    recentRevisions: Sample[],
    signal: AbortSignal,
  ): Promise<void> {
    if (!store.isBehind(stored)) return;
    const isCredible = this.#countFailure(store.database);
    if (!isCredible) return this.#checkRecent(store.database, recentRevisions, signal);
    if (store.wasOverwritten(stored)) throw new RestartRequiredError('checkpointOverwritten');
    throw new RollbackError(store.database, { isConfirmed: false });
  }

  /**
   * After a successful write, re-enables the document check if reads turn out not to be cached.
   */
  async resetIfReadsAreFresh(store: CheckpointStore): Promise<void> {
    if (!this.#failuresByCheck.has(store.database)) return;
    if (await store.readsOwnWrite()) this.#failuresByCheck.delete(store.database);
  }

  /**
   * Returns a function that looks up those of the samples that are in doubt. Calling it again only
   * sends requests if one has failed in the meantime. It rejects with a {@link RollbackError} if the
   * target has lost a sample.
   *
   * @param samples - One list for each write or batch, in order.
   * @param signal - Ends retries.
   */
  prepareSampleCheck(samples: Sample[][], signal: AbortSignal): () => Promise<unknown> {
    let checkedFailureCount: number | undefined;
    let checks: Promise<unknown> = Promise.resolve();
    return () => {
      if (checkedFailureCount === this.#failureCount) return checks;
      checkedFailureCount = this.#failureCount;
      checks = awaitLater(Promise.all([checks, this.#checkSamples(samples, signal)]));
      return checks;
    };
  }

  /** A restore comes with an outage, which retries may have hidden. */
  get #failureCount(): number {
    return this.#target.liveness?.failureCount ?? 0;
  }

  async #checkSamples(samples: Sample[][], signal: AbortSignal): Promise<void> {
    const failureCount = this.#failureCount;
    const wasInterrupted = ({ failuresBeforeUpload = 0 }: Sample) =>
      failuresBeforeUpload < failureCount;
    const inDoubt = samples.flat().filter(wasInterrupted);
    if (inDoubt.length > 0) await this.#checkAll(inDoubt, signal);
    else await this.#checkRoutinely(selectRoutineSamples(samples), signal);
  }

  /** PouchDB would compare these revisions, and upload even one that was purged. */
  async #checkAll(samples: Sample[], signal: AbortSignal): Promise<void> {
    const loss = await this.#findFirstLoss(this.#target, samples, { isSuspected: true }, signal);
    if (loss !== 'none') throw new RollbackError(this.#target, { isConfirmed: loss === 'lost' });
  }

  async #checkRoutinely(samples: Sample[], signal: AbortSignal): Promise<void> {
    if (samples.length === 0) return;
    const loss = await this.#findFirstLoss(this.#target, samples, { isSuspected: false }, signal);
    this.#handleLookup('samples', this.#target, loss);
  }

  /** Unlike a read of the document, this lookup is not cached, and asks all replicas. */
  async #checkRecent(
    database: Database,
    recentRevisions: Sample[],
    signal: AbortSignal,
  ): Promise<void> {
    if (recentRevisions.length === 0) return;
    const lookup = this.#findFirstLoss(database, recentRevisions, { isSuspected: true }, signal);
    const loss = await lookup.catch((error: unknown): Loss => {
      if (signal.aborted || mayBeOutage(error) || isThrottled(error)) throw error;
      // A gateway may deny the request to a user who only pulls.
      database.log.debug('Checking for a restore failed', error);
      return 'none';
    });
    this.#handleLookup('recent', database, loss);
  }

  async #findFirstLoss(
    database: Database,
    samples: Sample[],
    options: LossOptions,
    signal: AbortSignal,
  ): Promise<Loss> {
    // Samples are only taken from servers.
    if (!isRemote(database)) return 'none';
    const retryOptions = { kind: 'diff', signal, competesWithUploads: true } as const;
    for (let start = 0; start < samples.length; start += this.#samplesPerRequest) {
      const batch = samples.slice(start, start + this.#samplesPerRequest);
      const loss = await database.withRetries(
        () => findLoss(database, batch, options),
        retryOptions,
      );
      if (loss !== 'none') return loss;
    }
    return 'none';
  }

  /** @throws {RollbackError} if revisions are lost, and the check is still credible. */
  #handleLookup(check: Check, database: Database, loss: Loss): void {
    if (loss !== 'lost') {
      this.#failuresByCheck.delete(check);
    } else if (this.#countFailure(check)) {
      throw new RollbackError(database, { isConfirmed: true });
    }
  }

  /** Returns whether the check is still credible. */
  #countFailure(check: Check): boolean {
    const failures = (this.#failuresByCheck.get(check) ?? 0) + 1;
    this.#failuresByCheck.set(check, failures);
    const isCredible = failures <= MAX_CONSECUTIVE_ROLLBACKS;
    if (!isCredible)
      this.#target.log.warn('Ignoring a check for a restore, because reads seem to be cached');
    return isCredible;
  }
}

/** Returns the samples that are looked up although no request has failed. */
function selectRoutineSamples(samples: Sample[][]): Sample[] {
  const isUpload = ({ failuresBeforeUpload }: Sample) => failuresBeforeUpload !== undefined;
  const earlierUploads = samples.filter((list) => list.some(isUpload)).slice(0, -1);
  const present = samples.flat().filter((sample) => !isUpload(sample));
  // As in PouchDB, the checkpoint promptly follows the diff of a single change.
  const presentNewestFirst = present.length > 1 ? present.reverse() : [];
  return [
    ...earlierUploads.flat(),
    ...presentNewestFirst.filter((_, index) => index % SAMPLE_INTERVAL === 0),
  ];
}
