// Transfers deferred revisions in the background, in jobs that the planner gives a low priority.
//
// Only the slow steps run here: the diff, the download, and the upload to a server. Each group then
// becomes a batch, so local writes, events, retries and checkpoints take their usual path. The leaves
// of a document are always in the same group.
//
// A local database gets all files that have arrived since its last write. PouchDB hashes a `Blob` in
// small asynchronous steps (`binaryMd5` in pouchdb-md5), which only overlap within one write.
import { builtinReadSize } from '../core/options.js';
import { totalBytesOf } from '../core/progress.js';
import type { Downloader, FetchJob, FetchResult, Refresh } from '../databases/common/downloader.js';
import { mergeResults } from '../databases/common/fetch-results.js';
import { maxBufferBytesOf } from '../databases/common/read-sizer.js';
import type { DiffResult } from '../protocol/diff-result.js';
import {
  findEarlyLeaves,
  groupById,
  toChanges,
  type WaitingLeaf,
  withWinnersFirst,
} from '../protocol/leaves.js';
import { RevisionSet } from '../protocol/revision-set.js';
import { descendsFrom, revisionOf } from '../protocol/revisions.js';
import { seqNumber } from '../protocol/sequences.js';
import type { Change, Doc, RevisionRef } from '../protocol/types.js';
import { Notifier, throwIfAborted } from '../util/async.js';
import type { TransferContext } from './context.js';
import type { DeferredQueue, DeferredRevision } from './deferred-queue.js';
import type { Stages } from './stages.js';
import type { WriteResult } from './writer.js';

/** The documents that share a diff. The link is idle for a round trip between two rounds. */
const MAX_ROUND_DOCS = 500;

