// Transfers deferred revisions in the background, in jobs that the planner gives a low priority.
//
// Only the slow steps run here: the diff, the download, and the upload to a server. Each group then
// becomes a batch, so local writes, events, retries and checkpoints take their usual path.
import { builtinReadSize } from '../options.js';
import { totalBytesOf } from '../progress.js';
import { diffWithAllMissing, isMissingIn, revisionOf, toDocLeaves } from '../protocol/revisions.js';
import { seqNumber } from '../protocol/sequences.js';
import type { Change, RevisionRef } from '../protocol/types.js';
import { hasRevisionTrees } from '../routes/choose-route.js';
import { createDownloader } from '../routes/download/create-downloader.js';
import { maxBufferBytesOf } from '../routes/download/read-sizer.js';
import { mergeResults } from '../routes/download/results.js';
import type { Downloader, FetchJob, FetchResult, Refresh } from '../routes/download/types.js';
import type { DiffResult } from '../routes/planned/revs-diff.js';
import { Notifier, throwIfAborted } from '../util/async.js';
import type { TransferContext } from './context.js';
import { CurrentLeaves } from './current-leaves.js';
import type { DeferredQueue, DeferredRevision } from './deferred-queue.js';
import type { Stages } from './stages.js';
import type { WriteResult } from './writer.js';

/** The revisions that share a diff. The link is idle for a round trip between two rounds. */
const MAX_ROUND_REVISIONS = 500;

/** The share of `maxBufferBytes` for a group of downloads. A failed attempt loses the group. */
const DOWNLOAD_GROUP_SHARE = 1 / 16;

/** The same for uploads. Each group has its own diff, because another tab may upload it too. */
const UPLOAD_GROUP_SHARE = 1 / 4;

/** The parts of a batch whose requests have ended. */
export interface TransferredGroup {
  changes: Change[];
  diff: DiffResult;
  fetchJob: FetchJob;
  /** Set if the documents were sent to a server. */
  upload: WriteResult | undefined;
  /** Removes the revisions from the queue, and lets the next group follow. */
  finish: () => void;
}

export interface DeferredTransferOptions {
  context: TransferContext;
  stages: Stages;
  /** See `PushTracker.prepareQuorumCheck`. */
  prepareQuorumCheck?: () => (() => Promise<void>) | undefined;
  /** Is called when {@link DeferredTransfer.poll} has something to do. */
  onReady: () => void;
  onError: (error: unknown) => void;
  signal: AbortSignal;
}

/** Belongs to one attempt. */
export class DeferredTransfer {
  readonly #options: DeferredTransferOptions;
  readonly #queue: DeferredQueue;
  readonly #downloader: Downloader;
  /** The revisions that are being transferred, by ID. `undefined` between two rounds. */
  #round: Map<string, DeferredRevision> | undefined;
  #ready: TransferredGroup | undefined;
  readonly #finished = new Notifier();

