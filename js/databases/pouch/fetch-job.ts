// Delivers the documents of one batch, ready to be written.
//
// A read limits the size of the documents, but not that of attachments which are still stubs. So
// its result is divided into groups, and the next groups are completed while one is written.
// Those that are complete by then are delivered together, because PouchDB hashes the attachments of
// one write concurrently.
import { attachmentsOf, generationOf } from '../../protocol/revisions.js';
import type { Doc, DocLeaves } from '../../protocol/types.js';
import { awaitLater } from '../../util/async.js';
import { totalStubBytes } from '../common/attachment-stubs.js';
import type { FetchJob, FetchResult, Refresh } from '../common/downloader.js';
import { mergeResults, missingOf, withWholeDocuments } from '../common/fetch-results.js';
import { MIN_LARGE_BYTES, toLackingFiles } from '../common/lacking-files.js';
import { maxBufferBytesOf } from '../common/read-sizer.js';
import type { Database, DownloadContext } from '../database.js';

/** The share of the `maxBufferBytes` option for the attachments of a group of several documents. */
const BUFFER_SHARE_PER_GROUP = 1 / 2;

/** How often a document may be replaced while its attachments are read. Then it awaits a retry. */
const MAX_REFRESHES = 5;

/** Its documents have passed the app's wrappers, and still have stubs. */
export interface ReadResult extends FetchResult {
  /** The number of queued documents that this result covers. */
  count: number;
  byteCount: number;
}

export interface FetchJobOptions {
  context: DownloadContext & { source: Database };
  fetchNext: (maxCount: number, waitForAll: boolean) => Promise<ReadResult>;
  /** Replaces the stubs with data, in place. The result keeps the order of the documents. */
  complete: (docs: Doc[]) => Promise<FetchResult>;
  refresh?: Refresh;
}

interface Group {
  readonly docs: Doc[];
  stubBytes: number;
  completion?: Promise<FetchResult>;
  isComplete?: boolean;
}

export class PouchFetchJob implements FetchJob {
  readonly #options: FetchJobOptions;
  readonly #maxBufferBytes: number;
  readonly #documents: readonly DocLeaves[];
  #unfetchedCount: number;
  /** The documents of the latest read that are not delivered yet. */
  #groups: Group[] = [];

  constructor(documents: readonly DocLeaves[], options: FetchJobOptions) {
    this.#options = options;
    this.#maxBufferBytes = maxBufferBytesOf(options.context.pluginOptions);
    this.#documents = documents;
    this.#unfetchedCount = documents.length;
  }

  get hasMore(): boolean {
    return this.#unfetchedCount > 0 || this.#groups.length > 0;
  }

  async next(waitForAll: boolean): Promise<FetchResult> {
    if (this.#groups.length > 0) return this.#takeGroups();
    const { count, byteCount, ...read } = await this.#options.fetchNext(
      this.#unfetchedCount,
      waitForAll,
    );
    this.#unfetchedCount -= count;
    const current = withWholeDocuments(await this.#refresh(read));
    this.#announceFiles(current.docs);
    this.#options.context.onDownload?.({ type: 'documentsRead', count, byteCount });
    this.#groups = this.#splitIntoGroups(current.docs);
    return mergeResults([{ ...current, docs: [] }, await this.#takeGroups()]);
  }

  /** The target may have the attachments of an edit, so those are not reported as files. */
  #announceFiles(docs: Doc[]): void {
    const { onDownload } = this.#options.context;
    for (const doc of docs.filter(({ _attachments }) => _attachments)) {
      const lacking = toLackingFiles(doc, attachmentsOf(doc));
      const isLarge = lacking.isLarge && generationOf(doc._rev) === 1;
      onDownload?.({ type: 'filesExpected', lacking: { ...lacking, isLarge } });
    }
  }

  async #refresh(read: FetchResult): Promise<FetchResult> {
    const current = (await this.#options.refresh?.(read)) ?? read;
    return current === read ? read : this.#inFeedOrder(current);
  }

  #inFeedOrder(result: FetchResult): FetchResult {
    const positions = new Map(this.#documents.map(({ id }, index) => [id, index]));
    const positionOf = ({ _id }: Doc) => positions.get(_id) ?? 0;
    return { ...result, docs: [...result.docs].sort((a, b) => positionOf(a) - positionOf(b)) };
  }

  /** Returns at least one group, which may be empty. The leaves of a document share a group. */
  #splitIntoGroups(docs: Doc[]): Group[] {
    let group: Group = { docs: [], stubBytes: 0 };
    const groups = [group];
    for (const doc of docs) {
      const stubBytes = totalStubBytes(attachmentsOf(doc));
      // A large download starts a group, so that earlier documents do not wait for it.
      const isLarge = this.#options.context.source.isRemote && stubBytes >= MIN_LARGE_BYTES;
      const isFull = group.stubBytes + stubBytes > this.#maxBufferBytes * BUFFER_SHARE_PER_GROUP;
      const previous = group.docs[group.docs.length - 1];
      if ((isFull || isLarge) && previous && previous._id !== doc._id) {
        group = { docs: [], stubBytes: 0 };
        groups.push(group);
      }
      group.docs.push(doc);
      group.stubBytes += stubBytes;
    }
    return groups;
  }

  async #takeGroups(): Promise<FetchResult> {
    if (this.#groups.length === 0) throw new RangeError('No documents are left');
    const completions = this.#firstGroupsWithin(this.#maxBufferBytes).map((group) => {
      group.completion ??= awaitLater(this.#completeGroup(group));
      return group.completion;
    });
    await completions[0];
    const fitting = this.#firstGroupsWithin(this.#maxBufferBytes * BUFFER_SHARE_PER_GROUP);
    let count = 1;
    while (fitting[count]?.isComplete) count += 1;
    this.#groups.splice(0, count);
    return mergeResults(await Promise.all(completions.slice(0, count)));
  }

  /** Includes the very first group, however large it is. */
  #firstGroupsWithin(maxBytes: number): Group[] {
    const groups: Group[] = [];
    let totalBytes = 0;
    for (const group of this.#groups) {
      totalBytes += group.stubBytes;
      if (totalBytes > maxBytes && groups.length > 0) break;
      groups.push(group);
    }
    return groups;
  }

  /** An edit and a compaction may remove a revision before its attachments are read. */
  async #completeGroup(group: Group): Promise<FetchResult> {
    const { refresh } = this.#options;
    let result = await this.#options.complete(group.docs);
    for (let tries = 0; refresh && tries < MAX_REFRESHES; tries++) {
      const missing = missingOf(result);
      if (missing.length === 0) break;
      const others = result.undelivered.filter(({ reason }) => reason !== 'missing');
      const current = await refresh({ docs: [], undelivered: missing });
      const completed = await this.#options.complete(current.docs);
      const kept = { docs: result.docs, undelivered: [...others, ...current.undelivered] };
      result = this.#inFeedOrder(mergeResults([kept, completed]));
    }
    group.isComplete = true;
    return withWholeDocuments(result);
  }
}
