// The transfer step: it fetches the revisions that a diff has found missing, and writes them. The
// batches of a replication and of `verify()`, deferred files, and documents that go ahead of the
// feed all take it. `getDocs()` takes its first half.
import type {
  Downloader,
  DownloaderOptions,
  DownloadEvent,
  FetchJob,
  FetchResult,
  Refresh,
  RefreshOptions,
} from '../databases/common/downloader.js';
import type { SendUpload, WriteRequest, WriteResult } from '../databases/common/write.js';
import { isRemote } from '../databases/remote-database.js';
import type { RevisionSet } from '../protocol/revision-set.js';
import { leavesOfAll, revisionOf } from '../protocol/revisions.js';
import type { Change, Doc, DocLeaves, RevisionRef } from '../protocol/types.js';
import { createChildController, throwIfAborted } from '../util/async.js';
import type { TransferContext } from './context.js';
import type { Stages } from './stages.js';
import type { WriteCallbacks } from './writer.js';

/** More documents ahead of the feed take so long that a list should show some of them earlier. */
const MAX_UNPAUSED_CHANGES = 300;

/** These only apply to a local source. */
export interface FetchOptions extends Pick<RefreshOptions, 'startSeq' | 'onReplaced'> {
  /** May take documents out of a result before their attachments are read. */
  beforeAttachments?: Refresh;
}

export type TransferWriteOptions = Partial<
  Pick<WriteRequest, 'deletionIds' | 'isLowPriority' | 'skipsIndexPause'>
> &
  Pick<WriteCallbacks, 'onConfirmed' | 'onFailed'>;

/** Holds connections and WebAssembly memory until its signal aborts. */
export class Transfer {
  readonly #context: TransferContext;
  readonly #stages: Stages;
  readonly #downloader: Downloader;
  readonly #signal: AbortSignal;

  constructor(context: TransferContext, stages: Stages, options: DownloaderOptions) {
    const onDownload = (event: DownloadEvent) => context.hooks.notify(event);
    this.#context = context;
    this.#stages = stages;
    this.#downloader = context.source.createDownloader({ ...context, onDownload }, options);
    this.#signal = options.signal;
  }

  /**
   * Starts to fetch the missing revisions of some changes. A local document may have been edited or
   * made private since it was listed, so it is brought up to date.
   */
  fetch(changes: Change[], missing: RevisionSet, fetchOptions: FetchOptions = {}): FetchJob {
    const { source, options } = this.#context;
    const { beforeAttachments, ...refreshOptions } = fetchOptions;
    const compare = (documents: DocLeaves[]) => this.#stages.diff(documents, this.#signal);
    const refresh = source.revisionTrees?.followEdits({
      ...refreshOptions,
      options,
      changes,
      compare,
    });
    if (!refresh || !beforeAttachments) return this.#downloader.enqueue(missing.list(), refresh);
    return this.#downloader.enqueue(missing.list(), (read) =>
      refresh(read).then(beforeAttachments),
    );
  }

  /**
   * Once the write has begun, any failure is part of the result, because the rest must be reported.
   *
   * @throws if the signal aborts, or a hook fails, before that.
   */
  async write(docs: Doc[], options: TransferWriteOptions = {}): Promise<WriteResult> {
    const { hooks } = this.#context;
    const { onConfirmed, onFailed, ...settings } = options;
    await hooks.run((each) => each.beforeWrite?.(docs));
    throwIfAborted(this.#signal);
    const request = {
      signal: this.#signal,
      ...settings,
      docs,
      restoreAttachments: (rejected: Doc[]) => this.#downloader.restoreAttachments(rejected),
      wrapUpload: (send: SendUpload) => hooks.wrapUpload(send),
    };
    const onWritten = (revisions: RevisionRef[]) => hooks.notify({ type: 'written', revisions });
    const checkQuorum = prepareQuorumCheck(this.#context);
    const result = await this.#stages.writer.write(request, { onWritten, onConfirmed, onFailed });
    try {
      await checkQuorum();
      return result;
    } catch (error) {
      return { ...result, fatalError: result.fatalError ?? error };
    }
  }
}

/**
 * Passes the documents of a job to `store` as they arrive, one part at a time.
 *
 * @param options.waitsForAll - Makes a part as large as the buffer allows.
 */
export async function forEachPart(
  job: FetchJob,
  { waitsForAll }: { waitsForAll: boolean },
  store: (part: FetchResult) => Promise<void> | void,
): Promise<void> {
  while (job.hasMore) await store(await job.next(waitsForAll));
}

/** Call this before a write to the target, and the returned function after it. */
export function prepareQuorumCheck({ target, hooks }: TransferContext): () => Promise<void> {
  const countMisses = () => (isRemote(target) ? target.quorumMissCount : 0);
  const missesBefore = countMisses();
  return async () => {
    if (countMisses() > missesBefore)
      await hooks.run((each) => each.onDoubt?.({ type: 'noQuorum' }));
  };
}

/**
 * Transfers changes outside of any batch. They do not advance the checkpoint, so whatever fails here
 * arrives with the others.
 *
 * @returns The revisions that the target is sure to have.
 */
export async function transferAhead(
  context: TransferContext,
  stages: Stages,
  changes: Change[],
  parentSignal: AbortSignal,
): Promise<RevisionRef[]> {
  const controller = createChildController(parentSignal);
  const { signal } = controller;
  try {
    const diff = await stages.diff(changes, signal);
    await context.hooks.run((each) => each.afterDiff?.(changes, diff));
    const stored = leavesOfAll(changes).filter((leaf) => !diff.missing.has(leaf));
    const defersFiles = context.pluginOptions.filesLast;
    const transfer = new Transfer(context, stages, { defersFiles, signal });
    const job = transfer.fetch(changes, diff.missing);
    const skipsIndexPause = changes.length <= MAX_UNPAUSED_CHANGES;
    await forEachPart(job, { waitsForAll: false }, async ({ docs }) => {
      if (docs.length === 0) return;
      const result = await transfer.write(docs, { skipsIndexPause });
      // With `new_edits: false`, `bulkDocs` reports only failures.
      if (result.results.length === 0) stored.push(...result.docs.map(revisionOf));
    });
    if (stored.length > 0) context.target.restartIndexPause?.(parentSignal);
    return stored;
  } finally {
    controller.abort();
  }
}