  constructor(options: DeferredTransferOptions) {
    const { context, stages, signal } = options;
    this.#options = options;
    this.#queue = stages.retryQueue.deferred;
    this.#downloader = createDownloader(context, {
      isLowPriority: true,
      isNeeded: (revision, digest) => this.#isNeeded(revision, digest),
      signal,
    });
  }

  /**
   * Starts the next round if none is running, and returns a group if one is ready. Call it between
   * batches, so that no revision passes the documents before it.
   */
  poll(): TransferredGroup | undefined {
    const { onReady, onError } = this.#options;
    if (!this.#round && !this.#queue.isEmpty) this.#runRound().then(onReady, onError);
    const group = this.#ready;
    this.#ready = undefined;
    return group;
  }

  async #runRound(): Promise<void> {
    const { context, stages, signal } = this.#options;
    const groups = this.#selectGroups();
    this.#round = new Map(groups.flat().map((entry) => [entry.revision.id, entry]));
    await stages.writer.waitForLowPriorityWrite();
    const diff = await stages.diff(groups.flat().map(toChange), signal);
    const downloads = groups.map((group) => ({ group, job: this.#enqueue(group, diff) }));
    for (const { group, job } of downloads) {
      this.#queue.setUploading(context.target.isRemote);
      const fetched = await context.source.rejectOnOutage(fetchAll(job), signal);
      await this.#deliver(group, diff, this.#withoutEarlyTombstones(fetched));
    }
    this.#round = undefined;
  }

  #selectGroups(): DeferredRevision[][] {
    const { context } = this.#options;
    const share = context.target.isRemote ? UPLOAD_GROUP_SHARE : DOWNLOAD_GROUP_SHARE;
    const maxBytes = maxBufferBytesOf(context.pluginOptions) * share;
    const maxCount = builtinReadSize(context.options.batch_size);
    let group: DeferredRevision[] = [];
    let groupBytes = 0;
    const groups = [group];
    for (const entry of this.#queue.oldest(MAX_ROUND_REVISIONS)) {
      const bytes = totalBytesOf(entry.files);
      const isFull = groupBytes + bytes > maxBytes || group.length === maxCount;
      if (isFull && group.length > 0) {
        if (!context.source.isRemote) break;
        group = [];
        groupBytes = 0;
        groups.push(group);
      }
      group.push(entry);
      groupBytes += bytes;
    }
    return groups;
  }

  #enqueue(group: DeferredRevision[], diff: DiffResult): FetchJob {
    const revisions = group.map(({ revision }) => revision);
    const missing = revisions.filter((revision) => isMissingIn(diff.missing, revision));
    return this.#downloader.enqueue(missing, this.#createRefresh(group));
  }

  /** A local revision may have been edited or made private at any time since it was listed. */
  #createRefresh(group: DeferredRevision[]): Refresh | undefined {
    const { source, options } = this.#options.context;
    if (!hasRevisionTrees(source)) return undefined;
    const startSeq = Math.min(...group.map(({ seq }) => seqNumber(seq)));
    const leaves = new CurrentLeaves({ source, options, startSeq });
    return (read) => leaves.refresh(read, startSeq);
  }

  /** A leaf may have been deleted while it waited. Its tombstone is retried after the other leaves. */
  #withoutEarlyTombstones(fetched: FetchResult): FetchResult {
    const { retryQueue } = this.#options.stages;
    const early = fetched.docs.filter((doc) => doc._deleted && retryQueue.hasOtherBranch(doc));
    const docs = fetched.docs.filter((doc) => !early.includes(doc));
    return { ...fetched, docs, missing: [...fetched.missing, ...early.map(revisionOf)] };
  }

  /** Resolves when the batch of the group is finished. */
  async #deliver(group: DeferredRevision[], diff: DiffResult, fetched: FetchResult): Promise<void> {
    const { onReady, signal } = this.#options;
    const upload = await this.#upload(fetched);
    const changes = group.map(toChange);
    const next = async () => (upload ? fetched : this.#withoutReplaced(fetched));
    const finish = () => {
      for (const entry of group) this.#queue.finish(entry);
      this.#queue.setUploading(false);
      this.#finished.notifyAll();
    };
    const fetchJob = { hasMore: false, next };
    this.#ready = { changes, diff: selectDiff(diff, changes), fetchJob, upload, finish };
    onReady();
    await this.#finished.wait(signal);
    throwIfAborted(signal);
  }

  async #upload({ docs }: FetchResult): Promise<WriteResult | undefined> {
    const { context, stages, prepareQuorumCheck, signal } = this.#options;
    if (!context.target.isRemote || docs.length === 0) return undefined;
    const checkQuorum = prepareQuorumCheck?.();
    const result = await stages.writer.writeWithLowPriority({ docs, signal });
    await checkQuorum?.();
    return result;
  }

  /** An ancestor that follows its descendant would be reported as a change, or become a conflict. */
  async #withoutReplaced(fetched: FetchResult): Promise<FetchResult> {
    const { target } = this.#options.context;
    const docs = [];
    for (const doc of fetched.docs) {
      const hasDescendant =
        hasRevisionTrees(target) && (await target.hasDescendant(revisionOf(doc)));
      if (!hasDescendant && !this.#wasRemoved(doc._id)) docs.push(doc);
    }
    return { ...fetched, docs };
  }

  #wasRemoved(id: string): boolean {
    const entry = this.#round?.get(id);
    return entry !== undefined && !this.#queue.currentOf(entry);
  }

  /** A replaced revision is still worth its download if the descendant can reuse the attachment. */
  #isNeeded(revision: RevisionRef, digest: string | undefined): boolean {
    const entry = this.#round?.get(revision.id);
    if (!entry || this.#queue.has(revision)) return true;
    return this.#queue.currentOf(entry)?.files.some((file) => file.digest === digest) ?? false;
  }
}

function toChange({ revision, seq }: DeferredRevision): Change {
  return { ...toDocLeaves(revision), seq };
}

function selectDiff({ missing, failed }: DiffResult, changes: Change[]): DiffResult {
  const missingChanges = changes.filter(({ id }) => Object.hasOwn(missing, id));
  return { missing: diffWithAllMissing(missingChanges), failed };
}

async function fetchAll(job: FetchJob): Promise<FetchResult> {
  const results: FetchResult[] = [];
  while (job.hasMore) results.push(await job.next(true));
  return mergeResults(results);
}
