// Delivers the revisions of one batch, ready to be written.
//
// A fetcher limits the size of the documents, but not that of attachments which are still stubs. So
// its results are divided into groups, and the next groups are completed while one is written.
import { revisionOf } from '../protocol/revisions.js';
import type { Doc, RevisionRef } from '../protocol/types.js';
import { awaitLater } from '../util/async.js';
import type { AttachmentCompleter } from './attachments/completer.js';
import { lackingAttachments, type ReceivedAttachments } from './attachments/received.js';
import { totalStubBytes } from './attachments/stubs.js';
import { maxBufferBytesOf } from './read-sizer.js';
import { revisionError } from '../errors.js';
import type { FetcherContext, FetchResult, StubResult } from './types.js';

/** A group ends once its attachments have reached this share of the `maxBufferBytes` option. */
const BUFFER_SHARE_PER_GROUP = 1 / 4;

/** Further groups are started until their attachments have reached this share. */
const BUFFER_SHARE_IN_PROGRESS = 1 / 2;

/** A download of this size starts a group, so that earlier documents do not wait for it. */
const LARGE_DOWNLOAD_BYTES = 256 * 1024;

/** How often a document may be replaced while its attachments are read. Then it awaits a retry. */
const MAX_REFRESHES = 5;

export interface FetchJobOptions {
  context: FetcherContext;
  completer: AttachmentCompleter;
  fetchNext: (maxCount: number, waitForAll: boolean) => Promise<StubResult>;
  /**
   * Replaces the revisions that were edited since the feed listed them. The documents have stubs,
   * and may be in any order. Revisions that are still `missing` were edited again.
   */
  refresh?: (read: FetchResult) => Promise<FetchResult>;
}

interface Group {
  readonly docs: Doc[];
  readonly prefetched: ReceivedAttachments;
  /** The size of the attachments that are not prefetched. */
  stubBytes: number;
  completion?: Promise<FetchResult>;
}

export class FetchJob {
  readonly #options: FetchJobOptions;
  readonly #maxBufferBytes: number;
  /** The position of each document in the feed, by ID. */
  readonly #positions: Map<string, number>;
  #unfetchedCount: number;
  /** The documents of the fetcher's latest result that are not delivered yet. */
  #groups: Group[] = [];

  constructor(revisions: readonly RevisionRef[], options: FetchJobOptions) {
    this.#options = options;
    this.#maxBufferBytes = maxBufferBytesOf(options.context.pluginOptions);
    this.#positions = new Map(revisions.map(({ id }, index) => [id, index]));
    this.#unfetchedCount = revisions.length;
  }

  get hasMore(): boolean {
    return this.#unfetchedCount > 0 || this.#groups.length > 0;
  }

  /**
   * Returns the next documents. Jobs must be consumed in the order in which they were created.
   *
   * @param waitForAll - Wait for all revisions of the job, or for as many as fit into the buffer.
   *   Otherwise, documents are returned as soon as they are worth a write.
   * @throws {RestartRequiredError} if the engine can no longer be used.
   * @throws if the source fails for all revisions, or the signal aborts.
   */
  async next(waitForAll: boolean): Promise<FetchResult> {
    if (this.#groups.length > 0) return this.#completeNextGroup();
    const { count, prefetched, ...read } = await this.#options.fetchNext(
      this.#unfetchedCount,
      waitForAll,
    );
    this.#unfetchedCount -= count;
    const current = await this.#refresh(read);
    this.#groups = this.#splitIntoGroups(current.docs, prefetched);
    return mergeResults({ ...current, docs: [] }, await this.#completeNextGroup());
  }

  async #refresh(read: FetchResult): Promise<FetchResult> {
    const { refresh } = this.#options;
    return refresh ? this.#inFeedOrder(await refresh(read)) : read;
  }

  #inFeedOrder(result: FetchResult): FetchResult {
    const positionOf = ({ _id }: Doc) => this.#positions.get(_id) ?? 0;
    return { ...result, docs: [...result.docs].sort((a, b) => positionOf(a) - positionOf(b)) };
  }

  /** Returns at least one group, which may be empty. */
  #splitIntoGroups(docs: Doc[], prefetched: ReceivedAttachments): Group[] {
    let group: Group = { docs: [], prefetched, stubBytes: 0 };
    const groups = [group];
    for (const doc of docs) {
      const stubBytes = totalStubBytes(lackingAttachments(doc, prefetched));
      const isLarge = this.#options.context.source.isRemote && stubBytes >= LARGE_DOWNLOAD_BYTES;
      const isFull = group.stubBytes >= this.#maxBufferBytes * BUFFER_SHARE_PER_GROUP;
      if (isFull || (isLarge && group.docs.length > 0)) {
        group = { docs: [], prefetched, stubBytes: 0 };
        groups.push(group);
      }
      group.docs.push(doc);
      group.stubBytes += stubBytes;
    }
    return groups;
  }

  #completeNextGroup(): Promise<FetchResult> {
    const group = this.#groups.shift();
    if (!group) throw new RangeError('No documents are left');
    group.completion ??= this.#completeGroup(group);
    let startedBytes = group.stubBytes;
    for (const following of this.#groups) {
      if (startedBytes >= this.#maxBufferBytes * BUFFER_SHARE_IN_PROGRESS) break;
      startedBytes += following.stubBytes;
      if (startedBytes > this.#maxBufferBytes) break;
      following.completion ??= awaitLater(this.#completeGroup(following));
    }
    return group.completion;
  }

  /** An edit and a compaction may remove a revision before its attachments are read. */
  async #completeGroup({ docs, prefetched }: Group): Promise<FetchResult> {
    const { refresh } = this.#options;
    let result = await this.#complete(createResult({ docs }), prefetched);
    for (let tries = 0; refresh && result.missing.length > 0 && tries < MAX_REFRESHES; tries++) {
      const current = await refresh(createResult({ missing: result.missing }));
      const completed = await this.#complete(current, prefetched);
      result = this.#inFeedOrder(mergeResults({ ...result, missing: [] }, completed));
    }
    return result;
  }

  async #complete(read: FetchResult, prefetched: ReceivedAttachments): Promise<FetchResult> {
    const completion = await this.#options.completer.complete(read.docs, prefetched);
    const missing = completion.missing.map(revisionOf);
    const failed = completion.failed.map(({ doc, error }) => {
      const revision = revisionOf(doc);
      return { revision, error: revisionError(revision, error, 'fast_sync_attachment') };
    });
    return mergeResults({ ...read, docs: completion.complete }, createResult({ missing, failed }));
  }
}

export function createResult(lists: Partial<FetchResult>): FetchResult {
  return { docs: [], missing: [], omitted: [], failed: [], ...lists };
}

export function mergeResults(first: FetchResult, second: FetchResult): FetchResult {
  return {
    docs: [...first.docs, ...second.docs],
    missing: [...first.missing, ...second.missing],
    omitted: [...first.omitted, ...second.omitted],
    failed: [...first.failed, ...second.failed],
  };
}
