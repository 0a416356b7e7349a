// One attempt of a replication: a pass over the changes feed, from a checkpoint until it completes,
// fails or is cancelled. It runs the tasks of the state machine. attempt-startup.ts creates it.
import { isDenial, RestartRequiredError, throwIfSet } from '../core/errors.js';
import { BUILTIN_BATCH_SIZE } from '../core/options.js';
import type { ChangesPage } from '../databases/common/changes-reader.js';
import { isLocal } from '../databases/open.js';
import { isRemote } from '../databases/remote-database.js';
import type { PullTracker } from '../pending/pull-tracker.js';
import type { PushTracker } from '../pending/push-tracker.js';
import type { Batch, BatchWriteResult } from '../pipeline/batch.js';
import type { Pipeline } from '../pipeline/pipeline.js';
import { copyIfPlain, failedWrite } from '../pipeline/writer.js';
import { isLive } from '../pouchdb-internals/members.js';
import { leavesOfAll } from '../protocol/revisions.js';
import { seqNumber } from '../protocol/sequences.js';
import type { Change, Doc, Seq } from '../protocol/types.js';
import type { PushAttempt } from '../status/upload-counter.js';
import { awaitLater, throwIfAborted } from '../util/async.js';
import type { Checkpointer } from './checkpoints/checkpointer.js';
import type { Direction } from './direction.js';
import type { PullRecorder } from './pull-memory.js';
import type { Input, Task, TaskResult } from './state-machine.js';

/**
 * A page with this many changes is a backlog, which only one tab should download. For fewer,
 * the requests of a restart would cost more than they save.
 */
const MIN_BACKLOG_CHANGES = 200;

export interface AttemptCallbacks {
  /** Passes news to the state machine while a task is running. */
  report: (input: Extract<Input, { type: 'idle' | 'confirmed' | 'transferring' }>) => void;
  /** Is called if a document has used up its tries, and the attempt continues with others. */
  onDocumentFailed: (error: unknown) => void;
  /** Asks for a new attempt. The reason is logged. */
  requestRestart: (reason: string) => void;
}

export interface AttemptParts {
  direction: Direction;
  /** The sequence of the checkpoint. */
  since: Seq;
  pipeline: Pipeline;
  checkpointer: Checkpointer;
  rememberPull: PullRecorder | undefined;
  /** One of these two is set if exactly one of the databases is remote. */
  push: PushTracker | undefined;
  pull: PullTracker | undefined;
  callbacks: AttemptCallbacks;
  /** Aborts when the attempt ends. */
  signal: AbortSignal;
}

export class Attempt implements PushAttempt {
  readonly since: Seq;
  readonly #push: PushTracker | undefined;
  readonly #pull: PullTracker | undefined;
  readonly #direction: Direction;
  readonly #pipeline: Pipeline;
  readonly #checkpointer: Checkpointer;
  readonly #rememberPull: PullRecorder | undefined;
  readonly #callbacks: AttemptCallbacks;
  readonly #signal: AbortSignal;
  #batch: Batch | undefined;
  /** Whether the target has accepted a document of the current batch. */
  #hasBatchWritten = false;
  #hasReachedEnd = false;
  /** In the pull of a live `sync`, resolves when the push's checkpoint covers the backlog. */
  #pushCheckpoint: Promise<void> | undefined;

  constructor(parts: AttemptParts) {
    this.since = parts.since;
    this.#push = parts.push;
    this.#pull = parts.pull;
    this.#direction = parts.direction;
    this.#pipeline = parts.pipeline;
    this.#checkpointer = parts.checkpointer;
    this.#rememberPull = parts.rememberPull;
    this.#callbacks = parts.callbacks;
    this.#signal = parts.signal;
  }

  /** Whether a checkpoint or deferred documents are on their way. */
  get hasBackgroundWork(): boolean {
    return this.#checkpointer.isWriting || this.#direction.stages.waiting.hasDeferred;
  }

  get isRunning(): boolean {
    return !this.#signal.aborted;
  }

  /** Whether the attempt is running, and has read at least one full batch of PouchDB. */
  get hasBacklog(): boolean {
    return this.isRunning && this.#pipeline.changeCount >= BUILTIN_BATCH_SIZE;
  }

  get pushedSeq(): number | undefined {
    return this.#push?.position;
  }

  /** Call this if the server may have been restored during this attempt. */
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

  run(task: Task): Promise<TaskResult> {
    switch (task.type) {
      case 'read':
        return this.#read(task.isCaughtUp);
      case 'diff':
        return this.#diff();
      case 'fetch':
        return this.#fetch();
      case 'write':
        return this.#write(task.docs, task.hasMore);
      case 'finishBatch':
        return this.#finishBatch();
    }
  }

