// A position in a server's feed. It sends the requests that the engine plans (src/attempt/feed.rs),
// and lists their rows as they arrive.

import type { PagePlan, SourceTraits } from '../../../../pkg/engine.js';
import { badShapeError } from '../../../core/errors.ts';
import { isAppError, isThrottled, mayBeOutage } from '../../../http/error-classes.ts';
import { nextPollDelayMs, stopPolling, tryAcquireSlot } from '../../../http/longpoll-slots.ts';
import { isWrapped } from '../../../pouchdb-internals/wrappers.ts';
import {
  buildChangesRequest,
  includesDocs,
  parseChangesResponse,
} from '../../../protocol/changes.ts';
import { toChange } from '../../../protocol/revisions.ts';
import { formatSeq } from '../../../protocol/sequences.ts';
import type { FeedRow, RawFeedRow, Seq } from '../../../protocol/types.ts';
import {
  awaitLater,
  createChildController,
  createDeferred,
  Notifier,
  onAbort,
  throwIfAborted,
} from '../../../util/async.ts';
import { totalJsonLength } from '../../../util/json.ts';
import type { FeedOptions, Interruption, Listing } from '../../common/feed.ts';
import type { RequestObservers } from '../../common/write.ts';
import { FinalError, isFinal } from '../failures.ts';
import type { Server } from '../server/server.ts';
import { traitsOf } from '../server/traits.ts';
import { feedContextOf, requestChanges } from './feed-request.ts';
import { RepeatedStart } from './repeated-start.ts';
import { WrappedFeed } from './wrapped-feed.ts';

export interface ServerFeedOptions extends FeedOptions, RequestObservers {
  onRows: (listing: Listing) => void;
}

/** `PageEnd` in src/messages.rs documents it. */
interface PageEnd {
  rowCount: number;
  isLast: boolean;
  wasStreamed: boolean;
  traits: SourceTraits;
}

export class ServerFeed {
  readonly #source: Server;
  readonly #options: ServerFeedOptions;
  readonly #isFiltered: boolean;
  readonly #isCouchDB: Promise<boolean>;
  readonly #wrapped: WrappedFeed;
  /** The sequence after which the next request continues. */
  #lastSeq: Seq;
  /**
   * How far a live feed has searched without finding a change that matches the filter. No checkpoint
   * covers it, so it is dropped after an interruption: a restored server would reuse those sequences.
   */
  #scannedSeq: Seq | undefined;
  /** The rows so far, without those that a response has repeated. */
  #receivedCount = 0;
  #totalCount: number | null = null;
  /** The rows of the first page, for as long as the second one could start at sequence 0 too. */
  #firstPage: RawFeedRow[] | undefined;
  #repeatedStart: RepeatedStart | undefined;
  /** Resolves when all rows so far are listed. */
  #listing: Promise<void>;
  readonly #firstResponse = createDeferred();
  #interruption: Interruption | undefined;
  #longPoll: AbortController | undefined;
  readonly #woken = new Notifier();

