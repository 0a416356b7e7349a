// Reads documents with attachment stubs ahead of the writer, with one `bulkGet` at a time.
import { BUILTIN_BATCH_SIZE } from '../../core/options.ts';
import { isBuiltinMethod } from '../../pouchdb-internals/wrappers.ts';
import { matchByDocument } from '../../protocol/bulk-get-results.ts';
import { leavesOfAll } from '../../protocol/revisions.ts';
import type { DocLeaves, RevisionRef } from '../../protocol/types.ts';
import { Notifier, throwIfAborted } from '../../util/async.ts';
import { totalJsonLength } from '../../util/json.ts';
import { flatMap } from '../../util/lists.ts';
import { type FetchResult, type RevisionRead, toResult } from '../common/downloader.ts';
import { runUntilFailure } from '../common/first-failure.ts';
import { ReadSizer } from '../common/read-sizer.ts';
import type { PouchSource } from './pouch-source.ts';

/**
 * The documents in the first and in the largest call, and the share of the buffer that a call aims
 * at. A call cannot be cut off, so it stays near PouchDB's size even if the documents seem small.
 */
const LOCAL_LIMITS = { firstCount: 10, maxCount: 80, bufferShare: 1 / 8 };

/** If the first `_bulk_get` fails, PouchDB never sends another one. So that one has its size. */
const REMOTE_LIMITS = {
  firstCount: BUILTIN_BATCH_SIZE,
  maxCount: 2 * BUILTIN_BATCH_SIZE,
  bufferShare: 1 / 4,
};

/** Its documents have passed the app's wrappers, and still have stubs. */
interface ReadResult extends FetchResult {
  /** The number of queued documents that this result covers. */
  count: number;
  byteCount: number;
}

export class RevisionQueue {
  readonly #source: PouchSource;
  readonly #signal: AbortSignal;
  /** Half of the buffer. The other half is read ahead while a result is written. */
  readonly #maxResultBytes: number;
  readonly #maxCallCount: number;
  readonly #readsWholeBatches: boolean;
  readonly #sizer: ReadSizer;
  /** One list for each batch. A call does not span two batches. */
  readonly #unread: DocLeaves[][] = [];
  /** One entry for each document. */
  readonly #buffered: { reads: RevisionRead[]; byteCount: number }[] = [];
  #bufferedBytes = 0;
  #isReading = false;
  #failure: { error: unknown } | undefined;
  readonly #updated = new Notifier();

  /** @param options.readsWholeBatches - Make one call for each batch, as PouchDB does. */
  constructor(
    source: PouchSource,
    maxBufferBytes: number,
    signal: AbortSignal,
    options: { readsWholeBatches: boolean },
  ) {
    const limits = source.isRemote ? REMOTE_LIMITS : LOCAL_LIMITS;
    this.#source = source;
    this.#signal = signal;
    this.#maxResultBytes = maxBufferBytes / 2;
    this.#maxCallCount = limits.maxCount;
    this.#readsWholeBatches = options.readsWholeBatches;
    this.#sizer = new ReadSizer(maxBufferBytes * limits.bufferShare, limits.firstCount);
  }

  enqueue(documents: readonly DocLeaves[]): void {
    if (documents.length > 0) this.#unread.push([...documents]);
    void this.#readAhead();
  }

