// Follows the transfer of one attempt, on either route. It emits PouchDB's events and those for the
// extensions, and passes the position on to the checkpoints.

import { throwIfSet } from '../core/errors.ts';
import { BUILTIN_BATCH_SIZE } from '../core/options.ts';
import { RestartRequiredError } from '../core/restarts.ts';
import type { Interruption } from '../databases/common/feed.ts';
import { serverOf } from '../databases/open.ts';
import type { DiffResult } from '../protocol/diff-result.ts';
import { seqNumber } from '../protocol/sequences.ts';
import type { Doc, Seq } from '../protocol/types.ts';
import type { BatchProgress } from '../transfer/events.ts';
import type {
  Batch,
  CheckpointObserver,
  Observer,
  Part,
  Transfer,
  TransferContext,
  Write,
} from '../transfer/types.ts';
import { copyIfPlain } from '../transfer/write.ts';
import { awaitLater, throwIfAborted } from '../util/async.ts';
import type { Attempt, Step } from './attempt.ts';
import type { Checkpointer } from './checkpoints/checkpointer.ts';
import type { OutageGuard } from './checkpoints/outage-guard.ts';
import type { Direction } from './direction.ts';
import type { ReplicationEvents } from './events.ts';

/** What start.ts has prepared. */
export interface StartedAttempt {
  checkpointSeq: Seq;
  transfer: Transfer;
  checkpointer: Checkpointer;
  guard: OutageGuard;
}

export interface ReporterOptions extends StartedAttempt {
  direction: Direction;
  attempt: Attempt;
  events: ReplicationEvents;
  /** In a live replication. The first pass continues until the attempt is ended. */
  onSecondPassError: (error: unknown) => void;
}

/** Where the first pass stood after one of its batches. */
interface Position {
  /** Every change up to here is written, denied or skipped. */
  listedSeq: Seq;
  /** The same as far as no further change can appear before it, if that has moved. */
  stableSeq: Seq | undefined;
  /** The batch was not empty, and has not failed. */
  hadChanges: boolean;
  /** It has emptied the feed. */
  isCaughtUp: boolean;
}

export class Reporter implements Observer, CheckpointObserver {
  readonly checkpoints = this;
  readonly #options: ReporterOptions;
  readonly #context: TransferContext;
  readonly #direction: Direction;
  readonly #attempt: Attempt;
  readonly #events: ReplicationEvents;
  readonly #checkpointer: Checkpointer;
  readonly #earlierDocsWritten: number;
  /** The most changes that an earlier attempt has finished from the same checkpoint. */
  readonly #earlierFinishedCount: number;
  #begunCount = 0;
  #finishedCount = 0;
  /** Those that no checkpoint has passed, by the number of batches up to there. */
  readonly #positions = new Map<number, Position>();
  #batchCount = 0;
  #listedSeq: Seq;
  #stableSeq: Seq;
  #hasReachedEnd = false;
  /** Whether `paused` is the latest event. */
  #isPaused = false;
  #hasPaused = false;
  #hasWritten = false;
  #hasSecondPassRun = false;
  /** That of the first pass. The second may still transfer the files before it. */
  #failure: { error: unknown } | undefined;
  #pushWait: Promise<void> | undefined;

  constructor(options: ReporterOptions) {
    const { direction, checkpointSeq } = options;
    this.#options = options;
    this.#context = direction.context;
    this.#direction = direction;
    this.#attempt = options.attempt;
    this.#events = options.events;
    this.#checkpointer = options.checkpointer;
    this.#listedSeq = this.#stableSeq = checkpointSeq;
    this.#earlierDocsWritten = this.#context.stats.docsWritten;
    const { furthest } = direction;
    this.#earlierFinishedCount = furthest?.since === checkpointSeq ? furthest.count : 0;
    options.events.setLastSeq(checkpointSeq);
  }

