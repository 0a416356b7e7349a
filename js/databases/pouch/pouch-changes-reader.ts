// Reads a changes feed with `db.changes()`. This is the plain route.
import { badShapeError } from '../../core/errors.ts';
import { BUILTIN_BATCH_SIZE, isLargeBatchSize } from '../../core/options.ts';
import { RestartRequiredError } from '../../core/restarts.ts';
import { markAsNetworkError } from '../../http/error-classes.ts';
import { startInterval } from '../../platform/timers.ts';
import {
  OWN_WRITES_INTERVAL_MS,
  repairSeqCounter,
} from '../../pouchdb-internals/adapters/per-tab-sequences.ts';
import type { ChangesFeed, ChangesQuery, ChangesResult } from '../../pouchdb-internals/members.ts';
import { buildChangesRequest, includesDocs, isRawFeedRow } from '../../protocol/changes.ts';
import { isSeq, seqNumber } from '../../protocol/sequences.ts';
import type { FeedRow, RawFeedRow, Seq } from '../../protocol/types.ts';
import { awaitLater, Notifier, onAbort, throwIfAborted } from '../../util/async.ts';
import { canonicalUrl } from '../../util/url.ts';
import {
  type ChangesReader,
  type FeedOptions,
  type FeedPage,
  lateEventWaitMs,
  readFeed,
} from '../common/changes-reader.ts';
import { PageQuery, type QueryResult } from './page-query.ts';
import { type PouchSource, queryChanges } from './pouch-source.ts';

/** Rows of a page unless the app sets `batch_size`. Small documents fit into one upload. */
const DEFAULT_PAGE_ROWS = 1_000;

/** A local live feed lists a stored change well within this time, unless a filter excludes it. */
const MAX_LISTING_DELAY_MS = 250;

export interface PouchReaderOptions extends FeedOptions {
  source: PouchSource;
}

interface LiveChange {
  /** `undefined` if the filter has excluded it. */
  change: FeedRow | undefined;
  pending: number | null;
  /** The position of the feed after this change. */
  lastSeq: Seq;
}

export class PouchChangesReader implements ChangesReader {
  readonly #options: PouchReaderOptions;
  readonly #pageRows: number;
  readonly #pageQuery: PageQuery;
  #since: Seq;
  #phase: 'catchingUp' | 'caughtUp' | 'listening' = 'catchingUp';
  #tailReadsLeft: number;
  #returnedRows = 0;
  #hasReadPage = false;
  #currentFeed: ChangesFeed | undefined;
  /** The number of changes after the latest query, if the source reports it. */
  #pending: number | null = null;
  /** The database's sequence after the previous empty page. */
  #seqAfterEmptyPage: Seq | undefined;
  /** This tab's sequence counter at the last check. */
  #tabSeq: number | undefined;

  readonly #liveChanges: LiveChange[] = [];
  readonly #updated = new Notifier();
  #failure: { error: unknown } | undefined;