  constructor(source: Server, options: ServerFeedOptions) {
    const { changesOptions, since, signal } = options;
    this.#source = source;
    this.#options = options;
    this.#lastSeq = since;
    this.#isFiltered = buildChangesRequest(changesOptions).isFiltered;
    this.#wrapped = new WrappedFeed(source, options);
    const isPlain = !this.#isFiltered && !includesDocs(changesOptions);
    const listsAllDocs = isPlain && formatSeq(since) === '0';
    this.#isCouchDB = isPlain ? this.#detectCouchDB(listsAllDocs) : Promise.resolve(false);
    this.#firstPage = listsAllDocs ? [] : undefined;
    // Apps compute their progress from `pending`, so early rows wait for that number.
    this.#listing = Promise.race([
      listsAllDocs ? this.#estimateTotal() : undefined,
      this.#firstResponse.promise,
    ]);
    onAbort(signal, () => stopPolling(this));
  }

  /** The number of rows so far and of those that follow, if the server has reported that. */
  get totalCount(): number | null {
    return this.#totalCount;
  }

  /** Returns `undefined` unless a request has failed or was aborted since the last call. */
  takeInterruption(): Interruption | undefined {
    const interruption = this.#interruption;
    this.#interruption = undefined;
    return interruption;
  }

  /**
   * Ends a long poll, so that a poll follows. With a filter, the server would have to repeat its
   * search, so a long poll that may still work is left to its heartbeats.
   */
  wake(isNewNetwork: boolean): void {
    this.#woken.notifyAll();
    if (isNewNetwork || !this.#isFiltered) this.#longPoll?.abort();
  }

  /** Settles after the rows are listed. Those of a truncated response stay valid. */
  async read(plan: PagePlan): Promise<PageEnd> {
    const { login, failures, stats, signal } = this.#options;
    const source = this.#source;
    const isLongPoll = plan.kind === 'longPoll';
    const startedAt = performance.now();
    const earlierCount = this.#receivedCount;
    if (isWrapped(source.pouch, 'changes')) this.#wrapped.open(this.#lastSeq);
    try {
      const end = await (isLongPoll ? this.#waitForChanges(plan) : this.#request(plan, signal));
      failures?.recordSuccess('feed', source.liveness.databaseUrl);
      if (!isLongPoll && plan.kind !== 'poll') stats.recordWait('feed', startedAt);
      this.#firstResponse.resolve();
      await this.#listing;
      // Only the next page of a backlog depends on the server's type.
      const isCouchDB = (this.#totalCount ?? 0) > this.#receivedCount && (await this.#isCouchDB);
      const info = isCouchDB ? await source.infoCache.cached() : undefined;
      return { ...end, traits: traitsOf(source, isCouchDB, info) };
    } catch (error) {
      this.#firstResponse.resolve();
      await this.#listing;
      const isFromApp = !isLongPoll && this.#receivedCount === earlierCount && isAppError(error);
      // Until the password is accepted, no second request may be sent.
      if ((login && !login.isAccepted) || isFromApp) throw new FinalError(error);
      // Otherwise, the poll that follows a long poll shows whether anything is wrong.
      if ((!isLongPoll || isThrottled(error)) && !signal.aborted && !isFinal(error)) {
        source.log.debug('A request failed', error);
        failures?.record('feed', error, source.liveness.databaseUrl);
      }
      throw error;
    } finally {
      this.#repeatedStart?.endResponse();
    }
  }

  /** @throws also if other feeds use up the browser's connections, after the delay of a poll. */
  async #waitForChanges(plan: PagePlan): Promise<Omit<PageEnd, 'traits'>> {
    const { signal } = this.#options;
    this.#firstPage = this.#repeatedStart = undefined;
    const slot = await tryAcquireSlot(this, this.#source.liveness.origin);
    if (!slot) {
      await this.#woken.wait(signal, nextPollDelayMs());
      throw new Error('No connection is free for a long poll');
    }
    const longPoll = createChildController(signal);
    this.#longPoll = longPoll;
    const unlink = onAbort(slot.signal, () => longPoll.abort());
    try {
      return await this.#request(plan, longPoll.signal);
    } finally {
      this.#longPoll = undefined;
      unlink();
      longPoll.abort();
      slot.abort();
    }
  }

  async #request(plan: PagePlan, signal: AbortSignal): Promise<Omit<PageEnd, 'traits'>> {
    const isLive = plan.kind === 'longPoll' || plan.kind === 'poll';
    const isLarge = plan.kind === 'largePage' || plan.kind === 'repeatedStart';
    throwIfAborted(signal);
    if (plan.kind === 'repeatedStart')
      this.#repeatedStart = new RepeatedStart(this.#firstPage ?? []);
    if (this.#receivedCount > 0) this.#firstPage = undefined;

    let rowCount = 0;
    const { body, wasStreamed } = await requestChanges(this.#source, {
      ...this.#options,
      plan,
      since: plan.kind === 'repeatedStart' ? 0 : (this.#scannedSeq ?? this.#lastSeq),
      getAwaitedCount: () =>
        this.#receivedCount === 0 && this.#totalCount ? plan.earlyRows : undefined,
      onRows: (rows) => {
        this.#options.failures?.recordSuccess('feed');
        rowCount += rows.length;
        this.#receive(rows);
      },
      signal,
    }).catch((error: unknown) => {
      const wasOutage = !signal.aborted && mayBeOutage(error);
      this.#interruption = { outageError: wasOutage ? error : this.#interruption?.outageError };
      this.#scannedSeq = undefined;
      throw error;
    });

    const response = parseChangesResponse(body);
    if (!response)
      throw badShapeError(feedContextOf(this.#source), 'the response has no valid `results`');
    const { results, lastSeq, pending } = response;
    // The `last_seq` of a filtered page may lie after matching rows that the server has not sent.
    const seqOfLastRow = this.#isFiltered || isLive ? undefined : lastSeq;
    rowCount += results.length;
    if (rowCount === 0 && isLive) this.#scannedSeq = lastSeq;
    else if (rowCount === 0 && !isLarge) this.#lastSeq = lastSeq ?? this.#lastSeq;
    this.#receive(results, seqOfLastRow);
    // A response that was cut off has no `pending`.
    if (pending !== null) this.#totalCount = this.#receivedCount + pending;
    else if (!isLarge) this.#totalCount = null;
    return { rowCount, isLast: seqOfLastRow !== undefined && pending === 0, wasStreamed };
  }

  /**
   * A row without a sequence gets the last one before it, so that a checkpoint is never ahead of the
   * documents.
   *
   * @param seqOfLastRow - The `last_seq` of the response, if that is the sequence of the last row.
   */
  #receive(rawRows: RawFeedRow[], seqOfLastRow?: Seq): void {
    const source = this.#source;
    const repeats = this.#repeatedStart?.findRepeats(rawRows);
    const finalSeq = this.#repeatedStart?.isBehind ? undefined : seqOfLastRow;
    const since = this.#lastSeq;
    let seq = since;
    const received = rawRows.map((row, index) => {
      seq = row.seq ?? (index === rawRows.length - 1 ? finalSeq : undefined) ?? seq;
      return Object.assign(row, { seq });
    });
    // The same page would otherwise be read forever.
    if (received.length > 0 && finalSeq !== undefined && seq === since)
      throw badShapeError(feedContextOf(source), 'the page does not advance the sequence');
    const rows = repeats ? received.filter((row) => !repeats.has(row)) : received;
    this.#lastSeq = seq;
    this.#receivedCount += rows.length;
    this.#firstPage = this.#firstPage?.concat(rows);
    if (received.length > 0) this.#scannedSeq = undefined;
    if (this.#options.login) source.identity.recordFeedSeq(seq);
    this.#listing = awaitLater(this.#listing.then(() => this.#list(rows, since, seq)));
  }

  /** @throws {FinalError} if a wrapper fails. */
  async #list(rows: FeedRow[], since: Seq, lastSeq: Seq): Promise<void> {
    const { changesOptions, filter, onRows, signal } = this.#options;
    const byteCount = includesDocs(changesOptions) ? totalJsonLength(rows) : 0;
    const listing = { lastSeq, scannedCount: rows.length, byteCount };
    try {
      throwIfAborted(signal);
      this.#source.assertUsable();
      if (!isWrapped(this.#source.pouch, 'changes'))
        return onRows({ ...listing, changes: rows.filter(filter).map(toChange), isOrdered: true });
      const pending =
        this.#totalCount === null ? null : Math.max(0, this.#totalCount - this.#receivedCount);
      onRows({ ...listing, ...(await this.#wrapped.pass({ rows, since, lastSeq, pending })) });
    } catch (error) {
      throw new FinalError(error);
    }
  }

  /** Never rejects. */
  async #detectCouchDB(listsAllDocs: boolean): Promise<boolean> {
    const { login } = this.#options;
    if (login && (await login.outcome)) return false;
    // A gateway may hide `GET /`. A first pull sends `GET /db` anyway, which shows CouchDB too.
    if (login && listsAllDocs) this.#source.infoCache.prefetch();
    return this.#source.isCouchDB();
  }

  /**
   * A response only reports `pending` at its end. But from sequence 0, CouchDB's feed has one row for
   * each document. Never rejects.
   */
  async #estimateTotal(): Promise<void> {
    const info = (await this.#isCouchDB) ? await this.#source.infoCache.cached() : undefined;
    if (info?.doc_count !== undefined)
      this.#totalCount ??= info.doc_count + (info.doc_del_count ?? 0);
  }
}