  /**
   * Resolves when a one-shot replication is complete.
   *
   * @throws if a step fails, or the attempt has ended.
   */
  async run(): Promise<void> {
    this.#attempt.enter('reading');
    await this.#options.transfer.run(this);
    this.#attempt.enter('completing');
    throwIfSet(this.#checkpointer.localSourceError);
    this.#reportIdle();
    throwIfAborted(this.#attempt.signal);
    await this.#context.events.emit({ type: 'completing' });
  }

  // For the replicator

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
    return this.#checkpointer.isWriting || Boolean(this.#options.transfer.hasSkipped);
  }

  /** Whether at least one full batch of PouchDB was read. */
  get hasBacklog(): boolean {
    return this.#begunCount >= BUILTIN_BATCH_SIZE;
  }

  /** Checks the feed for changes at once. */
  pollNow(isNewNetwork: boolean): void {
    this.#options.transfer.wake?.(isNewNetwork);
  }

  /** Gives up a scheduled checkpoint. */
  discardCheckpoint(): void {
    this.#checkpointer.discard();
  }

  // Batches

  async beginBatch(batch: Batch): Promise<void> {
    const { source, target, events } = this.#context;
    const { changes, pending, isEnd } = batch;
    throwIfAborted(this.#attempt.signal);
    if (batch.isSecondPass) this.#beginSecondPass();
    else if (changes.length > 0 || isEnd) await events.emit({ type: 'batchBegun', page: batch });
    else if (pending !== null) events.notify({ type: 'remaining', changeCount: pending });
    if (changes.length === 0) return;

    this.#enter('diffing', batch);
    this.#markActive();
    if (!batch.isSecondPass) {
      this.#begunCount += changes.length;
      this.#hasWritten = false;
      this.#events.startBatch(batch);
    }
    throwIfAborted(this.#attempt.signal);
    source.assertOpen?.();
    target.assertOpen?.();
  }

  async compared(batch: Batch, diff: DiffResult): Promise<void> {
    const { events } = this.#context;
    throwIfAborted(this.#attempt.signal);
    if (!diff.missing.isEmpty) events.notify({ type: 'transferring' });
    await events.emit({ type: 'compared', changes: batch.changes, diff });
    if (!diff.missing.isEmpty) this.#enter('fetching', batch);
  }

  async store(part: Part, write: Write): Promise<void> {
    this.#enter('writing', part.batch);
    this.#events.recordRead(part.docs.length);
    await this.#attempt.withoutInterruption(() => this.#write(part, write));
    if (part.hasMore) this.#enter('fetching', part.batch);
  }

  /** Reports what was written even if the write fails. An upload is reported in parts. */
  async #write({ batch, docs, pending, coversBatch }: Part, write: Write): Promise<void> {
    const { target, stats, events } = this.#context;
    const attempt = this.#attempt;
    const pendingWith = (unwrittenCount: number) =>
      pending === null ? null : pending + unwrittenCount;
    const reported = new Set<Doc>();
    const onConfirmed = (confirmed: Doc[]) => {
      for (const doc of confirmed) reported.add(doc);
      // Listeners may change the documents, whose revisions the extensions get after the write.
      if (!attempt.signal.aborted)
        this.#events.reportConfirmed(
          confirmed.map(copyIfPlain),
          pendingWith(docs.length - reported.size),
        );
    };

    const startedAt = performance.now();
    const result = await write({ onConfirmed: target.isRemote ? onConfirmed : undefined });
    stats.recordWait('write', startedAt);
    let error = result.fatalError;
    await events
      .emit({ type: 'written', result, changes: batch.changes })
      .catch((listenerError: unknown) => (error ??= listenerError));
    throwIfAborted(attempt.signal);

    this.#hasWritten ||= !error;
    const isCovered =
      coversBatch && !error && !attempt.isEnding && !this.#options.transfer.hasSkipped;
    const unwrittenCount = error ? docs.length - result.docs.length : 0;
    this.#events.reportWrite(
      { ...result, docs: result.docs.filter((doc) => !reported.has(doc)), fatalError: error },
      {
        lastSeq: isCovered ? batch.lastSeq : undefined,
        unwrittenCount,
        pending: pendingWith(unwrittenCount),
      },
    );
    throwIfSet(error);
  }

  async finishBatch(
    batch: Batch,
    progress: BatchProgress,
    failure?: { error: unknown },
  ): Promise<void> {
    const direction = this.#direction;
    const { changes, pending, isEnd, isSecondPass } = batch;
    throwIfAborted(this.#attempt.signal);
    this.#finishedCount += progress.changes.length - progress.skippedIds.size;
    const count = Math.max(this.#finishedCount, this.#earlierFinishedCount);
    direction.furthest = { since: this.#options.checkpointSeq, count };
    const event = { type: 'batchFinished', ...progress, batch: changes } as const;
    if (isSecondPass)
      return this.#context.events.emit({ ...event, seq: undefined, isCaughtUp: false });

    if (failure) {
      this.#failure = failure;
      direction.isCareful = true;
    } else {
      this.#attempt.enter('checkpointing');
      if (this.#hasWritten) direction.recordWrite();
    }
    direction.activeTask.advance(progress.changes.length);
    const stableSeq =
      progress.seq === undefined ? undefined : await this.#findStableSeq(progress.seq);
    this.#listedSeq = progress.seq ?? this.#listedSeq;
    this.#stableSeq = stableSeq ?? this.#stableSeq;
    const hadChanges = changes.length > 0 && !failure;
    const isCaughtUp = !failure && (isEnd || (this.#hasReachedEnd && !pending));
    this.#positions.set(++this.#batchCount, {
      listedSeq: this.#listedSeq,
      stableSeq,
      hadChanges,
      isCaughtUp,
    });
    await this.#context.events.emit({
      ...event,
      seq: stableSeq,
      isCaughtUp: isCaughtUp && (hadChanges || isEnd),
    });
    if (isEnd && !direction.isPush) this.#pushWait = awaitLater(this.#waitForPush());
    if (failure || !this.#options.transfer.hasSkipped) return;
    // No checkpoint follows, but the second pass, whose files would slow down reading the notes.
    await this.#pushWait;
    if (isEnd) this.#markCaughtUp();
    this.#attempt.enter('reading');
  }

  /** Returns the latest sequence up to `seq` before which no further change can appear, if any. */
  async #findStableSeq(seq: Seq): Promise<Seq | undefined> {
    const stableSeq = await this.#context.source.stableSeq(seq);
    if (this.#direction.updateSeqStability(stableSeq !== undefined))
      throw new RestartRequiredError('sequencesUnstable');
    return stableSeq;
  }

  /** Keeps a pull from pausing while the push is still reading past the pulled documents. */
  async #waitForPush(): Promise<void> {
    const { feedDeferral, pushPosition } = this.#direction;
    feedDeferral?.end();
    await feedDeferral?.waitForPush();
    if (this.#context.stats.docsWritten > 0)
      await pushPosition?.waitUntilCurrent(this.#attempt.signal);
  }

  #beginSecondPass(): void {
    const { failures, isPush } = this.#direction;
    if (this.#failure) failures.report(isPush ? 'upload' : 'download', this.#failure.error);
    this.#hasSecondPassRun = true;
    this.#events.reportActive();
  }

  // Checkpoints

  async advance({
    batchCount = this.#batchCount,
    isAwaited,
  }: {
    batchCount?: number;
    isAwaited: boolean;
  }): Promise<void> {
    const { source, target, events } = this.#context;
    const position = this.#positions.get(batchCount);
    if (!position) return;
    let seq: Seq | undefined;
    for (const [count, { stableSeq }] of this.#positions) {
      if (count <= batchCount) seq = stableSeq ?? seq;
      if (count < batchCount) this.#positions.delete(count);
    }
    const coversSecondPass = this.#hasSecondPassRun;
    this.#hasSecondPassRun = false;
    this.#events.setLastSeq(position.listedSeq);
    if (seq !== undefined) this.#checkpointer.advance(seq);
    if (this.#failure) return;

    const needsEveryCheckpoint = source.needsEveryCheckpoint || target.needsEveryCheckpoint;
    if (isAwaited || (position.hadChanges && needsEveryCheckpoint)) {
      await this.#checkpointer.flush();
      this.#options.guard.check();
    }
    await this.#pushWait;
    const isLatest = batchCount === this.#batchCount && !this.#options.transfer.hasSkipped;
    if (isLatest && position.isCaughtUp) {
      await events.emit({ type: 'caughtUp' });
      this.#markCaughtUp();
    }
    throwIfAborted(this.#attempt.signal);
    if (position.hadChanges || coversSecondPass) this.#events.reportCheckpoint(position.listedSeq);
    if (this.#attempt.step === 'checkpointing') this.#attempt.enter('reading');
  }

  save(): void {
    this.#checkpointer.save();
  }

  checkSource(): void {
    this.#checkpointer.checkSource();
  }

  /** The server may have been restored meanwhile. */
  reconnected({ outageError }: Interruption, hasUncoveredChanges: boolean): void {
    // If no checkpoint can reveal a restore, the feed is read again, as by PouchDB.
    const checkpointer = this.#checkpointer;
    const isUnconfirmed =
      hasUncoveredChanges || checkpointer.isWriting || checkpointer.isSourceUncheckable;
    if (outageError && isUnconfirmed) this.#direction.failures.recordOutage(outageError);
    else checkpointer.checkSource();
  }

  secondPassFailed(error: unknown): void {
    this.#options.onSecondPassError(error);
  }

  // Activity

  idle(): void {
    if (this.#attempt.signal.aborted) return;
    if (this.#direction.isPush) this.#direction.pushPosition?.markIdle(seqNumber(this.#stableSeq));
    if (!this.#isPaused) this.#reportIdle();
  }

  /** The step of an attempt is that of its first pass. */
  #enter(step: Step, { isSecondPass }: Batch): void {
    if (isSecondPass) throwIfAborted(this.#attempt.signal);
    else this.#attempt.enter(step);
  }

  #markCaughtUp(): void {
    this.#hasReachedEnd = true;
    this.#checkpointer.markCaughtUp();
  }

  #markActive(): void {
    this.#isPaused = false;
    if (this.#direction.isPush) this.#direction.pushPosition?.markActive();
  }

  #reportIdle(): void {
    this.#isPaused = true;
    this.#hasPaused = true;
    this.#direction.isCareful = false;
    this.#direction.failures.recordCaughtUp();
    serverOf(this.#context.source)?.sharedDownloads.clear();
    this.#events.reportIdle();
  }
}
