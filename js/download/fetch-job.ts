// Delivers the revisions of one batch, ready to be written.
//
// A fetcher limits the size of the documents, but not that of attachments which are still stubs. So
// its results are divided into groups, and one group is completed while the previous one is written.
import { revisionOf } from '../protocol/revisions.js';
import type { Doc } from '../protocol/types.js';
import { awaitLater } from '../util/async.js';
import type { AttachmentCompleter, CompletionResult } from './attachments/completer.js';
import { lackingAttachments, type ReceivedAttachments } from './attachments/received.js';
import { totalStubBytes } from './attachments/stubs.js';
import { maxBufferBytesOf } from './read-sizer.js';
import { revisionError } from '../errors.js';
import type { FetcherContext, FetchResult, StubResult } from './types.js';

/** A group ends once its attachments have reached this share of the `maxBufferBytes` option. */
const BUFFER_SHARE_PER_GROUP = 1 / 4;

export interface FetchJobOptions {
  context: FetcherContext;
  completer: AttachmentCompleter;
  fetchNext: (maxCount: number, waitForAll: boolean) => Promise<StubResult>;
}

interface Group {
  readonly docs: Doc[];
  readonly prefetched: ReceivedAttachments;
  /** The size of the attachments that are not prefetched. */
  stubBytes: number;
  completion?: Promise<CompletionResult>;
}

export class FetchJob {
  readonly #options: FetchJobOptions;
  readonly #maxBufferBytes: number;
  #unfetchedCount: number;
  /** The documents of the fetcher's latest result that are not delivered yet. */
  #groups: Group[] = [];

  constructor(revisionCount: number, options: FetchJobOptions) {
    this.#options = options;
    this.#maxBufferBytes = maxBufferBytesOf(options.context.pluginOptions);
    this.#unfetchedCount = revisionCount;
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
    const fetched = this.#groups.length === 0 ? await this.#fetch(waitForAll) : undefined;
    const { missing = [], omitted = [], failed = [] } = fetched ?? {};
    const completion = await this.#completeNextGroup();
    for (const doc of completion.missing) missing.push(revisionOf(doc));
    for (const { doc, error } of completion.failed) {
      const revision = revisionOf(doc);
      failed.push({ revision, error: revisionError(revision, error, 'fast_sync_attachment') });
    }
    const result = { docs: completion.complete, missing, omitted, failed };
    // If a local source lacks a revision, it was edited, and the edit has its own row in the feed.
    return this.#options.context.source.isRemote ? result : { ...result, missing: [], omitted: [] };
  }

  async #fetch(waitForAll: boolean): Promise<StubResult> {
    const result = await this.#options.fetchNext(this.#unfetchedCount, waitForAll);
    this.#unfetchedCount -= result.count;
    this.#groups = splitIntoGroups(result, this.#maxBufferBytes * BUFFER_SHARE_PER_GROUP);
    return result;
  }

  #completeNextGroup(): Promise<CompletionResult> {
    const group = this.#groups.shift();
    if (!group) throw new RangeError('No documents are left');
    const completion = this.#complete(group);
    const [following] = this.#groups;
    if (following && group.stubBytes + following.stubBytes <= this.#maxBufferBytes) {
      void awaitLater(this.#complete(following));
    }
    return completion;
  }

  #complete(group: Group): Promise<CompletionResult> {
    group.completion ??= this.#options.completer.complete(group.docs, group.prefetched);
    return group.completion;
  }
}

/** Returns at least one group, which may be empty. */
function splitIntoGroups({ docs, prefetched }: StubResult, groupBytes: number): Group[] {
  let group: Group = { docs: [], prefetched, stubBytes: 0 };
  const groups = [group];
  for (const doc of docs) {
    if (group.stubBytes >= groupBytes) {
      group = { docs: [], prefetched, stubBytes: 0 };
      groups.push(group);
    }
    group.docs.push(doc);
    group.stubBytes += totalStubBytes(lackingAttachments(doc, prefetched));
  }
  return groups;
}
