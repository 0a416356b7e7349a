// Chooses the number of rows to request from a server's changes feed. Pages grow while requests
// succeed. After failures they shrink, fall back to PouchDB's request, and are then halved. So a feed
// only fails once the request that PouchDB would send has failed too.
//
// A server may search for a long time to fill a filtered page, and a proxy may hold back its rows
// until then. So those pages start at PouchDB's size, and only grow as far as the search is fast.
import { BUILTIN_BATCH_SIZE, builtinReadSize } from '../../../core/options.ts';
import {
  isNetworkError,
  isThrottled,
  isTimeout,
  mayBeOutage,
} from '../../../http/error-classes.ts';
import type { PageParams } from '../../../protocol/changes.ts';
import { FIRST_PAGE_ROWS, MAX_PAGE_ROWS } from '../../common/changes-reader.ts';

/** The size of a row without a sequence, with one leaf and a UUID for its ID, rounded up. */
const TYPICAL_ROW_BYTES = 128;

/** Growth after each page. The second page already has the maximum size. */
const GROWTH_FACTOR = 4;

/** Growth after a fallback. It is slow, because the server or a proxy may have a limit. */
const CAUTIOUS_GROWTH_FACTOR = 1.25;

/** The time that a filtered page should take. It is long enough to make up for its round trip. */
const TARGET_FILTERED_PAGE_MS = 3_000;

/**
 * CouchDB computes a sequence for only one in this many rows. In a cluster, sequences are most of
 * the cost of a page. If a page is truncated, the next one starts after its last sequence.
 */
const DEFAULT_SEQ_INTERVAL = 250;

/** A network error may be a 429 without CORS headers, which smaller pages would make worse. */
const TRIES_BEFORE_HALVING = 2;

/** A server that throttles gets more tries, because small pages mean more requests. */
const THROTTLED_TRIES_BEFORE_FALLBACK = 5;

/** Pages are read until a feed has caught up, and polls after that. */
export type FeedRequestKind = 'page' | 'poll';

export interface FailedTry {
  error: unknown;
  /** The number of tries so far, including this one. */
  tries: number;
  /** The request will not be repeated. */
  isLast: boolean;
}

type PageSize = Pick<PageParams, 'limit' | 'seqInterval'>;

export class PageSizer {
  /** The app's `batch_size`, if it has set one. */
  readonly #batchSize: number | undefined;
  readonly #builtinRows: number;
  readonly #isFiltered: boolean;
  #rows: number;
  #maxRows = Infinity;
  /** A page that may have met an outage ends the attempt, so the next one must not grow to it again. */
  #maxGrownRows = MAX_PAGE_ROWS;
  #startSeq: string | undefined;
  #hasFallenBack = false;
  #supportsSeqInterval = false;

  constructor(batchSize: number | undefined, isFiltered: boolean) {
    this.#batchSize = batchSize;
    this.#builtinRows = builtinReadSize(batchSize);
    this.#isFiltered = isFiltered;
    this.#rows = isFiltered
      ? (batchSize ?? BUILTIN_BATCH_SIZE)
      : Math.max(FIRST_PAGE_ROWS, batchSize ?? 0);
  }