  /**
   * Returns the next documents, at most `maxCount`.
   *
   * @param waitForAll - Wait for all of them, or for as many as fit into a result.
   * @throws if the source has failed, and all earlier documents are taken, or the signal aborts.
   */
  async take(maxCount: number, waitForAll: boolean): Promise<ReadResult> {
    const minCount = waitForAll ? maxCount : 1;
    while (this.#isReading && this.#buffered.length < minCount && !this.#signal.aborted) {
      await this.#updated.wait(this.#signal);
    }
    throwIfAborted(this.#signal);
    if (this.#failure && this.#buffered.length === 0) throw this.#failure.error;

    let count = 0;
    let takenBytes = 0;
    for (const { byteCount } of this.#buffered) {
      if (count === maxCount || takenBytes >= this.#maxResultBytes) break;
      count += 1;
      takenBytes += byteCount;
    }
    const reads = flatMap(this.#buffered.splice(0, count), (entry) => entry.reads);
    this.#bufferedBytes -= takenBytes;
    void this.#readAhead();
    return { ...toResult(reads), count, byteCount: takenBytes };
  }

  /** Reads until the buffer is full or nothing is left. Never rejects. */
  async #readAhead(): Promise<void> {
    if (this.#isReading || this.#failure) return;
    this.#isReading = true;
    try {
      while (this.#unread[0] && this.#hasRoom) await this.#readFrom(this.#unread[0]);
    } catch (error) {
      this.#failure = { error };
    }
    this.#isReading = false;
    this.#updated.notifyAll();
  }

  get #hasRoom(): boolean {
    return this.#bufferedBytes + this.#sizer.targetBytes <= this.#maxResultBytes;
  }

  async #readFrom(batch: DocLeaves[]): Promise<void> {
    const fittingCount = Math.min(this.#sizer.fittingCount, this.#maxCallCount);
    const documents = batch.splice(0, this.#readsWholeBatches ? batch.length : fittingCount);
    if (batch.length === 0) this.#unread.shift();
    const revisions = leavesOfAll(documents);
    const allReads = await (this.#source.isRemote
      ? this.#readRemote(revisions)
      : this.#readLocal(revisions));
    let totalBytes = 0;
    for (const { leaves } of documents) {
      const reads = allReads.splice(0, leaves.length);
      const byteCount = totalJsonLength(toResult(reads).docs);
      this.#buffered.push({ reads, byteCount });
      totalBytes += byteCount;
    }
    this.#bufferedBytes += totalBytes;
    this.#sizer.record(documents.length, totalBytes);
    this.#updated.notifyAll();
  }

  /** Returns one outcome for each revision, in order. Those behind a failure share its error. */
  async #readLocal(revisions: RevisionRef[]): Promise<RevisionRead[]> {
    const reads: RevisionRead[] = [];
    const read = async (part: RevisionRef[]) => reads.push(...(await this.#readOnce(part)));
    const failure = await runUntilFailure(revisions, read);
    for (const revision of revisions.slice(reads.length))
      reads.push({ revision, outcome: { type: 'error', error: failure?.error } });
    return reads;
  }

  /** A gateway may limit the number of results, so an omission only counts for a single revision. */
  async #readRemote(revisions: RevisionRef[]): Promise<RevisionRead[]> {
    const reads = await this.#readOnce(revisions);
    // If the app's own `bulkGet` omits a revision from a call of the usual size, that is on purpose.
    const usualCount = this.#readsWholeBatches ? Infinity : BUILTIN_BATCH_SIZE;
    const maxCredibleCount = isBuiltinMethod(this.#source.pouch, 'bulkGet') ? 1 : usualCount;
    if (revisions.length <= maxCredibleCount) return reads;

    const omitted = reads.filter(({ outcome }) => outcome.type === 'omitted');
    const confirmed = new Map<RevisionRef, RevisionRead>();
    const halfCount = Math.ceil(omitted.length / 2);
    while (omitted.length > 0) {
      const half = omitted.splice(0, halfCount).map(({ revision }) => revision);
      for (const read of await this.#readRemote(half)) confirmed.set(read.revision, read);
    }
    return reads.map((read) => confirmed.get(read.revision) ?? read);
  }

  async #readOnce(revisions: RevisionRef[]): Promise<RevisionRead[]> {
    throwIfAborted(this.#signal);
    const outcomeOf = matchByDocument(await this.#source.readRevisions(revisions), revisions);
    return revisions.map((revision) => ({ revision, outcome: outcomeOf(revision) }));
  }
}
