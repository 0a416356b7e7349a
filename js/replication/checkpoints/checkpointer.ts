// Writes the position of one attempt to both databases, in the background. The position at which a
// replication resumes may lag behind the documents, but is never ahead of them. Each write also
// checks that the database was not restored.
import { inspectError } from '../../core/errors.ts';
import type { Log } from '../../core/log.ts';
import { RestartRequiredError } from '../../core/restarts.ts';
import type { Database } from '../../databases/database.ts';
import type { LocalDatabase } from '../../databases/local/local-database.ts';
import { isLocal, isPlainRemote } from '../../databases/open.ts';
import { isThrottled, mayBeOutage } from '../../http/error-classes.ts';
import type { RequestFailures } from '../../http/request-failures.ts';
import { usesIndexedDb } from '../../pouchdb-internals/adapters/indexed-db.ts';
import type { ReplicateOptions } from '../../pouchdb-internals/members.ts';
import {
  type CheckpointDoc,
  type CheckpointPosition,
  findSharedEntry,
  findSharedSeq,
  isEarlier,
} from '../../protocol/checkpoint.ts';
import { isRelativeSeq } from '../../protocol/sequences.ts';
import type { Seq } from '../../protocol/types.ts';
import {
  awaitLater,
  Notifier,
  onAbort,
  throwIfAborted,
  withGracePeriod,
} from '../../util/async.ts';
import { CheckpointStore, type WriteOptions } from './checkpoint-store.ts';
import type { OutageGuard } from './outage-guard.ts';
import type { OutageProbe } from './outage-probe.ts';
import type { OwnCheckpoint } from './own-checkpoint.ts';
import type { RestoreDetector } from './restore-detector.ts';

/**
 * How long the plain route waits for a checkpoint after its attempt has ended. PouchDB's requests
 * have no timeout, so one that hangs would block `cancel()`, later attempts and other tabs.
 */
const PLAIN_ROUTE_GRACE_MS = 3_000;

/** For each replication ID, the final writes of attempts that have ended. These never reject. */
const finalWrites = new Map<string, Promise<void>>();

/**
 * Waits until the earlier attempts with this replication ID have written their final checkpoints.
 */
export async function waitForFinalCheckpoint(replicationId: string): Promise<void> {
  await finalWrites.get(replicationId);
}

export interface CheckpointerOptions {
  source: Database;
  target: Database;
  replicationId: string;
  /** PouchDB's `checkpoint` option. */
  mode: ReplicateOptions['checkpoint'];
  restoreDetector: RestoreDetector;
  guard: OutageGuard;
  outageProbe: OutageProbe;
  failures: RequestFailures;
  /** Only for a replication with a filter. */
  ownCheckpoint: OwnCheckpoint | undefined;
  /** A cluster node that is cut off may only reveal that in its response to a checkpoint. */
  prepareQuorumCheck: () => () => Promise<void>;
  /** Is called if a write or a check in the background fails. */
  onError: (error: unknown) => void;
  wasCancelled: () => boolean;
  log: Log;
  /**
   * When this aborts, a scheduled checkpoint is written without retries, and no further one is
   * accepted.
   */
  signal: AbortSignal;
}

export interface StartingPoint {
  /** The sequence that both databases have reached, or 0. */
  since: Seq;
  /** The two documents have a session in common, so the replication has run between them before. */
  sharesSession: boolean;
  /** The source's document is ahead of `since`, so the target may have been restored. */
  isSourceAhead: boolean;
  isTargetAhead: boolean;
}

interface ScheduledWrite {
  /** A `flushed` write is awaited, and a `due` one runs in the background. */
  state: 'waiting' | 'due' | 'flushed';
}

type WriteSettings = Pick<WriteOptions, 'competesWithUploads'>;

