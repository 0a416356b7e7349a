// Fetches documents without the engine. It is used for local sources, until the engine has loaded,
// without WebAssembly, and for revisions that the engine has given up on.
import { BUILTIN_BATCH_SIZE, DEFAULT_CONCURRENCY } from '../../options.js';
import { unrefTimer } from '../../platform/environment.js';
import { startTimeout } from '../../platform/timers.js';
import type { RevisionRef } from '../../protocol/types.js';
import { awaitLater, createDeferred, throwIfAborted } from '../../util/async.js';
import { maxBufferBytesOf, maxReadTargetOf, ReadSizer } from '../read-sizer.js';
import { toResult } from '../results.js';
import type { FetcherOptions, StubResult } from '../types.js';
import {
  MAX_REVISIONS_PER_READ,
  RevisionReader,
  SLOW_READ_MS,
  type RevisionRead,
} from './revision-reader.js';

/** The target size of one read. It hides a round trip, and little is lost if the request fails. */
const TARGET_READ_BYTES = 1_000_000;

/** Revisions in the first read of a backlog. They are few, so that the app can show them early. */
const FIRST_READ_REVISIONS = 50;

/** Consecutive revisions that are not delivered yet. */
interface Segment {
  /** Those that have no outcome yet. */
  revisions: RevisionRef[];
  /** Is set once a read has started, and resolves with `outcomes`. */
  reading?: Promise<RevisionRead[]>;
  /** Delivered outcomes are removed from this array. */
  outcomes?: RevisionRead[];
}

/** What the fetcher has not delivered. */
export interface Remainder {
  /**
   * In the order of delivery. `reading` is set if the revisions were requested. Its outcomes may
   * leave some of them out.
   */
  segments: Pick<Segment, 'revisions' | 'reading'>[];
  /** The size of the latest result, which may not be written yet. */
  deliveredBytes: number;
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
  /** The `startsSmall` option, until the first read. */
  #startsSmall: boolean;
  #hasHandedOver = false;
  readonly #allowsEngineDownload = createDeferred();

  constructor(options: FetcherOptions) {
    const { pluginOptions, batcher, signal } = options;
    this.#options = options;
    this.#startsSmall = options.startsSmall ?? false;
    this.#reader = new RevisionReader(options, batcher, signal);
    this.#maxBufferBytes = maxBufferBytesOf(pluginOptions);
    const targetBytes = Math.min(TARGET_READ_BYTES, maxReadTargetOf(pluginOptions));
    this.#sizer = new ReadSizer(targetBytes, MAX_REVISIONS_PER_READ);
  }

  /**
   * Resolves when the first documents have arrived. If all others are requested by then, the engine
   * could only delay them, so this waits for them too. A slow read ends the wait.
   */
  get allowsEngineDownload(): Promise<void> {
    return this.#allowsEngineDownload.promise;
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
    await this.prepareNext();
    const reads = await this.#dequeue(maxCount, waitForAll);
    return { ...toResult(reads), count: reads.length, prefetched: new Map() };
  }

  /**
   * Releases the previous result, and waits for the read that {@link next} needs first.
   *
   * @throws if that read fails.
   */
  async prepareNext(): Promise<void> {
    this.#deliveredBytes = 0;
    this.#prefetch();
    await this.#queue[0]?.reading;
  }

  /** Starts no further read. No call of {@link next} may be pending or follow. */
  handOver(): Remainder {
    this.#hasHandedOver = true;
    this.#reader.stop();
    const segments = this.#queue.map(({ revisions, reading, outcomes }) => ({
      revisions: outcomes?.map(({ revision }) => revision) ?? [...revisions],
      reading,
    }));
    return { segments, deliveredBytes: this.#deliveredBytes };
  }

  /** Starts reads until the concurrency or the buffer limit is reached. */
  #prefetch(): void {
    if (this.#hasHandedOver) return;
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
    const startsBacklog = this.#startsSmall && segment.revisions.length > BUILTIN_BATCH_SIZE;
    const maxCount = startsBacklog ? FIRST_READ_REVISIONS : MAX_REVISIONS_PER_READ;
    const count = Math.min(maxCount, this.#sizer.fittingCount);
    this.#startsSmall = false;
    this.#insertAfter(segment, segment.revisions.splice(count));
    segment.reading = awaitLater(this.#read(segment));
  }

  /** A failed read keeps its slot: the failure ends the attempt, so no further read is needed. */
  async #read(segment: Segment): Promise<RevisionRead[]> {
    const expectedBytes = this.#sizer.expectedBytes(segment.revisions.length);
    this.#prefetchedBytes += expectedBytes;
    const slowTimer = startTimeout(this.#allowsEngineDownload.resolve, SLOW_READ_MS);
    unrefTimer(slowTimer);
    const reading = this.#reader.read(segment.revisions, this.#sizer.maxBytes);
    const reads = await reading.finally(() => clearTimeout(slowTimer));
    const byteCount = reads.reduce((sum, read) => sum + read.byteCount, 0);
    this.#prefetchedBytes += byteCount - expectedBytes;
    this.#sizer.record(reads.length, byteCount);

    const finished = new Set(reads.map(({ revision }) => revision));
    const unread = segment.revisions.splice(0).filter((revision) => !finished.has(revision));
    this.#insertAfter(segment, unread);
    segment.outcomes = reads;
    this.#prefetch();
    const hasUnrequested = this.#queue.some(({ reading }) => !reading);
    if (hasUnrequested || this.#activeReads.length === 0) this.#allowsEngineDownload.resolve();
    return reads;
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

  get #activeReads(): Promise<unknown>[] {
    return this.#queue.flatMap(({ reading, outcomes }) => (reading && !outcomes ? [reading] : []));
  }
}
