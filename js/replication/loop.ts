// The replication loop of one attempt: read, diff, fetch, write and checkpoint, one batch after the
// other. The pipeline runs the first three steps ahead, so the loop usually only waits for writes.
import { isDenial, throwIfSet } from '../core/errors.js';
import { BUILTIN_BATCH_SIZE } from '../core/options.js';
import { RestartRequiredError } from '../core/restarts.js';
import type { ChangesPage } from '../databases/common/changes-reader.js';
import { isLocal } from '../databases/open.js';
import type { PullTracker } from '../pending/pull-tracker.js';
import type { PushTracker } from '../pending/push-tracker.js';
import type { Batch, BatchWriteResult } from '../pipeline/batch.js';
import type { Pipeline } from '../pipeline/pipeline.js';
import type { WaitingDocuments } from '../pipeline/waiting-documents.js';
import { copyIfPlain, failedWrite } from '../pipeline/writer.js';
import { isLive } from '../pouchdb-internals/members.js';
import type { DiffResult } from '../protocol/diff-result.js';
import { leavesOfAll } from '../protocol/revisions.js';
import { seqNumber } from '../protocol/sequences.js';
import type { Change, Doc, Seq } from '../protocol/types.js';
import { awaitLater, throwIfAborted } from '../util/async.js';
import type { Attempt, Step } from './attempt.js';
import type { Checkpointer } from './checkpoints/checkpointer.js';
import type { Direction } from './direction.js';
import type { ReplicationEvents } from './events.js';
import type { PullRecorder } from './pull-memory.js';

const MIN_BACKLOG_CHANGES = 200;

/** What start.ts has prepared. */
export interface LoopParts {
  /** The sequence of the checkpoint. */
  since: Seq;
  pipeline: Pipeline;
  checkpointer: Checkpointer;
  rememberPull: PullRecorder | undefined;
  push: PushTracker | undefined;
  pull: PullTracker | undefined;
}

export interface LoopOptions extends LoopParts {
  direction: Direction;
  attempt: Attempt;
  events: ReplicationEvents;
}

export class Loop {
  readonly since: Seq;
  readonly #push: PushTracker | undefined;
  readonly #pull: PullTracker | undefined;
  readonly #rememberPull: PullRecorder | undefined;
  readonly #direction: Direction;
  readonly #attempt: Attempt;
  readonly #events: ReplicationEvents;
  readonly #pipeline: Pipeline;
  readonly #checkpointer: Checkpointer;
  readonly #waiting: WaitingDocuments;
  readonly #isLive: boolean;
  #batchCount = 0;
  /** Whether the target has accepted a document of the current batch. */
  #hasBatchWritten = false;
  #hasReachedEnd = false;
  /** In the pull of a live `sync`, resolves when the push's checkpoint covers the backlog. */
  #pushCheckpoint: Promise<void> | undefined;

  constructor(options: LoopOptions) {
    this.since = options.since;
    this.#push = options.push;
    this.#pull = options.pull;
    this.#rememberPull = options.rememberPull;
    this.#direction = options.direction;
    this.#attempt = options.attempt;
    this.#events = options.events;
    this.#pipeline = options.pipeline;
    this.#checkpointer = options.checkpointer;
    this.#waiting = options.direction.stages.waiting;
    this.#isLive = isLive(options.direction.context.options);
    options.events.setLastSeq(options.since);
  }

  /**
   * Resolves when a one-shot replication is complete.
   *
   * @throws if a step fails, or the attempt has ended.
   */
  async run(): Promise<void> {
    const events = this.#events;
    while (this.#isLive || !this.#hasReachedEnd) {
      this.#enter('reading');
      const batch = await this.#read();
      const { page } = batch;

      if (!page.isEnd) {
        this.#enter('diffing');
        events.startBatch(page);
        const { missing } = await this.#diff(batch);

        if (!missing.isEmpty) this.#startFetch();
        events.recordDiff(missing.documentCount);
        await batch.transfer(async (docs, { hasMore }) => {
          this.#enter('writing');
          events.recordFetch(docs, { hasMore });
          if (docs.length > 0)
            await this.#attempt.withoutInterruption(() => this.#write(batch, docs, { hasMore }));
          if (hasMore) this.#startFetch();
        });
      }

      this.#enter('checkpointing');
      const isCovered = this.#waiting.isEmpty;
      if (isCovered) events.setLastSeq(page.lastSeq);
      await this.#checkpoint(batch);
      if (isCovered && !page.isEnd) events.reportCheckpoint(page.lastSeq);
    }

    this.#enter('completing');
    events.reportIdle();
    throwIfAborted(this.#attempt.signal);
    await this.#direction.hooks.beforeComplete(this.#attempt.signal);
  }

  get hasReachedEnd(): boolean {
    return this.#hasReachedEnd;
  }

  /** Whether a live replication has caught up, and waits for changes. */
  get isIdle(): boolean {
    return this.#hasReachedEnd && this.#attempt.step === 'reading';
  }

  /** Whether a checkpoint or deferred documents are on their way. */
  get hasBackgroundWork(): boolean {
    return this.#checkpointer.isWriting || this.#waiting.hasDeferred;
  }

  /** Whether at least one full batch of PouchDB was read. */
  get hasBacklog(): boolean {
    return this.#pipeline.changeCount >= BUILTIN_BATCH_SIZE;
  }

  get pushedSeq(): number | undefined {
    return this.#push?.position;
  }

  markRestored(): void {
    this.#push?.markStale();
  }

  flushCheckpoint(): Promise<void> {
    return this.#checkpointer.flushUncovered();
  }

  /** Ends all backoffs, and checks the feed for changes at once. */
  pollNow(isNewNetwork: boolean): void {
    this.#pipeline.pollNow(isNewNetwork);
  }

  /** @throws if the attempt has ended, so that a late result has no effect. */
  #enter(step: Step): void {
    this.#attempt.enter(step);
    this.#showDocumentError();
  }