  /** Whether a document is waiting, so that the checkpoint cannot advance. */
  get #isCheckpointBlocked(): boolean {
    return !this.#direction.stages.waiting.isEmpty;
  }

  /** Whether the next checkpoint includes a lookup, which the edits of a live push must not wait for. */
  get #continuesDuringCheckpoint(): boolean {
    return isLive(this.#direction.context.options) && this.#checkpointer.hasEchoes;
  }

  /** @throws if the attempt has ended. */
  #currentBatch(): Batch {
    throwIfAborted(this.#signal);
    if (!this.#batch) throw new Error('No batch has been read');
    return this.#batch;
  }

  /** Call this before further work. Without any, the end of the attempt or `idle` has the error. */
  #reportFailure(): void {
    const error = this.#direction.stages.waiting.takeUnreportedError();
    if (error) this.#callbacks.onDocumentFailed(error);
  }

  async #read(isCaughtUp: boolean): Promise<TaskResult> {
    const { progress } = this.#direction.context.stats;
    if (this.#direction.stages.waiting.hasDeferred) {
      this.#direction.status.onTransferStarted();
      this.#callbacks.report({ type: 'transferring' });
      this.#reportFailure();
    }
    this.#reportIdlePush();
    this.#batch = await this.#pipeline.nextBatch({
      onIdle: isCaughtUp ? (error) => void awaitLater(this.#reportIdle(error)) : undefined,
      onSkipped: (seq) => this.#skipChanges(seq),
    });
    this.#hasBatchWritten = false;
    const { page, origin } = this.#batch;
    if (origin === 'feed') this.#pull?.recordPage(page);
    if (page.changes.length >= MIN_BACKLOG_CHANGES) await this.#startBacklog();
    if (origin === 'feed') progress.startBatch(page.changes, await this.#countChangesAfter(page));
    return { type: 'page', page, isCheckpointBlocked: this.#isCheckpointBlocked };
  }

  /**
   * Delays `paused` until a checkpoint covers the echoes, but lets the next batch start meanwhile.
   *
   * @throws if that checkpoint fails, which the checkpointer reports.
   */
  async #reportIdle(error: unknown): Promise<void> {
    const lastBatch = this.#batch;
    if (!error) await (this.#pushCheckpoint ?? this.#checkpointer.flushEchoes());
    if (this.#batch === lastBatch) this.#callbacks.report({ type: 'idle', error });
  }

  /** @throws if another tab is already downloading the changes, which ends this attempt. */
  async #startBacklog(): Promise<void> {
    const { catchUpLock, isPush } = this.#direction;
    if (!catchUpLock || isPush || (await catchUpLock.startBacklog())) return;
    if (!this.#signal.aborted) this.#callbacks.requestRestart('another tab is catching up');
    throwIfAborted(this.#signal);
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

  /** Servers report this number. For a local database, it is estimated from the sequences. */
  async #countChangesAfter({ isEnd, pending, lastSeq }: ChangesPage): Promise<number | null> {
    const { source } = this.#direction.context;
    if (isEnd) return 0;
    if (pending !== null || !isLocal(source)) return pending;
    const estimate = (await source.updateSeq()) - seqNumber(lastSeq);
    return estimate >= 0 ? estimate : null;
  }

  async #diff(): Promise<TaskResult> {
    const { source, target, stats } = this.#direction.context;
    this.#reportFailure();
    source.assertOpen?.();
    target.assertOpen?.();
    const batch = this.#currentBatch();
    const { changes } = batch.page;
    if (this.#direction.isPush) this.#direction.pushProgress?.markActive();
    const diff = await batch.diff();
    const isInitialFeed = batch.origin === 'feed' && !this.#hasReachedEnd;
    if (this.#pull && isInitialFeed) this.#rememberPull?.(diff.missing.list(), this.#pull.page);
    stats.progress.recordDiff(changes, diff.missing, diff.failed);
    if (!diff.missing.isEmpty && !this.#signal.aborted) {
      this.#direction.status.onTransferStarted();
      // Whether an upload was purged can only be told from the number of purges before it.
      target.prefetchInfo?.();
    }
    await (this.#push ?? this.#pull)?.recordDiff(changes, diff);
    if (this.#direction.isPush && diff.failed.length === 0 && !this.#signal.aborted) {
      const present = leavesOfAll(changes).filter((leaf) => !diff.missing.has(leaf));
      this.#direction.status.onPresent(present);
    }
    return {
      type: 'diffed',
      missingCount: diff.missing.documentCount,
      isCheckpointBlocked: this.#isCheckpointBlocked,
    };
  }

  async #fetch(): Promise<TaskResult> {
    this.#reportFailure();
    const { docs, hasMore } = await this.#currentBatch().fetch();
    return { type: 'fetched', docs, hasMore, isCheckpointBlocked: this.#isCheckpointBlocked };
  }

  /** The state machine defers failures during a write, so they have to be part of the result. */
  async #write(docs: Doc[], hasMore: boolean): Promise<TaskResult> {
    const { feedDeferral, isPush, context, catchUpLock, name } = this.#direction;
    if (!isPush) {
      await feedDeferral?.yieldToPush();
      await this.#pull?.recordDownload(docs);
    }

    const reportedDocs = new Set<Doc>();
    const report = (confirmedDocs: Doc[]) => {
      for (const doc of confirmedDocs) reportedDocs.add(doc);
      // Listeners may change the documents, whose revisions are recorded after the write.
      this.#callbacks.report({ type: 'confirmed', docs: confirmedDocs.map(copyIfPlain) });
    };
    const callbacks = isPush
      ? { onConfirmed: report, onFailed: this.#callbacks.onDocumentFailed }
      : {};
    const checkQuorum = this.#push?.prepareQuorumCheck();
    const startedAt = performance.now();
    const writing = this.#currentBatch().write(docs, callbacks);
    const result: BatchWriteResult = await writing.catch(failedWrite);
    context.stats.recordWait('write', startedAt);
    this.#hasBatchWritten ||=
      result.docs.length > result.results.filter(({ error }) => error).length;
    this.#checkpointer.addSamples(result.samples);
    if (result.results.some(isDenial)) catchUpLock?.markDenied(name);
    // `last_seq` cannot advance in the middle of a batch, but a restore has to be detectable.
    if (hasMore) this.#checkpointer.touch();

    let { fatalError } = result;
    try {
      await checkQuorum?.();
      await this.#push?.recordWrite(result);
    } catch (error) {
      fatalError ??= error;
    }
    return {
      type: 'written',
      result: { ...result, docs: result.docs.filter((doc) => !reportedDocs.has(doc)), fatalError },
      isCheckpointBlocked: this.#isCheckpointBlocked,
    };
  }

  async #finishBatch(): Promise<TaskResult> {
    const { context, isPush } = this.#direction;
    const batch = this.#currentBatch();
    const { changes, lastSeq, isEnd, pending } = batch.page;
    if (batch.origin === 'feed') this.#direction.activeTask.advance(changes.length);
    const presentChanges = await batch.finish();
    if (this.#signal.aborted) return { type: 'batchFinished' };

    this.#checkpointer.addSourceChanges(changes);
    this.#checkpointer.addSamples(leavesOfAll(presentChanges));
    // A retry that has failed again, or an edit that has to wait, leaves nothing for a checkpoint.
    const isEdit = this.#hasReachedEnd && presentChanges.length === 0;
    const mayBeFutile = batch.origin !== 'feed' || isEdit;
    const isFutile = mayBeFutile && !this.#hasBatchWritten && this.#isCheckpointBlocked;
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
      this.#hasReachedEnd = true;
      this.#checkpointer.markCaughtUp();
      if (!isLive(context.options)) throwIfSet(this.#checkpointer.localSourceError);
    }
    return { type: 'batchFinished' };
  }

  /** A checkpoint that cannot advance must not delay the documents which it waits for. */
  async #flushCheckpoint(): Promise<void> {
    const isAwaited =
      !this.#isCheckpointBlocked || Boolean(this.#direction.context.hasBuiltinLimits);
    const flushing = awaitLater(this.#checkpointer.flush({ isAwaited }));
    if (isAwaited) await flushing;
  }

  /** Keeps a pull from pausing while the push is still reading past the pulled documents. */
  async #waitForPush(): Promise<void> {
    const { context, feedDeferral, pushProgress } = this.#direction;
    feedDeferral?.end();
    await feedDeferral?.yieldToPush();
    if (!pushProgress || context.stats.docsWritten === 0) return;
    await pushProgress.waitUntilCurrent(this.#signal);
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
    return this.#hasBatchWritten && isRemote(target) && target.mayHavePurges;
  }

  /** Lets the tabs that wait for this one continue from its checkpoint. */
  async #finishCatchingUp(): Promise<void> {
    const { catchUpLock, name, stages } = this.#direction;
    if (!catchUpLock?.isCatchingUp(name) || stages.waiting.hasDeferred) return;
    const isAwaited = !this.#continuesDuringCheckpoint;
    const finish = async () => {
      await this.#checkpointer.flush({ isAwaited });
      if (!this.#signal.aborted) catchUpLock.markCaughtUp(name);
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
    const { waiting } = this.#direction.stages;
    if (waiting.shouldRepeatDenied)
      throw new RestartRequiredError('Documents were denied before an earlier one had arrived');
    const isBlocked = this.#isCheckpointBlocked;
    const stableSeq = await source.stableSeq(seq);
    const hasBecomeStable = this.#direction.updateSeqStability(stableSeq !== undefined);
    if (hasBecomeStable) {
      waiting.startNewPass();
      throw new RestartRequiredError('Another tab may have written at earlier sequences');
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
