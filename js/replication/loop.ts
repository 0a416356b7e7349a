// The replication loop of one attempt: read, diff, fetch, write and checkpoint, one batch after the
// other. The pipeline runs the first three steps ahead, so the loop usually only waits for writes.
import { throwIfSet } from '../core/errors.js';
import { BUILTIN_BATCH_SIZE } from '../core/options.js';
import { RestartRequiredError } from '../core/restarts.js';
import type { WriteResult } from '../databases/common/write.js';
import { isRemote } from '../databases/remote-database.js';
import type { Batch } from '../pipeline/batch.js';
import type { TransferContext } from '../pipeline/context.js';
import type { Advance } from '../pipeline/hooks.js';
import type { Pipeline } from '../pipeline/pipeline.js';
import type { WaitingDocuments } from '../pipeline/waiting-documents.js';
import { copyIfPlain, failedWrite } from '../pipeline/writer.js';
import { isLive } from '../pouchdb-internals/members.js';
import type { DiffResult } from '../protocol/diff-result.js';
import { seqNumber } from '../protocol/sequences.js';
import type { Doc, Seq } from '../protocol/types.js';
import { awaitLater, throwIfAborted } from '../util/async.js';
import type { Attempt, Step } from './attempt.js';
import type { Checkpointer } from './checkpoints/checkpointer.js';
import type { Direction } from './direction.js';
import type { ReplicationEvents } from './events.js';
import type { UnconfirmedRevisions } from './known-revisions/unconfirmed-revisions.js';

/** What start.ts has prepared. */
export interface LoopParts {
  checkpointSeq: Seq;
  /** Where the pipeline has started to read the feed. */
  since: Seq;
  pipeline: Pipeline;
  checkpointer: Checkpointer;
  unconfirmed: UnconfirmedRevisions;
}

export interface LoopOptions extends LoopParts {
  direction: Direction;
  attempt: Attempt;
  events: ReplicationEvents;
}

export class Loop {
  readonly #context: TransferContext;
  readonly #direction: Direction;
  readonly #attempt: Attempt;
  readonly #events: ReplicationEvents;
  readonly #pipeline: Pipeline;
  readonly #checkpointer: Checkpointer;
  readonly #unconfirmed: UnconfirmedRevisions;
  readonly #waiting: WaitingDocuments;
  readonly #isLive: boolean;
  /** Every change up to here is written, denied or waiting. */
  #position: Seq;
  #batchCount = 0;
  /** Whether the target has accepted a document of the current batch. */
  #hasBatchWritten = false;
  #hasReachedEnd = false;
  /** In the pull of a live `sync`, resolves when the push's checkpoint covers the backlog. */
  #pushCheckpoint: Promise<void> | undefined;

  constructor(options: LoopOptions) {
    this.#context = options.direction.context;
    this.#direction = options.direction;
    this.#attempt = options.attempt;
    this.#events = options.events;
    this.#pipeline = options.pipeline;
    this.#checkpointer = options.checkpointer;
    this.#unconfirmed = options.unconfirmed;
    this.#position = options.since;
    this.#waiting = options.direction.stages.waiting;
    this.#isLive = isLive(options.direction.context.options);
    options.events.setLastSeq(options.checkpointSeq);
  }

