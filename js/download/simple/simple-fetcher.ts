// Fetches documents without the engine. It is used for local sources, on platforms without
// WebAssembly, and for revisions that the engine has given up on.
import { BulkDownloader } from '../attachments/bulk-download.js';
import { fetchAttachmentsIndividually } from '../attachments/fetch-individually.js';
import { restoreLostAttachments } from '../attachments/restore.js';
import { AttachmentScheduler } from '../attachments/scheduler.js';
import type { AdaptiveBatcher } from '../../http/adaptive-batcher.js';
import { DEFAULT_CONCURRENCY } from '../../options.js';
import { isWrapped } from '../../pouchdb/wrappers.js';
import { attachmentsOf, revisionOf } from '../../protocol/revisions.js';
import type { Doc, RevisionRef } from '../../protocol/types.js';
import { awaitLater, throwIfAborted } from '../../util/async.js';
import { maxBufferBytesOf, maxReadTargetOf, ReadSizer } from '../read-sizer.js';
import { revisionError, RevisionReader, type RevisionRead } from './revision-reader.js';
import type { FetcherContext, FetchResult } from '../types.js';

/** Revisions in one read. A page of 1,000 changes is then spread over all parallel reads. */
const MAX_REVISIONS_PER_READ = 250;

/** The target size of one read. It hides a round trip, and little is lost if the request fails. */
const TARGET_READ_BYTES = 1_000_000;

/** Limit on the attachments of one result, which are all in memory until they are written. */
const MAX_ATTACHMENT_BYTES_PER_RESULT = 5_000_000;

/** Parallel attachment requests. No engine request is in flight, so there is room for one more. */
const DEFAULT_ATTACHMENT_CONCURRENCY = DEFAULT_CONCURRENCY + 1;

export interface SimpleFetcherOptions extends FetcherContext {
  batcher: AdaptiveBatcher;
  /** While this returns true, the target is not searched for attachments. */
  isTargetEmpty: () => boolean;
  signal: AbortSignal;
}

/** Consecutive revisions that are not delivered yet. */
interface Segment {
  /** Those that have no outcome yet. */
  revisions: RevisionRef[];
  /** Is set once a read has started, and resolves when `outcomes` is set. */
  reading?: Promise<void>;
  /** Delivered outcomes are removed from this array. */
  outcomes?: RevisionRead[];
}

export class SimpleFetcher {
  readonly #options: SimpleFetcherOptions;
  readonly #reader: RevisionReader;
  readonly #scheduler: AttachmentScheduler;
  readonly #bulkDownloader: BulkDownloader | undefined;
  readonly #maxBufferBytes: number;
  readonly #sizer: ReadSizer;
  /** In the order of delivery. Each call of `enqueue` adds one segment, and reads divide it. */
  readonly #queue: Segment[] = [];
  /** The size of the documents that are read or being read. The latter is an estimate. */
  #prefetchedBytes = 0;
  /** The size of the result that is being collected or written, including its attachments. */
  #deliveredBytes = 0;