  constructor(options: PouchReaderOptions) {
    const { source, changesOptions, batchSize, maxQueryRows, filter } = options;
    this.#options = options;
    // Each query of a server is a round trip, so a page does not wait for several of them. And with
    // a filter, the server may search for a long time to fill a large one.
    const { isFiltered } = buildChangesRequest(changesOptions);
    const hasSmallPages = source.isRemote && (isFiltered || includesDocs(changesOptions));
    this.#pageRows = batchSize ?? (hasSmallPages ? maxQueryRows : DEFAULT_PAGE_ROWS);
    this.#pageQuery = new PageQuery({
      changesOptions,
      maxQueryRows: source.isRemote ? this.#pageRows : maxQueryRows,
      ignoresBytes: source.isRemote && isLargeBatchSize(batchSize),
      filter,
      query: (query) => this.#query(query),
    });
    this.#since = options.since;
    this.#tailReadsLeft = options.maxTailReads ?? Infinity;
    onAbort(options.signal, () => this.#currentFeed?.cancel?.());
  }

  next(): Promise<FeedPage> {
    return this.#phase === 'catchingUp' ? this.#readPage() : this.#waitForChanges();
  }

  /** Does nothing, because PouchDB's live feed cannot be asked to check. */
  pollNow(): void {}

  async #readPage(): Promise<FeedPage> {
    if (this.#tailReadsLeft === 0) {
      return { changes: [], lastSeq: this.#since, pending: null, isEnd: true, isTruncated: true };
    }
    if (this.#options.source.hasPerTabSequences && this.#tabSeq === undefined)
      await this.#startAtTabSeq();

    this.#pending = null;
    const maxRows = this.#nextPageRows;
    const { changes, rowCount, lastSeq } = await this.#pageQuery.read(this.#since, maxRows);
    if (rowCount < maxRows) this.#tailReadsLeft -= 1;
    this.#since = lastSeq;
    this.#hasReadPage = true;
    this.#returnedRows += changes.length;
    const isEnd = rowCount === 0;
    if (isEnd && (await this.#mayHaveSkippedRows())) return this.#readPage();
    if (isEnd) this.#phase = 'caughtUp';
    return { changes, lastSeq, pending: this.#pending, isEnd };
  }

  /** A server gets PouchDB's requests until it has shown that there is a backlog. */
  get #nextPageRows(): number {
    const { source, startsSmall, batchSize, maxBacklogRows } = this.#options;
    if (batchSize !== undefined) return batchSize;
    if (startsSmall && !this.#hasReadPage) return BUILTIN_BATCH_SIZE;
    if (source.isRemote && this.#returnedRows < BUILTIN_BATCH_SIZE) return BUILTIN_BATCH_SIZE;
    return Math.min(this.#pageRows, maxBacklogRows());
  }

  /** This tab's next write may have a lower sequence than the checkpoint. */
  async #startAtTabSeq(): Promise<void> {
    const { source } = this.#options;
    this.#tabSeq = await source.updateSeq();
    this.#since = Math.min(seqNumber(this.#since), this.#tabSeq);
    await repairSeqCounter(source.pouch);
  }

  async #query(query: ChangesQuery): Promise<QueryResult> {
    const { source, batchSize, onLateRow, signal } = this.#options;
    throwIfAborted(signal);
    const feed = source.pouch.changes(query);
    this.#currentFeed = feed;
    const emitted: FeedRow[] = [];
    // A local adapter creates a row for this feed alone. Other code may use its rows again.
    const isOwnRow = !source.isRemote && !source.hasCustomFeed;
    const onRow = (row: RawFeedRow, pending?: number) => {
      const seq = row.seq ?? this.#since;
      emitted.push(isOwnRow ? Object.assign(row, { seq }) : { ...row, seq });
      if (!isOwnRow) delete row.doc;
      this.#pending = pending ?? null;
    };
    const waitMs = lateEventWaitMs(this.#returnedRows, batchSize);
    const reading = awaitLater(readFeed(feed, { onRow, onLateRow }, waitMs, signal));
    // There is no idle limit, because a filter may read for a long time without blocking the
    // database.
    const result = await source.call(() => reading, Infinity);
    if (source.isRemote && source.isUnmodified('changes')) assertIsPage(result, source);
    return { ...result, emitted };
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

  async #waitForChanges(): Promise<FeedPage> {
    const { beforeLivePage, signal } = this.#options;
    if (this.#phase === 'caughtUp') void this.#deferAndListen();
    while (true) {
      if (this.#liveChanges.length > 0) {
        await beforeLivePage?.();
        await this.#waitForRestOfWrite();
      }
      const taken = this.#liveChanges.splice(0, this.#pageRows);
      const last = taken[taken.length - 1];
      if (last) {
        const changes = taken.flatMap(({ change }) => change ?? []);
        return { changes, lastSeq: last.lastSeq, pending: last.pending, isEnd: false };
      }
      if (this.#failure) throw this.#failure.error;
      await this.#updated.wait(signal);
      throwIfAborted(signal);
    }
  }

  /** Never rejects. A failure is thrown by `next`, after the changes that were read. */
  async #deferAndListen(): Promise<void> {
    const { deferral, signal } = this.#options;
    this.#phase = 'listening';
    try {
      await deferral?.defer(this.#since, () => this.#readDeferredChanges(), signal);
      throwIfAborted(signal);
      this.#listen();
    } catch (error) {
      this.#failure = { error };
      this.#updated.notifyAll();
    }
  }

  /** A local feed reports one write row by row. Its first row should not get a batch of its own. */
  async #waitForRestOfWrite(): Promise<void> {
    const { source, signal } = this.#options;
    if (source.isRemote) return;
    const updateSeq = await source.updateSeq();
    let previousSeq: Seq | undefined;
    while (seqNumber(this.#since) < updateSeq && this.#since !== previousSeq) {
      if (this.#liveChanges.length >= this.#pageRows) return;
      previousSeq = this.#since;
      await this.#updated.wait(signal, MAX_LISTING_DELAY_MS);
    }
  }

  /** The first query of a live feed has no limit, and would hold the bodies of all these changes. */
  async #readDeferredChanges(): Promise<void> {
    const { source, signal } = this.#options;
    throwIfAborted(signal);
    const rowCount = (await source.updateSeq()) - seqNumber(this.#since);
    const { changes, lastSeq } = await this.#pageQuery.read(this.#since, rowCount);
    for (const change of changes)
      this.#liveChanges.push({ change, pending: null, lastSeq: change.seq });
    if (lastSeq !== this.#since)
      this.#liveChanges.push({ change: undefined, pending: null, lastSeq });
    this.#since = lastSeq;
    this.#updated.notifyAll();
  }

  #listen(): void {
    const { source, changesOptions, filter, signal } = this.#options;
    const fail = (error: unknown) => {
      if (source.isRemote) markAsNetworkError(error);
      source.liveness?.recordError(error);
      this.#failure = { error };
      this.#updated.notifyAll();
    };
    const query = {
      ...changesOptions,
      since: this.#since,
      live: true,
      continuous: true,
      return_docs: false,
      ...(source.isRemote && { batch_size: this.#options.batchSize ?? BUILTIN_BATCH_SIZE }),
    };
    const feed = source.pouch.changes(query);
    if (!feed.on) throw new TypeError('db.changes() did not return an event emitter');
    this.#currentFeed = feed;
    feed.on('change', (row, pending, lastSeq) => {
      this.#since = row.seq ?? lastSeq ?? this.#since;
      const candidate = Object.assign(row, { seq: this.#since });
      const change = filter(candidate) ? candidate : undefined;
      this.#liveChanges.push({ change, pending: pending ?? null, lastSeq: this.#since });
      this.#updated.notifyAll();
    });
    void feed.then(() => fail(new Error('the feed was closed')), fail);

    if (!source.hasPerTabSequences) return;
    const timer = startInterval(
      () => void this.#readOwnWrites().catch(fail),
      OWN_WRITES_INTERVAL_MS,
    );
    onAbort(signal, () => clearInterval(timer));
  }

  /** Reads what this tab has written at sequences that the live feed had already passed. */
  async #readOwnWrites(): Promise<void> {
    const { source, changesOptions, maxQueryRows, filter } = this.#options;
    const feedSeq = seqNumber(this.#since);
    const previousSeq = this.#tabSeq ?? 0;
    const currentSeq = await source.updateSeq();
    this.#tabSeq = currentSeq;
    // PouchDB has reopened the database with another tab's counter, or the database is a new one.
    if (currentSeq < previousSeq)
      throw new RestartRequiredError('sequencesUnstable', 'the local counter went back');
    if (currentSeq < feedSeq) await repairSeqCounter(source.pouch);
    if (currentSeq === previousSeq || previousSeq >= feedSeq) return;

    const query = (range: ChangesQuery) => queryChanges(source, range);
    const pageQuery = new PageQuery({ changesOptions, maxQueryRows, filter, query });
    const { changes } = await pageQuery.read(previousSeq, currentSeq - previousSeq);
    for (const change of changes.filter(({ seq }) => seqNumber(seq) <= currentSeq)) {
      this.#liveChanges.push({ change, pending: null, lastSeq: feedSeq });
    }
    this.#updated.notifyAll();
  }
}

/** PouchDB's HTTP adapter takes any JSON without rows for the end of the feed. */
function assertIsPage(result: ChangesResult, { pouch }: PouchSource): void {
  const hasPosition = result.results.length > 0 || isSeq(result.last_seq);
  if (hasPosition && result.results.every(isRawFeedRow)) return;
  const context = { operation: 'Reading the changes', url: canonicalUrl(pouch) };
  throw badShapeError(context, 'the response has no valid `results`');
}
