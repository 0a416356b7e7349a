// Reads a changes feed with `db.changes()`. It is used for local databases, for remote ones with an
// unknown adapter, and if the app has replaced that method.
import type { Database } from '../database/database.js';
import type { PouchDatabase } from '../database/pouch-database.js';
import { RestartRequiredError } from '../errors.js';
import { startInterval } from '../platform/timers.js';
import type { ChangesFeed, ChangesResult } from '../pouchdb/internals.js';
import { repairSeqCounter } from '../pouchdb/multi-tab.js';
import type { ChangesOptions } from '../protocol/changes.js';
import { seqNumber } from '../protocol/sequences.js';
import type { Change, Seq } from '../protocol/types.js';
import { Notifier, onAbort, throwIfAborted } from '../util/async.js';
import type { ChangesPage, ChangesReader } from './types.js';

/** Rows of a page unless the app sets `batch_size`. Enough for several parallel uploads. */
const DEFAULT_PAGE_ROWS = 1_000;

/**
 * How often a live feed checks for this tab's writes at earlier sequences. It bounds their delay.
 */
const OWN_WRITES_INTERVAL_MS = 1_000;

export interface PouchReaderOptions {
  source: Database;
  changesOptions: ChangesOptions;
  since: Seq;
  /** The app's `batch_size`, if it has set one. */
  batchSize: number | undefined;
  /** End after this many pages that were not full, even if the app keeps adding changes. */
  maxTailReads?: number;
  signal: AbortSignal;
}

interface LiveChange {
  change: Change;
  pending: number | null;
  /** The position of the feed after this change. */
  lastSeq: Seq;
}

export class PouchChangesReader implements ChangesReader {
  readonly #options: PouchReaderOptions;
  readonly #pageRows: number;
  /** The source, if each tab has its own sequence counter. See pouchdb/multi-tab.ts. */
  readonly #multiTabSource: PouchDatabase | undefined;
  #since: Seq;
  #phase: 'catchingUp' | 'caughtUp' | 'listening' = 'catchingUp';
  #tailReadsLeft: number;
  #currentFeed: ChangesFeed | undefined;
  /** The database's sequence after the previous empty page. */
  #seqAfterEmptyPage: Seq | undefined;
  /** This tab's sequence counter at the last check. */
  #tabSeq: number | undefined;

  readonly #liveChanges: LiveChange[] = [];
  readonly #updated = new Notifier();
  #failure: { error: unknown } | undefined;

