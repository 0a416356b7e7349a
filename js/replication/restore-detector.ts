// Detects that a database has lost writes, because it was restored from a backup or recreated.
//
// There are two checks. A checkpoint document that is older than the last known one reveals most
// restores. It does not reveal a backup that was taken after the last checkpoint, so a sample of
// the revisions since then is looked up on the target too. For such a backup of the source,
// see feed-guard.ts.
import { lacksAny, type Database } from '../database/database.js';
import { RestartRequiredError } from '../errors.js';
import { withRetries } from '../http/retry.js';
import type { Sample } from '../pipeline/write-tally.js';
import type { CheckpointDoc } from '../protocol/checkpoint.js';
import { canonicalUrl } from '../util/url.js';
import { MAX_RESPONSE_AGE_MS, type CheckpointLog } from './checkpoint-log.js';

/**
 * Of the revisions that needed no upload, one in this many is looked up: two per batch at PouchDB's
 * default batch size.
 */
const SAMPLE_INTERVAL = 50;

/** The size of PouchDB's own `_revs_diff` requests, which every usable server accepts. */
const SAMPLES_PER_REQUEST = 100;

/**
 * If a check fails more often in a row, its reads are probably stale because of a cache. It is then
 * ignored until it passes again. PouchDB never makes these checks.
 */
const MAX_CONSECUTIVE_ROLLBACKS = 2;

export class RollbackError extends RestartRequiredError {
  readonly database: Database;

  constructor(database: Database) {
    const url = canonicalUrl(database.pouch);
    super(`${url} has lost earlier writes. Was it restored, or deleted and created again?`);
    this.database = database;
  }
}

/** Lives as long as the replication, because it counts failed checks across attempts. */
export class RestoreDetector {
  readonly #target: Database;
  /** Consecutive failures of each check. The document check is counted for each database. */
  readonly #failuresByCheck = new Map<Database | 'samples', number>();

  constructor(target: Database) {
    this.#target = target;
  }

  /** @throws {RestartRequiredError} if the stored document is older than the last known one. */
  checkDocument(log: CheckpointLog, stored: CheckpointDoc | undefined): void {
    if (!log.isBehind(stored) || !this.#countFailure(log.database)) return;
    if (log.wasOverwritten(stored))
      throw new RestartRequiredError('Another replication overwrote the checkpoint');
    throw new RollbackError(log.database);
  }

  /**
   * After a successful write, re-enables the document check if reads turn out not to be cached.
   */
  async resetIfReadsAreFresh(log: CheckpointLog): Promise<void> {
    if (!this.#failuresByCheck.has(log.database)) return;
    if (await log.readsOwnWrite()) this.#failuresByCheck.delete(log.database);
  }

  /**
   * Whether the samples are not worth a request, because they are a single change that the
   * checkpoint follows promptly.
   *
   * @param isImmediate - The checkpoint was not delayed.
   */
  canSkipSamples(samples: Sample[], isImmediate: boolean): boolean {
    const [sample] = samples;
    if (!sample || samples.length > 1) return false;
    if (sample.uploadedAt === undefined) return !this.#hasTargetFailed;
    return isImmediate && performance.now() - sample.uploadedAt < MAX_RESPONSE_AGE_MS;
  }

  /**
   * @param signal - Ends retries.
   * @throws {RollbackError} if the target has lost one of the samples.
   */
  async checkSamples(samples: Sample[], signal: AbortSignal): Promise<void> {
    if (samples.length === 0) return;
    if (!(await this.#lacksAnySample(this.#selectSamples(samples), signal))) {
      this.#failuresByCheck.delete('samples');
    } else if (this.#countFailure('samples')) {
      throw new RollbackError(this.#target);
    }
  }

  /** A restore usually comes with an outage, which retries may have hidden. */
  get #hasTargetFailed(): boolean {
    return this.#target.isHttp && this.#target.outages.failureCount > 0;
  }

  #selectSamples(samples: Sample[]): Sample[] {
    const uploaded = samples.filter(({ uploadedAt }) => uploadedAt !== undefined);
    const presentNewestFirst = samples
      .filter(({ uploadedAt }) => uploadedAt === undefined)
      .reverse();
    const interval = this.#hasTargetFailed ? 1 : SAMPLE_INTERVAL;
    return [...uploaded, ...presentNewestFirst.filter((_, index) => index % interval === 0)];
  }

  async #lacksAnySample(samples: Sample[], signal: AbortSignal): Promise<boolean> {
    const outages = this.#target.isHttp ? this.#target.outages : undefined;
    const retryOptions = { signal, log: this.#target.log, outages, competesWithUploads: true };
    for (let start = 0; start < samples.length; start += SAMPLES_PER_REQUEST) {
      const batch = samples.slice(start, start + SAMPLES_PER_REQUEST);
      if (await withRetries(() => lacksAny(this.#target, batch), retryOptions)) return true;
    }
    return false;
  }

  /** Returns whether the check is still credible. */
  #countFailure(check: Database | 'samples'): boolean {
    const failures = (this.#failuresByCheck.get(check) ?? 0) + 1;
    this.#failuresByCheck.set(check, failures);
    const isCredible = failures <= MAX_CONSECUTIVE_ROLLBACKS;
    if (!isCredible)
      this.#target.log.warn('Ignoring a check for a restore, because reads seem to be cached');
    return isCredible;
  }
}
