// Holds the revisions that could not be read or written while others could, or that the feed has
// listed too late. A live replication retries them when they are due, and a one-shot one at the end
// of the feed or in a later attempt. The checkpoint does not advance while there are any.
//
// It also has the revisions that are held, because they must not pass another leaf of their document
// or a deferred file. All queued leaves of a document are retried together.
import { RestartRequiredError } from '../core/errors.js';
import type { LackingFiles } from '../core/progress.js';
import { groupById, toChanges, type WaitingLeaf } from '../protocol/leaves.js';
import { leavesOfAll, revisionKey, revisionOf } from '../protocol/revisions.js';
import { seqNumber } from '../protocol/sequences.js';
import type { Change, Doc, RevisionRef, Seq } from '../protocol/types.js';
import { DeferredQueue } from './deferred-queue.js';
import { DeletionOrder } from './deletion-order.js';
import { MAX_FAILED_DOCS } from './failure-run.js';
import { afterBackoff, RetryRounds } from './retry-rounds.js';

/**
 * A revision counts as failed once the source has reported it as missing this often. That is after
 * one backoff and one new pass over the feed, which a replica that is starting or a purge need.
 */
const FAILING_MISS_COUNT = 3;

/** Times are values of `performance.now()`. */
interface RetryEntry extends WaitingLeaf {
  /** The sequence of the change that listed the revision. */
  seq: Seq;
  /** `undefined` while the next try is expected to succeed. */
  failure: { error: unknown } | undefined;
  /** The next try is to read the feed again from the checkpoint. */
  needsNewPass?: boolean;
  /** It only waits for other revisions. */
  isHeld?: boolean;
  /** `inRounds` leaves the time to {@link RetryRounds}. */
  dueAt: number | 'inRounds';
  wasTriedInAttempt: boolean;
}

export interface DueRetries {
  /** The changes that may be retried now. */
  changes: Change[];
  /** The time until the next entry is due, if any will be. It is 0 if `changes` is not empty. */
  waitMs: number | undefined;
}

/** Lives as long as the replication, across its attempts. */
export class RetryQueue {
  /** Its revisions block the checkpoint too, and share the resume point. */
  readonly deferred = new DeferredQueue();
  /** Has the deferred files of a push until they are uploaded, even while they await a retry. */
  readonly deletionOrder = new DeletionOrder();
  readonly #retriesInBackground: boolean;
  readonly #entries = new Map<string, RetryEntry>();
  /** The keys of the entries that the current batch is retrying. */
  #keysInBatch = new Set<string>();
  /** The changes of the current batch, or of the one that a failed attempt has left unfinished. */
  #changesInBatch: Change[] = [];
  /** How often the source has reported each revision as missing. It outlasts a new pass. */
  readonly #missCounts = new Map<string, number>();
  #resumePoint: { seq: Seq; fingerprint: string } | undefined;
  #hasDenialOutOfOrder = false;
  readonly #rounds = new RetryRounds();
  #unreportedError: unknown;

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

  get blocksCheckpoint(): boolean {
    return !this.isEmpty || !this.deferred.isEmpty;
  }

  /** The error of the first entry that has failed, or `undefined` if none has. */
  get firstError(): unknown {
    for (const { failure } of this.#entries.values()) {
      if (failure) return failure.error;
    }
    return undefined;
  }

  /** Whether {@link due} has anything to do now. */
  get hasDueEntries(): boolean {
    return this.#dueEntries().length > 0;
  }

  /** Returns the error of a revision that has failed since the last call, if any has. */
  takeUnreportedError(): unknown {
    const error = this.#unreportedError;
    this.#unreportedError = undefined;
    return error;
  }

