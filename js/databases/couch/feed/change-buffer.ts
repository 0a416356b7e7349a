// Holds the rows that were read from a server's changes feed until they are taken as pages.
import { BUILTIN_BATCH_SIZE } from '../../../core/options.js';
import type { FeedRow, RawFeedRow, Seq } from '../../../protocol/types.js';
import { type FeedPage, FIRST_PAGE_ROWS } from '../../common/changes-reader.js';

export class ChangeBuffer {
  /** The app's `batch_size`. If it is set, pages have that size, as PouchDB's batches do. */
  readonly #batchSize: number | undefined;
  readonly #changes: FeedRow[] = [];
  #lastSeq: Seq;
  #totalCount = 0;
  #repeatCount = 0;
  #pendingOnServer: number | null = null;
  #hasReachedEnd = false;
  /** The empty page that reports the end of the feed, until it is taken. */
  #endPage: FeedPage | undefined;

  constructor(since: Seq, batchSize: number | undefined) {
    this.#lastSeq = since;
    this.#batchSize = batchSize;
  }

  /** The sequence after which the next request has to continue. */
  get lastSeq(): Seq {
    return this.#lastSeq;
  }

  /** The number of rows that were ever added. */
  get totalCount(): number {
    return this.#totalCount;
  }

  /** The same without repeats. Batches are made of these rows. */
  get distinctCount(): number {
    return this.#totalCount - this.#repeatCount;
  }

  /** The number of changes after the rows that were added, if the server has reported it. */
  get pendingOnServer(): number | null {
    return this.#pendingOnServer;
  }

  get hasReachedEnd(): boolean {
    return this.#hasReachedEnd;
  }

  /**
   * Adds rows. A row without a sequence gets the last one before it, so that a checkpoint is never
   * ahead of the documents.
   *
   * @param seqOfLastRow - The `last_seq` of the response, if that is known to be the sequence of
   *   the last row.
   * @param repeats - Those of `rows` that were added before. They only advance the sequence.
   * @returns False, without adding anything, if the rows do not advance the sequence although the
   *   response has one. The same page would otherwise be read forever.
   */
  add(rows: RawFeedRow[], seqOfLastRow?: Seq, repeats?: Set<RawFeedRow>): boolean {
    let seq = this.#lastSeq;
    const changes = rows.map((row, index) => {
      const isLastRow = index === rows.length - 1;
      seq = row.seq ?? (isLastRow ? seqOfLastRow : undefined) ?? seq;
      return Object.assign(row, { seq });
    });
    if (rows.length > 0 && seqOfLastRow !== undefined && seq === this.#lastSeq) return false;
    const newChanges = repeats ? changes.filter((change) => !repeats.has(change)) : changes;
    for (const change of newChanges) this.#changes.push(change);
    this.#lastSeq = seq;
    this.#totalCount += rows.length;
    this.#repeatCount += changes.length - newChanges.length;
    // A response only reports `pending` at its end, so the number of the previous one counts down.
    if (this.#pendingOnServer !== null) {
      this.#pendingOnServer = Math.max(0, this.#pendingOnServer - newChanges.length);
    }
    return true;
  }

  /** @param count - The `pending` of the latest response. */
  setPendingOnServer(count: number | null): void {
    this.#pendingOnServer = count;
  }

  /** Derives the pending changes from the length of the whole feed, unless a response has told. */
  estimatePending(rowCount: number): void {
    if (!this.#hasReachedEnd) this.#pendingOnServer ??= Math.max(0, rowCount - this.distinctCount);
  }

  /** Records that the server has no more changes at the moment. */
  markEnd(lastSeq = this.#lastSeq): void {
    this.#lastSeq = lastSeq;
    this.#hasReachedEnd = true;
    this.#endPage = { changes: [], lastSeq, pending: 0, isEnd: true };
  }

  /**
   * Returns `undefined` if more rows have to be read first.
   *
   * @param fittingRows - How many rows fit into memory. If a batch does not, pages are smaller.
   * @param isReceiving - A response is still arriving. Each page costs requests, so the pages that
   *   are taken meanwhile double in size, up to that of PouchDB.
   */
  takePage(fittingRows: number, isReceiving: boolean): FeedPage | undefined {
    const takenCount = this.distinctCount - this.#changes.length;
    const awaitedCount =
      this.#batchSize ?? (isReceiving ? Math.min(takenCount, BUILTIN_BATCH_SIZE) : 1);
    const isComplete = this.#hasReachedEnd && (!isReceiving || this.#endPage !== undefined);
    const minCount = isComplete ? 1 : Math.min(awaitedCount, fittingRows);
    const isReady = this.#changes.length >= minCount;
    const changes = isReady ? this.#changes.splice(0, this.#batchSize ?? FIRST_PAGE_ROWS) : [];
    const lastChange = changes[changes.length - 1];
    if (!lastChange) {
      const endPage = this.#endPage;
      this.#endPage = undefined;
      return endPage;
    }
    const pending =
      this.#pendingOnServer === null ? null : this.#pendingOnServer + this.#changes.length;
    return { changes, lastSeq: lastChange.seq, pending, isEnd: false };
  }
}