/**
 * The share of `maxBufferBytes` for a group of uploads. Each group has its own diff, because another
 * tab may upload it too.
 */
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
  /** See `WriteCallbacks.onFailed`. */
  onDocumentFailed?: (error: unknown) => void;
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
  #round: Map<string, DeferredRevision[]> | undefined;
  #ready: TransferredGroup | undefined;
  readonly #finished = new Notifier();

  constructor(options: DeferredTransferOptions) {
    const { context, stages, signal } = options;
    this.#options = options;
    this.#queue = stages.retryQueue.deferred;
    this.#downloader = context.source.createDownloader(context, {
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
    this.#round = groupById(groups.flat(), ({ revision }) => revision.id);
    this.#queue.setIdsInTransfer(Array.from(this.#round.keys()));
    await stages.writer.waitForLowPriorityWrite();
    const diff = await stages.diff(toChanges(groups.flat()), signal);
    const downloads = groups.map((group) => ({ group, job: this.#enqueue(group, diff) }));
    for (const { group, job } of downloads) {
      this.#queue.setUploading(context.target.isRemote);
      if (context.target.isRemote || hasConflict(group)) {
        const fetched = await fetchAll(job);
        await this.#deliver(group, diff, fetched);
      } else {
        await this.#deliverOnArrival(group, diff, job);
      }
    }
    this.#round = undefined;
    this.#queue.setIdsInTransfer([]);
  }

  /** Divides a group that has one leaf of each document. The downloader limits the bytes of a part. */
  async #deliverOnArrival(
    group: DeferredRevision[],
    diff: DiffResult,
    job: FetchJob,
  ): Promise<void> {
    let remaining = group;
    while (job.hasMore) {
      const fetched = await job.next(false);
      const ids = documentIdsOf(fetched);
      const arrived = remaining.filter(({ revision }) => ids.has(revision.id));
      remaining = remaining.filter(({ revision }) => !ids.has(revision.id));
      if (ids.size > 0) await this.#deliver(arrived, diff, fetched);
    }
    // The target already has these revisions, or no longer needs them.
    if (remaining.length > 0) await this.#deliver(remaining, diff, { docs: [], undelivered: [] });
  }

  #selectGroups(): DeferredRevision[][] {
    const { context } = this.#options;
    const maxUploadBytes = maxBufferBytesOf(context.pluginOptions) * UPLOAD_GROUP_SHARE;
    const maxCount = builtinReadSize(context.options.batch_size);
    let group: DeferredRevision[] = [];
    let groupBytes = 0;
    const groups = [group];
    for (const leaves of this.#queue.oldest(MAX_ROUND_DOCS)) {
      const bytes = totalBytesOf(leaves.flatMap(({ files }) => files));
      // A download with several leaves cannot be divided, so no other document shares it.
      const mayJoin = context.target.isRemote
        ? groupBytes + bytes <= maxUploadBytes
        : !hasConflict([...group, ...leaves]);
      const isFull = !mayJoin || group.length >= maxCount;
      if (isFull && group.length > 0) {
        if (!context.source.isRemote) break;
        group = [];
        groupBytes = 0;
        groups.push(group);
      }
      group.push(...leaves);
      groupBytes += bytes;
    }
    return groups;
  }

  #enqueue(group: DeferredRevision[], diff: DiffResult): FetchJob {
    const revisions = group.map(({ revision }) => revision);
    const missing = revisions.filter((revision) => diff.missing.has(revision));
    return this.#downloader.enqueue(missing, this.#createRefresh(group));
  }

  /** A local revision may have been edited or made private at any time since it was listed. */
  #createRefresh(group: DeferredRevision[]): Refresh | undefined {
    const { source, options } = this.#options.context;
    const startSeq = Math.min(...group.map(({ seq }) => seqNumber(seq)));
    const editFollower = source.revisionTrees?.followEdits({ options, startSeq });
    return editFollower && ((read) => editFollower.refresh(read, startSeq));
  }

  /** A leaf may have failed, and a document may have got another leaf or a tombstone meanwhile. */
  #findEarly(fetched: FetchResult, changes: Change[], diff: DiffResult): Set<Doc> {
    const { retryQueue } = this.#options.stages;
    const retried = retryQueue.waitingLeaves({ includesBatch: true });
    const unread = fetched.undelivered.filter(({ reason }) => reason !== 'omitted');
    const early = retryQueue.deletionOrder.addDeletions(fetched.docs, changes);
    for (const [id, leaves] of groupById(fetched.docs, ({ _id }) => _id)) {
      const waiting = [
        ...(retried.get(id) ?? []),
        ...unread.filter(({ revision }) => revision.id === id),
        ...this.#deferredRivalsOf(id, leaves, diff),
      ];
      early.push(...findEarlyLeaves(leaves, waiting));
    }
    return new Set(early);
  }

  /** Leaves out what the target has, and later edits of the winner, which only make that old. */
  #deferredRivalsOf(id: string, leaves: Doc[], { missing }: DiffResult): WaitingLeaf[] {
    const [winner] = withWinnersFirst(leaves);
    const winnerEntry = winner && this.#entryOf(winner);
    const successor = winnerEntry && this.#queue.currentOf(winnerEntry);
    const present = this.#entriesOf(id).filter(({ revision }) => !missing.has(revision));
    const isPresent = ({ rev }: RevisionRef) =>
      present.some(({ revision }) => revision.rev === rev);
    return this.#queue
      .leavesOf(id)
      .filter((leaf) => leaf !== successor && !isPresent(leaf.revision));
  }

  /** Resolves when the batch of the group is finished. */
  async #deliver(group: DeferredRevision[], diff: DiffResult, fetched: FetchResult): Promise<void> {
    const { context, stages, onReady, signal } = this.#options;
    const changes = toChanges(group);
    let early = new Set<Doc>();
    const withoutEarly = (result: FetchResult) => {
      early = this.#findEarly(result, changes, diff);
      return { ...result, docs: result.docs.filter((doc) => !early.has(doc)) };
    };
    // A local write waits for its batch, and until then the feed may bring further leaves.
    const sent = context.target.isRemote ? withoutEarly(fetched) : undefined;
    const upload = sent && (await this.#upload(sent));
    const next = async () => sent ?? withoutEarly(await this.#withoutReplaced(fetched));
    const finish = () => {
      for (const doc of early) {
        const change = changes.find(({ id }) => id === doc._id);
        if (change) stages.retryQueue.hold(doc, change.seq);
      }
      for (const entry of group) this.#queue.finish(entry);
      this.#queue.setUploading(false);
      this.#finished.notifyAll();
    };
    const fetchJob = { hasMore: false, next };
    this.#ready = { changes, diff: selectDiff(diff, group), fetchJob, upload, finish };
    onReady();
    await this.#finished.wait(signal);
    throwIfAborted(signal);
  }

  async #upload({ docs }: FetchResult): Promise<WriteResult | undefined> {
    const { stages, prepareQuorumCheck, onDocumentFailed: onFailed, signal } = this.#options;
    if (docs.length === 0) return undefined;
    const checkQuorum = prepareQuorumCheck?.();
    const result = await stages.writer.writeWithLowPriority({ docs, signal }, { onFailed });
    await checkQuorum?.();
    return result;
  }

  /** An ancestor that follows its descendant would be reported as a change, or become a conflict. */
  async #withoutReplaced(fetched: FetchResult): Promise<FetchResult> {
    const { target } = this.#options.context;
    const docs = [];
    for (const doc of fetched.docs) {
      const hasDescendant = await target.revisionTrees?.hasDescendant(revisionOf(doc));
      if (!hasDescendant && !this.#wasRemoved(doc)) docs.push(doc);
    }
    return { ...fetched, docs };
  }

  #entriesOf(id: string): DeferredRevision[] {
    return this.#round?.get(id) ?? [];
  }

  #entryOf(doc: Doc): DeferredRevision | undefined {
    return this.#entriesOf(doc._id).find(({ revision }) => descendsFrom(doc, revision.rev));
  }

  #wasRemoved(doc: Doc): boolean {
    const entry = this.#entryOf(doc);
    return entry !== undefined && !this.#queue.currentOf(entry);
  }

  /** A replaced revision is still worth its download if the descendant can reuse the attachment. */
  #isNeeded(revision: RevisionRef, digest: string | undefined): boolean {
    const entry = this.#entriesOf(revision.id).find((leaf) => leaf.revision.rev === revision.rev);
    if (!entry || this.#queue.has(revision)) return true;
    return this.#queue.currentOf(entry)?.files.some((file) => file.digest === digest) ?? false;
  }
}

function selectDiff({ missing, failed }: DiffResult, group: DeferredRevision[]): DiffResult {
  const lacking = group.filter(({ revision }) => missing.has(revision));
  return { missing: new RevisionSet(lacking.map(({ revision }) => revision)), failed };
}

function hasConflict(group: DeferredRevision[]): boolean {
  return new Set(group.map(({ revision }) => revision.id)).size < group.length;
}

function documentIdsOf({ docs, undelivered }: FetchResult): Set<string> {
  const unread = undelivered.map(({ revision }) => revision);
  return new Set([...docs.map(revisionOf), ...unread].map(({ id }) => id));
}

async function fetchAll(job: FetchJob): Promise<FetchResult> {
  const results: FetchResult[] = [];
  while (job.hasMore) results.push(await job.next(true));
  return mergeResults(results);
}
