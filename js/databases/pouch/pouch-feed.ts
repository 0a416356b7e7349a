// Reads a changes feed with `db.changes()`: that of a local database, or of a server on the plain route.
import { badShapeError } from '../../core/errors.ts';
import { BUILTIN_BATCH_SIZE, builtinReadSize } from '../../core/options.ts';
import { RestartRequiredError } from '../../core/restarts.ts';
import { markAsNetworkError } from '../../http/error-classes.ts';
import { startInterval } from '../../platform/timers.ts';
import {
  OWN_WRITES_INTERVAL_MS,
  repairSeqCounter,
} from '../../pouchdb-internals/adapters/per-tab-sequences.ts';
import type { ChangesFeed, ChangesQuery, ChangesResult } from '../../pouchdb-internals/members.ts';
import { buildChangesRequest, includesDocs, isRawFeedRow } from '../../protocol/changes.ts';
import { toChange } from '../../protocol/revisions.ts';
import { isSeq, seqNumber } from '../../protocol/sequences.ts';
import type { Change, FeedRow, RawFeedRow, Seq } from '../../protocol/types.ts';
import { awaitLater, Notifier, onAbort, throwIfAborted } from '../../util/async.ts';
import { canonicalUrl } from '../../util/url.ts';
import { type ChangesPage, type FeedOptions, lateEventWaitMs, readFeed } from '../common/feed.ts';
import { PageQuery, type QueryResult } from './page-query.ts';
import { nextPageRows } from './page-size.ts';
import { type PouchSource, queryChanges } from './pouch-source.ts';

/** A local live feed lists a stored change well within this time, unless a filter excludes it. */
const MAX_LISTING_DELAY_MS = 250;

type RowsPage = Omit<ChangesPage, 'changes'> & { changes: FeedRow[] };

interface LiveChange {
  /** `undefined` if the filter has excluded it. */
  change: FeedRow | undefined;
  pending: number | null;
  /** The position of the feed after this change. */
  lastSeq: Seq;
}

export class PouchFeed {
  readonly #options: FeedOptions & { source: PouchSource };
  readonly #pageQuery: PageQuery;
  #since: Seq;
  #returnedSeq: Seq;
  #phase: 'catchingUp' | 'caughtUp' | 'listening' = 'catchingUp';
  #isTruncated = false;
  readonly #lateChanges: Change[] = [];
  #tailReadsLeft: number;
  #returnedRows = 0;
  /** Limits the pages for which a server has to search, or to send documents. */
  #slowPageRows = Infinity;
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

