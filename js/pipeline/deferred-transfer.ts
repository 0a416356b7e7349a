// Transfers deferred documents in the background, in jobs that the planner gives a low priority.
//
// Only the slow steps run here: the diff, the download, and the upload to a server. Each group then
// becomes a batch, so local writes, events, retries and checkpoints take their usual path.
//
// A local database gets all files that have arrived since its last write. PouchDB hashes a `Blob` in
// small asynchronous steps (`binaryMd5` in pouchdb-md5), which only overlap within one write.
import { builtinReadSize } from '../core/options.js';
import {
  type DownloaderOptions,
  type FetchJob,
  type FetchResult,
  mergeResults,
} from '../databases/common/downloader.js';
import { maxBufferBytesOf } from '../databases/common/read-sizer.js';
import type { WriteResult } from '../databases/common/write.js';
import type { DiffResult } from '../protocol/diff-result.js';
import { RevisionSet } from '../protocol/revision-set.js';
import { leavesOfAll, revisionOf } from '../protocol/revisions.js';
import type { Change } from '../protocol/types.js';
import { Notifier, throwIfAborted } from '../util/async.js';
import type { TransferContext } from './context.js';
import { findDeletions } from './deletions.js';
import type { Stages } from './stages.js';
import { forEachPart, Transfer } from './transfer.js';
import type { DeferredDocument, WaitingDocuments } from './waiting-documents.js';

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
  /** Lets the next group follow. */
  finish: () => void;
}

export interface DeferredTransferOptions {
  context: TransferContext;
  stages: Stages;
  checkFeed?: DownloaderOptions['checkFeed'];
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
  readonly #waiting: WaitingDocuments;
  readonly #transfer: Transfer;
  /** The documents that are being transferred, by ID. `undefined` between two rounds. */
  #round: Map<string, Change> | undefined;
  #ready: TransferredGroup | undefined;
  readonly #finished = new Notifier();

