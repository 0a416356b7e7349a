// Prepares the batches of one attempt in advance. It reads pages of the changes feed, compares them
// with the target and prefetches their documents, while earlier batches are still being written.
// The caller takes one batch after the other, so documents are written in the order of the feed.
import { BUILTIN_BATCH_SIZE, builtinReadSize } from '../core/options.js';
import type {
  ChangesPage,
  ChangesReader,
  FeedControls,
  FeedPage,
} from '../databases/common/changes-reader.js';
import {
  type DownloaderOptions,
  type FetchJob,
  type FetchResult,
  withWholeDocuments,
} from '../databases/common/downloader.js';
import { FailureRun } from '../databases/common/failure-run.js';
import { maxBufferBytesOf, maxReadTargetOf } from '../databases/common/read-sizer.js';
import { isMainThread, yieldToEventLoop } from '../platform/environment.js';
import { hasOpenIndex } from '../pouchdb-internals/indexes.js';
import { isLive } from '../pouchdb-internals/members.js';
import { toErrorResult } from '../protocol/bulk-docs.js';
import {
  type ChangesOptions,
  createChangeFilter,
  includesDocs,
  toChangesOptions,
} from '../protocol/changes.js';
import type { DiffResult } from '../protocol/diff-result.js';
import { toChange } from '../protocol/revisions.js';
import { seqNumber } from '../protocol/sequences.js';
import type { Change, FeedRow, RawFeedRow, Seq } from '../protocol/types.js';
import {
  awaitLater,
  createDeferred,
  Notifier,
  sleep,
  throwIfAborted,
  whenSettled,
} from '../util/async.js';
import { Batch, type BatchParams } from './batch.js';
import { batchSizeOf, maxQueuedChangesOf, writesWholeBatches } from './batch-limits.js';
import type { TransferContext } from './context.js';
import { DeferredTransfer, type DeferredTransferOptions } from './deferred-transfer.js';
import { type DiffHints, DiffShortcuts } from './diff-shortcuts.js';
import { PushWindow } from './push-window.js';
import type { Stages } from './stages.js';
import { Transfer } from './transfer.js';

/** The share of `maxBufferBytes` that is left for fetching if the feed includes documents. */
const FETCH_BUFFER_SHARE = 3 / 4;

/** A live feed delivers changes one by one. While this many batches wait, they accumulate. */
const MAX_QUEUED_LIVE_BATCHES = 2;

/** Long enough for a local feed to deliver a hundred rows, and too short to notice in an edit. */
const ECHO_DELAY_MS = 10;

/** With this many changes, one more round trip is a small part of the total time. */
const MIN_LONG_BACKLOG_CHANGES = 2_000;

export interface PipelineOptions {
  context: TransferContext;
  stages: Stages;
  since: Seq;
  hints?: DiffHints;
  /** Only compare the changes, without fetching any documents. */
  isDiffOnly?: boolean;
  /** Sees each row before the app's filter, and may exclude it. */
  selectRow?: (row: FeedRow) => boolean;
  /** Whether `selectRow` needs the document of each row. */
  needsDocs?: boolean;
  /** End with the feed, even if documents are still waiting. */
  skipsRetries?: boolean;
  /** Let other documents pass those with large files. The plain route ignores this. */
  defersFiles?: boolean;
  onDocumentFailed?: DeferredTransferOptions['onDocumentFailed'];
  /** Its `login` fails with the feed. */
  feed?: FeedControls;
  checkFeed?: DownloaderOptions['checkFeed'];
  /** Is called for each batch once its downloads, if it has any, are queued. */
  onPrefetch?: () => void;
  /** Stops all work. The pipeline holds connections and WebAssembly memory until it aborts. */
  signal: AbortSignal;
}

