// Fetches documents without the engine. It is used for local sources, on platforms without
// WebAssembly, and for revisions that the engine has given up on.
import { revisionError } from '../../errors.js';
import { DEFAULT_CONCURRENCY } from '../../options.js';
import type { RevisionRef } from '../../protocol/types.js';
import { awaitLater, throwIfAborted } from '../../util/async.js';
import { maxBufferBytesOf, maxReadTargetOf, ReadSizer } from '../read-sizer.js';
import type { FetcherOptions, StubResult } from '../types.js';
import { MAX_REVISIONS_PER_READ, RevisionReader, type RevisionRead } from './revision-reader.js';

/** The target size of one read. It hides a round trip, and little is lost if the request fails. */
const TARGET_READ_BYTES = 1_000_000;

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
  readonly #options: FetcherOptions;
  readonly #reader: RevisionReader;
  readonly #maxBufferBytes: number;
  readonly #sizer: ReadSizer;
  /** In the order of delivery. Each call of `enqueue` adds one segment, and reads divide it. */
  readonly #queue: Segment[] = [];
  /** The size of the documents that are read or being read. The latter is an estimate. */
  #prefetchedBytes = 0;
  /** The size of the result that is being collected or written. */
  #deliveredBytes = 0;

  constructor(options: FetcherOptions) {
    const { pluginOptions, batcher, signal } = options;
    this.#options = options;
    this.#reader = new RevisionReader(options, batcher, signal);
    this.#maxBufferBytes = maxBufferBytesOf(pluginOptions);
    const targetBytes = Math.min(TARGET_READ_BYTES, maxReadTargetOf(pluginOptions));
    this.#sizer = new ReadSizer(targetBytes, MAX_REVISIONS_PER_READ);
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
  async next(maxCount: number, waitForAll: boolean): Promise<StubResult> {
    this.#deliveredBytes = 0;
    this.#prefetch();
    return toResult(await this.#dequeue(maxCount, waitForAll));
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
    // The other half of the buffer holds what is prefetched while this result is written.
    const hasRoom = () =>
      delivered.length < maxCount && this.#deliveredBytes < this.#maxBufferBytes / 2;
    do {
      throwIfAborted(signal);
      const outcomes = await this.#waitForFirstSegment();
      const countBefore = delivered.length;
      for (const read of outcomes) {
        if (!hasRoom()) break;
        delivered.push(read);
        this.#prefetchedBytes -= read.byteCount;
        this.#deliveredBytes += read.byteCount;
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
}

function toResult(reads: RevisionRead[]): StubResult {
  const result: StubResult = {
    count: reads.length,
    docs: [],
    prefetched: new Map(),
    missing: [],
    omitted: [],
    failed: [],
  };
  for (const { revision, outcome } of reads) {
    if (outcome.type === 'found') result.docs.push(...outcome.docs);
    else if (outcome.type === 'error')
      result.failed.push({ revision, error: revisionError(revision, outcome.error) });
    else result[outcome.type].push(revision);
  }
  return result;
}