export class Checkpointer {
  readonly #options: CheckpointerOptions;
  readonly #sessionId = `${Date.now().toString(36)}-${Math.random().toString(36).slice(2)}`;
  /** These are `undefined` if the `checkpoint` option excludes the database. */
  readonly #sourceStore: CheckpointStore | undefined;
  readonly #targetStore: CheckpointStore | undefined;
  /** Is only read. It stands for a server whose checkpoint the option `checkpoint` excludes. */
  readonly #unusedStore: CheckpointStore | undefined;
  /** The database that other tabs may use too. `undefined` between two servers. */
  readonly #local: LocalDatabase | undefined;
  /** Keeps a late response from having any effect, because another attempt may have started. */
  readonly #abandon = new AbortController();
  #isSourceReadOnly = false;
  #localSourceError: unknown;

  #position: CheckpointPosition = { last_seq: 0 };
  /** Both documents have `#position`, or a write of it is scheduled. */
  #isPositionSaved = false;
  /**
   * The position that is being written is the app's `since`, which may be ahead of the documents.
   */
  #isOverwriting = false;
  #hasCaughtUp = false;
  #hasAdvanced = false;
  #isChecking = false;

  #scheduled: ScheduledWrite | undefined;
  readonly #rescheduled = new Notifier();

  /**
   * The chain of writes. If it rejects, it stays rejected, so nothing is written after a failed
   * check.
   */
  #pendingWrites: Promise<void> | undefined;