  /**
   * Resolves when a one-shot replication is complete.
   *
   * @throws if a step fails, or the attempt has ended.
   */
  async run(): Promise<void> {
    const events = this.#events;
    const { hooks } = this.#context;
    const { signal } = this.#attempt;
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
    await this.#direction.group.repeatLostPush(hooks, signal);
    throwIfAborted(signal);
    events.reportIdle();
    throwIfAborted(signal);
    await hooks.run((each) => each.beforeComplete?.());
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
    const { hooks } = this.#context;
    if (this.#waiting.hasDeferred) {
      hooks.notify({ type: 'transferring' });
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
    throwIfAborted(this.#attempt.signal);
    await hooks.run((each) => each.beforeBatch?.(batch));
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

  async #skipChanges(seq: Seq): Promise<void> {
    const stableSeq = await this.#scheduleCheckpoint(seq);
    await this.#advance({ changes: [], seq: stableSeq, isCaughtUp: false });
    this.#reportIdlePush();
    if (!this.#hasReachedEnd) return;
    await this.#confirmLastEchoes();
    // A backlog may end with changes that are filtered out.
    await this.#context.hooks.run((each) => each.afterCatchUp?.());
  }

  /** The longer an echo waits for its checkpoint, the likelier it is to be uploaded after a purge. */
  async #confirmLastEchoes(): Promise<void> {
    const { echoes } = this.#unconfirmed;
    if (!echoes || echoes.isEmpty || echoes.expectsMore) return;
    // The changes of one write arrive one by one, and should share a checkpoint.
    const hasReadAll = seqNumber(this.#position) >= (await this.#context.source.updateSeq());
    if (hasReadAll) void awaitLater(this.#checkpointer.flushEchoes());
  }

  #reportIdlePush(): void {
    const { isPush, pushPosition } = this.#direction;
    if (isPush && this.#hasReachedEnd)
      pushPosition?.markIdle(seqNumber(this.#position), this.#checkpointer);
  }

  // Diffing and fetching

  async #diff(batch: Batch): Promise<DiffResult> {
    const { builtinLimits, isPush, pushPosition } = this.#direction;
    const { source, target, hooks } = this.#context;
    const { signal } = this.#attempt;
    throwIfAborted(signal);
    builtinLimits.recordBatchStart();
    this.#reportFailedDocument();
    source.assertOpen?.();
    target.assertOpen?.();
    if (isPush) pushPosition?.markActive();
    const diff = await batch.diff();
    throwIfAborted(signal);
    if (!diff.missing.isEmpty) {
      hooks.notify({ type: 'transferring' });
      // Whether an upload was purged can only be told from the number of purges before it.
      target.prefetchInfo?.();
    }
    await hooks.run((each) => each.afterDiff?.(batch.page.changes, diff));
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
    const reportedDocs = new Set<Doc>();
    const result = await this.#writeDocs(batch, docs, reportedDocs);
    this.#hasBatchWritten ||=
      result.docs.length > result.results.filter(({ error }) => error).length;
    this.#unconfirmed.addSamples(result.samples);
    // `last_seq` cannot advance in the middle of a batch, but a restore has to be detectable.
    if (hasMore) this.#checkpointer.touch();
    let error = result.fatalError;
    await this.#context.hooks
      .run((each) => each.afterWrite?.(result))
      .catch((hookError: unknown) => (error ??= hookError));
    if (error) await this.#failAfterWrite(error);

    throwIfAborted(attempt.signal);
    const endType = attempt.postponedEnd?.type;
    const coversBatch = !hasMore && this.#waiting.isEmpty && !error && endType !== 'failed';
    const unreportedDocs = result.docs.filter((doc) => !reportedDocs.has(doc));
    this.#showDocumentError();
    this.#events.reportWrite(
      { ...result, docs: unreportedDocs, fatalError: error },
      { lastSeq: coversBatch ? batch.page.lastSeq : undefined, restarts: endType === 'restart' },
    );
  }

  /** Never rejects. An upload may take long, so its parts are reported and added to `reportedDocs`. */
  async #writeDocs(batch: Batch, docs: Doc[], reportedDocs: Set<Doc>): Promise<WriteResult> {
    const { isPush } = this.#direction;
    const { signal } = this.#attempt;
    const onConfirmed = (confirmedDocs: Doc[]) => {
      for (const doc of confirmedDocs) reportedDocs.add(doc);
      // Listeners may change the documents, whose revisions the hooks get after the write.
      if (!signal.aborted) this.#events.reportConfirmed(confirmedDocs.map(copyIfPlain));
    };
    const onFailed = (error: unknown) => {
      if (!signal.aborted) this.#events.reportDocumentFailure(error);
    };
    const startedAt = performance.now();
    const result = await batch
      .write(docs, isPush ? { onConfirmed, onFailed } : {})
      .catch(failedWrite);
    this.#context.stats.recordWait('write', startedAt);
    return result;
  }

  async #failAfterWrite(error: unknown): Promise<void> {
    const attempt = this.#attempt;
    if (attempt.signal.aborted || attempt.postponedEnd) return;
    // A restart with other requests would not change the outcome of a local write.
    if (this.#direction.isPush) await attempt.fail(error);
    else attempt.end({ type: 'failed', error });
  }

  // Checkpointing

  async #checkpoint(batch: Batch): Promise<void> {
    const { isPush, activeTask, builtinLimits } = this.#direction;
    const { signal } = this.#attempt;
    const { changes, lastSeq, isEnd, pending } = batch.page;
    if (batch.origin === 'feed') activeTask.advance(changes.length);
    const presentChanges = await batch.finish();
    throwIfAborted(signal);

    this.#unconfirmed.addBatch(changes, presentChanges);
    // A retry that has failed again, or an edit that has to wait, leaves nothing for a checkpoint.
    const isEdit = this.#hasReachedEnd && presentChanges.length === 0;
    const mayBeFutile = batch.origin !== 'feed' || isEdit;
    const isFutile = mayBeFutile && !this.#hasBatchWritten && !this.#waiting.isEmpty;
    const seq = isFutile ? undefined : await this.#scheduleCheckpoint(lastSeq);
    const isCaughtUp = isEnd || (this.#hasReachedEnd && !pending);
    await this.#advance({ changes, seq, isCaughtUp });

    const pushWait = isEnd && !isPush ? awaitLater(this.#waitForPush()) : undefined;
    const awaitsCheckpoint = isEnd && !this.#continuesDuringCheckpoint;
    if (awaitsCheckpoint || this.#mustAwaitCheckpoint) await this.#flushCheckpoint();
    await pushWait;
    if (isCaughtUp) await this.#context.hooks.run((each) => each.afterCatchUp?.());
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
    const isAwaited = this.#waiting.isEmpty || Boolean(this.#context.hasBuiltinLimits);
    const flushing = awaitLater(this.#checkpointer.flush({ isAwaited }));
    if (isAwaited) await flushing;
  }

  /** Keeps a pull from pausing while the push is still reading past the pulled documents. */
  async #waitForPush(): Promise<void> {
    const { feedDeferral, pushPosition } = this.#direction;
    feedDeferral?.end();
    await feedDeferral?.waitForPush();
    if (!pushPosition || this.#context.stats.docsWritten === 0) return;
    await pushPosition.waitUntilCurrent(this.#attempt.signal);
    this.#pushCheckpoint = pushPosition.flushEchoes();
  }

  /**
   * Whether the next batch has to wait for the checkpoint of this one, as in PouchDB. Only the
   * batches of a backlog may share one, and so may the edits between the echoes of a backlog.
   */
  get #mustAwaitCheckpoint(): boolean {
    const { source, target, hasBuiltinLimits } = this.#context;
    const hasBacklog = !this.#hasReachedEnd || this.#unconfirmed.echoes?.hasBacklog;
    if (!hasBacklog || hasBuiltinLimits) return true;
    if (source.needsEveryCheckpoint || target.needsEveryCheckpoint) return true;
    // Only a checkpoint tells a purged upload from one that a restore has lost.
    return this.#hasBatchWritten && isRemote(target) && target.mayHavePurges;
  }

  async #advance(advance: Advance): Promise<void> {
    await this.#context.hooks.run((each) => each.afterAdvance?.(advance));
    this.#position = advance.seq ?? this.#position;
  }

  /**
   * Call this once every change up to `seq` is written, denied, waiting, or postponed as an echo.
   *
   * @returns The latest sequence up to `seq` before which no further change can appear, if any.
   */
  async #scheduleCheckpoint(seq: Seq): Promise<Seq | undefined> {
    const { source } = this.#context;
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
    return stableSeq;
  }
}