  /** A new attempt only queues its failing documents again in a batch, so this clears no error. */
  #showDocumentError(): void {
    const { firstError } = this.#waiting;
    if (firstError !== undefined) this.#events.setDocumentError(firstError);
  }

  /** Call this before further work. Without any, the idle loop or its end reports the error. */
  #reportFailedDocument(): void {
    const error = this.#waiting.takeUnreportedError();
    if (error) this.#events.reportDocumentFailure(error);
  }

  // Reading

  async #read(): Promise<Batch> {
    const { progress } = this.#direction.context.stats;
    if (this.#waiting.hasDeferred) {
      this.#direction.status.onTransferStarted();
      this.#events.reportActive();
      this.#reportFailedDocument();
    }
    this.#reportIdlePush();
    const onIdle = (error: unknown) => void awaitLater(this.#reportIdle(error));
    const batch = await this.#pipeline.nextBatch({
      onIdle: this.#hasReachedEnd ? onIdle : undefined,
      onSkipped: (seq) => this.#skipChanges(seq),
    });
    this.#batchCount += 1;
    this.#hasBatchWritten = false;
    const { page, origin } = batch;
    if (origin === 'feed') this.#pull?.recordPage(page);
    if (page.changes.length >= MIN_BACKLOG_CHANGES) await this.#startBacklog();
    if (origin === 'feed') progress.startBatch(page.changes, await this.#countChangesAfter(page));
    return batch;
  }

  /**
   * Delays `paused` until a checkpoint covers the echoes, but lets the next batch start meanwhile.
   *
   * @throws if that checkpoint fails, which the checkpointer reports.
   */
  async #reportIdle(error: unknown): Promise<void> {
    const batchCount = this.#batchCount;
    if (!error) await (this.#pushCheckpoint ?? this.#checkpointer.flushEchoes());
    const isStillIdle = this.#batchCount === batchCount && !this.#attempt.signal.aborted;
    if (isStillIdle) this.#events.reportIdle(error);
  }

  async #startBacklog(): Promise<void> {
    const { catchUpLock, isPush } = this.#direction;
    if (!catchUpLock || isPush || (await catchUpLock.startBacklog())) return;
    this.#attempt.restart('requested', 'another tab is catching up');
    throwIfAborted(this.#attempt.signal);
  }

  async #skipChanges(seq: Seq): Promise<void> {
    await this.#advance(seq, []);
    this.#direction.status.onAdvanced();
    this.#reportIdlePush();
    // A backlog may end with changes that are filtered out.
    if (this.#hasReachedEnd) await this.#finishCatchingUp();
  }

  #reportIdlePush(): void {
    if (this.pushedSeq === undefined || !this.#hasReachedEnd) return;
    this.#direction.pushProgress?.markIdle(this.pushedSeq, this.#checkpointer);
  }

  async #countChangesAfter({ isEnd, pending, lastSeq }: ChangesPage): Promise<number | null> {
    const { source } = this.#direction.context;
    if (isEnd) return 0;
    if (pending !== null || !isLocal(source)) return pending;
    const estimate = (await source.updateSeq()) - seqNumber(lastSeq);
    return estimate >= 0 ? estimate : null;
  }

  // Diffing and fetching

  async #diff(batch: Batch): Promise<DiffResult> {
    const { context, builtinLimits, isPush, pushProgress } = this.#direction;
    const { source, target, stats } = context;
    const { signal } = this.#attempt;
    const { changes } = batch.page;
    throwIfAborted(signal);
    builtinLimits.recordBatchStart();
    this.#reportFailedDocument();
    source.assertOpen();
    target.assertOpen();
    if (isPush) pushProgress?.markActive();
    const diff = await batch.diff();
    const isInitialFeed = batch.origin === 'feed' && !this.#hasReachedEnd;
    if (this.#pull && isInitialFeed) this.#rememberPull?.(diff.missing.list(), this.#pull.page);
    stats.progress.recordDiff(changes, diff.missing, diff.failed);
    if (!diff.missing.isEmpty && !signal.aborted) {
      this.#direction.status.onTransferStarted();
      // Whether an upload was purged can only be told from the number of purges before it.
      target.prefetchInfo();
    }
    await (this.#push ?? this.#pull)?.recordDiff(changes, diff);
    if (isPush && diff.failed.length === 0 && !signal.aborted) {
      const present = leavesOfAll(changes).filter((leaf) => !diff.missing.has(leaf));
      this.#direction.status.onPresent(present);
    }
    throwIfAborted(signal);
    return diff;
  }

  #startFetch(): void {
    this.#enter('fetching');
    this.#reportFailedDocument();
  }

  // Writing

  /** Reports what was written even if the write fails, and then ends the attempt. */
  async #write(batch: Batch, docs: Doc[], { hasMore }: { hasMore: boolean }): Promise<void> {
    const attempt = this.#attempt;
    const { isPush } = this.#direction;
    const reportedDocs = new Set<Doc>();
    const onConfirmed = (confirmedDocs: Doc[]) => {
      for (const doc of confirmedDocs) reportedDocs.add(doc);
      // Listeners may change the documents, whose revisions are recorded after the write.
      if (!attempt.signal.aborted) this.#events.reportConfirmed(confirmedDocs.map(copyIfPlain));
    };
    const onFailed = (error: unknown) => {
      if (!attempt.signal.aborted) this.#events.reportDocumentFailure(error);
    };
    const result = await this.#store(batch, docs, hasMore, isPush ? { onConfirmed, onFailed } : {});
    throwIfAborted(attempt.signal);

    const { fatalError: error } = result;
    if (error && !attempt.postponedEnd) {
      // Other requests would not change the outcome of a local write.
      if (isPush) await attempt.fail(error);
      else attempt.end({ type: 'failed', error });
    }
    throwIfAborted(attempt.signal);
    const endType = attempt.postponedEnd?.type;
    const coversBatch = !hasMore && this.#waiting.isEmpty && !error && endType !== 'failed';
    this.#showDocumentError();
    this.#events.reportWrite(
      { ...result, docs: result.docs.filter((doc) => !reportedDocs.has(doc)) },
      { lastSeq: coversBatch ? batch.page.lastSeq : undefined, restarts: endType === 'restart' },
    );
  }

  async #store(
    batch: Batch,
    docs: Doc[],
    hasMore: boolean,
    callbacks: Parameters<Batch['write']>[1],
  ): Promise<BatchWriteResult> {
    const { feedDeferral, isPush, context, catchUpLock, name } = this.#direction;
    if (!isPush) {
      await feedDeferral?.yieldToPush();
      await this.#pull?.recordDownload(docs);
    }
    const checkQuorum = this.#push?.prepareQuorumCheck();
    const startedAt = performance.now();
    throwIfAborted(this.#attempt.signal);
    const result: BatchWriteResult = await batch.write(docs, callbacks).catch(failedWrite);
    context.stats.recordWait('write', startedAt);
    this.#hasBatchWritten ||=
      result.docs.length > result.results.filter(({ error }) => error).length;
    this.#checkpointer.addSamples(result.samples);
    if (result.results.some(isDenial)) catchUpLock?.markDenied(name);
    // `last_seq` cannot advance in the middle of a batch, but a restore has to be detectable.
    if (hasMore) this.#checkpointer.touch();
    try {
      await checkQuorum?.();
      await this.#push?.recordWrite(result);
      return result;
    } catch (error) {
      return { ...result, fatalError: result.fatalError ?? error };
    }
  }

  // Checkpointing

  async #checkpoint(batch: Batch): Promise<void> {
    const { isPush, activeTask, builtinLimits } = this.#direction;
    const { signal } = this.#attempt;
    const { changes, lastSeq, isEnd, pending } = batch.page;
    if (batch.origin === 'feed') activeTask.advance(changes.length);
    const presentChanges = await batch.finish();
    throwIfAborted(signal);

    this.#checkpointer.addSourceChanges(changes);
    this.#checkpointer.addSamples(leavesOfAll(presentChanges));
    // A retry that has failed again, or an edit that has to wait, leaves nothing for a checkpoint.
    const isEdit = this.#hasReachedEnd && presentChanges.length === 0;
    const mayBeFutile = batch.origin !== 'feed' || isEdit;
    const isFutile = mayBeFutile && !this.#hasBatchWritten && !this.#waiting.isEmpty;
    if (isFutile) await this.#push?.advance(changes, undefined);
    else await this.#advance(lastSeq, changes);
    const isCaughtUp = isEnd || (this.#hasReachedEnd && !pending);
    if (isCaughtUp) this.#push?.markCaughtUp();
    const confirmation = isCaughtUp ? this.#pull?.confirmWrites() : undefined;
    const pushWait = isEnd && !isPush ? awaitLater(this.#waitForPush()) : undefined;
    const awaitsCheckpoint = isEnd && !this.#continuesDuringCheckpoint;
    if (awaitsCheckpoint || this.#mustAwaitCheckpoint) await this.#flushCheckpoint();
    await confirmation;
    await pushWait;
    if (isCaughtUp) await this.#finishCatchingUp();
    if (isEnd) {
      this.#checkpointer.markCaughtUp();
      if (!this.#isLive) throwIfSet(this.#checkpointer.localSourceError);
    }

    throwIfAborted(signal);
    this.#hasReachedEnd ||= isEnd;
    builtinLimits.recordBatchEnd();
    this.#events.setDocumentError(this.#waiting.firstError);
  }

  /** Whether the next checkpoint includes a lookup, which the edits of a live push must not wait for. */
  get #continuesDuringCheckpoint(): boolean {
    return this.#isLive && this.#checkpointer.hasEchoes;
  }

  /** A checkpoint that cannot advance must not delay the documents which it waits for. */
  async #flushCheckpoint(): Promise<void> {
    const isAwaited = this.#waiting.isEmpty || Boolean(this.#direction.context.hasBuiltinLimits);
    const flushing = awaitLater(this.#checkpointer.flush({ isAwaited }));
    if (isAwaited) await flushing;
  }

  /** Keeps a pull from pausing while the push is still reading past the pulled documents. */
  async #waitForPush(): Promise<void> {
    const { context, feedDeferral, pushProgress } = this.#direction;
    feedDeferral?.end();
    await feedDeferral?.yieldToPush();
    if (!pushProgress || context.stats.docsWritten === 0) return;
    await pushProgress.waitUntilCurrent(this.#attempt.signal);
    this.#pushCheckpoint = pushProgress.flushEchoes();
  }

  /**
   * Whether the next batch has to wait for the checkpoint of this one, as in PouchDB. Only the
   * batches of a backlog may share one.
   */
  get #mustAwaitCheckpoint(): boolean {
    const { source, target, hasBuiltinLimits } = this.#direction.context;
    if (this.#hasReachedEnd || hasBuiltinLimits) return true;
    if (source.needsEveryCheckpoint || target.needsEveryCheckpoint) return true;
    // Only a checkpoint tells a purged upload from one that a restore has lost.
    return this.#hasBatchWritten && target.mayHavePurges;
  }

  async #finishCatchingUp(): Promise<void> {
    const { catchUpLock, name } = this.#direction;
    if (!catchUpLock?.isCatchingUp(name) || this.#waiting.hasDeferred) return;
    const isAwaited = !this.#continuesDuringCheckpoint;
    const finish = async () => {
      await this.#checkpointer.flush({ isAwaited });
      if (!this.#attempt.signal.aborted) catchUpLock.markCaughtUp(name);
    };
    const finishing = awaitLater(finish());
    if (isAwaited) await finishing;
  }

  /**
   * Records that every change up to `seq` is written, denied, waiting, or postponed as an echo.
   *
   * @param changes - The changes that were processed since the last call.
   */
  async #advance(seq: Seq, changes: Change[]): Promise<void> {
    const { source } = this.#direction.context;
    const waiting = this.#waiting;
    if (waiting.shouldRepeatDenied) throw new RestartRequiredError('deniedOutOfOrder');
    const isBlocked = !waiting.isEmpty;
    const stableSeq = await source.stableSeq(seq);
    const hasBecomeStable = this.#direction.updateSeqStability(stableSeq !== undefined);
    if (hasBecomeStable) {
      waiting.startNewPass();
      throw new RestartRequiredError('sequencesUnstable');
    }

    if (stableSeq === undefined) {
      this.#checkpointer.touch();
    } else if (isBlocked) {
      this.#checkpointer.touch((fingerprint) => waiting.setResumePoint(stableSeq, fingerprint));
    } else {
      this.#checkpointer.save(stableSeq);
    }
    await this.#push?.advance(changes, stableSeq);
  }
}