  constructor(options: CheckpointerOptions) {
    const { source, target, replicationId, mode, failures, signal } = options;
    const abandoned = this.#abandon.signal;
    const createStore = (database: Database) =>
      new CheckpointStore({
        database,
        replicationId,
        sessionId: this.#sessionId,
        failures,
        signal,
        abandoned,
      });
    this.#options = options;
    this.#local = [source, target].find(isLocal);
    this.#sourceStore = mode === false || mode === 'target' ? undefined : createStore(source);
    this.#targetStore = mode === false || mode === 'source' ? undefined : createStore(target);
    const excluded = mode === 'target' ? source : target;
    const isUnused = (mode === 'source' || mode === 'target') && excluded.isRemote;
    this.#unusedStore = isUnused ? createStore(excluded) : undefined;
    onAbort(signal, () => this.#writeFinalCheckpoint());
  }

  get isWriting(): boolean {
    return this.#pendingWrites !== undefined;
  }

  /** Whether a checkpoint was written since the documents were read. */
  get hasAdvanced(): boolean {
    return this.#hasAdvanced;
  }

  /** Whether {@link checkSource} is of no use, because there is no checkpoint or a cache hides it. */
  get isSourceUncheckable(): boolean {
    const { source, mode, restoreDetector } = this.#options;
    return mode === false || restoreDetector.hasStaleReads(source);
  }

  /** Why the last checkpoint of a local source could not be written, if it could not. */
  get localSourceError(): unknown {
    return this.#localSourceError;
  }

  /**
   * Reads both documents, and returns where the attempt has to start.
   *
   * @param onFailure - Is called if a read fails, even one that is not awaited.
   */
  async read(onFailure?: () => void): Promise<StartingPoint> {
    await waitForFinalCheckpoint(this.#options.replicationId);
    return this.#withLock('shared', () => this.#readDocuments(onFailure));
  }

  async #readDocuments(onFailure?: () => void): Promise<StartingPoint> {
    const { source, ownCheckpoint, signal } = this.#options;
    throwIfAborted(signal);
    const sourceRead = this.#sourceStore && awaitLater(this.#sourceStore.read(onFailure));
    const targetDoc = await this.#targetStore?.read(onFailure);
    // Without a local checkpoint, a pull starts at 0 whatever the server's document says.
    const isFirstPull = this.#targetStore && !targetDoc && source.isRemote;
    const sourceDoc = isFirstPull ? undefined : await sourceRead;

    const sharedSeq = await this.#findSharedSeq(sourceDoc, targetDoc);
    throwIfAborted(this.#abandon.signal);
    // PouchDB stores `since: 'now'` literally until its first batch. Resuming there would skip
    // every change that was made in the meantime.
    const storedSeq = !sharedSeq || isRelativeSeq(sharedSeq) ? 0 : sharedSeq;
    const sharedEntry = findSharedEntry(sourceDoc, targetDoc);
    const docs = this.#lastKnownDocs;
    const ownSeq = ownCheckpoint?.findEarlierSeq(storedSeq, docs);
    if (ownSeq === undefined)
      ownCheckpoint?.record((sharedEntry ?? docs[0])?.session_id, storedSeq);
    const since = ownSeq ?? storedSeq;
    this.#position = { last_seq: since };
    this.#hasAdvanced = false;
    this.#isPositionSaved =
      since !== 0 && [sourceDoc, targetDoc].every((doc) => !doc || doc.last_seq === since);
    const isAhead = (doc: CheckpointDoc | undefined) =>
      doc !== undefined && isEarlier({ last_seq: storedSeq }, doc);
    return {
      since,
      sharesSession: sharedEntry !== undefined,
      isSourceAhead: isAhead(sourceDoc),
      isTargetAhead: isAhead(targetDoc),
    };
  }

  /**
   * Replaces the stored position with the app's `since`. Call {@link read} again afterwards.
   *
   * @throws {RestartRequiredError} if conflicts prevented the write.
   */
  async overwrite(seq: Seq): Promise<void> {
    if (!this.#isEnabled) return;
    this.#isOverwriting = true;
    this.#isPositionSaved = false;
    this.advance(seq);
    await this.flush();
    this.#options.guard.check();
    this.#isOverwriting = false;
    if (this.#isPositionSaved) return;
    throw new RestartRequiredError('sinceNotStored', 'there were repeated conflicts');
  }

  /** Call this at the end of the feed. A checkpoint that nothing awaits then covers no transfer. */
  markCaughtUp(): void {
    this.#hasCaughtUp = true;
  }

  /**
   * Makes `seq` the next checkpoint. Every change up to it must be written or denied. It is written
   * by {@link save} or {@link flush}, or when the attempt ends.
   */
  advance(seq: Seq): void {
    const { guard, signal } = this.#options;
    if (signal.aborted || guard.isInDoubt) return;
    if (seq === this.#position.last_seq && this.#isPositionSaved) return;
    this.#position = { last_seq: seq };
    this.#schedule();
  }

  /** Writes the next checkpoint in the background, if there is one. */
  save(): void {
    if (this.#scheduled?.state === 'waiting') this.#scheduled.state = 'due';
    this.#rescheduled.notifyAll();
  }

  /**
   * Checks in the background that the source still has its last checkpoint, and calls `onError` if
   * not. PouchDB reads its checkpoints again after every failure of the feed, and so detects a
   * restore even while it is idle.
   */
  checkSource(): void {
    if (this.#isChecking || !this.#isEnabled || !this.#options.source.isRemote) return;
    this.#isChecking = true;
    this.#checkSource()
      .finally(() => (this.#isChecking = false))
      .catch(this.#options.onError);
  }

  async #checkSource(): Promise<void> {
    const { restoreDetector, signal } = this.#options;
    const store = this.#sourceStore;
    if (!store) return this.#readUnusedStore();
    const expected = store.lastKnown;
    const stored = await store
      .peek()
      .catch((error: unknown) => this.#ignoreRefusal(error, expected));
    // A write in the meantime has made the same check, and `stored` may be from before it.
    if (store.lastKnown === expected && !signal.aborted) restoreDetector.check(store, stored);
  }

  async #readUnusedStore(): Promise<void> {
    const { outageProbe, failures } = this.#options;
    if (this.#unusedStore) await outageProbe.send(this.#unusedStore, failures);
  }

  /** PouchDB would not have sent the request, so only an outage matters. */
  #ignoreRefusal(error: unknown, result: CheckpointDoc | undefined): CheckpointDoc | undefined {
    if (mayBeOutage(error)) throw error;
    this.#options.failures.recordSuccess('checkpointRead');
    return result;
  }

  /**
   * Writes a scheduled checkpoint now, and waits for it.
   *
   * @throws The error of a failed write.
   */
  async flush(): Promise<void> {
    if (this.#scheduled) this.#scheduled.state = 'flushed';
    this.#rescheduled.notifyAll();
    await this.#pendingWrites;
  }

  /** Gives up a scheduled checkpoint, unless its write has begun. */
  discard(): void {
    if (!this.#scheduled) return;
    this.#scheduled.state = 'flushed';
    this.#scheduled = undefined;
    this.#isPositionSaved = false;
    this.#rescheduled.notifyAll();
  }

  get #isEnabled(): boolean {
    return !this.#options.signal.aborted && Boolean(this.#sourceStore ?? this.#targetStore);
  }

  get #writableSourceStore(): CheckpointStore | undefined {
    return this.#isSourceReadOnly ? undefined : this.#sourceStore;
  }

  /** The documents that this replication writes. */
  get #lastKnownDocs(): (CheckpointDoc | undefined)[] {
    const stores = [this.#writableSourceStore, this.#targetStore].filter(
      (store) => store !== undefined,
    );
    return stores.map((store) => store.lastKnown);
  }

  /**
   * Tabs take turns with both documents. A tab that saw only half of another tab's write, or that
   * overwrote it, would mistake that for a restore.
   */
  #withLock<T>(mode: LockMode, task: () => Promise<T>): Promise<T> {
    const { source, target, replicationId, signal } = this.#options;
    const mayHang = isPlainRemote(source) || isPlainRemote(target);
    const grace = { signal, graceMs: PLAIN_ROUTE_GRACE_MS, onExpiry: () => this.#abandon.abort() };
    const run = () => (mayHang ? withGracePeriod(task(), grace) : task());
    return this.#local ? this.#local.withLock(replicationId, mode, run) : run();
  }

  async #findSharedSeq(
    sourceDoc: CheckpointDoc | undefined,
    targetDoc: CheckpointDoc | undefined,
  ): Promise<Seq | undefined> {
    if (!this.#targetStore) return sourceDoc?.last_seq;
    if (!targetDoc?.last_seq) return undefined;
    if (!sourceDoc) {
      // Either the source has lost its document, or it is read-only. A write shows which, but only
      // once PouchDB has recreated a database that was deleted.
      await this.#options.source.ensureExists?.();
      await this.#writeSource({ last_seq: 0 }, { competesWithUploads: false });
    }
    if (!this.#writableSourceStore) return targetDoc.last_seq;
    return sourceDoc && findSharedSeq(sourceDoc, targetDoc);
  }

  #writeFinalCheckpoint(): void {
    const { source, target, replicationId, failures, log } = this.#options;
    if (!this.isWriting) return;
    // Apps expect an idle replication to end at once. Its delayed checkpoint covers no transfer.
    const isIdle = this.#hasCaughtUp && this.#scheduled?.state !== 'flushed';
    const ownWrite = this.flush().catch(log.ignoreFailureOf('Writing the final checkpoint'));
    if (!isIdle) this.#delayEndUntil(ownWrite);
    // PouchDB's requests outlast the attempt, and one may still fail before the write.
    for (const { liveness } of [source, target]) liveness?.watchOutages(failures, ownWrite);
    const allWrites = Promise.all([finalWrites.get(replicationId), ownWrite]).then(() => {
      if (finalWrites.get(replicationId) === allWrites) finalWrites.delete(replicationId);
    });
    finalWrites.set(replicationId, allWrites);
  }

  /** Makes the last event of the replication wait, because later local writes are refused. */
  #delayEndUntil(write: Promise<void>): void {
    const { source, target } = this.#options;
    for (const local of [source, target].filter(isLocal)) void local.pendingWrites.add(write);
  }

  #schedule(): void {
    if (!this.#isEnabled) return;
    this.#isPositionSaved = true;
    if (this.#scheduled) return;
    const scheduled: ScheduledWrite = { state: 'waiting' };
    this.#scheduled = scheduled;
    const earlierWrites = Promise.all([
      this.#pendingWrites,
      finalWrites.get(this.#options.replicationId),
    ]);
    const writes = earlierWrites
      .then(() => this.#writeWhenDue(scheduled))
      .then(() => {
        if (this.#pendingWrites === writes) this.#pendingWrites = undefined;
      });
    this.#pendingWrites = writes;
    writes.catch(this.#options.onError);
  }

  async #writeWhenDue(scheduled: ScheduledWrite): Promise<void> {
    const { signal } = this.#options;
    while (scheduled.state === 'waiting') await this.#rescheduled.wait(signal);
    const write = this.#withLock('exclusive', () => this.#write(scheduled));
    if (!signal.aborted) this.#delayEndUntil(write);
    await write;
  }

  async #write(scheduled: ScheduledWrite): Promise<void> {
    const { source, target, restoreDetector, guard, ownCheckpoint, signal } = this.#options;
    if (scheduled !== this.#scheduled) return;
    const isFinal = signal.aborted;
    this.#scheduled = undefined;

    const position = this.#position;
    const settings = { competesWithUploads: target.isRemote && scheduled.state !== 'flushed' };
    guard.check();
    await this.#expireOutdatedReads();
    if (!this.#hasCaughtUp && !this.#isOverwriting) await this.#readUnusedStore();

    // The server comes first, so that the local document can only be ahead after a restore. An app
    // that has replaced `put` sees PouchDB's order.
    const isSourceFirst = source.isRemote && !target.isRemote && !source.needsEveryCheckpoint;
    if (isSourceFirst) await this.#writeSource(position, settings);
    const checkQuorum = this.#options.prepareQuorumCheck();
    const isWritten = await this.#writeStore(this.#targetStore, position, settings);
    await checkQuorum();
    if (!isWritten) return;
    // As in PouchDB, a push that is cancelled meanwhile leaves the source at its earlier position.
    if (target.isRemote && this.#options.wasCancelled() && !isFinal) return;
    if (!isSourceFirst) await this.#writeSource(position, settings);
    throwIfAborted(this.#abandon.signal);
    this.#hasAdvanced = true;
    ownCheckpoint?.record(this.#sessionId, position.last_seq);
    for (const store of [this.#targetStore, this.#sourceStore]) {
      if (store) await restoreDetector.resetIfReadsAreFresh(store);
    }
  }

  /** If another tab has written the local document, it has written the server's too. */
  async #expireOutdatedReads(): Promise<void> {
    const stores = [this.#targetStore, this.#sourceStore];
    const localStore = stores.find((store) => store && usesIndexedDb(store.database.pouch));
    if (!(await localStore?.isReadOutdated())) return;
    for (const store of stores) store?.expireRead();
  }

  /** Returns false if nothing was written. See `CheckpointStore.write`. */
  async #writeStore(
    store: CheckpointStore | undefined,
    position: CheckpointPosition,
    settings: WriteSettings,
  ): Promise<boolean> {
    if (!store) return true;
    const isWritten = await store.write(position, {
      ...settings,
      check: (stored) => this.#options.restoreDetector.check(store, stored),
      beforePut: () => this.#assertMayWrite(),
      startsHistory: this.#isOverwriting,
      isOptional: store === this.#sourceStore && !this.#isOverwriting,
    });
    this.#isPositionSaved &&= isWritten;
    return isWritten;
  }

  async #writeSource(position: CheckpointPosition, settings: WriteSettings): Promise<void> {
    try {
      await this.#writeStore(this.#writableSourceStore, position, settings);
      this.#localSourceError = undefined;
    } catch (error) {
      this.#handleSourceError(error);
    }
  }

  /** @throws `error`, unless the replication can continue without the source's checkpoint. */
  #handleSourceError(error: unknown): void {
    const { source, failures, log } = this.#options;
    const { status = 0 } = inspectError(error);
    if (status >= 400 && status < 500) {
      // As in PouchDB, a client error means that the user may not write to the source.
      this.#isSourceReadOnly = !isThrottled(error);
      failures.recordSuccess('checkpointRead');
      failures.recordSuccess('checkpointWrite');
    } else if (source.isRemote || error instanceof RestartRequiredError) {
      throw error;
    } else {
      // A full disk must not stop a push. A one-shot replication reports the error at its end.
      this.#localSourceError = error;
    }
    log.warn("Writing the source's checkpoint failed; continuing with the target's", error);
  }

  /**
   * @throws {RestartRequiredError} if the new checkpoint could cover changes that were not written.
   */
  #assertMayWrite(): void {
    const { guard, signal } = this.#options;
    // The app's `since` must not make later replications skip changes if this one never started.
    if (this.#isOverwriting && signal.aborted) {
      throw new RestartRequiredError('sinceNotStored', 'the replication has ended');
    }
    guard.check();
  }
}