  /**
   * Returns the revisions that the next attempt should pass, with their errors, by key. So many
   * would end it again before it reaches any later document.
   */
  listFailuresToPass(): Map<string, unknown> {
    const failing = Array.from(this.#entries).filter(([, { dueAt }]) => dueAt === 'inRounds');
    if (failing.length < MAX_FAILED_DOCS) return new Map();
    return new Map(failing.map(([key, { failure }]) => [key, failure?.error]));
  }

  /**
   * A document that has passed a failing one may have been denied only because the target lacked
   * that. So once all have arrived, the feed should be read again from the checkpoint.
   */
  get shouldRepeatDenied(): boolean {
    return this.#hasDenialOutOfOrder && !this.blocksCheckpoint;
  }

  /** Call this if the target has denied a document of the current batch. */
  recordDenial(): void {
    for (const [key, { failure }] of this.#entries) {
      if (failure && !this.#keysInBatch.has(key)) this.#hasDenialOutOfOrder = true;
    }
  }

  has(revision: RevisionRef): boolean {
    return this.#entries.has(revisionKey(revision));
  }

  /** Returns the queued leaves by document ID, except for those that are deferred too. */
  waitingLeaves({ includesBatch }: { includesBatch: boolean }): Map<string, WaitingLeaf[]> {
    const leaves = Array.from(this.#entries)
      .filter(([key]) => includesBatch || !this.#keysInBatch.has(key))
      .map(([, entry]) => entry)
      .filter(({ revision }) => !this.deferred.has(revision));
    return groupById(leaves, ({ revision }) => revision.id);
  }

  /** Returns those of the documents that are deferred or await a retry. */
  selectWaiting(ids: string[]): Set<string> {
    if (!this.blocksCheckpoint) return new Set();
    const retriedIds = new Set(Array.from(this.#entries.values(), ({ revision }) => revision.id));
    return new Set(ids.filter((id) => retriedIds.has(id) || this.deferred.hasDocument(id)));
  }

  /** Returns the documents that only wait for others, such as deletions behind a file. */
  heldIds(): Set<string> {
    const retriedIds = this.#retriedIds();
    const isHeld = ({ revision: { id } }: RetryEntry) =>
      !retriedIds.has(id) && !this.deferred.hasDocument(id);
    return idsOf(Array.from(this.#entries.values()).filter(isHeld));
  }

  addFailed(revision: RevisionRef, seq: Seq, error: unknown): void {
    if (this.firstError === undefined) this.#rounds.restart();
    else this.#rounds.recordFailure(revision.id);
    const dueAt = this.#retriesInBackground ? 'inRounds' : 0;
    this.#add({ revision, seq, failure: { error }, dueAt });
  }

  /**
   * Adds a revision that the source reports as missing. A replica may lack it for any length of
   * time, so it is never skipped. But it may also have been purged, or lost in a restore, which only
   * the feed shows. That is read again from the checkpoint after 2, 4, 8, ... reports.
   */
  addMissing(revision: RevisionRef, seq: Seq, error: unknown): void {
    const key = revisionKey(revision);
    const count = (this.#missCounts.get(key) ?? 0) + 1;
    this.#missCounts.set(key, count);
    const failure = count >= FAILING_MISS_COUNT ? { error } : undefined;
    const needsNewPass = count > 1 && Number.isInteger(Math.log2(count));
    // The backoff between attempts applies to a failure that ends the attempt.
    const dueAt = failure && !this.#retriesInBackground ? 0 : afterBackoff(count - 1);
    this.#add({ revision, seq, failure, needsNewPass, dueAt });
  }

  /** Adds a revision that has not failed, but has to follow the rest of its page. */
  addLate(revision: RevisionRef, seq: Seq): void {
    this.#add({ revision, seq, failure: undefined, dueAt: 0 });
  }

  /** Adds a revision that has not failed, but must not pass another leaf or a deferred file. */
  hold(doc: Doc, seq: Seq): void {
    this.#addHeld({ revision: revisionOf(doc), isDeleted: doc._deleted }, seq);
  }

  /** A revision that is being retried keeps its failures until its deferred transfer has ended. */
  defer(lacking: LackingFiles & WaitingLeaf, seq: Seq): void {
    this.#keysInBatch.delete(revisionKey(lacking.revision));
    this.deferred.add(lacking, seq);
  }

  /**
   * Returns the entries that are due. The queue must not be empty.
   *
   * @throws The error of an entry, if the current attempt has no tries left and no deferred revision.
   * @throws {RestartRequiredError} if the feed has to be read again.
   */
  due(): DueRetries {
    const eligible = this.#eligibleEntries();
    if (eligible.length === 0 && !this.deferred.isEmpty) return { changes: [], waitMs: undefined };
    if (eligible.length === 0) throw this.firstError;
    const now = performance.now();
    const dueIds = idsOf(this.#dueEntries(now));
    const dueEntries = Array.from(this.#entries.values()).filter(({ revision }) =>
      dueIds.has(revision.id),
    );
    if (dueEntries.some(({ needsNewPass }) => needsNewPass))
      throw new RestartRequiredError('A revision is missing on the source');
    const nextDueAt = eligible.reduce(
      (earliest, entry) => Math.min(earliest, this.#dueAtOf(entry)),
      Infinity,
    );
    return {
      changes: toChanges(dueEntries),
      waitMs: Math.max(0, Math.ceil(nextDueAt - now)),
    };
  }

  /**
   * Returns the changes for a batch of retries. Of the failing documents, that may be only one.
   *
   * @throws like {@link due}.
   */
  takeDue(): Change[] {
    const { changes } = this.due();
    const failingIds = idsOf(this.#dueEntries().filter(({ dueAt }) => dueAt === 'inRounds'));
    if (failingIds.size === 0) return changes;
    const selectedIds = new Set(this.#rounds.take(Array.from(failingIds)));
    return changes.filter(({ id }) => selectedIds.has(id) || !failingIds.has(id));
  }

  /** Ends the backoff of every entry. */
  retryNow(): void {
    this.#rounds.retryNow();
    for (const entry of this.#entries.values()) {
      if (entry.dueAt !== 'inRounds') entry.dueAt = 0;
    }
  }

  startBatch(changes: Change[]): void {
    this.#changesInBatch = changes;
    this.#keysInBatch = new Set(this.isEmpty ? [] : leavesOfAll(changes).map(revisionKey));
  }

  /** Removes the revisions that the batch has tried, unless it has added them again. */
  finishBatch(): void {
    for (const key of this.#keysInBatch) {
      const entry = this.#entries.get(key);
      if (entry?.failure) this.#rounds.recordSuccess(entry.revision.id);
      this.#remove(key);
    }
    this.#endBatch();
  }

  /** Removes the revisions of earlier rows of these documents. Only for a local source's feed. */
  removeRelisted(changes: Change[]): void {
    if (!this.blocksCheckpoint) return;
    this.deferred.removeRelisted(changes);
    const seqById = new Map(changes.map(({ id, seq }) => [id, seq]));
    for (const [key, { revision, seq }] of this.#entries) {
      if (seqNumber(seq) < seqNumber(seqById.get(revision.id))) this.#remove(key);
    }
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
    this.#resumePoint = fingerprint && this.blocksCheckpoint ? { seq, fingerprint } : undefined;
  }

  /**
   * Starts an attempt. If the checkpoint documents have changed, a database may have been restored,
   * so the queue is cleared.
   *
   * @returns The sequence to resume at, or `undefined` to read the feed from the checkpoint.
   */
  resume(fingerprint: string | undefined): Seq | undefined {
    const isUnchanged = Boolean(fingerprint) && this.#resumePoint?.fingerprint === fingerprint;
    const needsNewPass = Array.from(this.#entries.values()).some((entry) => entry.needsNewPass);
    if (!isUnchanged || needsNewPass || !this.blocksCheckpoint) this.clear();
    this.#holdUnfinishedLeaves();
    this.#endBatch();
    for (const entry of this.#entries.values()) entry.wasTriedInAttempt = false;
    this.#unreportedError = undefined;
    return this.#resumePoint?.seq;
  }

  /** Call this before the feed is read again from the checkpoint. */
  clear(): void {
    for (const key of this.#missCounts.keys()) {
      if (!this.#entries.has(key)) this.#missCounts.delete(key);
    }
    this.#entries.clear();
    this.deferred.clear();
    this.#hasDenialOutOfOrder = false;
    this.#endBatch();
    this.#resumePoint = undefined;
  }

  #endBatch(): void {
    this.#keysInBatch.clear();
    this.#changesInBatch = [];
    const retriedIds = this.#retriedIds();
    this.deletionOrder.retainFiles((id) => retriedIds.has(id) || this.deferred.hasDocument(id));
  }

  /** A retry may come before the feed has repeated the unfinished batch, which has the winner. */
  #holdUnfinishedLeaves(): void {
    const queuedIds = idsOf(Array.from(this.#entries.values()));
    for (const change of this.#changesInBatch.filter(({ id }) => queuedIds.has(id))) {
      const others = change.leaves.filter((leaf) => !this.has(leaf));
      for (const revision of others) this.#addHeld({ revision }, change.seq);
    }
  }

  /** Returns the documents that have an entry which is not just held. */
  #retriedIds(): Set<string> {
    return idsOf(Array.from(this.#entries.values()).filter(({ isHeld }) => !isHeld));
  }

  /** Returns the entries that may start a retry of their document, once they are due. */
  #eligibleEntries(): RetryEntry[] {
    const retriedIds = this.#retriedIds();
    return Array.from(this.#entries.values()).filter((entry) => {
      const { revision, seq, failure, isHeld, isDeleted, wasTriedInAttempt } = entry;
      if (this.deferred.hasDocument(revision.id)) return false;
      if (isDeleted && this.deletionOrder.hasFileBefore(seq)) return false;
      if (isHeld) return !retriedIds.has(revision.id);
      return this.#retriesInBackground || !failure || !wasTriedInAttempt;
    });
  }

  #dueEntries(now = performance.now()): RetryEntry[] {
    return this.#eligibleEntries().filter((entry) => this.#dueAtOf(entry) <= now);
  }

  #dueAtOf({ dueAt }: RetryEntry): number {
    return dueAt === 'inRounds' ? this.#rounds.dueAt : dueAt;
  }

  #addHeld(leaf: WaitingLeaf, seq: Seq): void {
    this.#add({ ...leaf, seq, failure: undefined, isHeld: true, dueAt: 0 });
  }

  #add(entry: Omit<RetryEntry, 'wasTriedInAttempt'>): void {
    const key = revisionKey(entry.revision);
    this.#keysInBatch.delete(key);
    this.#entries.set(key, { ...entry, wasTriedInAttempt: true });
    this.#unreportedError ??= entry.failure?.error;
  }

  #remove(key: string): void {
    this.#entries.delete(key);
    this.#missCounts.delete(key);
  }
}

function idsOf(entries: RetryEntry[]): Set<string> {
  return new Set(entries.map(({ revision }) => revision.id));
}