  constructor(options: PouchReaderOptions) {
    const { source } = options;
    this.#options = options;
    this.#pageRows = options.batchSize ?? DEFAULT_PAGE_ROWS;
    this.#multiTabSource = !source.isHttp && source.hasPerTabSequences ? source : undefined;
    this.#since = options.since;
    this.#tailReadsLeft = options.maxTailReads ?? Infinity;
    onAbort(options.signal, () => this.#currentFeed?.cancel?.());
  }

  next(): Promise<ChangesPage> {
    return this.#phase === 'catchingUp' ? this.#readPage() : this.#waitForChanges();
  }

  /** Does nothing, because PouchDB's live feed cannot be asked to check. */
  pollNow(): void {}

  async #readPage(): Promise<ChangesPage> {
    if (this.#tailReadsLeft === 0) {
      return { changes: [], lastSeq: this.#since, pending: null, isEnd: true, isTruncated: true };
    }
    if (this.#multiTabSource && this.#tabSeq === undefined)
      await this.#startAtTabSeq(this.#multiTabSource);

    const { results: changes, last_seq: lastSeq, pending } = await this.#queryPage();
    if (changes.length < this.#pageRows) this.#tailReadsLeft -= 1;
    // The `last_seq` of a filtered page may lie after matching rows that were not returned.
    this.#since = changes[changes.length - 1]?.seq ?? lastSeq;
    const isEnd = changes.length === 0;
    if (isEnd && (await this.#mayHaveSkippedRows())) return this.#readPage();
    if (isEnd) this.#phase = 'caughtUp';
    return { changes, lastSeq: this.#since, pending, isEnd };
  }

  /** This tab's next write may have a lower sequence than the checkpoint. */
  async #startAtTabSeq(source: PouchDatabase): Promise<void> {
    this.#tabSeq = await source.updateSeq();
    this.#since = Math.min(seqNumber(this.#since), this.#tabSeq);
    await repairSeqCounter(source.pouch);
  }

  async #queryPage(): Promise<ChangesResult & { pending: number | null }> {
    const { source, changesOptions, signal } = this.#options;
    throwIfAborted(signal);
    const limit = this.#pageRows;
    const query = {
      ...changesOptions,
      since: this.#since,
      limit,
      batch_size: limit,
      return_docs: true,
    };
    const feed = source.pouch.changes(query);
    this.#currentFeed = feed;
    let pending: number | null = null;
    feed.on?.('change', (_change, remaining) => {
      pending = remaining ?? null;
    });
    // There is no idle limit, because a filter may read for a long time without blocking the
    // database.
    const result = await (source.isHttp || source.isRemote
      ? feed
      : source.call(() => feed, Infinity));
    throwIfAborted(signal);
    return { results: result.results, last_seq: result.last_seq, pending };
  }

  /**
   * LevelDB omits a document that is edited during a read, so even an empty page may have missed
   * it.
   */
  async #mayHaveSkippedRows(): Promise<boolean> {
    const { source } = this.#options;
    if (source.isRemote) return false;
    const previousSeq = this.#seqAfterEmptyPage;
    const { update_seq: currentSeq } = await source.info();
    this.#seqAfterEmptyPage = currentSeq;
    // Some adapters do not advance `last_seq` over rows that a filter has excluded.
    return currentSeq !== this.#since && currentSeq !== previousSeq;
  }

  async #waitForChanges(): Promise<ChangesPage> {
    const { signal } = this.#options;
    throwIfAborted(signal);
    if (this.#phase !== 'listening') this.#listen();
    while (true) {
      const taken = this.#liveChanges.splice(0, this.#pageRows);
      const last = taken[taken.length - 1];
      if (last) {
        const changes = taken.map(({ change }) => change);
        return { changes, lastSeq: last.lastSeq, pending: last.pending, isEnd: false };
      }
      if (this.#failure) throw this.#failure.error;
      await this.#updated.wait(signal);
      throwIfAborted(signal);
    }
  }

  #listen(): void {
    const { source, changesOptions, signal } = this.#options;
    const fail = (error: unknown) => {
      this.#failure = { error };
      this.#updated.notifyAll();
    };
    const query = {
      ...changesOptions,
      since: this.#since,
      live: true,
      continuous: true,
      return_docs: false,
    };
    const feed = source.pouch.changes(query);
    if (!feed.on) throw new TypeError('db.changes() did not return an event emitter');
    this.#phase = 'listening';
    this.#currentFeed = feed;
    feed.on('change', (row, pending, lastSeq) => {
      this.#since = row.seq ?? lastSeq ?? this.#since;
      const change = Object.assign(row, { seq: this.#since });
      this.#liveChanges.push({ change, pending: pending ?? null, lastSeq: this.#since });
      this.#updated.notifyAll();
    });
    void feed.then(() => fail(new Error('the feed was closed')), fail);

    const multiTabSource = this.#multiTabSource;
    if (!multiTabSource) return;
    const timer = startInterval(
      () => void this.#readOwnWrites(multiTabSource).catch(fail),
      OWN_WRITES_INTERVAL_MS,
    );
    onAbort(signal, () => clearInterval(timer));
  }

  /** Reads what this tab has written at sequences that the live feed had already passed. */
  async #readOwnWrites(source: PouchDatabase): Promise<void> {
    const feedSeq = seqNumber(this.#since);
    const previousSeq = this.#tabSeq ?? 0;
    const currentSeq = await source.updateSeq();
    this.#tabSeq = currentSeq;
    // PouchDB has reopened the database with another tab's counter, or the database is a new one.
    if (currentSeq < previousSeq)
      throw new RestartRequiredError('The local sequence counter went back');
    if (currentSeq < feedSeq) await repairSeqCounter(source.pouch);
    if (currentSeq === previousSeq || previousSeq >= feedSeq) return;

    const range = { since: previousSeq, limit: currentSeq - previousSeq, return_docs: true };
    const { results } = await source.pouch.changes({ ...this.#options.changesOptions, ...range });
    for (const change of results.filter(({ seq }) => seqNumber(seq) <= currentSeq)) {
      this.#liveChanges.push({ change, pending: null, lastSeq: feedSeq });
    }
    this.#updated.notifyAll();
  }
}
