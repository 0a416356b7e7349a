// Holds the revisions that could not be read or written while others could, or that the feed has
// listed too late. They are retried at the end of the feed, and by later attempts. The checkpoint
// does not advance while there are any.
import { RestartRequiredError } from '../errors.js';
import { backoffDelay } from '../http/retry-policy.js';
import { leavesOf, revisionKey, toDocLeaves } from '../protocol/revisions.js';
import type { Change, RevisionRef, Seq } from '../protocol/types.js';

/**
 * How long the source must report a revision as missing before it is skipped. A replica that is
 * starting reports everything as missing.
 */
const MISSING_GRACE_MS = 4_000;

/** The first delay before a failed revision is retried. Quick retries have already failed. */
const INITIAL_BACKOFF_MS = 4_000;

/** Times are values of `performance.now()`. */
interface RetryEntry {
  revision: RevisionRef;
  /** The sequence of the change that listed the revision. */
  seq: Seq;
  cause:
    | { type: 'failed'; error: unknown; failures: number }
    | { type: 'missing'; since: number }
    | { type: 'late' };
  dueAt: number;
  wasTriedInAttempt: boolean;
}

export interface DueRetries {
  /** The changes to process now. */
  changes: Change[];
  /** The time until the next entry is due. It is 0 if `changes` is not empty. */
  waitMs: number;
}

/** Lives as long as the replication, across its attempts. */
export class RetryQueue {
  readonly #retriesInBackground: boolean;
  readonly #entries = new Map<string, RetryEntry>();
  /** The keys of the entries that the current batch is retrying. */
  #keysInBatch = new Set<string>();
  /** When each revision was first reported as missing, if the feed has been read again since. */
  readonly #missingInEarlierPass = new Map<string, number>();
  #needsNewPass = false;
  #resumePoint: { seq: Seq; fingerprint: string } | undefined;

  /**
   * @param retriesInBackground - If false, each attempt tries a failing revision once, and then
   *   fails.
   */
  constructor(retriesInBackground: boolean) {
    this.#retriesInBackground = retriesInBackground;
  }

  get isEmpty(): boolean {
    return this.#entries.size === 0;
  }

  /** The error of the first entry that has failed, or `undefined` if none has. */
  get firstError(): unknown {
    for (const { cause } of this.#entries.values()) {
      if (cause.type === 'failed') return cause.error;
    }
    return undefined;
  }