  constructor(options: SimpleFetcherOptions) {
    const { source, pluginOptions, stats, log, batcher, signal } = options;
    this.#options = options;
    this.#reader = new RevisionReader(options, batcher, signal);
    this.#maxBufferBytes = maxBufferBytesOf(pluginOptions);
    const targetBytes = Math.min(TARGET_READ_BYTES, maxReadTargetOf(pluginOptions));
    this.#sizer = new ReadSizer(targetBytes, MAX_REVISIONS_PER_READ);
    const concurrency = pluginOptions.concurrency ?? DEFAULT_ATTACHMENT_CONCURRENCY;
    const scheduler = new AttachmentScheduler({
      maxConcurrency: concurrency,
      // PouchDB sends the GETs of a whole batch at once. Four at a time would be much slower.
      allowsSharing: () => pluginOptions.concurrency === undefined,
      signal,
      stats,
      log,
    });
    this.#scheduler = scheduler;
    this.#bulkDownloader = source.isHttp
      ? new BulkDownloader({ source, scheduler, concurrency, maxBufferBytes: this.#maxBufferBytes })
      : undefined;
  }

  /** Queues revisions, and starts to prefetch them. */
  enqueue(revisions: readonly RevisionRef[]): void {
    this.#queue.push({ revisions: [...revisions] });
    this.#prefetch();
  }

  /**
   * Returns the next revisions, at most `maxCount`. Only one call may be pending. The result counts
   * toward the buffer limit until the next call.
   *
   * @param waitForAll - Wait for all of them, or for as many as fit into the buffer. Otherwise, the
   *   result of the next read is returned.
   * @throws if the source fails for all revisions, or the signal aborts.
   */
  async next(maxCount: number, waitForAll: boolean): Promise<FetchResult> {
    this.#deliveredBytes = 0;
    this.#prefetch();
    const result = this.#toResult(await this.#dequeue(maxCount, waitForAll));
    return this.#addAttachments(result);
  }

  /** See {@link restoreLostAttachments}. */
  restoreLostAttachments(docs: Doc[]): Promise<boolean> {
    const { source, target, stats } = this.#options;
    return restoreLostAttachments(target, docs, { source, scheduler: this.#scheduler, stats });
  }

  /** Starts reads until the concurrency or the buffer limit is reached. */
  #prefetch(): void {
    const { pluginOptions, signal } = this.#options;
    const concurrency = this.#reader.allowsParallelReads
      ? (pluginOptions.concurrency ?? DEFAULT_CONCURRENCY)
      : 1;
    while (!signal.aborted && this.#activeReads.length < concurrency) {
      const segment = this.#queue.find(({ reading }) => !reading);
      // Later documents may have filled the buffer, but cannot be delivered before the first.
      if (!segment || (this.#isBufferFull && segment !== this.#queue[0])) return;
      this.#startRead(segment);
    }
  }

  get #isBufferFull(): boolean {
    const freeBytes = this.#maxBufferBytes - this.#prefetchedBytes - this.#deliveredBytes;
    return freeBytes < this.#sizer.targetBytes;
  }

  #startRead(segment: Segment): void {
    const count = Math.min(MAX_REVISIONS_PER_READ, this.#sizer.fittingCount);
    this.#insertAfter(segment, segment.revisions.splice(count));
    segment.reading = awaitLater(this.#read(segment));
  }

  /** A failed read keeps its slot: the failure ends the attempt, so no further read is needed. */
  async #read(segment: Segment): Promise<void> {
    const expectedBytes = this.#sizer.expectedBytes(segment.revisions.length);
    this.#prefetchedBytes += expectedBytes;
    const reads = await this.#reader.read(segment.revisions, this.#sizer.maxBytes);
    const byteCount = reads.reduce((sum, read) => sum + read.byteCount, 0);
    this.#prefetchedBytes += byteCount - expectedBytes;
    this.#sizer.record(reads.length, byteCount);

    const finished = new Set(reads.map(({ revision }) => revision));
    const unread = segment.revisions.splice(0).filter((revision) => !finished.has(revision));
    this.#insertAfter(segment, unread);
    segment.outcomes = reads;
    this.#prefetch();
  }

  #insertAfter(segment: Segment, revisions: RevisionRef[]): void {
    if (revisions.length === 0) return;
    this.#queue.splice(this.#queue.indexOf(segment) + 1, 0, { revisions });
  }

  async #dequeue(maxCount: number, waitForAll: boolean): Promise<RevisionRead[]> {
    const { signal } = this.#options;
    const delivered: RevisionRead[] = [];
    let attachmentBytes = 0;
    // The other half of the buffer holds what is prefetched while this result is written.
    const hasRoom = () =>
      delivered.length < maxCount &&
      this.#deliveredBytes < this.#maxBufferBytes / 2 &&
      attachmentBytes < MAX_ATTACHMENT_BYTES_PER_RESULT;
    do {
      throwIfAborted(signal);
      const outcomes = await this.#waitForFirstSegment();
      const countBefore = delivered.length;
      for (const read of outcomes) {
        if (!hasRoom()) break;
        const stubBytes = totalAttachmentBytes(docsOfRead(read));
        delivered.push(read);
        attachmentBytes += stubBytes;
        this.#prefetchedBytes -= read.byteCount;
        this.#deliveredBytes += read.byteCount + stubBytes;
      }
      outcomes.splice(0, delivered.length - countBefore);
      if (outcomes.length === 0) this.#queue.shift();
      this.#prefetch();
    } while (waitForAll && this.#queue.length > 0 && hasRoom());
    return delivered;
  }

  async #waitForFirstSegment(): Promise<RevisionRead[]> {
    const [segment] = this.#queue;
    if (!segment) throw new RangeError('No revisions are queued');
    while (!segment.outcomes) {
      // If the segment is the rest of a read that ended early, later ones may occupy all slots.
      await (segment.reading ?? Promise.race(this.#activeReads));
      throwIfAborted(this.#options.signal);
    }
    return segment.outcomes;
  }

  get #activeReads(): Promise<void>[] {
    return this.#queue.flatMap(({ reading, outcomes }) => (reading && !outcomes ? [reading] : []));
  }

  #toResult(reads: RevisionRead[]): FetchResult {
    const count = reads.length;
    const result: FetchResult = { count, docs: [], missing: [], omitted: [], failed: [] };
    for (const { revision, outcome } of reads) {
      if (outcome.type === 'found') result.docs.push(...outcome.docs);
      else if (outcome.type === 'error')
        result.failed.push({ revision, error: revisionError(revision, outcome.error) });
      else if (this.#reportsMissing) result[outcome.type].push(revision);
    }
    return result;
  }

  /**
   * If a local source lacks a revision, it was edited, and the edit has its own row in the feed.
   */
  get #reportsMissing(): boolean {
    return this.#options.source.isRemote;
  }

  /** A custom `fetch`, methods and wrappers, and a failing source, get PouchDB's requests. */
  get #allowsBulkDownload(): boolean {
    const { source } = this.#options;
    return (
      source.isHttp &&
      !source.transport.mayTransformBodies &&
      source.isUnmodified('bulkGet') &&
      !isWrapped(source.pouch, 'bulkGet') &&
      !this.#reader.isDegraded
    );
  }

  async #addAttachments(result: FetchResult): Promise<FetchResult> {
    const { source, target, stats, isTargetEmpty } = this.#options;
    const reuseFrom = target.isRemote || isTargetEmpty() ? undefined : target;
    const bulkDownloader = this.#allowsBulkDownload ? this.#bulkDownloader : undefined;
    const options = { source, reuseFrom, bulkDownloader, scheduler: this.#scheduler, stats };
    const { complete, missing, failed } = await fetchAttachmentsIndividually(result.docs, options);
    const failedRevisions = failed.map(({ doc, error }) => {
      const revision = revisionOf(doc);
      return { revision, error: revisionError(revision, error, 'fast_sync_attachment') };
    });
    return {
      count: result.count,
      docs: complete,
      missing: [...result.missing, ...(this.#reportsMissing ? missing.map(revisionOf) : [])],
      omitted: result.omitted,
      failed: [...result.failed, ...failedRevisions],
    };
  }
}

function docsOfRead({ outcome }: RevisionRead): Doc[] {
  return outcome.type === 'found' ? outcome.docs : [];
}

function totalAttachmentBytes(docs: Doc[]): number {
  return docs.flatMap(attachmentsOf).reduce((sum, [, { length = 0 }]) => sum + length, 0);
}
