// Prepares the batches of one pass in advance. It reads pages of the changes feed, compares them
// with the target and prefetches their documents, while earlier batches are still being written.
// The caller takes one batch after the other, so documents are written in the order of the feed.
import { BUILTIN_BATCH_SIZE, builtinReadSize } from '../core/options.ts';
import {
  type ChangesPage,
  type ChangesReader,
  type FeedControls,
  type FeedPage,
  FIRST_PAGE_ROWS,
} from '../databases/common/changes-reader.ts';
import {
  type DownloaderOptions,
  type FetchJob,
  type FetchResult,
  withWholeDocuments,
} from '../databases/common/downloader.ts';
import { maxBufferBytesOf, maxReadTargetOf } from '../databases/common/read-sizer.ts';
import { isMainThread, yieldToEventLoop } from '../platform/environment.ts';
import { hasOpenIndex } from '../pouchdb-internals/indexes.ts';
import { isLive } from '../pouchdb-internals/members.ts';
import {
  type ChangesOptions,
  createChangeFilter,
  includesDocs,
  toChangesOptions,
} from '../protocol/changes.ts';
import type { DiffResult } from '../protocol/diff-result.ts';
import { toChange } from '../protocol/revisions.ts';
import { seqNumber } from '../protocol/sequences.ts';
import type { Change, FeedRow, RawFeedRow, Seq } from '../protocol/types.ts';
import {
  awaitLater,
  createDeferred,
  Notifier,
  sleep,
  throwIfAborted,
  whenSettled,
} from '../util/async.ts';
import { chunksOf } from '../util/lists.ts';
import { Batch } from './batch.ts';
import { batchSizeOf, maxQueuedChangesOf, writesWholeBatches } from './batch-limits.ts';
import type { TransferContext } from './context.ts';
import { type DiffHints, DiffShortcuts } from './diff-shortcuts.ts';
import { PushWindow } from './push-window.ts';
import type { SkippedChanges } from './skipped-changes.ts';
import type { Stages } from './stages.ts';
import { Transfer } from './transfer.ts';

/** The share of `maxBufferBytes` that is left for fetching if the feed includes documents. */
const FETCH_BUFFER_SHARE = 3 / 4;

/** A live feed delivers changes one by one. While this many batches wait, they accumulate. */
const MAX_QUEUED_LIVE_BATCHES = 2;

/** With this many changes, one more round trip is a small part of the total time. */
const MIN_LONG_BACKLOG_CHANGES = 2_000;

interface ChangeList {
  changes: Change[];
  batchSize: number;
}

export interface PipelineOptions {
  context: TransferContext;
  stages: Stages;
  since: Seq;
  /** Takes the place of the feed. The batches are compared one after the other. */
  list?: ChangeList;
  hints?: DiffHints;
  /** Only compare the changes, without fetching any documents. */
  isDiffOnly?: boolean;
  /** Sees each row before the app's filter, and may exclude it. */
  selectRow?: (row: FeedRow) => boolean;
  /** Whether `selectRow` needs the document of each row. */
  needsDocs?: boolean;
  /** Receives echoes, and with `filesLast` large files. Without it, nothing is skipped. */
  skipped?: SkippedChanges;
  /** Leave the link to other transfers while there are any. */
  isLowPriority?: boolean;
  /** Batches have PouchDB's size and are not prepared in advance, until {@link Pipeline.speedUp}. */
  isCareful?: boolean;
  /** Its `login` fails with the feed. */
  feed?: FeedControls;
  checkFeed?: DownloaderOptions['checkFeed'];
  /** Is called for each batch once its downloads, if it has any, are queued. */
  onPrefetch?: () => void;
  /** Stops all work. The pipeline holds connections and WebAssembly memory until it aborts. */
  signal: AbortSignal;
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
  readonly #pushWindow: PushWindow;
  /** The sequence of a local source before its feed was read. */
  #startSeq: number | undefined;
  #isCareful: boolean;
  readonly #spedUp = createDeferred();