  constructor(options: DeferredTransferOptions) {
    const { context, stages, signal } = options;
    this.#options = options;
    this.#waiting = stages.waiting;
    this.#transfer = new Transfer(context, stages, {
      isLowPriority: true,
      checkFeed: options.checkFeed,
      isNeeded: (id, digests) => this.#isNeeded(id, digests),
      signal,
    });
  }

  /**
   * Starts the next round if none is running, and returns a group if one is ready. Call it between
   * batches, so that no document passes those before it.
   */
  poll(): TransferredGroup | undefined {
    const { onReady, onError } = this.#options;
    if (!this.#round && this.#waiting.hasDeferred) this.#runRound().then(onReady, onError);
    const group = this.#ready;
    this.#ready = undefined;
    return group;
  }

  async #runRound(): Promise<void> {
    const { context, stages, signal } = this.#options;
    const groups = this.#selectGroups();
    const changes = groups.flat();
    this.#round = new Map(changes.map((change) => [change.id, change]));
    this.#waiting.startTransfer(changes);
    await stages.writer.waitForLowPriorityWrite();
    const diff = await stages.diff(changes, signal);
    const downloads = groups.map((group) => {
      const job = this.#transfer.fetch(group, selectDiff(diff, group).missing);
      return { group, job };
    });
    for (const { group, job } of downloads) {
      if (context.target.isRemote) {
        const fetched = await fetchAll(job);
        await this.#deliver(group, diff, fetched);
      } else {
        await this.#deliverOnArrival(group, diff, job);
      }
    }
    this.#round = undefined;
  }

  /** Divides a group. The downloader limits the bytes of a part. */
  async #deliverOnArrival(group: Change[], diff: DiffResult, job: FetchJob): Promise<void> {
    let remaining = group;
    await forEachPart(job, { waitsForAll: false }, async (fetched) => {
      const ids = documentIdsOf(fetched);
      const arrived = remaining.filter(({ id }) => ids.has(id));
      remaining = remaining.filter(({ id }) => !ids.has(id));
      if (ids.size > 0) await this.#deliver(arrived, diff, fetched);
    });
    // The target already has these documents, or no longer needs them.
    if (remaining.length > 0) await this.#deliver(remaining, diff, { docs: [], undelivered: [] });
  }

  #selectGroups(): Change[][] {
    const { source, target, options, pluginOptions } = this.#options.context;
    const maxBytes = target.isRemote
      ? maxBufferBytesOf(pluginOptions) * UPLOAD_GROUP_SHARE
      : Infinity;
    const maxCount = builtinReadSize(options.batch_size);
    let group: Change[] = [];
    let groupBytes = 0;
    const groups = [group];
    for (const { change, files } of this.#waiting.listDeferred(MAX_ROUND_DOCS)) {
      const bytes = files.reduce((sum, file) => sum + file.bytes, 0);
      const isFull = groupBytes + bytes > maxBytes || group.length >= maxCount;
      if (isFull && group.length > 0) {
        if (!source.isRemote) break;
        group = [];
        groupBytes = 0;
        groups.push(group);
      }
      group.push(change);
      groupBytes += bytes;
    }
    return groups;
  }

  /** Resolves when the batch of the group is finished. */
  async #deliver(changes: Change[], diff: DiffResult, fetched: FetchResult): Promise<void> {
    const { context, onReady, signal } = this.#options;
    const isUpload = context.target.isRemote;
    const upload = isUpload ? await this.#upload(changes, fetched) : undefined;
    // A local write waits for its batch, and until then the feed may bring a later state.
    const fetchJob = {
      hasMore: true,
      next: async () => {
        fetchJob.hasMore = false;
        return isUpload ? fetched : this.#withoutOutdated(fetched);
      },
    };
    const finish = () => {
      this.#waiting.finishTransfer(changes);
      this.#finished.notifyAll();
    };
    this.#ready = { changes, diff: selectDiff(diff, changes), fetchJob, upload, finish };
    onReady();
    await this.#finished.wait(signal);
    throwIfAborted(signal);
  }

  /** Leaves out the documents that were deleted since they were listed. The batch holds those. */
  async #upload(changes: Change[], fetched: FetchResult): Promise<WriteResult | undefined> {
    const { onDocumentFailed: onFailed } = this.#options;
    const deletions = findDeletions(fetched.docs, changes);
    const docs = fetched.docs.filter(({ _id }) => deletions.get(_id)?.isListed ?? true);
    if (docs.length === 0) return undefined;
    return this.#transfer.write(docs, { isLowPriority: true, onFailed });
  }

  /** An ancestor that follows its descendant would be reported as a change, or become a conflict. */
  async #withoutOutdated(fetched: FetchResult): Promise<FetchResult> {
    const { target } = this.#options.context;
    const docs = [];
    for (const doc of fetched.docs) {
      const hasDescendant = await target.revisionTrees?.hasDescendant(revisionOf(doc));
      if (!hasDescendant && this.#findSuccessor(doc._id)) docs.push(doc);
    }
    return { ...fetched, docs };
  }

  /** An edited document is still worth its download if the edit can reuse an attachment. */
  #isNeeded(id: string, digests: (string | undefined)[]): boolean {
    const successor = this.#findSuccessor(id);
    if (successor?.change === this.#round?.get(id)) return true;
    return successor?.files.some(({ digest }) => digests.includes(digest)) ?? false;
  }

  /**
   * Returns what now waits in place of a document of this round, unless it has got another leaf. An
   * edit alone does not keep the earlier state from being written, or steady edits would starve it.
   */
  #findSuccessor(id: string): DeferredDocument | undefined {
    const current = this.#waiting.currentOf(id);
    const leafCount = this.#round?.get(id)?.leaves.length;
    return current?.change.leaves.length === leafCount ? current : undefined;
  }
}

function selectDiff({ missing, failed }: DiffResult, changes: Change[]): DiffResult {
  const lacking = leavesOfAll(changes).filter((leaf) => missing.has(leaf));
  const isSelected = (row: { id: string }) => changes.some(({ id }) => id === row.id);
  return { missing: new RevisionSet(lacking), failed: failed.filter(isSelected) };
}

function documentIdsOf({ docs, undelivered }: FetchResult): Set<string> {
  const unread = undelivered.map(({ revision }) => revision);
  return new Set([...docs.map(revisionOf), ...unread].map(({ id }) => id));
}

async function fetchAll(job: FetchJob): Promise<FetchResult> {
  const results: FetchResult[] = [];
  await forEachPart(job, { waitsForAll: true }, (part) => void results.push(part));
  return mergeResults(results);
}
