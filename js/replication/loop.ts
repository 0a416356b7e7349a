// The replication loop of one attempt. Its first pass follows the feed: read, diff, fetch, write and
// checkpoint, one batch after the other. The pipeline runs the first three steps ahead, so the loop
// usually only waits for writes.
//
// The first pass may skip large files and echoes. From the end of the feed on, a second pass transfers
// those, alongside the first. No checkpoint passes a change before that.
import { throwIfSet } from '../core/errors.ts';
import { BUILTIN_BATCH_SIZE } from '../core/options.ts';
import { RestartRequiredError } from '../core/restarts.ts';
import { isPlainRemote } from '../databases/open.ts';
import { concernsAllRequests } from '../http/error-classes.ts';
import { type Batch, MissingRevisionError } from '../pipeline/batch.ts';
import { batchSizeOf } from '../pipeline/batch-limits.ts';
import type { TransferContext } from '../pipeline/context.ts';
import type { Advance } from '../pipeline/hooks.ts';
import { Pipeline } from '../pipeline/pipeline.ts';
import type { SkippedChanges } from '../pipeline/skipped-changes.ts';
import { startInterval } from '../platform/timers.ts';
import { isLive } from '../pouchdb-internals/members.ts';
import { seqNumber } from '../protocol/sequences.ts';
import type { Change, Seq } from '../protocol/types.ts';
import { awaitLater, createChildController, onAbort, throwIfAborted } from '../util/async.ts';
import { getProperty } from '../util/guards.ts';
import type { Attempt, Step } from './attempt.ts';
import { BatchRun } from './batch-run.ts';
import { type Checkpointer, WRITE_INTERVAL_MS } from './checkpoints/checkpointer.ts';
import type { OutageGuard } from './checkpoints/outage-guard.ts';
import type { Direction } from './direction.ts';
import type { ReplicationEvents } from './events.ts';

/** The echoes in one diff. There is one at a time, which leaves most of the uplink to edits. */
const ECHO_BATCH_SIZE = 1_000;

/** What start.ts has prepared. */
export interface LoopParts {
  checkpointSeq: Seq;
  pipeline: Pipeline;
  skipped: SkippedChanges;
  checkpointer: Checkpointer;
  guard: OutageGuard;
}

export interface LoopOptions extends LoopParts {
  direction: Direction;
  attempt: Attempt;
  events: ReplicationEvents;
  /** In a live replication. The first pass continues until the attempt is ended. */
  onSecondPassError: (error: unknown) => void;
}

export class Loop {
  readonly #options: LoopOptions;
  readonly #context: TransferContext;
  readonly #direction: Direction;
  readonly #attempt: Attempt;
  readonly #events: ReplicationEvents;
  readonly #pipeline: Pipeline;
  readonly #skipped: SkippedChanges;
  readonly #checkpointer: Checkpointer;
  readonly #isLive: boolean;
  readonly #earlierDocsWritten: number;
  /** The most changes that an earlier attempt has finished from the same checkpoint. */
  readonly #earlierFinishedCount: number;
  #finishedCount = 0;
  /** Every change up to here is written, denied or skipped. */
  #position: Seq;
  /** The changes after the latest page, if the source reports them. */
  #pendingChanges: number | null = null;
  #hasReachedEnd = false;
  /** Whether the first pass waits for changes. */
  #isWaiting = false;
  /** Whether `paused` is the latest event. */
  #isPaused = false;
  #hasPaused = false;
  /** If it fails, it stays rejected. */
  #secondPass: Promise<void> | undefined;

  constructor(options: LoopOptions) {
    this.#options = options;
    this.#context = options.direction.context;
    this.#direction = options.direction;
    this.#attempt = options.attempt;
    this.#events = options.events;
    this.#pipeline = options.pipeline;
    this.#skipped = options.skipped;
    this.#checkpointer = options.checkpointer;
    this.#position = options.checkpointSeq;
    this.#isLive = isLive(options.direction.context.options);
    this.#earlierDocsWritten = this.#context.stats.docsWritten;
    const { furthest } = options.direction;
    this.#earlierFinishedCount = furthest?.since === options.checkpointSeq ? furthest.count : 0;
    options.events.setLastSeq(options.checkpointSeq);
  }