  get rows(): number {
    return Math.min(this.#rows, this.#maxRows);
  }

  /** Whether requests should only have the parameters that PouchDB sends. */
  get hasFallenBack(): boolean {
    return this.#hasFallenBack;
  }

  /** A poll has no parameter that PouchDB's live feed lacks. A page has, until it falls back. */
  isBuiltin(kind: FeedRequestKind): boolean {
    return (kind === 'poll' || this.#hasFallenBack) && this.rows <= this.#builtinRows;
  }

  /** Call this for each attempt. Once the checkpoint has advanced, larger pages get another try. */
  startAt(seq: string): void {
    if (seq !== this.#startSeq) this.#maxGrownRows = MAX_PAGE_ROWS;
    this.#startSeq = seq;
  }

  /** Only CouchDB supports `seq_interval`, and a filtered feed needs the sequence of every row. */
  enableSeqInterval(): void {
    this.#supportsSeqInterval = true;
  }

  /** Limits pages to the rows that fit into memory, until it is called again. */
  setMaxRows(maxRows: number): void {
    this.#maxRows = maxRows;
  }

  /**
   * Returns the parameters of the next page.
   *
   * @param rowsRead - The number of rows so far. Batches are counted from the first one.
   */
  nextPage(rowsRead: number): PageSize {
    return this.#alignedPage(this.rows, rowsRead);
  }

  /**
   * Like {@link nextPage}, for a page of about `maxBytes`.
   *
   * @returns `undefined` if that is no larger than the next page, or requests have fallen back.
   */
  largePage(rowsRead: number, maxBytes: number): PageSize | undefined {
    const rows = Math.floor(maxBytes / TYPICAL_ROW_BYTES);
    return rows > this.rows && !this.#hasFallenBack ? this.#alignedPage(rows, rowsRead) : undefined;
  }

  /**
   * The last row of each batch needs a sequence. CouchDB computes one whenever the number of rows
   * left until `limit` is a multiple of `seq_interval` (fabric_view_changes), so the limit is
   * aligned with the batches.
   */
  #alignedPage(rows: number, rowsRead: number): PageSize {
    const seqInterval = this.#batchSize ?? DEFAULT_SEQ_INTERVAL;
    const isUseful = seqInterval >= 2 && seqInterval <= rows;
    if (!this.#supportsSeqInterval || this.#hasFallenBack || !isUseful) return { limit: rows };
    const wholeIntervals = rows - (rows % seqInterval);
    const alignment = seqInterval - 1 - (rowsRead % seqInterval);
    return { limit: wholeIntervals + alignment, seqInterval };
  }

  /** Call this with the number of rows in each response, and the time that it has taken. */
  grow(receivedRows: number, elapsedMs: number): void {
    // A page that was not full does not show that the current size works.
    if ((this.#hasFallenBack || this.#isFiltered) && receivedRows < this.rows) return;
    let factor = this.#isFiltered ? TARGET_FILTERED_PAGE_MS / elapsedMs : GROWTH_FACTOR;
    if (this.#hasFallenBack) factor = Math.min(factor, CAUTIOUS_GROWTH_FACTOR);
    const grownRows = Math.min(this.#maxGrownRows, Math.ceil(this.#rows * factor));
    this.#rows = Math.max(this.#rows, grownRows);
  }

  /** Call this for each failed try. Returns true if the next one falls back to PouchDB's request. */
  shrink(kind: FeedRequestKind, failedTry: FailedTry): boolean {
    const fallsBack = this.#shrink(kind, failedTry);
    if (mayBeOutage(failedTry.error)) this.#maxGrownRows = Math.max(this.#rows, this.#builtinRows);
    return fallsBack;
  }

  #shrink(kind: FeedRequestKind, { error, tries, isLast }: FailedTry): boolean {
    const wasBuiltin = this.isBuiltin(kind);
    const isWaitedOut = wasBuiltin || (!isLast && tries < THROTTLED_TRIES_BEFORE_FALLBACK);
    if (isThrottled(error) && isWaitedOut) return false;
    if (wasBuiltin) {
      if (!isNetworkError(error) || tries >= TRIES_BEFORE_HALVING)
        this.#rows = Math.ceil(this.rows / 2);
      return false;
    }
    // One failure may be a closed connection, so it only undoes one step of growth.
    if (tries === 1 && !isLast && !isTimeout(error)) {
      this.#rows = Math.max(this.#builtinRows, Math.ceil(this.rows / GROWTH_FACTOR));
      return false;
    }
    this.#hasFallenBack = true;
    this.#rows = Math.min(this.#rows, this.#builtinRows);
    return true;
  }
}
