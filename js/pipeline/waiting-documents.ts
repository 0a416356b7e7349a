// The list of documents that later ones have passed, each with the reason why it waits. A document
// waits with all its leaves. The list only exists in memory, so it blocks the checkpoint.
//
// - `failed`: it could not be read or written. It is retried in rounds, or in the next attempt.
// - `missing`: the feed lists it, but the source reports it as absent. After two tries, it is failing.
// - `deferred`: it has large files, and `filesLast` is set. deferred-transfer.ts takes it from here.
// - `held`: it has to follow other documents, and is sent as soon as those have arrived.
//
// Whatever its reason, a deletion in a push also waits for the documents of its own and of earlier
// batches. An app may rename a file by saving a copy and deleting the original, and the server must
// always have one of the two.
import { RestartRequiredError } from '../core/restarts.js';
import { MAX_LISTING_DELAY_MS } from '../databases/common/changes-reader.js';
import { type Backoff, MIN_WORK_DELAY_MS } from '../http/backoff.js';
import { isDeletion, withLeaves } from '../protocol/revisions.js';
import type { Change, Doc, LackingFiles, RevisionRef, Seq } from '../protocol/types.js';
import { RetryRounds } from './retry-rounds.js';

/**
 * A document counts as failing once the source has reported it as missing this often. That is after
 * one delay and one new pass over the feed, which a replica that is starting or a purge need.
 */
const FAILING_MISS_COUNT = 3;

/** The feed is read again after this many such reports. The last one takes over a week. */
const NEW_PASS_COUNTS = [2, 8, 32, 128, 512, 2_048, 8_192, 32_768, 131_072, 524_288];

/** The batch number of a deletion that the feed has not listed yet. */
const UNLISTED = Infinity;

export interface DeferredDocument {
  change: Change;
  files: LackingFiles['files'];
}

interface Wait {
  reason: 'failed' | 'missing' | 'deferred' | 'held';
  /** `undefined` while the next try is expected to succeed. It stays while a retry is deferred. */
  error?: unknown;
  /** The earliest time of the next try, as a value of `performance.now()`. */
  dueAt?: number;
  files?: LackingFiles['files'];
}

interface Entry {
  /** The latest row of the document. */
  change: Change;
  /** The leaves of earlier rows. A lagging replica may list an old state after a newer one. */
  earlierLeaves: RevisionRef[];
  wait: Wait;
  wasTriedInAttempt: boolean;
  /** The number of the first batch whose row may not have arrived. An edit does not change that. */
  firstBatch: number;
  /** The number of the batch that has listed `change`, or {@link UNLISTED}. */
  lastBatch: number;
}

export interface DueRetries {
  /** The changes that may be retried now. */
  changes: Change[];
  /** The time until the next one is due, if any will be. It is 0 if `changes` is not empty. */
  waitMs: number | undefined;
}

export interface WaitingOptions {
  /** If false, each attempt tries a failing document once, and then fails. */
  retriesInBackground: boolean;
  backoff: Backoff;
  isSourceRemote: boolean;
  isTargetRemote: boolean;
}

/** Lives as long as the replication, across its attempts. */
export class WaitingDocuments {
  readonly #options: WaitingOptions;
  readonly #rounds: RetryRounds;
  /** By ID, the oldest first. */
  readonly #entries = new Map<string, Entry>();
  /** The entries that the current batch settles, unless it adds them again. */
  readonly #idsInBatch = new Set<string>();
  /** The entries of which the current batch transfers an earlier row, unless it adds them again. */
  readonly #outdatedIdsInBatch = new Set<string>();
  /** The deferred documents that are on their way, each with the latest batch before it left. */
  readonly #idsInTransfer = new Map<string, number>();
  /** How often the source has reported a document with these leaves as missing. */
  readonly #misses = new Map<string, { revs: string; count: number }>();
  /** Counts the batches of the feed. */
  #batchNumber = 0;
  #isBatchFinished = true;
  /** If no batch has started by then, the feed has nothing more to list. */
  #listingDueAt = 0;
  #resumePoint: { seq: Seq; fingerprint: string } | undefined;
  #hasDenialOutOfOrder = false;
  #unreportedError: unknown;

  constructor(options: WaitingOptions) {
    this.#options = options;
    this.#rounds = new RetryRounds(options.backoff);
  }

  // What is waiting

  get isEmpty(): boolean {
    return this.#entries.size === 0;
  }

