// Downloads documents as PouchDB's replicator does: with `bulkGet`, and then with `getAttachment`
// for each attachment that the target lacks. It retries no request.
import pLimit, { type LimitFunction } from 'p-limit';
import pMap from 'p-map';
import { FastSyncError, isMissingRevision, revisionError, throwIfSet } from '../../core/errors.ts';
import { BUILTIN_BATCH_SIZE, DEFAULT_CONCURRENCY, isLargeBatchSize } from '../../core/options.ts';
import {
  concernsAllRequests,
  isNetworkError,
  markAsNetworkError,
} from '../../http/error-classes.ts';
import { isHtml } from '../../http/types.ts';
import { type BinaryData, byteLengthOf } from '../../platform/binary.ts';
import { hasSafeDocumentPath } from '../../protocol/paths.ts';
import {
  attachmentsOf,
  generationOf,
  groupRevisions,
  revisionOf,
} from '../../protocol/revisions.ts';
import type { Attachment, Doc, DocLeaves, RevisionRef } from '../../protocol/types.ts';
import { awaitLater, throwIfAborted } from '../../util/async.ts';
import { getProperty } from '../../util/guards.ts';
import {
  findReusable,
  findUnreadable,
  MIN_LARGE_BYTES,
  readAttachment,
  restoreAttachments,
  setAttachmentData,
  startsAsHtml,
  toLackingFiles,
  totalStubBytes,
} from '../common/attachments.ts';
import {
  type DownloadContext,
  type Downloader,
  type DownloaderOptions,
  type FetchJob,
  type FetchResult,
  mergeResults,
  missingOf,
  type Refresh,
  type Undelivered,
  withWholeDocuments,
} from '../common/downloader.ts';
import { maxBufferBytesOf } from '../common/read-sizer.ts';
import type { PouchSource } from './pouch-source.ts';
import { RevisionQueue } from './revision-queue.ts';

/** The share of the `maxBufferBytes` option for the attachments of a group of several documents. */
const BUFFER_SHARE_PER_GROUP = 1 / 2;

/** How often a document may be replaced while its attachments are read. Then the attempt ends. */
const MAX_REFRESHES = 5;

type PouchContext = DownloadContext & { source: PouchSource };

export class PouchDownloader implements Downloader {
  readonly #context: PouchContext;
  readonly #signal: AbortSignal;
  readonly #queue: RevisionQueue;
  /** PouchDB requests all attachments of a batch at once. */
  readonly #limitDocs: LimitFunction;
  readonly #limitAttachments: LimitFunction;
  readonly #isTargetEmpty: () => boolean;

