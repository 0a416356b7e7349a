// The transfer step of a batch: it fetches the revisions that a diff has found missing, and writes
// them. `getDocs()` takes its first half.
import type {
  Downloader,
  DownloaderOptions,
  DownloadEvent,
  FetchJob,
  FetchResult,
  Refresh,
  RefreshOptions,
} from '../databases/common/downloader.ts';
import type { SendUpload, WriteRequest, WriteResult } from '../databases/common/write.ts';
import type { WriteGroups } from '../databases/common/write-groups.ts';
import { isRemote } from '../databases/remote-database.ts';
import type { RevisionSet } from '../protocol/revision-set.ts';
import type { Change, Doc, DocLeaves, RevisionRef } from '../protocol/types.ts';
import { throwIfAborted } from '../util/async.ts';
import type { TransferContext } from './context.ts';
import type { Stages } from './stages.ts';
import type { WriteCallbacks } from './writer.ts';

/** These only apply to a local source. */
export interface FetchOptions extends Pick<RefreshOptions, 'startSeq' | 'onReplaced'> {
  /** May take documents out of a result before their attachments are read. */
  beforeAttachments?: Refresh;
}

export type TransferWriteOptions = Pick<WriteRequest, 'skipsIndexPause'> &
  Pick<WriteCallbacks, 'onConfirmed'>;

/** Holds connections and WebAssembly memory until its signal aborts. */
export class Transfer {
  readonly #context: TransferContext;
  readonly #stages: Stages;
  readonly #downloader: Downloader;
  readonly #isLowPriority: boolean | undefined;
  readonly #signal: AbortSignal;

  constructor(context: TransferContext, stages: Stages, options: DownloaderOptions) {
    const onDownload = (event: DownloadEvent) => context.hooks.notify(event);
    this.#context = context;
    this.#stages = stages;
    this.#downloader = context.source.createDownloader({ ...context, onDownload }, options);
    this.#isLowPriority = options.isLowPriority;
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
  async write(
    docs: Doc[],
    groups: WriteGroups,
    options: TransferWriteOptions,
  ): Promise<WriteResult> {
    const { hooks } = this.#context;
    const { onConfirmed, skipsIndexPause } = options;
    await hooks.run((each) => each.beforeWrite?.(docs));
    throwIfAborted(this.#signal);
    const request = {
      signal: this.#signal,
      isLowPriority: this.#isLowPriority,
      skipsIndexPause,
      docs,
      groups,
      restoreAttachments: (rejected: Doc[]) => this.#downloader.restoreAttachments(rejected),
      wrapUpload: (send: SendUpload) => hooks.wrapUpload(send),
    };
    const onWritten = (revisions: RevisionRef[]) => hooks.notify({ type: 'written', revisions });
    const checkQuorum = prepareQuorumCheck(this.#context);
    const result = await this.#stages.writer.write(request, { onWritten, onConfirmed });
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