  /** Whether anything waits that the current batch does not settle. */
  get outlastsBatch(): boolean {
    return this.#entries.size > this.#idsInBatch.size;
  }

  get hasDeferred(): boolean {
    return this.#find((entry) => this.#isDeferred(entry)) !== undefined;
  }

  /** Whether a document is held that is no deletion. */
  get hasHeld(): boolean {
    const isHeld = (entry: Entry) => entry.wait.reason === 'held' && !this.#isDeletion(entry);
    return this.#find(isHeld) !== undefined;
  }

  /** The error of the first document that is failing, or `undefined` if none is. */
  get firstError(): unknown {
    return this.#find(({ wait }) => wait.error !== undefined)?.wait.error;
  }

  has(id: string): boolean {
    return this.#entries.has(id);
  }

  isFailing(id: string): boolean {
    return this.#entries.get(id)?.wait.error !== undefined;
  }

  /** Returns the deletions that only wait for other documents. */
  heldDeletionIds(): Set<string> {
    const held = this.#list().filter((entry) => entry.wait.reason === 'held');
    return new Set(held.filter((entry) => this.#isDeletion(entry)).map(({ change }) => change.id));
  }

  /** Returns the number of deferred documents that are not among `docs`. */
  countDeferredBesides(docs: Doc[]): number {
    const deferred = this.#list().filter((entry) => this.#isDeferred(entry));
    if (deferred.length === 0) return 0;
    const ids = new Set(docs.map(({ _id }) => _id));
    return deferred.filter(({ change }) => !ids.has(change.id)).length;
  }

  /**
   * Returns the error of a document whose new row has to wait for the next round too. Otherwise,
   * each autosave would send a refused photo again. A deletion has no body that could be refused.
   */
  lastingErrorOf({ id, row }: Change): unknown {
    const entry = this.#entries.get(id);
    return entry && this.#keepsFailing(entry) && !row.deleted ? entry.wait.error : undefined;
  }

  /** Returns the error of a document that has failed since the last call, if any has. */
  takeUnreportedError(): unknown {
    const error = this.#unreportedError;
    this.#unreportedError = undefined;
    return error;
  }

  /**
   * A document that has passed a failing one may have been denied only because the target lacked
   * that. So once all have arrived, the feed should be read again from the checkpoint.
   */
  get shouldRepeatDenied(): boolean {
    return this.#hasDenialOutOfOrder && this.isEmpty;
  }

  // Batches

  /** Call this for a page of the feed. Its rows take the place of earlier ones. */
  startBatch(changes: Change[]): void {
    this.#batchNumber += 1;
    this.#isBatchFinished = false;
    for (const change of changes) this.#relist(change);
    this.startRetry(changes);
  }

  /** Call this for a batch of documents that this list has released. */
  startRetry(changes: Change[]): void {
    for (const change of changes) {
      const entry = this.#entries.get(change.id);
      if (entry?.change === change) this.#idsInBatch.add(change.id);
      else if (entry) this.#outdatedIdsInBatch.add(change.id);
    }
  }

  /** Notes the ancestors of a leaf that was read. They need no transfer of their own. */
  recordHistory(id: string, history: string[]): void {
    const entry = this.#entries.get(id);
    if (entry)
      entry.earlierLeaves = entry.earlierLeaves.filter(({ rev }) => !history.includes(rev));
  }

  /** Call this if the target has denied a document of the current batch. */
  recordDenial(): void {
    const others = this.#list().filter(({ change }) => !this.#idsInBatch.has(change.id));
    if (others.some(({ wait }) => wait.error !== undefined)) this.#hasDenialOutOfOrder = true;
  }

  /** Removes the documents that the batch has settled. */
  finishBatch(): void {
    for (const entry of this.#list()) {
      const { change, wait } = entry;
      if (this.#idsInBatch.has(change.id)) this.#settle(entry);
      else if (this.#outdatedIdsInBatch.has(change.id) && wait.reason === 'failed')
        this.#endFailure(entry);
    }
    this.#idsInBatch.clear();
    this.#outdatedIdsInBatch.clear();
    this.#isBatchFinished = true;
    this.#listingDueAt = performance.now() + MAX_LISTING_DELAY_MS;
  }

  /** Removes the leaves of these documents that a descendant has replaced. */
  async removeSuperseded(
    changes: Change[],
    isSuperseded: (revision: RevisionRef) => Promise<boolean>,
  ): Promise<void> {
    for (const { id } of changes) {
      const entry = this.#entries.get(id);
      if (!entry || this.#isDeferred(entry)) continue;
      const { change } = entry;
      const areSuperseded = await Promise.all(change.leaves.map(isSuperseded));
      const leaves = change.leaves.filter((_, index) => !areSuperseded[index]);
      if (entry.change !== change || leaves.length === change.leaves.length) continue;
      if (leaves.length > 0) entry.change = withLeaves(change, leaves);
      else this.#settle(entry);
    }
  }

  // Adding documents of the current batch

  addFailed(change: Change, error: unknown): void {
    this.#add(change, { reason: 'failed', error });
  }

  /**
   * Adds a document that the source reports as missing. A replica may lack it for any length of
   * time, so it is never skipped. But it may also have been purged, or lost in a restore, which only
   * a new pass over the feed shows.
   */
  addMissing(change: Change, error: unknown): void {
    const revs = change.leaves.map(({ rev }) => rev).join();
    const earlier = this.#misses.get(change.id);
    const count = earlier?.revs === revs ? earlier.count + 1 : 1;
    this.#misses.set(change.id, { revs, count });
    if (count >= FAILING_MISS_COUNT) return this.#add(change, { reason: 'missing', error });
    const delayMs = count === 1 ? 0 : MIN_WORK_DELAY_MS;
    this.#add(change, { reason: 'missing', dueAt: performance.now() + delayMs });
  }

  defer(change: Change, files: LackingFiles['files']): void {
    const error = this.#entries.get(change.id)?.wait.error;
    this.#setWait(change, { reason: 'deferred', error, files });
  }

  hold(change: Change): void {
    this.#add(change, { reason: 'held' });
  }

  /**
   * Holds a deletion that was read in place of an earlier revision until the feed lists it, because
   * the changes before it are still unknown. If the feed ends first, it has to be read again.
   */
  holdUnlisted(deletion: Change): void {
    const entry = this.#setWait(deletion, { reason: 'held' });
    entry.change = deletion;
    entry.lastBatch = UNLISTED;
  }

  /** Leaves a document waiting as it is. */
  keep(id: string): void {
    this.#idsInBatch.delete(id);
    this.#outdatedIdsInBatch.delete(id);
  }

  /** Adds a row that the feed has passed on after its page. */
  addLate(change: Change): void {
    this.#relist(change);
    this.hold(change);
  }

  // Retries

  /** Whether {@link due} has anything to do now. */
  get hasDueRetries(): boolean {
    const now = performance.now();
    return this.#listRetries().some((entry) => this.#dueAtOf(entry) <= now);
  }

  /**
   * Returns the documents that are due. The list must not be empty.
   *
   * @throws The error of a document, if the current attempt has no tries left and none is deferred.
   * @throws {RestartRequiredError} if the feed has to be read again.
   */
  due(): DueRetries {
    const retries = this.#listRetries();
    if (retries.length === 0 && this.hasDeferred) return { changes: [], waitMs: undefined };
    if (retries.length === 0) throw this.firstError;
    const now = performance.now();
    const dueEntries = retries.filter((entry) => this.#dueAtOf(entry) <= now);
    if (dueEntries.some((entry) => this.#needsNewPass(entry)))
      throw new RestartRequiredError('feedOutdated');
    const nextDueAt = minOf(retries, (entry) => this.#dueAtOf(entry));
    return {
      changes: dueEntries.map(({ change }) => change),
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
    const isInRounds = (id: string) => this.#isInRounds(id);
    const failingIds = changes.map(({ id }) => id).filter(isInRounds);
    if (failingIds.length === 0) return changes;
    const selectedIds = new Set(this.#rounds.take(failingIds));
    return changes.filter(({ id }) => selectedIds.has(id) || !isInRounds(id));
  }

  /** Ends the backoff of the failing documents. */
  retryNow(): void {
    this.#rounds.retryNow();
  }

  // Deferred documents

  /** Returns the oldest deferred documents. */
  listDeferred(maxCount: number): DeferredDocument[] {
    const entries = this.#list().filter(({ wait }) => wait.reason === 'deferred');
    return entries
      .slice(0, maxCount)
      .map(({ change, wait }) => ({ change, files: wait.files ?? [] }));
  }

  /** Returns the latest state of a waiting document. */
  currentOf(id: string): DeferredDocument | undefined {
    const entry = this.#entries.get(id);
    return entry && { change: entry.change, files: entry.wait.files ?? [] };
  }

  startTransfer(changes: Change[]): void {
    for (const { id } of changes) this.#idsInTransfer.set(id, this.#batchNumber);
  }

  isInTransfer(id: string): boolean {
    return this.#idsInTransfer.has(id);
  }

  /**
   * Call this before {@link finishBatch}. The edits that were made meanwhile must not starve other
   * documents, so they only hold later deletions, and move to the end if they are deferred.
   */
  finishTransfer(changes: Change[]): void {
    for (const { id } of changes) {
      const sentBatch = this.#idsInTransfer.get(id);
      this.#idsInTransfer.delete(id);
      const entry = this.#entries.get(id);
      if (!entry || sentBatch === undefined) continue;
      if (this.#outdatedIdsInBatch.has(id))
        entry.firstBatch = Math.min(sentBatch + 1, entry.lastBatch);
      if (entry.wait.reason !== 'deferred') continue;
      this.#entries.delete(id);
      this.#entries.set(id, entry);
    }
  }

  // Attempts

  /**
   * Records that every change up to `seq` is written or waiting, so that the next attempt need not
   * read it again.
   *
   * @param fingerprint - Identifies the checkpoint documents that were written afterwards.
   */
  setResumePoint(seq: Seq, fingerprint: string | undefined): void {
    this.#resumePoint = fingerprint && !this.isEmpty ? { seq, fingerprint } : undefined;
  }

  /**
   * Starts an attempt. If the checkpoint documents have changed, a database may have been restored.
   *
   * @returns The sequence to resume at, or `undefined` to read the feed from the checkpoint.
   */
  resume(fingerprint: string | undefined): Seq | undefined {
    const isUnchanged = Boolean(fingerprint) && this.#resumePoint?.fingerprint === fingerprint;
    const needsFeed = (entry: Entry) => this.#needsNewPass(entry) || this.#lacksItsBatch(entry);
    if (!isUnchanged || this.isEmpty || this.#list().some(needsFeed)) this.startNewPass();
    for (const entry of this.#entries.values()) entry.wasTriedInAttempt = false;
    this.#idsInBatch.clear();
    this.#outdatedIdsInBatch.clear();
    this.#idsInTransfer.clear();
    this.#unreportedError = undefined;
    this.retryNow();
    return this.#resumePoint?.seq;
  }

  /**
   * Call this before the feed is read again from the checkpoint. Documents that keep failing stay,
   * or many of them would end every attempt before it reaches a later one.
   */
  startNewPass(): void {
    for (const id of this.#misses.keys()) {
      if (!this.#entries.has(id)) this.#misses.delete(id);
    }
    for (const [id, entry] of this.#entries) {
      if (!this.#keepsFailing(entry) || this.#isDeletion(entry)) this.#entries.delete(id);
    }
    this.#hasDenialOutOfOrder = false;
    this.#resumePoint = undefined;
  }

  // Entries

  #list(): Entry[] {
    return Array.from(this.#entries.values());
  }

  #find(matches: (entry: Entry) => boolean): Entry | undefined {
    for (const entry of this.#entries.values()) if (matches(entry)) return entry;
    return undefined;
  }

  #add(change: Change, wait: Wait): void {
    if (wait.error !== undefined) {
      if (this.firstError === undefined) this.#rounds.restart();
      else this.#rounds.recordFailure(change.id);
      this.#unreportedError ??= wait.error;
    }
    this.#setWait(change, wait);
  }

  /** An entry keeps its row, because the feed may have replaced the one that was retried. */
  #setWait(change: Change, wait: Wait): Entry {
    const entry = this.#entries.get(change.id) ?? {
      change,
      earlierLeaves: [],
      wait,
      wasTriedInAttempt: true,
      firstBatch: this.#batchNumber,
      lastBatch: this.#batchNumber,
    };
    entry.wait = wait;
    entry.wasTriedInAttempt = true;
    this.#entries.set(change.id, entry);
    this.keep(change.id);
    return entry;
  }

  #relist(change: Change): void {
    const entry = this.#entries.get(change.id);
    if (!entry) return;
    if (this.#options.isSourceRemote) {
      const isListed = ({ rev }: RevisionRef) => change.leaves.some((leaf) => leaf.rev === rev);
      const leaves = [...entry.earlierLeaves, ...entry.change.leaves];
      entry.earlierLeaves = leaves.filter((leaf) => !isListed(leaf));
    }
    entry.change = change;
    entry.lastBatch = this.#batchNumber;
  }

  /** Call this when the leaves of an entry's row need no further transfer. */
  #settle(entry: Entry): void {
    const { change, earlierLeaves, wait } = entry;
    if (earlierLeaves.length > 0) {
      entry.change = withLeaves(change, earlierLeaves);
      entry.earlierLeaves = [];
      entry.wait = { reason: 'held' };
      return;
    }
    if (wait.error !== undefined) this.#rounds.recordSuccess(change.id);
    this.#entries.delete(change.id);
    this.#misses.delete(change.id);
  }

  /** Lets the latest row of a document follow an earlier one that has arrived. */
  #endFailure(entry: Entry): void {
    this.#rounds.recordSuccess(entry.change.id);
    entry.wait = { reason: 'held' };
  }

  #isDeferred({ change, wait }: Entry): boolean {
    return wait.reason === 'deferred' || this.#idsInTransfer.has(change.id);
  }

  #isInRounds(id: string): boolean {
    return this.#options.retriesInBackground && this.isFailing(id);
  }

  #keepsFailing({ change, wait }: Entry): boolean {
    return wait.reason === 'failed' && this.#isInRounds(change.id);
  }

  #needsNewPass({ change, wait, lastBatch }: Entry): boolean {
    if (lastBatch === UNLISTED) return true;
    const misses = wait.reason === 'missing' ? this.#misses.get(change.id) : undefined;
    return misses !== undefined && NEW_PASS_COUNTS.includes(misses.count);
  }

  #dueAtOf({ change, wait, lastBatch }: Entry): number {
    if (lastBatch === UNLISTED) return this.#listingDueAt;
    return this.#isInRounds(change.id) ? this.#rounds.dueAt : (wait.dueAt ?? 0);
  }

  /** Returns the entries that only wait for their time. */
  #listRetries(): Entry[] {
    const isBlocked = this.#findBlockedDeletions();
    const hasTriesLeft = ({ wait, wasTriedInAttempt }: Entry) =>
      this.#options.retriesInBackground || wait.error === undefined || !wasTriedInAttempt;
    return this.#list().filter(
      (entry) => !this.#isDeferred(entry) && !isBlocked(entry) && hasTriesLeft(entry),
    );
  }

  // Deletions

  #isDeletion({ change }: Entry): boolean {
    return this.#options.isTargetRemote && isDeletion(change);
  }

  /** Whether an attempt has ended before the other changes of a deletion's batch were settled. */
  #lacksItsBatch(entry: Entry): boolean {
    const isInLastBatch = entry.lastBatch === this.#batchNumber;
    return this.#isDeletion(entry) && isInLastBatch && !this.#isBatchFinished;
  }

  /**
   * A deletion that is ready waits for every document that is not. The others, such as one that is
   * failing itself, wait for no other deletion, or two of them would block each other.
   */
  #findBlockedDeletions(): (entry: Entry) => boolean {
    const isReady = (entry: Entry) =>
      entry.wait.reason === 'held' && !this.#isDeferred(entry) && entry.lastBatch !== UNLISTED;
    const behindChanges = this.#findBlockedBatch((entry) => !this.#isDeletion(entry));
    const behindAnything = this.#findBlockedBatch(
      (entry) => !this.#isDeletion(entry) || !isReady(entry),
    );
    return (entry) => {
      const batch = isReady(entry) ? behindAnything : behindChanges;
      return this.#isDeletion(entry) && batch !== undefined && entry.lastBatch >= batch;
    };
  }

  /**
   * Returns the first batch whose deletions wait for the blocking entries, if there are any. A copy
   * may be renamed again before it has arrived, so a blocked deletion blocks from its first batch on.
   */
  #findBlockedBatch(isBlocking: (entry: Entry) => boolean): number | undefined {
    const blocking = this.#list().filter(isBlocking);
    if (blocking.length === 0) return undefined;
    let batch = minOf(blocking, ({ firstBatch }) => firstBatch);
    const renamed = this.#list().filter((entry) => entry.firstBatch < entry.lastBatch);
    for (const { firstBatch, lastBatch } of renamed.sort((a, b) => b.firstBatch - a.firstBatch)) {
      if (lastBatch >= batch) batch = Math.min(batch, firstBatch);
    }
    return batch;
  }
}

/** Unlike `Math.min(...values)`, this takes any number of items. */
function minOf<Item>(items: Item[], valueOf: (item: Item) => number): number {
  return items.reduce((min, item) => Math.min(min, valueOf(item)), Infinity);
}