  constructor(context: PouchContext, options: DownloaderOptions) {
    const { isTargetEmpty = () => false, batchSize, signal } = options;
    const { source, pluginOptions } = context;
    const defaultConcurrency = source.isRemote ? Infinity : DEFAULT_CONCURRENCY;
    const readsWholeBatches = source.isRemote && isLargeBatchSize(batchSize);
    this.#context = context;
    this.#signal = signal;
    this.#queue = new RevisionQueue(source, maxBufferBytesOf(pluginOptions), signal, {
      readsWholeBatches,
    });
    this.#limitDocs = pLimit(readsWholeBatches ? Infinity : BUILTIN_BATCH_SIZE);
    this.#limitAttachments = pLimit(pluginOptions.concurrency ?? defaultConcurrency);
    this.#isTargetEmpty = isTargetEmpty;
  }

  enqueue(revisions: readonly RevisionRef[], refresh?: Refresh): FetchJob {
    throwIfAborted(this.#signal);
    const documents = groupRevisions(revisions);
    this.#queue.enqueue(documents);
    return new PouchFetchJob(documents, {
      context: this.#context,
      queue: this.#queue,
      complete: (docs) => this.addAttachments(docs),
      refresh,
    });
  }

  /** Replaces the stubs with data, in place. The result keeps the order of the documents. */
  addAttachments(docs: Doc[]): Promise<FetchResult> {
    const { source, target } = this.#context;
    const mayReuse = source.isRemote && !target.isRemote && !this.#isTargetEmpty();
    return this.#complete(docs, { mayReuse });
  }

  restoreAttachments(docs: Doc[]): Promise<boolean> {
    return restoreAttachments(this.#context.target, docs, async (doc) => {
      const result = await this.#complete([doc], { mayReuse: false });
      return result.docs[0];
    });
  }

  async #complete(docs: Doc[], { mayReuse }: { mayReuse: boolean }): Promise<FetchResult> {
    const { source, target } = this.#context;
    const docsWithStubs = docs.filter((doc) => attachmentsOf(doc).length > 0);
    const unreadable = await findUnreadable(source, docsWithStubs);
    const errors = new Map<Doc, Error>();
    const completeDoc = async (doc: Doc) => {
      const stubs = attachmentsOf(doc);
      const reusable = mayReuse ? await findReusable(target, doc._id, stubs) : undefined;
      try {
        await pMap(stubs, async ([name, stub]) => {
          const stored = unreadable.includes(stub)
            ? dataOfUnreadable(name, stub)
            : await reusable?.get(stub)?.();
          setAttachmentData(stub, stored ?? (await this.#read(doc, name, stub)));
        });
      } catch (error) {
        errors.set(doc, attachmentError(doc, error));
      }
    };
    await Promise.all(docsWithStubs.map((doc) => this.#limitDocs(completeDoc, doc)));
    throwIfAborted(this.#signal);
    if (source.isRemote) throwIfSet(Array.from(errors.values()).find(concernsAllRequests));
    const undelivered = await pMap(Array.from(errors), ([doc, error]) =>
      this.#toUndelivered(revisionOf(doc), error),
    );
    return { docs: docs.filter((doc) => !errors.has(doc)), undelivered };
  }

  #read(doc: Doc, name: string, stub: Attachment): Promise<BinaryData> {
    const { source } = this.#context;
    return this.#limitAttachments(async () => {
      throwIfAborted(this.#signal);
      const read = () => readAttachment(source.pouch, doc, name);
      if (!source.isRemote) return read();
      const data = await source.call(read);
      await this.#rejectPortalPage(data, stub);
      return data;
    });
  }

  /** A captive portal responds with status 200, and a stored attachment is never corrected. */
  async #rejectPortalPage(data: BinaryData, stub: Attachment): Promise<void> {
    // PouchDB sets `type` to the response's content type, on a `Buffer` too.
    const isLabelledAsHtml = isHtml(String(getProperty(data, 'type')));
    if (!isLabelledAsHtml || byteLengthOf(data) === stub.length) return;
    if (!isHtml(stub.content_type) && (await startsAsHtml(data)))
      throw new Error('the response is an HTML page');
    // The attachment may be decrypted. A portal would make this request fail.
    await this.#context.source.info();
  }

  async #toUndelivered(revision: RevisionRef, error: Error): Promise<Undelivered> {
    if (await this.#isMissing(revision)) return { reason: 'missing', revision };
    return { reason: 'failed', revision, error };
  }

  /** Whether the revision was edited and compacted since it was read. */
  async #isMissing({ id, rev }: RevisionRef): Promise<boolean> {
    const { source } = this.#context;
    // If a proxy may have altered the path, a 404 does not mean that the revision is missing.
    if (source.isRemote && !hasSafeDocumentPath(id)) return false;
    return source.pouch.get(id, { rev }).then(() => false, isMissingRevision);
  }
}

interface FetchJobOptions {
  context: PouchContext;
  queue: RevisionQueue;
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

/**
 * Delivers the documents of one batch, ready to be written.
 *
 * A read limits the size of the documents, but not that of attachments which are still stubs. So
 * its result is divided into groups, and the next groups are completed while one is written.
 * Those that are complete by then are delivered together, because PouchDB hashes the attachments of
 * one write concurrently.
 */
class PouchFetchJob implements FetchJob {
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
    const { count, byteCount, ...read } = await this.#options.queue.take(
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

/** The `indexeddb` adapter returns the data of a revision that has never won with its stub. */
function dataOfUnreadable(name: string, { data }: Attachment): BinaryData | string {
  if (data !== undefined) return data;
  const message = `The database has lost the data of ${JSON.stringify(name)}`;
  throw new FastSyncError(message, { code: 'fast_sync_attachment', status: 404 });
}

/** PouchDB's HTTP adapter throws the response itself, which has no message. */
function attachmentError(doc: Doc, cause: unknown): Error {
  const error = revisionError(revisionOf(doc), cause, 'fast_sync_attachment');
  if (isNetworkError(cause)) markAsNetworkError(error);
  return error;
}
