// Gives the plain loop its batches. Each is a page of the feed, of which the next one is read ahead.
//
// An app that is closed loses the work on an unfinished batch, and an uplink may be slow. So a push
// starts with PouchDB's size, and then takes as much of a page as the time for a batch allows.

import { BUILTIN_BATCH_SIZE, requestedBatchSize } from '../core/options.ts';
import { asPouchDatabase } from '../databases/open.ts';
import { nextPageRows } from '../databases/pouch/page-size.ts';
import { PouchFeed } from '../databases/pouch/pouch-feed.ts';
import { awaitLater } from '../util/async.ts';
import { feedOptionsOf } from './feeds.ts';
import type { Batch, TransferOptions } from './types.ts';

/** The most changes in a page, unless the app sets `batch_size`. */
const MAX_PAGE_ROWS = 1_000;

export class PlainBatches {
  readonly #feed: PouchFeed;
  readonly #isLive: boolean;
  readonly #isSourceRemote: boolean;
  readonly #requestedRows: number | undefined;
  readonly #isPush: boolean;
  /** A wrapper of the feed may reorder the rows of a page, so only its end has a safe sequence. */
  readonly #dividesPages: boolean;
  #rows: number;
  #nextPage: Promise<Batch> | undefined;
  /** What the latest batch has left of its page. */
  #rest: Batch | undefined;
  #hasReachedEnd = false;

  constructor(options: TransferOptions) {
    const { context, signal } = options;
    const { source, target } = context;
    const feedOptions = feedOptionsOf(options, { signal });
    this.#feed = new PouchFeed(asPouchDatabase(source), feedOptions);
    this.#isLive = feedOptions.isLive;
    this.#isSourceRemote = source.isRemote;
    this.#requestedRows = requestedBatchSize(context.options);
    this.#isPush = target.isRemote && !source.isRemote;
    this.#dividesPages = this.#isPush && !source.hasCustomFeed && !this.#requestedRows;
    this.#rows = this.#isPush ? BUILTIN_BATCH_SIZE : MAX_PAGE_ROWS;
  }

  get hasReachedEnd(): boolean {
    return this.#hasReachedEnd;
  }

  /** Whether {@link next} would have to wait for a new change. */
  get isIdle(): boolean {
    return this.#hasReachedEnd && !this.#feed.hasRows;
  }

  get isOver(): boolean {
    return this.isIdle && !this.#isLive;
  }

  /** @param isCareful - Keep to PouchDB's size, and read nothing ahead. */
  async next(isCareful: boolean): Promise<Batch> {
    const page = this.#rest ?? (await this.#takePage(isCareful));
    const rows = this.#dividesPages ? this.#rows : Infinity;
    const last = page.changes.length > rows ? page.changes[rows - 1] : undefined;
    this.#rest = last && { ...page, changes: page.changes.slice(rows) };
    return last ? { ...page, changes: page.changes.slice(0, rows), lastSeq: last.seq } : page;
  }

  /** Call this with the time that the latest batch has taken. */
  recordDuration(durationMs: number): void {
    if (this.#isPush) this.#rows = Math.min(MAX_PAGE_ROWS, nextPageRows(this.#rows, durationMs));
  }

  async #takePage(isCareful: boolean): Promise<Batch> {
    const read = (rows: number) => this.#feed.next(this.#requestedRows ?? rows);
    const page = await (this.#nextPage ?? read(isCareful ? BUILTIN_BATCH_SIZE : this.#rows));
    this.#hasReachedEnd ||= page.isEnd;
    // The local feed of a busy app only ends if two reads follow each other at once.
    const readsAhead =
      !this.#hasReachedEnd && !isCareful && (this.#isSourceRemote || !this.#nextPage);
    const rowsAhead = this.#dividesPages ? MAX_PAGE_ROWS : this.#rows;
    this.#nextPage = readsAhead ? awaitLater(read(rowsAhead)) : undefined;
    return page;
  }
}