export interface NextBatchCallbacks {
  /**
   * Is called before a live pipeline starts to wait for changes.
   *
   * @param error - Set if a document keeps failing, and is waiting for a retry.
   */
  onIdle?: (error: unknown) => void;
  /**
   * Is called if the changes up to `seq` need no batch, because they were filtered out, or
   * postponed as echoes.
   */
  onSkipped?: (seq: Seq) => Promise<void>;
}

export class Pipeline {
  readonly #options: PipelineOptions;
  readonly #context: TransferContext;
  readonly #signal: AbortSignal;
  readonly #isLive: boolean;
  readonly #transfer: Transfer;
  readonly #filter: (row: FeedRow) => boolean;
  readonly #reader: ChangesReader;
  readonly #shortcuts: DiffShortcuts;
  /** What all batches share. */
  readonly #batchParts: Pick<
    BatchParams,
    'context' | 'stages' | 'transfer' | 'failureRun' | 'signal'
  >;
  readonly #pushWindow: PushWindow;
  /** The sequence of a local source before its feed was read. */
  #startSeq: number | undefined;
  /** Starts at the end of the feed, so that files do not compete with a backlog of notes. */
  #deferredTransfer: DeferredTransfer | undefined;
  /** Whether the latest batch that was taken had deferred documents. */
  #wasDeferredLast = false;

  /** The batches that are prepared but not yet taken. */
  readonly #queue: Batch[] = [];
  /** The batches that are prepared but not yet finished, with the IDs of their documents. */
  readonly #unfinished = new Set<{ ids: Set<string>; finished: Promise<void> }>();
  /** Settles once the latest batch has queued its revisions, so that they are fetched in order. */
  #lastEnqueue: Promise<unknown> = Promise.resolve();
  /** Every change up to here is finished or skipped. */
  #processedSeq: Seq;
  /** The end of the latest page, if that page needed no work and has not been reported yet. */
  #skippedSeq: Seq | undefined;
  /** Whether the caller is working on a batch of the queue, or waiting for its checkpoint. */
  #isCallerBusy = false;
  /** Whether a live feed has rows that wait for the caller. */
  #hasWaitingEdits = false;
  #changeCount = 0;
  /** The changes after the latest page that was taken, if the source reports them. */
  #pendingChanges: number | null = null;
  #failure: { error: unknown } | undefined;
  readonly #produced = new Notifier();
  readonly #consumed = new Notifier();