  constructor(source: PouchSource, options: FeedOptions) {
    const { changesOptions, batchSize = 0, filter } = options;
    this.#options = { ...options, source };
    this.#pageQuery = new PageQuery({
      changesOptions,
      // Each query of a server is a round trip.
      maxQueryRows: source.isRemote ? Infinity : builtinReadSize(options.batchSize),
      ignoresBytes: source.isRemote && batchSize > BUILTIN_BATCH_SIZE,
      filter,
      query: (query) => this.#query(query),
    });
    const isSlow = includesDocs(changesOptions) || buildChangesRequest(changesOptions).isFiltered;
    if (source.isRemote && isSlow && !batchSize) this.#slowPageRows = BUILTIN_BATCH_SIZE;
    this.#since = this.#returnedSeq = options.since;
    this.#tailReadsLeft = options.maxTailReads ?? Infinity;
    onAbort(options.signal, () => this.#currentFeed?.cancel?.());
  }

  /** Whether {@link next} would return changes that are already known. */
  get hasRows(): boolean {
    return this.#liveChanges.length + this.#lateChanges.length > 0;
  }

  /** Whether the feed has ended because `maxTailReads` was reached. */
  get isTruncated(): boolean {
    return this.#isTruncated;
  }

  /**
   * Returns the next page. After the one with `isEnd`, it waits for further changes.
   *
   * @throws if the feed has failed, or the signal aborts.
   */
  async next(maxRows: number): Promise<ChangesPage> {
    const late = this.#lateChanges.splice(0);
    if (late.length > 0)
      return { changes: late, lastSeq: this.#returnedSeq, pending: null, isEnd: false };
    const page = await (this.#phase === 'catchingUp'
      ? this.#readPage(maxRows)
      : this.#waitForChanges(maxRows));
    const changes = page.changes.map(toChange);
    this.#returnedSeq = page.lastSeq;
    return {
      ...page,
      changes: this.#options.source.isRemote ? changes : withoutSuperseded(changes),
    };
  }

  async #readPage(limit: number): Promise<RowsPage> {
    const { source, isLive } = this.#options;
    if (this.#tailReadsLeft === 0) {
      this.#isTruncated = true;
      return { changes: [], lastSeq: this.#since, pending: null, isEnd: true, isTruncated: true };
    }
    if (source.hasPerTabSequences && this.#tabSeq === undefined) await this.#startAtTabSeq();

    this.#pending = null;
    const maxRows = Math.min(limit, this.#slowPageRows);
    const startedAt = performance.now();
    const { changes, rowCount, lastSeq, rowBytes } = await this.#pageQuery.read(
      this.#since,
      maxRows,
    );
    if (rowCount < maxRows) this.#tailReadsLeft -= 1;
    else if (this.#slowPageRows < Infinity)
      this.#slowPageRows = Math.min(limit, nextPageRows(maxRows, performance.now() - startedAt));
    this.#since = lastSeq;

    this.#returnedRows += changes.length;
    const isEnd = rowCount === 0;
    if (isEnd && (await this.#mayHaveSkippedRows())) return this.#readPage(limit);
    if (isEnd) this.#phase = 'caughtUp';
    // A local feed has to notice the edits that are made while the last batches are written.
    if (isEnd && isLive && !source.isRemote) void this.#deferAndListen();
    return { changes, lastSeq, pending: this.#pending, isEnd, rowBytes };
  }

  /** This tab's next write may have a lower sequence than the checkpoint. */
  async #startAtTabSeq(): Promise<void> {
    const { source } = this.#options;
    this.#tabSeq = await source.updateSeq();
    this.#since = Math.min(seqNumber(this.#since), this.#tabSeq);
    await repairSeqCounter(source.pouch);
  }

  async #query(query: ChangesQuery): Promise<QueryResult> {
    const { source, batchSize, filter, signal } = this.#options;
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
    const onLateRow = (rawRow: RawFeedRow) => {
      const row = Object.assign(rawRow, { seq: rawRow.seq ?? this.#since });
      if (signal.aborted || !filter(row)) return;
      (this.#options.onLateRow ?? ((change) => this.#lateChanges.push(change)))(toChange(row));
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

  async #waitForChanges(maxRows: number): Promise<RowsPage> {
    const { signal } = this.#options;
    if (this.#phase === 'caughtUp') void this.#deferAndListen();
    while (true) {
      if (this.#liveChanges.length > 0) await this.#waitForRestOfWrite(maxRows);
      const taken = this.#liveChanges.splice(0, maxRows);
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
  async #waitForRestOfWrite(maxRows: number): Promise<void> {
    const { source, signal } = this.#options;
    if (source.isRemote) return;
    const updateSeq = await source.updateSeq();
    let previousSeq: Seq | undefined;
    while (seqNumber(this.#since) < updateSeq && this.#since !== previousSeq) {
      if (this.#liveChanges.length >= maxRows) return;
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
    const { source, changesOptions, batchSize, filter } = this.#options;
    const maxQueryRows = builtinReadSize(batchSize);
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

/** A local feed may have one row for each edit. The last row of a document lists its current leaves. */
function withoutSuperseded(changes: Change[]): Change[] {
  const lastSeqById = new Map<string, number>();
  for (const { id, seq } of changes) lastSeqById.set(id, seqNumber(seq));
  if (lastSeqById.size === changes.length) return changes;
  const isSuperseded = ({ id, seq }: Change) => seqNumber(seq) < (lastSeqById.get(id) ?? 0);
  return changes.filter((change) => !isSuperseded(change));
}

/** PouchDB's HTTP adapter takes any JSON without rows for the end of the feed. */
function assertIsPage(result: ChangesResult, { pouch }: PouchSource): void {
  const hasPosition = result.results.length > 0 || isSeq(result.last_seq);
  if (hasPosition && result.results.every(isRawFeedRow)) return;
  const context = { operation: 'Reading the changes', url: canonicalUrl(pouch) };
  throw badShapeError(context, 'the response has no valid `results`');
}
