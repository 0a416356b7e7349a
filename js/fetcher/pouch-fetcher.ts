// Fetches documents without the engine. It is used for local sources, on platforms without
// WebAssembly, and for revisions that the engine has given up on.
import { BulkDownloader } from '../attachments/bulk-download.js';
import { fetchAttachmentsIndividually } from '../attachments/fetch-individually.js';
import { restoreLostAttachments } from '../attachments/restore.js';
import { AttachmentScheduler } from '../attachments/scheduler.js';
import type { AdaptiveBatcher } from '../http/adaptive-batcher.js';
import { DEFAULT_CONCURRENCY, DEFAULT_MAX_BUFFER_BYTES } from '../options.js';
import { isWrapped } from '../pouchdb/wrappers.js';
import { attachmentsOf, revisionOf } from '../protocol/revisions.js';
import type { Doc, RevisionRef } from '../protocol/types.js';
import { awaitLater, throwIfAborted } from '../util/async.js';
import { stringifyCached } from '../util/json.js';
import { revisionError, RevisionReader, type RevisionRead } from './revision-reader.js';
import type { FetcherContext, FetchResult } from './types.js';

/** Revisions in one read. A page of 1,000 changes is then spread over all parallel reads. */
const MAX_REVISIONS_PER_READ = 250;

/** The target size of one read. It hides a round trip, and little is lost if the request fails. */
const TARGET_READ_BYTES = 1_000_000;

/** The assumed size of a document until the first one has arrived. */
const INITIAL_DOC_BYTES = 2_000;

/** Limit on the attachments of one result, which are all in memory until they are written. */
const MAX_ATTACHMENT_BYTES_PER_RESULT = 5_000_000;

/** Parallel attachment requests. No engine request is in flight, so there is room for one more. */
const DEFAULT_ATTACHMENT_CONCURRENCY = DEFAULT_CONCURRENCY + 1;

export interface PouchFetcherOptions extends FetcherContext {
  batcher: AdaptiveBatcher;
  /** While this returns true, the target is not searched for attachments. */
  isTargetEmpty: () => boolean;
  signal: AbortSignal;
}

/** A read that has started, and whose outcomes are not all delivered. */
interface PrefetchedRead {
  revisionCount: number;
  /** Delivered outcomes are removed from this array. */
  outcomes: Promise<RevisionRead[]>;
}

export class PouchFetcher {
  readonly #options: PouchFetcherOptions;
  readonly #reader: RevisionReader;
  readonly #scheduler: AttachmentScheduler;
  readonly #bulkDownloader: BulkDownloader | undefined;
  readonly #maxBufferBytes: number;
  /** Revisions that are not requested yet. Each call of `enqueue` adds one group. */
  readonly #queue: RevisionRef[][] = [];
  readonly #prefetched: PrefetchedRead[] = [];
  #activeReadCount = 0;
  #estimatedDocBytes = INITIAL_DOC_BYTES;

  constructor(options: PouchFetcherOptions) {
    const { source, pluginOptions, stats, log, batcher, signal } = options;
    this.#options = options;
    this.#reader = new RevisionReader(options, batcher, signal);
    this.#maxBufferBytes = pluginOptions.maxBufferBytes ?? DEFAULT_MAX_BUFFER_BYTES;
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
    this.#queue.push([...revisions]);
    this.#prefetch();
  }

  /**
   * Returns the next revisions, at most `maxCount`. Only one call may be pending.
   *
   * @param waitForAll - Wait for all of them, or for as many as fit into the buffer. Otherwise, the
   *   result of the next read is returned.
   * @throws if the source fails for all revisions, or the signal aborts.
   */
  async next(maxCount: number, waitForAll: boolean): Promise<FetchResult> {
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
    const concurrency = this.#reader.isDegraded
      ? 1
      : (pluginOptions.concurrency ?? DEFAULT_CONCURRENCY);
    while (!signal.aborted && this.#activeReadCount < concurrency && !this.#isBufferFull) {
      const [group] = this.#queue;
      if (!group) return;
      const fittingCount = Math.floor(TARGET_READ_BYTES / this.#estimatedDocBytes);
      const revisions = group.splice(
        0,
        Math.max(1, Math.min(MAX_REVISIONS_PER_READ, fittingCount)),
      );
      if (group.length === 0) this.#queue.shift();
      this.#activeReadCount += 1;
      this.#prefetched.push({
        revisionCount: revisions.length,
        outcomes: awaitLater(this.#read(revisions)),
      });
    }
  }

  get #isBufferFull(): boolean {
    const revisionCount = this.#prefetched.reduce((sum, read) => sum + read.revisionCount, 0);
    return revisionCount * this.#estimatedDocBytes >= this.#maxBufferBytes;
  }

  /** A failed read keeps its slot: the failure ends the attempt, so no further read is needed. */
  async #read(revisions: RevisionRef[]): Promise<RevisionRead[]> {
    const reads = await this.#reader.read(revisions);
    const [sampleDoc] = reads.flatMap(docsOfRead);
    if (sampleDoc) this.#estimatedDocBytes = stringifyCached(sampleDoc).length;
    this.#activeReadCount -= 1;
    this.#prefetch();
    return reads;
  }

  async #dequeue(maxCount: number, waitForAll: boolean): Promise<RevisionRead[]> {
    const { signal } = this.#options;
    const maxAttachmentBytes = Math.min(MAX_ATTACHMENT_BYTES_PER_RESULT, this.#maxBufferBytes / 2);
    const delivered: RevisionRead[] = [];
    let attachmentBytes = 0;
    const hasRoom = () => delivered.length < maxCount && attachmentBytes < maxAttachmentBytes;
    do {
      throwIfAborted(signal);
      const outcomes = await this.#prefetched[0]?.outcomes;
      throwIfAborted(signal);
      if (!outcomes) throw new RangeError('No revisions are queued');
      const countBefore = delivered.length;
      for (const read of outcomes) {
        if (!hasRoom()) break;
        delivered.push(read);
        attachmentBytes += totalAttachmentBytes(docsOfRead(read));
      }
      outcomes.splice(0, delivered.length - countBefore);
      if (outcomes.length === 0) this.#prefetched.shift();
      this.#prefetch();
    } while (waitForAll && this.#prefetched.length > 0 && hasRoom());
    return delivered;
  }

  #toResult(reads: RevisionRead[]): FetchResult {
    const result: FetchResult = { count: reads.length, docs: [], missing: [], failed: [] };
    for (const { revision, outcome } of reads) {
      if (outcome.type === 'found') result.docs.push(...outcome.docs);
      else if (outcome.type === 'error')
        result.failed.push({ revision, error: revisionError(revision, outcome.error) });
      else if (this.#reportsMissing) result.missing.push(revision);
    }
    return result;
  }

  /**
   * If a local source lacks a revision, it was edited, and the edit has its own row in the feed.
   */
  get #reportsMissing(): boolean {
    return this.#options.source.isHttp;
  }

  /** A custom `fetch`, methods and wrappers, and a failing source, get PouchDB's requests. */
  get #allowsBulkDownload(): boolean {
    const { source } = this.#options;
    return (
      source.isHttp &&
      !source.transport.mayTransformResponses &&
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