  addFailed(revision: RevisionRef, seq: Seq, error: unknown): void {
    const previous = this.#entries.get(revisionKey(revision))?.cause;
    const failures = previous?.type === 'failed' ? previous.failures + 1 : 1;
    const delayMs = this.#retriesInBackground
      ? backoffDelay(failures, { initialMs: INITIAL_BACKOFF_MS })
      : 0;
    this.#add({
      revision,
      seq,
      cause: { type: 'failed', error, failures },
      dueAt: performance.now() + delayMs,
    });
  }

  /**
   * Returns `skipped`, and does not queue the revision, once it has been missing for the grace
   * period, and the feed has listed it again. If the source was restored, it does not, and other
   * changes have taken its sequence.
   */
  addMissing(revision: RevisionRef, seq: Seq): 'queued' | 'skipped' {
    const key = revisionKey(revision);
    const now = performance.now();
    const previous = this.#entries.get(key)?.cause;
    const isRepeated = previous?.type === 'missing';
    const since = isRepeated ? previous.since : (this.#missingInEarlierPass.get(key) ?? now);
    if (now - since >= MISSING_GRACE_MS) {
      if (this.#missingInEarlierPass.has(key)) return 'skipped';
      this.#needsNewPass = true;
    }
    const dueAt = isRepeated ? since + MISSING_GRACE_MS : now;
    this.#add({ revision, seq, cause: { type: 'missing', since }, dueAt });
    return 'queued';
  }

  /** Adds a revision whose change has arrived after the rest of its page. */
  addLate(revision: RevisionRef, seq: Seq): void {
    this.#add({ revision, seq, cause: { type: 'late' }, dueAt: performance.now() });
  }

  /**
   * Returns the entries that are due. The queue must not be empty.
   *
   * @throws The error of an entry, if the current attempt has no tries left.
   * @throws {RestartRequiredError} if the feed has to be read again.
   */
  due(): DueRetries {
    if (this.#needsNewPass) throw new RestartRequiredError('A revision is missing on the source');
    const eligible = Array.from(this.#entries.values()).filter((entry) => this.#mayRetry(entry));
    if (eligible.length === 0) throw this.firstError;
    const now = performance.now();
    const dueEntries = eligible.filter(({ dueAt }) => dueAt <= now);
    const nextDueAt = eligible.reduce((earliest, { dueAt }) => Math.min(earliest, dueAt), Infinity);
    return {
      changes: dueEntries.map(({ revision, seq }) => ({ ...toDocLeaves(revision), seq })),
      waitMs: Math.max(0, Math.ceil(nextDueAt - now)),
    };
  }

  /** Ends the backoff of every entry. */
  retryNow(): void {
    for (const entry of this.#entries.values()) entry.dueAt = 0;
  }

  startBatch(changes: Change[]): void {
    this.#keysInBatch = new Set(this.isEmpty ? [] : changes.flatMap(leavesOf).map(revisionKey));
  }

  /** Removes the revisions that the batch has tried, unless it has added them again. */
  finishBatch(): void {
    for (const key of this.#keysInBatch) this.#remove(key);
    this.#keysInBatch.clear();
  }

  /** Removes the queued revisions of these changes' documents that a descendant has replaced. */
  async removeSuperseded(
    changes: Change[],
    isSuperseded: (revision: RevisionRef) => Promise<boolean>,
  ): Promise<void> {
    const ids = new Set(changes.map(({ id }) => id));
    for (const [key, { revision }] of this.#entries) {
      if (ids.has(revision.id) && (await isSuperseded(revision))) this.#remove(key);
    }
  }

  /**
   * Records that every change up to `seq` is written or queued, so that the next attempt need not
   * read it again.
   *
   * @param fingerprint - Identifies the checkpoint documents that were written afterwards.
   */
  setResumePoint(seq: Seq, fingerprint: string | undefined): void {
    this.#resumePoint = fingerprint && !this.isEmpty ? { seq, fingerprint } : undefined;
  }

  /**
   * Starts an attempt. If the checkpoint documents have changed, a database may have been restored,
   * so the queue is cleared.
   *
   * @returns The sequence to resume at, or `undefined` to read the feed from the checkpoint.
   */
  resume(fingerprint: string | undefined): Seq | undefined {
    const isUnchanged = Boolean(fingerprint) && this.#resumePoint?.fingerprint === fingerprint;
    if (!isUnchanged || this.#needsNewPass) this.clear();
    for (const entry of this.#entries.values()) entry.wasTriedInAttempt = false;
    return this.#resumePoint?.seq;
  }

  /** Call this before the feed is read again from the checkpoint. */
  clear(): void {
    for (const [key, { cause }] of this.#entries) {
      if (cause.type === 'missing') this.#missingInEarlierPass.set(key, cause.since);
    }
    this.#needsNewPass = false;
    this.#entries.clear();
    this.#keysInBatch.clear();
    this.#resumePoint = undefined;
  }

  #mayRetry({ cause, wasTriedInAttempt }: RetryEntry): boolean {
    return this.#retriesInBackground || cause.type !== 'failed' || !wasTriedInAttempt;
  }

  #add(entry: Omit<RetryEntry, 'wasTriedInAttempt'>): void {
    const key = revisionKey(entry.revision);
    this.#keysInBatch.delete(key);
    this.#entries.set(key, { ...entry, wasTriedInAttempt: true });
  }

  #remove(key: string): void {
    this.#entries.delete(key);
    if (this.isEmpty) this.#resumePoint = undefined;
  }
}