  /** The batches that are prepared but not yet taken. */
  readonly #queue: Batch[] = [];
  /** The batches that are prepared but not yet finished, with the IDs of their documents. */
  readonly #unfinished = new Set<{ ids: Set<string>; finished: Promise<void> }>();
  /** Settles once the latest batch has queued its revisions, so that they are fetched in order. */
  #lastEnqueue: Promise<unknown> = Promise.resolve();
  /** The end of the latest page. */
  #readSeq: Seq;
  /** Whether the caller is working on a batch of the queue, or waiting for its checkpoint. */
  #isCallerBusy = false;
  /** Whether a live feed has rows that wait for the caller. */
  #hasWaitingEdits = false;
  #changeCount = 0;
  #failure: { error: unknown } | undefined;
  readonly #produced = new Notifier();
  readonly #consumed = new Notifier();

  /** Starts reading the feed at once. */
  constructor(options: PipelineOptions) {
    const { context, stages, hints = {}, signal } = options;
    this.#options = options;
    this.#context = context;
    this.#signal = signal;
    this.#isLive = isLive(context.options) && !options.list;
    this.#readSeq = options.since;
    this.#isCareful = options.isCareful ?? false;
    this.#pushWindow = new PushWindow(context.target);
    this.#transfer = new Transfer(withoutFeedShare(options), stages, {
      isTargetEmpty: () => this.#shortcuts.isTargetEmpty,
      batchSize: context.options.batch_size,
      skipsFiles: this.#skipsFiles,
      isLowPriority: options.isLowPriority,
      checkFeed: options.checkFeed,
      signal,
    });
    const filter = createChangeFilter(context.options, (error) =>
      context.log.warn('The filter threw; the change passes', error),
    );
    const { selectRow } = options;
    this.#filter = selectRow ? (row) => selectRow(row) && filter(row) : filter;
    this.#reader = options.list ? readList(options.list, options.since) : this.#openFeed();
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

  get #skipsFiles(): boolean {
    return Boolean(this.#options.skipped && this.#context.pluginOptions.filesLast);
  }

  /**
   * Returns the next batch. Finish the previous one first. It is empty at the end of the feed, and if
   * all changes of a page were filtered out or are echoes.
   *
   * @param onIdle - Is called before the pipeline starts to wait for changes.
   * @throws if the feed has failed, or the signal aborts.
   */
  async nextBatch(onIdle?: () => void): Promise<Batch> {
    this.#isCallerBusy = false;
    this.#consumed.notifyAll();
    while (true) {
      throwIfAborted(this.#signal);
      const next = this.#queue.shift();
      if (next) {
        this.#isCallerBusy = true;
        this.#consumed.notifyAll();
        return next;
      }
      if (this.#failure) throw this.#failure.error;
      const produced = this.#produced.wait(this.#signal);
      if (!this.#hasWaitingEdits) onIdle?.();
      await produced;
    }
  }

  /** Call this when documents have been written. */
  speedUp(): void {
    this.#isCareful = false;
    this.#spedUp.resolve();
  }

  /** Makes {@link nextBatch} throw `error` after the batches that are already prepared. */
  stopReading(error: unknown): void {
    this.#failure ??= { error };
    this.#options.feed?.login?.fail(error);
    this.#produced.notifyAll();
  }

  /** Checks the feed for changes at once. */
  pollNow(isNewNetwork: boolean): void {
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
      failures: context.failures,
      log: context.log,
      signal: this.#signal,
    });
  }

  async #readFeed(): Promise<void> {
    const { source, target } = this.#context;
    // The rows of a list may be old.
    if (source.revisionTrees && !this.#options.list) this.#startSeq = await source.updateSeq();
    let isCaughtUp = false;
    let isFirstBatch = true;
    while (true) {
      while (this.#isQueueFull(isCaughtUp) && !this.#signal.aborted)
        await this.#consumed.wait(this.#signal);
      if (this.#signal.aborted || this.#failure) return;
      const { echoes, ...page } = await this.#selectRelevant(await this.#reader.next());
      this.#hasWaitingEdits = false;
      throwIfAborted(this.#signal);
      if (this.#failure) return;
      const earlierBatches = isCaughtUp ? this.#waitForBatchesWith(page.changes) : undefined;
      this.#changeCount += page.changes.length;
      for (const [index, part] of this.#divide(page).entries())
        this.#queue.push(this.#prepareBatch(part, index === 0 ? echoes : []));
      this.#readSeq = page.lastSeq;
      this.#produced.notifyAll();
      if (page.changes.length === 0 && !page.isEnd) continue;

      // Batches of the same document run in sequence. Waiting lets further edits merge into one
      // page.
      if (earlierBatches) await earlierBatches;
      // The request that only confirms the end would take a connection from the documents.
      if (page.pending === 0 && page.changes.length >= FIRST_PAGE_ROWS)
        await this.#lastEnqueue.then(() => sleep(0, this.#signal));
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
    const { hints, isDiffOnly, list } = this.#options;
    const { target, options } = this.#context;
    if (isDiffOnly || list) return false;
    const fullCount = builtinReadSize(options.batch_size);
    if (target.isRemote) return changes.length === fullCount && !hints?.isTargetEmpty;
    const minBacklog = hasOpenIndex(target.pouch) ? 1 : MIN_LONG_BACKLOG_CHANGES;
    return this.#isListWaiting && (pending ?? 0) >= minBacklog;
  }

  /** Whether an index needs a pause to answer at all, or a page has nothing to show yet. */
  get #isListWaiting(): boolean {
    if (hasOpenIndex(this.#context.target.pouch)) return true;
    return isMainThread && this.#options.since === 0 && !writesWholeBatches(this.#context);
  }

  #isQueueFull(isCaughtUp: boolean): boolean {
    if (this.#isCareful) return this.#queue.length > 0 || this.#isCallerBusy;
    const changeCount = this.#queue.reduce((sum, { page }) => sum + page.changes.length, 0);
    return (
      changeCount >=
        Math.min(maxQueuedChangesOf(this.#context.options), this.#pushWindow.maxChanges) ||
      (isCaughtUp && this.#queue.length >= MAX_QUEUED_LIVE_BATCHES)
    );
  }

  /** Removes superseded changes, and takes out the echoes. */
  async #selectRelevant(page: FeedPage): Promise<ChangesPage & { echoes: Change[] }> {
    const listed = page.changes.map(toChange);
    if (this.#context.source.isRemote) return { ...page, changes: listed, echoes: [] };
    const changes = withoutSuperseded(listed);
    const echoes = new Set(await this.#shortcuts.findEchoes(changes));
    const others = echoes.size > 0 ? changes.filter((change) => !echoes.has(change)) : changes;
    return { ...page, changes: others, echoes: Array.from(echoes) };
  }

  /** Divides a page into batches of PouchDB's size while the pipeline is careful. */
  #divide(page: ChangesPage): ChangesPage[] {
    const { source, options } = this.#context;
    const size = options.batch_size ?? BUILTIN_BATCH_SIZE;
    if (!this.#isCareful || page.changes.length <= size) return [page];
    return chunksOf(page.changes, size).map((changes, index) => {
      const restCount = page.changes.length - (index + 1) * size;
      if (restCount <= 0) return { ...page, changes };
      // A wrapper may have emitted the rows in another order.
      const lastSeq = source.hasCustomFeed ? undefined : changes[changes.length - 1]?.seq;
      const pending = page.pending === null ? null : page.pending + restCount;
      return { changes, lastSeq: lastSeq ?? this.#readSeq, pending, isEnd: false };
    });
  }

  /** As in PouchDB, the edits that are made during a batch and its checkpoint share the next one. */
  async #letEditsAccumulate(): Promise<void> {
    this.#hasWaitingEdits = true;
    while ((this.#isCallerBusy || this.#queue.length > 0) && !this.#signal.aborted)
      await this.#consumed.wait(this.#signal);
  }

  // Batches

  /** Starts the diff of a page, and then the download of its missing revisions. */
  #prepareBatch(page: ChangesPage, echoes: Change[] = []): Batch {
    const { context, stages, skipped, signal } = this.#options;
    const { changes } = page;
    const started = createDeferred();
    const diff = awaitLater(
      this.#waitBeforeDiff(changes, started.promise).then(() =>
        this.#shortcuts.diff(changes, signal),
      ),
    );
    const fetchJob = this.#lastEnqueue.then(async () => {
      // The request for the next page goes first. It would wait on the uplink behind those for documents.
      if (changes.length > BUILTIN_BATCH_SIZE) await yieldToEventLoop();
      return this.#enqueueMissing(changes, await diff);
    });
    this.#lastEnqueue = whenSettled(fetchJob).then(this.#options.onPrefetch);

    const finished = createDeferred();
    const entry = { ids: new Set(changes.map(({ id }) => id)), finished: finished.promise };
    this.#unfinished.add(entry);
    const isPush = context.target.isRemote && !context.source.isRemote;
    if (isPush) void awaitLater(this.#pushWindow.measure(changes.length, diff, finished.promise));
    const onFinish = () => {
      this.#unfinished.delete(entry);
      finished.resolve();
    };
    return new Batch({
      context,
      stages,
      transfer: this.#transfer,
      skipped,
      isTargetEmpty: () => this.#shortcuts.isTargetEmpty,
      signal,
      page,
      echoes,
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
    if (this.#isCareful && changes.length > 0)
      return Promise.race([started, this.#spedUp.promise.then(() => earlierBatches)]);
    return target.needsSequentialRequests || this.#options.list
      ? Promise.all([earlierBatches, this.#lastEnqueue])
      : earlierBatches;
  }

  #enqueueMissing(changes: Change[], diff: DiffResult): FetchJob | undefined {
    if (diff.missing.isEmpty || this.#options.isDiffOnly) return undefined;
    return this.#transfer.fetch(changes, diff.missing, {
      startSeq: this.#startSeq,
      onReplaced: (seq) => this.#shortcuts.compareUpTo(seq),
      beforeAttachments: (read) => this.#skipLargeUploads(read, diff),
    });
  }

  /** Resolves once all batches so far that have one of these documents are finished. */
  #waitForBatchesWith(changes: Change[]): Promise<unknown> {
    const batches = Array.from(this.#unfinished).filter(({ ids }) =>
      changes.some(({ id }) => ids.has(id)),
    );
    return Promise.all(batches.map(({ finished }) => finished));
  }

  async #skipLargeUploads(read: FetchResult, { missing }: DiffResult): Promise<FetchResult> {
    const { context, stages, signal } = this.#options;
    if (!this.#skipsFiles) return read;
    // A wrapper may have renamed documents, which then cannot be read again.
    const listed = read.docs.filter(({ _id }) => missing.hasDocument(_id));
    const large = await stages.writer.findLargeUploads(listed, signal);
    if (large.length === 0) return read;
    const undelivered = [...read.undelivered];
    for (const lacking of large) {
      context.hooks.notify({ type: 'filesExpected', lacking });
      undelivered.push({ reason: 'skipped', ...lacking });
    }
    return withWholeDocuments({ docs: read.docs, undelivered });
  }

  /** Queues a row that a wrapper of the feed has passed on after its page. */
  #queueLateRow(row: RawFeedRow): void {
    const lastSeq = this.#readSeq;
    const change = Object.assign(row, { seq: row.seq ?? lastSeq });
    if (this.#signal.aborted || !this.#filter(change)) return;
    const page = { changes: [toChange(change)], lastSeq, pending: null, isEnd: false };
    const isBeforeEnd = this.#queue[this.#queue.length - 1]?.page.isEnd;
    this.#queue.splice(this.#queue.length - (isBeforeEnd ? 1 : 0), 0, this.#prepareBatch(page));
    this.#produced.notifyAll();
  }
}

function readList({ changes, batchSize }: ChangeList, lastSeq: Seq): ChangesReader {
  const rows = changes.map(({ row }) => row);
  return {
    next() {
      const page = rows.splice(0, batchSize);
      return Promise.resolve({ changes: page, lastSeq, pending: null, isEnd: page.length === 0 });
    },
    pollNow() {},
  };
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