  /** Starts reading the feed at once. */
  constructor(options: PipelineOptions) {
    const { context, stages, hints = {}, signal } = options;
    this.#options = options;
    this.#context = context;
    this.#signal = signal;
    this.#isLive = isLive(context.options);
    this.#processedSeq = options.since;
    this.#pushWindow = new PushWindow(context.target);
    this.#transfer = new Transfer(withoutFeedShare(options), stages, {
      isTargetEmpty: () => this.#shortcuts.isTargetEmpty,
      batchSize: context.options.batch_size,
      defersFiles: options.defersFiles,
      checkFeed: options.checkFeed,
      signal,
    });
    const failureRun = new FailureRun();
    this.#batchParts = { context, stages, transfer: this.#transfer, failureRun, signal };
    const filter = createChangeFilter(context.options, (error) =>
      context.log.warn('The filter threw; the change passes', error),
    );
    const { selectRow } = options;
    this.#filter = selectRow ? (row) => selectRow(row) && filter(row) : filter;
    this.#reader = this.#openFeed();
    this.#shortcuts = new DiffShortcuts(context, stages.diff, hints);
    this.#readFeed().catch((error: unknown) => this.stopReading(error));
  }

  /** Whether reading the feed has failed. */
  get hasFailed(): boolean {
    return this.#failure !== undefined;
  }

  /** The number of changes that were read and need work. */
  get changeCount(): number {
    return this.#changeCount;
  }

  /**
   * Returns the next batch. Finish the previous one first. Retries and deferred documents are
   * returned as further batches.
   *
   * @throws if the feed has failed, a waiting document has no tries left, or the signal aborts.
   */
  async nextBatch({ onIdle, onSkipped }: NextBatchCallbacks = {}): Promise<Batch> {
    const { stages, skipsRetries } = this.#options;
    const { waiting } = stages;
    let hasReportedIdle = false;
    this.#isCallerBusy = false;
    this.#consumed.notifyAll();
    while (true) {
      throwIfAborted(this.#signal);
      const [next] = this.#queue;
      if (!next && this.#skippedSeq !== undefined) {
        this.#processedSeq = this.#skippedSeq;
        this.#skippedSeq = undefined;
        await onSkipped?.(this.#processedSeq);
        continue;
      }

      if (next?.page.isEnd) this.#pendingChanges &&= 0;
      const isAtEnd = next ? next.page.isEnd : onIdle !== undefined;
      // If files arrive faster than they are written, some are always ready. So the two take turns.
      const isTurnOfQueue = this.#wasDeferredLast && next && (this.#isLive || !isAtEnd);
      const deferredBatch = isTurnOfQueue ? undefined : this.#pollDeferred({ isAtEnd });
      if (deferredBatch) return deferredBatch;

      const mayRetry = this.#mayQueueRetries({ isCaughtUp: onIdle !== undefined });
      const retryDelayMs = mayRetry ? waiting.due().waitMs : undefined;
      if (retryDelayMs === 0) {
        await this.#queueRetries();
        hasReportedIdle = false;
        continue;
      }
      const mayEnd = this.#isLive || waiting.isEmpty || skipsRetries;
      if (next && (mayEnd || !next.page.isEnd)) return this.#dequeue(next);
      if (this.#failure) throw this.#failure.error;

      // A document that is only missing will probably appear soon, so that does not count as idle.
      const isIdle = retryDelayMs === undefined || waiting.firstError !== undefined;
      const hasWork = this.#hasWaitingEdits || waiting.hasDeferred;
      if (onIdle && isIdle && !hasWork && !hasReportedIdle) {
        hasReportedIdle = true;
        waiting.takeUnreportedError();
        onIdle(waiting.firstError);
      }
      await this.#produced.wait(this.#signal, retryDelayMs);
    }
  }

  /** Makes {@link nextBatch} throw `error` after the batches that are already prepared. */
  stopReading(error: unknown): void {
    this.#failure ??= { error };
    this.#options.feed?.login?.fail(error);
    this.#produced.notifyAll();
  }

  /** Ends all backoffs, and checks the feed for changes at once. */
  pollNow(isNewNetwork: boolean): void {
    this.#options.stages.waiting.retryNow();
    this.#produced.notifyAll();
    this.#reader.pollNow(isNewNetwork);
  }

  // Reading the feed

  #openFeed(): ChangesReader {
    const { context, since, isDiffOnly, feed } = this.#options;
    return context.source.openFeed({
      ...feed,
      changesOptions: changesOptionsOf(this.#options),
      since,
      // Without documents, small batches would only cost requests.
      batchSize: isDiffOnly && !context.hasBuiltinLimits ? undefined : batchSizeOf(context),
      targetPageBytes: maxReadTargetOf(context.pluginOptions),
      hurriesFirstRows: !context.target.isRemote,
      startsSmall: !isDiffOnly && (context.target.isRemote || this.#isListWaiting),
      maxBacklogRows: () => this.#pushWindow.maxChanges,
      maxQueryRows: builtinReadSize(context.options.batch_size),
      filter: this.#filter,
      beforeLivePage: () => this.#letEditsAccumulate(),
      onLateRow: (row) => this.#queueLateRow(row),
      stats: context.stats,
      log: context.log,
      signal: this.#signal,
    });
  }

  async #readFeed(): Promise<void> {
    const { source, target } = this.#context;
    if (source.revisionTrees) this.#startSeq = await source.updateSeq();
    // Otherwise, the feed has to be requested at once, because it may be the login.
    if (!this.#options.stages.waiting.isEmpty) await this.#waitForDueRetries();
    let isCaughtUp = false;
    let isFirstBatch = true;
    while (true) {
      while (this.#isQueueFull(isCaughtUp) && !this.#signal.aborted)
        await this.#consumed.wait(this.#signal);
      if (this.#signal.aborted || this.#failure) return;
      const listed = await this.#reader.next();
      this.#hasWaitingEdits = false;
      throwIfAborted(this.#signal);
      const page = this.#selectRelevant(listed);
      if (page.changes.length === 0 && !page.isEnd) {
        this.#skip(page);
        if (isCaughtUp) await this.#letEchoesAccumulate(listed);
        continue;
      }

      this.#skippedSeq = undefined;
      this.#changeCount += page.changes.length;
      const earlierBatches = isCaughtUp ? this.#waitForBatchesWith(page.changes) : undefined;
      this.#queue.push(this.#prepareBatch(page, 'feed'));
      this.#produced.notifyAll();
      // Batches of the same document run in sequence. Waiting lets further edits merge into one
      // page.
      if (earlierBatches) await earlierBatches;
      if (isFirstBatch && this.#shouldFinishFirst(page)) {
        await this.#waitForBatchesWith(page.changes);
        await target.waitForFirstQuery?.(this.#signal);
      }
      // Deletions give an index nothing to show, so the next batch counts as the first.
      const hasOnlyDeletions = page.changes.every(({ row }) => row.deleted);
      isFirstBatch &&= hasOnlyDeletions && hasOpenIndex(target.pouch);

      if (!page.isEnd) continue;
      if (!this.#isLive) return;
      isCaughtUp = true;
      this.#shortcuts.markCaughtUp();
    }
  }

  /**
   * Whether the first batch should be written before more is requested. In a pull, prefetching would
   * compete with the app's first list, and in a push, the next diffs with the first upload.
   */
  #shouldFinishFirst({ changes, pending }: ChangesPage): boolean {
    const { hints, isDiffOnly } = this.#options;
    const { target } = this.#context;
    if (isDiffOnly) return false;
    if (target.isRemote) return changes.length === BUILTIN_BATCH_SIZE && !hints?.isTargetEmpty;
    const minBacklog = hasOpenIndex(target.pouch) ? 1 : MIN_LONG_BACKLOG_CHANGES;
    return this.#isListWaiting && (pending ?? 0) >= minBacklog;
  }

  /** Whether an index needs a pause to answer at all, or a page has nothing to show yet. */
  get #isListWaiting(): boolean {
    if (hasOpenIndex(this.#context.target.pouch)) return true;
    return isMainThread && this.#options.since === 0 && !writesWholeBatches(this.#context);
  }

  #isQueueFull(isCaughtUp: boolean): boolean {
    const changeCount = this.#queue.reduce((sum, { page }) => sum + page.changes.length, 0);
    return (
      changeCount >=
        Math.min(maxQueuedChangesOf(this.#context.options), this.#pushWindow.maxChanges) ||
      (isCaughtUp && this.#queue.length >= MAX_QUEUED_LIVE_BATCHES)
    );
  }

  /** Removes superseded changes, and postpones echoes. */
  #selectRelevant(page: FeedPage): ChangesPage {
    const changes = page.changes.map(toChange);
    if (this.#context.source.isRemote) return { ...page, changes };
    return { ...page, changes: this.#shortcuts.postponeEchoes(withoutSuperseded(changes)) };
  }

  #skip({ lastSeq, pending }: ChangesPage): void {
    if (this.#queue.length === 0 && pending !== null) {
      this.#pendingChanges = pending;
      this.#context.hooks.notify({ type: 'remaining', changeCount: pending });
    }
    this.#skippedSeq = lastSeq;
    this.#produced.notifyAll();
  }

  /** As in PouchDB, the edits that are made during a batch and its checkpoint share the next one. */
  async #letEditsAccumulate(): Promise<void> {
    this.#hasWaitingEdits = true;
    while ((this.#isCallerBusy || this.#queue.length > 0) && !this.#signal.aborted)
      await this.#consumed.wait(this.#signal);
  }

  /** A live feed delivers a pulled backlog row by row, and each page costs a local write. */
  async #letEchoesAccumulate({ changes: echoes, lastSeq }: FeedPage): Promise<void> {
    const { source } = this.#context;
    const hasFewEchoes = echoes.length > 0 && echoes.length < BUILTIN_BATCH_SIZE;
    if (!hasFewEchoes || source.isRemote) return;
    const unreadCount = (await source.updateSeq()) - seqNumber(lastSeq);
    if (unreadCount >= BUILTIN_BATCH_SIZE) await sleep(ECHO_DELAY_MS, this.#signal);
  }

  // Batches

  /** Starts the diff of a page, and then the download of its missing revisions. */
  #prepareBatch(page: ChangesPage, origin: 'feed' | 'retries'): Batch {
    const { context, signal } = this.#options;
    const { changes } = page;
    const started = createDeferred();
    const diff = awaitLater(
      this.#waitBeforeDiff(changes, started.promise).then(() =>
        origin === 'feed'
          ? this.#diffUnlessFailing(changes)
          : this.#shortcuts.diff(changes, signal),
      ),
    );
    const fetchJob = this.#lastEnqueue.then(async () => {
      // The request for the next page goes first. It would wait on the uplink behind those for documents.
      if (changes.length > BUILTIN_BATCH_SIZE) await yieldToEventLoop();
      return this.#enqueueMissing(changes, await diff, origin);
    });
    this.#lastEnqueue = whenSettled(fetchJob).then(this.#options.onPrefetch);

    const finished = createDeferred();
    const entry = { ids: new Set(changes.map(({ id }) => id)), finished: finished.promise };
    this.#unfinished.add(entry);
    const isPush = context.target.isRemote && !context.source.isRemote;
    if (isPush) void this.#pushWindow.measure(changes.length, diff, finished.promise);
    const onFinish = () => {
      this.#unfinished.delete(entry);
      finished.resolve();
      return this.#recordFinished(page);
    };
    return new Batch({
      ...this.#batchParts,
      page,
      origin,
      diff,
      fetchJob,
      onStart: started.resolve,
      onFinish,
    });
  }

  /** @param started - Resolves when the caller has reached the batch. */
  #waitBeforeDiff(changes: Change[], started: Promise<void>): Promise<unknown> {
    const { target, hasBuiltinLimits } = this.#context;
    if (hasBuiltinLimits && changes.length > 0) return started;
    // Until earlier batches with the same documents are written, their revisions would still be
    // reported as missing, and would be fetched twice.
    const earlierBatches = this.#waitForBatchesWith(changes);
    return target.needsSequentialRequests
      ? Promise.all([earlierBatches, this.#lastEnqueue])
      : earlierBatches;
  }

  /** The documents that keep failing are left to their retries, and fail without a request. */
  async #diffUnlessFailing(changes: Change[]): Promise<DiffResult> {
    const { waiting } = this.#options.stages;
    const failing = changes.filter((change) => waiting.lastingErrorOf(change) !== undefined);
    const failed = failing.map((change) => toErrorResult(change, waiting.lastingErrorOf(change)));
    const others = changes.filter((change) => !failing.includes(change));
    const result = await this.#shortcuts.diff(others, this.#signal);
    return { ...result, failed: [...failed, ...result.failed] };
  }

  #enqueueMissing(
    changes: Change[],
    diff: DiffResult,
    origin: 'feed' | 'retries',
  ): FetchJob | undefined {
    if (diff.missing.isEmpty || this.#options.isDiffOnly) return undefined;
    return this.#transfer.fetch(changes, diff.missing, {
      // An earlier attempt may have listed a retry.
      startSeq: origin === 'feed' ? this.#startSeq : undefined,
      onReplaced: (seq) => this.#shortcuts.compareUpTo(seq),
      beforeAttachments: (read) => this.#deferLargeUploads(read, diff),
    });
  }

  /** Resolves once all batches so far that have one of these documents are finished. */
  #waitForBatchesWith(changes: Change[]): Promise<unknown> {
    const batches = Array.from(this.#unfinished).filter(({ ids }) =>
      changes.some(({ id }) => ids.has(id)),
    );
    return Promise.all(batches.map(({ finished }) => finished));
  }

  #dequeue(batch: Batch): Batch {
    this.#queue.shift();
    this.#isCallerBusy = true;
    this.#wasDeferredLast = false;
    this.#pendingChanges = batch.page.pending ?? this.#pendingChanges;
    this.#consumed.notifyAll();
    const { waiting } = this.#options.stages;
    if (batch.origin === 'feed') waiting.startBatch(batch.page.changes);
    else waiting.startRetry(batch.page.changes);
    return batch;
  }

  async #recordFinished({ changes, lastSeq }: ChangesPage): Promise<void> {
    const { waiting } = this.#options.stages;
    waiting.finishBatch();
    this.#processedSeq = lastSeq;
    await this.#removeSupersededRetries(changes);
    this.#consumed.notifyAll();
  }

  // Deferred documents

  async #deferLargeUploads(read: FetchResult, { missing }: DiffResult): Promise<FetchResult> {
    const { context, stages, defersFiles, signal } = this.#options;
    if (!defersFiles) return read;
    // A wrapper may have renamed documents, which then cannot be read again.
    const listed = read.docs.filter(({ _id }) => missing.hasDocument(_id));
    const large = await stages.writer.findLargeUploads(listed, signal);
    if (large.length === 0) return read;
    const undelivered = [...read.undelivered];
    for (const lacking of large) {
      context.hooks.notify({ type: 'filesExpected', lacking });
      undelivered.push({ reason: 'deferred', ...lacking });
    }
    return withWholeDocuments({ docs: read.docs, undelivered });
  }

  /** Keeps the transfer of deferred documents going, and returns a batch if some have arrived. */
  #pollDeferred({ isAtEnd }: { isAtEnd: boolean }): Batch | undefined {
    const { context, stages, defersFiles } = this.#options;
    if (isAtEnd && defersFiles) {
      context.hooks.notify({ type: 'remaining', changeCount: this.#pendingChanges ?? 0 });
      this.#deferredTransfer ??= new DeferredTransfer({
        ...this.#options,
        onReady: () => this.#produced.notifyAll(),
        onError: (error) => this.stopReading(error),
      });
    }
    const group = this.#deferredTransfer?.poll();
    if (!group) return undefined;

    this.#wasDeferredLast = true;
    const { changes } = group;
    const page = {
      changes,
      lastSeq: this.#processedSeq,
      pending: this.#pendingChanges,
      isEnd: false,
    };
    stages.waiting.startRetry(changes);
    return new Batch({
      ...this.#batchParts,
      page,
      diff: Promise.resolve(group.diff),
      fetchJob: Promise.resolve(group.fetchJob),
      origin: 'deferred',
      upload: group.upload,
      onFinish: () => {
        group.finish();
        return this.#recordFinished(page);
      },
    });
  }

  // Retries

  /** Queues a row that a wrapper of the feed has passed on after its page. */
  #queueLateRow(row: RawFeedRow): void {
    const change = Object.assign(row, { seq: row.seq ?? this.#processedSeq });
    if (this.#signal.aborted || !this.#filter(change)) return;
    this.#options.stages.waiting.addLate(toChange(change));
    this.#produced.notifyAll();
  }

  /** A one-shot replication retries before its end page, and a live one however busy it is. */
  #mayQueueRetries({ isCaughtUp }: { isCaughtUp: boolean }): boolean {
    const { stages, skipsRetries } = this.#options;
    const { waiting } = stages;
    if (waiting.isEmpty || skipsRetries) return false;
    // Those rows may change a waiting document, or precede a held deletion.
    if (this.#hasWaitingEdits) return false;
    if (this.#queue.some(({ origin }) => origin === 'retries')) return false;
    if (!this.#isLive) return this.#queue[0]?.page.isEnd ?? false;
    return !this.#failure && (isCaughtUp || waiting.hasDueRetries);
  }

  /** Queues the documents that are due as one batch. */
  async #queueRetries(): Promise<void> {
    const { waiting } = this.#options.stages;
    // The target may have received a descendant in another way.
    await this.#removeSupersededRetries(waiting.due().changes);
    if (this.#signal.aborted) return;
    const changes = waiting.isEmpty ? [] : waiting.takeDue();
    if (changes.length > 0) {
      this.#queueRetryBatch(changes);
    } else if (this.#queue.length === 0) {
      // Nothing may be waiting any more, in which case the checkpoint can advance.
      this.#skippedSeq ??= this.#processedSeq;
      this.#consumed.notifyAll();
    }
  }

  #queueRetryBatch(changes: Change[]): void {
    // Documents are delivered in the order of queueing, so the prepared batches go first.
    const index = this.#isLive ? this.#queue.length : 0;
    const lastSeq = this.#queue[index - 1]?.page.lastSeq ?? this.#processedSeq;
    const page = { changes, lastSeq, pending: null, isEnd: false };
    this.#queue.splice(index, 0, this.#prepareBatch(page, 'retries'));
  }

  /**
   * Lets a live replication retry what an earlier attempt has left. If that succeeds, the server has
   * recovered, so later documents must not pass it.
   */
  async #waitForDueRetries(): Promise<void> {
    const { waiting } = this.#options.stages;
    const isRetrying = () => waiting.hasDueRetries || this.#unfinished.size > 0;
    while (this.#isLive && isRetrying() && !this.#signal.aborted)
      await this.#consumed.wait(this.#signal);
  }

  /** A pulled revision needs no retry once the target has a descendant. */
  async #removeSupersededRetries(changes: Change[]): Promise<void> {
    const { waiting } = this.#options.stages;
    const { source, target } = this.#context;
    const { revisionTrees } = target;
    if (waiting.isEmpty || !source.isRemote || !revisionTrees) return;
    await waiting.removeSuperseded(changes, (revision) => revisionTrees.hasDescendant(revision));
  }
}

function changesOptionsOf({ context, needsDocs }: PipelineOptions): ChangesOptions {
  return { ...toChangesOptions(context.options), ...(needsDocs && { include_docs: true }) };
}

/** Returns the context for fetching, whose buffer leaves room for a page of the feed. */
function withoutFeedShare(options: PipelineOptions): TransferContext {
  const { context } = options;
  const { pluginOptions } = context;
  if (!includesDocs(changesOptionsOf(options))) return context;
  const maxBufferBytes = Math.floor(maxBufferBytesOf(pluginOptions) * FETCH_BUFFER_SHARE);
  return { ...context, pluginOptions: { ...pluginOptions, maxBufferBytes } };
}

/**
 * A local feed may have one row for each edit. The last row of a document lists its current leaves.
 */
function withoutSuperseded(changes: Change[]): Change[] {
  const lastSeqById = new Map<string, number>();
  for (const { id, seq } of changes) lastSeqById.set(id, seqNumber(seq));
  if (lastSeqById.size === changes.length) return changes;
  const isSuperseded = ({ id, seq }: Change) => seqNumber(seq) < (lastSeqById.get(id) ?? 0);
  return changes.filter((change) => !isSuperseded(change));
}