  /**
   * Resolves when a one-shot replication is complete.
   *
   * @throws if a step fails, or the attempt has ended.
   */
  async run(): Promise<void> {
    while (this.#isLive || !this.#hasReachedEnd) {
      const batch = await this.#read();
      if (batch.page.changes.length > 0) await this.#transfer(batch);
      await this.#checkpoint(batch);
      if (this.#skipped.isFull) await this.#startSecondPass();
      else if (this.#hasReachedEnd && this.#isLive) this.#runSecondPassAlongside();
    }
    await this.#startSecondPass();

    this.#attempt.enter('completing');
    throwIfSet(this.#checkpointer.localSourceError);
    this.#reportIdle();
    throwIfAborted(this.#attempt.signal);
    await this.#context.hooks.run((each) => each.beforeComplete?.());
  }

  get hasReachedEnd(): boolean {
    return this.#hasReachedEnd;
  }

  /** Whether the attempt has been idle at any time. */
  get hasPaused(): boolean {
    return this.#hasPaused;
  }

  /**
   * Whether the checkpoint has advanced, or the attempt has got further than earlier ones by writing.
   * A write alone may recur, as that of a revision which the target has compacted.
   */
  get hasProgressed(): boolean {
    const hasWritten = this.#context.stats.docsWritten > this.#earlierDocsWritten;
    const isFurther = this.#finishedCount > this.#earlierFinishedCount;
    return (hasWritten && isFurther) || this.#checkpointer.hasAdvanced;
  }

  /** Whether a live replication has caught up, and waits for changes. */
  get isIdle(): boolean {
    return this.#hasReachedEnd && this.#attempt.step === 'reading';
  }

  /** Whether a checkpoint or skipped changes are on their way. */
  get hasBackgroundWork(): boolean {
    return this.#checkpointer.isWriting || !this.#skipped.isEmpty;
  }

  /** Whether at least one full batch of PouchDB was read. */
  get hasBacklog(): boolean {
    return this.#pipeline.changeCount >= BUILTIN_BATCH_SIZE;
  }

  /** Checks the feed for changes at once. */
  pollNow(isNewNetwork: boolean): void {
    this.#pipeline.pollNow(isNewNetwork);
  }

  /** Gives up a scheduled checkpoint. */
  discardCheckpoint(): void {
    this.#checkpointer.discard();
  }

  /** The server may have been restored while a live feed was interrupted. */
  onReconnect(outageError: unknown): void {
    // If no checkpoint can reveal a restore, the feed is read again, as by PouchDB.
    const isUnconfirmed =
      !this.#isWaiting || this.hasBackgroundWork || this.#checkpointer.isSourceUncheckable;
    if (outageError && isUnconfirmed) this.#direction.failures.recordOutage(outageError);
    if (!this.#stopIfInDoubt()) this.#checkpointer.checkSource();
  }

  /**
   * After an outage, only the batches that have been begun are finished. That includes skipped
   * changes, and the first pass continues alongside those.
   */
  #stopIfInDoubt(): boolean {
    const { guard } = this.#options;
    const stops = guard.isInDoubt && this.#skipped.isEmpty;
    if (stops) this.#pipeline.stopReading(guard.createError());
    return stops;
  }

  // The first pass

  async #read(): Promise<Batch> {
    this.#attempt.enter('reading');
    this.#stopIfInDoubt();
    const batch = await this.#pipeline.nextBatch(() => {
      this.#isWaiting = this.#hasReachedEnd;
      this.#reportIfIdle();
    });
    this.#isWaiting = false;
    throwIfAborted(this.#attempt.signal);
    const { page } = batch;
    if (page.isEnd) this.#pendingChanges &&= 0;
    else this.#pendingChanges = page.pending ?? this.#pendingChanges;
    if (page.changes.length > 0 || page.isEnd)
      await this.#context.hooks.run((each) => each.beforeBatch?.(page));
    else if (page.pending !== null)
      this.#context.hooks.notify({ type: 'remaining', changeCount: page.pending });
    return batch;
  }

  async #transfer(batch: Batch): Promise<void> {
    const { page } = batch;
    const attempt = this.#attempt;
    const skipped = this.#skipped;
    attempt.enter('diffing');
    this.#markActive();
    this.#events.startBatch(page);
    const run = new BatchRun({
      ...this.#options,
      batch,
      context: this.#context,
      onStep: (step) => attempt.enter(step),
      countOthers: () => (page.pending === null ? null : page.pending + skipped.size),
      getCoveredSeq: () => (skipped.isEmpty && !batch.hasSkipped ? page.lastSeq : undefined),
    });
    try {
      await this.#watchSource(run.run(), () => attempt.step === 'writing');
    } catch (error) {
      throwIfAborted(attempt.signal);
      this.#direction.isCareful = true;
      this.#pipeline.stopReading(error);
      await this.#finishBefore(error, batch).catch(
        this.#context.log.ignoreFailureOf('Finishing the earlier changes'),
      );
      throw error;
    }
    if (!run.hasWritten) return;
    this.#direction.builtinLimits.recordWrite();
    this.#direction.isCareful = false;
    if (!this.#direction.outageProbe.isBlocked) this.#pipeline.speedUp();
  }

  /** Records how far a batch has got. The files before a bad document would otherwise never arrive. */
  async #finishBefore(error: unknown, batch: Batch): Promise<void> {
    const id = getProperty(error, 'id');
    const isBadDocument =
      typeof id === 'string' &&
      batch.page.changes.some((change) => change.id === id) &&
      !concernsAllRequests(error) &&
      !(error instanceof MissingRevisionError);
    if (isBadDocument) batch.stopAt(id);
    await this.#advance(batch);
    if (!isBadDocument || !this.#skipped.hasFiles) return;
    const { failures, isPush } = this.#direction;
    failures.report(isPush ? 'upload' : 'download', error);
    await this.#startSecondPass();
  }

  async #checkpoint(batch: Batch): Promise<void> {
    const { changes, lastSeq, isEnd, pending } = batch.page;
    const hasChanges = changes.length > 0;
    const isCaughtUp = isEnd || (this.#hasReachedEnd && !pending);
    this.#attempt.enter('checkpointing');
    await this.#advance(batch, { isCaughtUp: isCaughtUp && (hasChanges || isEnd) });

    const isCovered = this.#skipped.isEmpty;
    const pushWait = isEnd && !this.#direction.isPush ? awaitLater(this.#waitForPush()) : undefined;
    if (isCovered && (isEnd || (hasChanges && this.#mustAwaitCheckpoint))) await this.#flush();
    await pushWait;
    if (isCovered && isCaughtUp) await this.#context.hooks.run((each) => each.afterCatchUp?.());
    if (isEnd) this.#checkpointer.markCaughtUp();
    throwIfAborted(this.#attempt.signal);
    this.#hasReachedEnd ||= isEnd;
    if (isCovered && hasChanges) this.#events.reportCheckpoint(lastSeq);
  }

  /** Finishes a batch as far as it has got, and schedules its checkpoint. */
  async #advance(batch: Batch, { isCaughtUp = false } = {}): Promise<void> {
    const { seq: listedSeq, ...progress } = batch.finish();
    this.#direction.activeTask.advance(progress.changes.length);
    this.#recordFinished(progress.changes.length - progress.skippedIds.size);
    const seq = listedSeq === undefined ? undefined : await this.#findStableSeq(listedSeq);
    this.#position = seq ?? this.#position;
    if (listedSeq !== undefined && this.#skipped.isEmpty) this.#events.setLastSeq(listedSeq);
    if (seq !== undefined && this.#skipped.isEmpty) this.#checkpointer.save(seq);
    await this.#runAdvanceHooks({ ...progress, batch: batch.page.changes, seq, isCaughtUp });
  }

  /** Returns the latest sequence up to `seq` before which no further change can appear, if any. */
  async #findStableSeq(seq: Seq): Promise<Seq | undefined> {
    const stableSeq = await this.#context.source.stableSeq(seq);
    if (this.#direction.updateSeqStability(stableSeq !== undefined))
      throw new RestartRequiredError('sequencesUnstable');
    return stableSeq;
  }

  /**
   * Whether the next batch has to wait for the checkpoint of this one, as in PouchDB. Only the
   * batches of a backlog may share one.
   */
  get #mustAwaitCheckpoint(): boolean {
    const { source, target, hasBuiltinLimits } = this.#context;
    if (this.#hasReachedEnd || hasBuiltinLimits || this.#direction.isCareful) return true;
    return source.needsEveryCheckpoint || target.needsEveryCheckpoint;
  }

  /** Keeps a pull from pausing while the push is still reading past the pulled documents. */
  async #waitForPush(): Promise<void> {
    const { feedDeferral, pushPosition } = this.#direction;
    feedDeferral?.end();
    await feedDeferral?.waitForPush();
    if (this.#context.stats.docsWritten > 0)
      await pushPosition?.waitUntilCurrent(this.#attempt.signal);
  }

  // The second pass

  #runSecondPassAlongside(): void {
    if (this.#secondPass || this.#skipped.isEmpty) return;
    this.#startSecondPass().then(() => this.#reportIfIdle(), this.#options.onSecondPassError);
  }

  /** Resolves when nothing is skipped any more. */
  async #startSecondPass(): Promise<void> {
    if (!this.#skipped.isEmpty) this.#secondPass ??= this.#runSecondPasses();
    await this.#secondPass;
  }

  async #runSecondPasses(): Promise<void> {
    const skipped = this.#skipped;
    const { hooks } = this.#context;
    this.#markActive();
    this.#events.reportActive();
    while (!skipped.isEmpty) {
      const stop = this.#position;
      const { hasFiles } = skipped;
      if (hasFiles) hooks.notify({ type: 'transferring' });
      await this.#transferSkipped(skipped.take(), { hasFiles });
      this.#options.guard.check();
      skipped.finishPass();
      const seq = skipped.isEmpty ? this.#position : stop;
      this.#events.setLastSeq(seq);
      this.#checkpointer.save(seq);
      if (!skipped.isEmpty) continue;
      await this.#flush();
      this.#events.reportCheckpoint(seq);
      if (this.#hasReachedEnd) await hooks.run((each) => each.afterCatchUp?.());
    }
    this.#secondPass = undefined;
  }

  async #transferSkipped(changes: Change[], { hasFiles }: { hasFiles: boolean }): Promise<void> {
    const context = this.#context;
    const controller = createChildController(this.#attempt.signal);
    const isSmall = hasFiles || isPlainRemote(context.target);
    const batchSize = batchSizeOf(context) ?? (isSmall ? BUILTIN_BATCH_SIZE : ECHO_BATCH_SIZE);
    const pipeline = new Pipeline({
      context,
      stages: this.#direction.stages,
      since: this.#position,
      list: { changes, batchSize },
      isLowPriority: true,
      checkFeed: () => this.#options.guard.check(),
      signal: controller.signal,
    });
    let step: Step | undefined;
    const transferAll = async () => {
      let batch = await pipeline.nextBatch();
      for (; !batch.page.isEnd; batch = await pipeline.nextBatch())
        await this.#makeUp(batch, (next) => (step = next));
    };
    try {
      await this.#watchSource(transferAll(), () => step === 'writing');
    } finally {
      controller.abort();
    }
  }

  async #makeUp(batch: Batch, onStep: (step: Step) => void): Promise<void> {
    const { changes } = batch.page;
    const { signal } = this.#attempt;
    const run = new BatchRun({
      ...this.#options,
      batch,
      context: this.#context,
      onStep: (step) => {
        throwIfAborted(signal);
        onStep(step);
      },
      countOthers: () =>
        this.#pendingChanges === null
          ? null
          : this.#pendingChanges + this.#skipped.size - changes.length,
      getCoveredSeq: () => undefined,
    });
    try {
      await run.run();
    } finally {
      const progress = { ...batch.finish(), batch: changes, seq: undefined, isCaughtUp: false };
      this.#skipped.recordFinished(progress.changes.length);
      this.#recordFinished(progress.changes.length);
      if (!signal.aborted) await this.#runAdvanceHooks(progress);
    }
  }

  // Both passes

  /** A pull that has read ahead would send no request during slow writes, and miss an outage. */
  async #watchSource(transfer: Promise<void>, isWriting: () => boolean): Promise<void> {
    const timer = startInterval(() => {
      if (isWriting() && !this.#direction.isPush) this.#checkpointer.checkSource();
    }, WRITE_INTERVAL_MS);
    const removeListener = onAbort(this.#attempt.signal, () => clearInterval(timer));
    try {
      await transfer;
    } finally {
      removeListener();
      clearInterval(timer);
    }
  }

  /** @throws {RestartRequiredError} if the attempt is in doubt. */
  async #flush(): Promise<void> {
    await this.#checkpointer.flush();
    this.#options.guard.check();
  }

  #recordFinished(changeCount: number): void {
    this.#finishedCount += changeCount;
    const count = Math.max(this.#finishedCount, this.#earlierFinishedCount);
    this.#direction.furthest = { since: this.#options.checkpointSeq, count };
  }

  async #runAdvanceHooks(advance: Advance): Promise<void> {
    await this.#context.hooks.run((each) => each.afterAdvance?.(advance));
  }

  #markActive(): void {
    this.#isPaused = false;
    if (this.#direction.isPush) this.#direction.pushPosition?.markActive();
  }

  #reportIfIdle(): void {
    if (!this.#isWaiting || this.#secondPass || this.#attempt.signal.aborted) return;
    if (this.#direction.isPush) this.#direction.pushPosition?.markIdle(seqNumber(this.#position));
    if (!this.#isPaused) this.#reportIdle();
  }

  #reportIdle(): void {
    this.#isPaused = true;
    this.#hasPaused = true;
    this.#direction.isCareful = false;
    this.#direction.failures.recordCaughtUp();
    this.#context.source.releaseDownloads?.();
    this.#events.reportIdle();
  }
}
