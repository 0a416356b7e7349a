// Reads the changes feed of a server: page by page until it has caught up, and then with long polls.
import { nextPollDelayMs, stopPolling, tryAcquireSlot } from '../../../http/longpoll-slots.ts';
import {
  buildChangesRequest,
  type ChangesResponse,
  includesDocs,
  parseChangesResponse,
} from '../../../protocol/changes.ts';
import { formatSeq } from '../../../protocol/sequences.ts';
import type { RawFeedRow, Seq } from '../../../protocol/types.ts';
import { Notifier, onAbort, throwIfAborted } from '../../../util/async.ts';
import type { ChangesReader, FeedPage } from '../../common/changes-reader.ts';
import { ChangeBuffer, type CouchReaderOptions } from './change-buffer.ts';
import { FeedClient, type FeedParts, type FeedRequest } from './feed-client.ts';
import { PageSizer } from './page-sizer.ts';

/** A large page may be this many times larger than the target for a page with documents. */
const LARGE_PAGE_FACTOR = 2;

/** The minimum time between two long polls, in case the server ends each one immediately. */
const MIN_LONG_POLL_INTERVAL_MS = 1_000;

const sizers = new WeakMap<object, PageSizer>();

/** Starts a read whenever the buffer has no page. */
export class CouchChangesReader implements ChangesReader {
  readonly #options: CouchReaderOptions;
  readonly #buffer: ChangeBuffer;
  readonly #backlogReader: BacklogReader;
  readonly #liveReader: LiveReader;
  /** Is notified when rows arrive, and when a read ends. */
  readonly #updated = new Notifier();
  #isReading = false;
  #isEstimatingPending = false;
  #failure: { error: unknown } | undefined;

  constructor(options: CouchReaderOptions) {
    const { changesOptions, since, batchSize } = options;
    const { isFiltered } = buildChangesRequest(changesOptions);
    const { sizerKey = this } = options;
    const sizer = sizers.get(sizerKey) ?? new PageSizer(batchSize, isFiltered);
    sizers.set(sizerKey, sizer);
    sizer.startAt(formatSeq(since));
    const buffer = new ChangeBuffer(options, sizer, this.#updated);
    this.#options = options;
    this.#buffer = buffer;

    const startsAtZero = formatSeq(since) === '0';
    // A page with documents may be cut off after any row, so each row needs a sequence.
    const mayHaveCheapRows = !isFiltered && !includesDocs(changesOptions);
    const hasCheapRows = mayHaveCheapRows
      ? this.#detectCouchDB(sizer, startsAtZero)
      : Promise.resolve(false);
    const listsAllDocs = mayHaveCheapRows && startsAtZero;
    if (listsAllDocs) void this.#estimatePending(hasCheapRows);

    const pollRequested = new Notifier();
    const parts = { ...options, isFiltered, buffer, sizer, pollRequested };
    const client = new FeedClient(parts);
    this.#backlogReader = new BacklogReader({ ...parts, client, hasCheapRows, listsAllDocs });
    this.#liveReader = new LiveReader({ ...parts, client });
  }

  async next(): Promise<FeedPage> {
    while (true) {
      throwIfAborted(this.#options.signal);
      const state = { isReceiving: this.#isReading, hasFailed: this.#failure !== undefined };
      const page = this.#awaitsPending ? undefined : this.#buffer.takePage(state);
      if (page) return page;
      if (this.#failure) throw this.#failure.error;
      // The read continues in the background, so that its first rows can be returned early.
      if (!this.#isReading) void this.#read();
      await this.#updated.wait(this.#options.signal);
    }
  }

  pollNow(isNewNetwork: boolean): void {
    this.#liveReader.pollNow(isNewNetwork);
  }

  /** On a slow link, the first rows arrive before either the estimate or the end of their page. */
  get #awaitsPending(): boolean {
    return this.#isEstimatingPending && this.#isReading && this.#buffer.pendingOnServer === null;
  }

  /**
   * A response only reports `pending` at its end. But from sequence 0, CouchDB's feed has one row
   * for each document. Never rejects.
   */
  async #estimatePending(hasCheapRows: Promise<boolean>): Promise<void> {
    this.#isEstimatingPending = true;
    const info = (await hasCheapRows) ? await this.#options.source.infoCache.cached() : undefined;
    if (info?.doc_count !== undefined)
      this.#buffer.estimatePending(info.doc_count + (info.doc_del_count ?? 0));
    this.#isEstimatingPending = false;
    this.#updated.notifyAll();
  }

  /** Finds out whether the server is CouchDB, and if so, lets `sizer` use `seq_interval`. */
  async #detectCouchDB(sizer: PageSizer, startsAtZero: boolean): Promise<boolean> {
    const { source, login } = this.#options;
    const loginFailure = login && (await login.outcome);
    if (loginFailure) return false;
    // A gateway may hide `GET /`. A first pull sends `GET /db` anyway, which shows CouchDB too.
    if (login && startsAtZero) source.infoCache.prefetch();
    const isCouchDB = await source.isCouchDB();
    if (isCouchDB) sizer.enableSeqInterval();
    return isCouchDB;
  }

  /** Never rejects. A failure is stored, and thrown by `next` after the buffered rows. */
  async #read(): Promise<void> {
    const reader = this.#buffer.hasReachedEnd ? this.#liveReader : this.#backlogReader;
    this.#isReading = true;
    try {
      await reader.read();
    } catch (error) {
      this.#failure = { error };
    }
    this.#isReading = false;
    this.#updated.notifyAll();
  }
}

type PageRequest = Omit<FeedRequest, 'onRows'>;

interface ReaderParts extends FeedParts {
  client: FeedClient;
}

interface BacklogReaderOptions extends ReaderParts {
  /** Whether this is a feed of CouchDB without a filter and documents. */
  hasCheapRows: Promise<boolean>;
  /** The feed is read from sequence 0, without a filter and bodies. */
  listsAllDocs: boolean;
}

/**
 * Reads a changes feed page by page, until it has caught up.
 *
 * The first page is small. It delivers the first rows early, and shows how many follow and whether
 * responses can be cut off. From CouchDB, a backlog is then read in pages that are as large as the
 * memory limit allows. If such a large page fails, ordinary ones take over.
 */
class BacklogReader {
  readonly #options: BacklogReaderOptions;
  /** The rows of the first page, for as long as the second one could start at sequence 0 too. */
  #firstPage: RawFeedRow[] | undefined;
  /** Set from such a second page until the end of the feed. */
  #repeatedStart: RepeatedStart | undefined;

  constructor(options: BacklogReaderOptions) {
    this.#options = options;
    if (options.listsAllDocs) this.#firstPage = [];
  }

  /** Reads the next page into the buffer, and marks the end of the feed there. */
  async read(): Promise<void> {
    const { buffer } = this.#options;
    const largePage = buffer.totalCount > 0 ? await this.#planLargePage() : undefined;
    await (largePage ? this.#tryLargePage(largePage) : this.#readPageWithRepeats());
    if (!buffer.hasReachedEnd) return;
    this.#firstPage = undefined;
    this.#repeatedStart = undefined;
  }

  /** Returns `undefined` if an ordinary page should be read. */
  async #planLargePage(): Promise<PageRequest | undefined> {
    const { source, targetPageBytes, buffer, sizer } = this.#options;
    const { pendingOnServer, distinctCount, lastSeq } = buffer;
    const firstPage = this.#firstPage;
    this.#firstPage = undefined;
    if (!pendingOnServer || !(await this.#allowsLargePages())) return undefined;

    const hasOneReplica = (await source.infoCache.cached())?.cluster?.n === 1;
    const repeatsStart = firstPage !== undefined && !hasOneReplica;
    const maxBytes = targetPageBytes * LARGE_PAGE_FACTOR;
    const size = sizer.largePage(repeatsStart ? 0 : distinctCount, maxBytes);
    const isNeeded = repeatsStart || pendingOnServer > sizer.rows;
    if (!size || !isNeeded) return undefined;
    if (repeatsStart) this.#repeatedStart = new RepeatedStart(firstPage);
    return { ...size, maxBytes, since: repeatsStart ? 0 : lastSeq };
  }

  /** Without streaming, a large page would show no progress, and could not be cut off. */
  async #allowsLargePages(): Promise<boolean> {
    const { source, hasCheapRows } = this.#options;
    const { transport, capabilities } = source;
    return transport.streamsResponses && !capabilities.isDisabled('largePages') && hasCheapRows;
  }

  /**
   * A large page never ends the feed. Writing its rows takes a while, and PouchDB would deliver the
   * changes that are made in that time.
   */
  async #tryLargePage(page: PageRequest): Promise<void> {
    const { source, buffer, client } = this.#options;
    const countBefore = buffer.totalCount;
    try {
      const { results, lastSeq, pending } = await this.#fetch(page);
      this.#addRows(results, lastSeq);
      // A response that was cut off has no `pending`. After an empty one, an ordinary page follows.
      const isEmpty = buffer.totalCount === countBefore;
      if (isEmpty) buffer.setPendingOnServer(null);
      else if (pending !== null) buffer.setPendingOnServer(pending);
    } catch (error) {
      client.prepareReplacement(error);
      this.#options.failures?.record('feed', error);
      source.capabilities.disable('largePages');
    } finally {
      this.#repeatedStart?.endResponse();
    }
  }

  /** The rows of a truncated response are kept, and the next try continues after them. */
  async #readPageWithRepeats(): Promise<void> {
    const { buffer, client } = this.#options;
    const countBefore = buffer.totalCount;
    const isComplete = await client.withRepeats('page', () => this.#readPage().then(() => true));
    // A large page would be truncated too.
    if (!isComplete && buffer.totalCount > countBefore) this.#firstPage = undefined;
  }

  async #readPage(): Promise<void> {
    const { buffer, sizer, isFiltered } = this.#options;
    const countBefore = buffer.totalCount;
    const startedAt = performance.now();
    const size = sizer.nextPage(buffer.distinctCount);
    const { results, lastSeq, pending } = await this.#fetch({
      ...size,
      since: buffer.lastSeq,
      hasBuiltinQuery: sizer.hasFallenBack,
    });

    // The `last_seq` of a filtered page may lie after matching rows that the server has not sent.
    const seqOfLastRow = isFiltered ? undefined : lastSeq;
    this.#addRows(results, seqOfLastRow);
    buffer.setPendingOnServer(pending);
    const rowCount = buffer.totalCount - countBefore;
    sizer.grow(rowCount, performance.now() - startedAt);
    // Some servers always report that nothing is pending.
    const isLast = seqOfLastRow !== undefined && pending === 0 && rowCount < size.limit;
    if (rowCount === 0) buffer.markEnd(lastSeq);
    else if (isLast) buffer.markEnd();
  }

  /** Returns the response, without the rows that were added to the buffer while it arrived. */
  async #fetch(page: PageRequest): Promise<ChangesResponse> {
    const { client, stats } = this.#options;
    const onRows = (rows: RawFeedRow[]) => this.#addRows(rows);
    const startedAt = performance.now();
    const body = await client.send({ ...page, onRows });
    stats.recordWait('feed', startedAt);
    return client.parse(body);
  }

  #addRows(rows: RawFeedRow[], seqOfLastRow?: Seq): void {
    const repeats = this.#repeatedStart?.findRepeats(rows);
    const lastSeq = this.#repeatedStart?.isBehind ? undefined : seqOfLastRow;
    this.#options.buffer.add(rows, lastSeq, repeats);
    this.#firstPage = this.#firstPage?.concat(rows);
  }
}

/**
 * Lets the reader of a feed request its start a second time, without delivering a row twice.
 *
 * A sequence names the replicas that have issued it, and CouchDB continues the feed from those. If
 * a load balancer sends the request to another node, the rows are streamed between the nodes, with
 * a round trip for every few of them (`[rexi] stream_limit`). Only a feed from sequence 0 is read
 * from the nearest replicas. So after the first page, it is faster to start again than to continue.
 */
class RepeatedStart {
  /** The delivered rows that a later response may list again. */
  readonly #deliveredKeys: Set<string>;
  /** The number of rows that the second response needs to get as far as the first page. */
  #rowsBehind: number;

  constructor(firstPage: RawFeedRow[]) {
    this.#deliveredKeys = new Set(firstPage.map(keyOf));
    this.#rowsBehind = firstPage.length;
  }

  /** While this is true, the reader's position stays at the end of the first page. */
  get isBehind(): boolean {
    return this.#rowsBehind > 0;
  }

  /**
   * Returns the rows that were delivered before. They are compared by content, because the order of
   * the shards differs from one response to the next.
   *
   * @param rows - The next rows of any response. Those that are behind lose their sequence.
   */
  findRepeats(rows: RawFeedRow[]): Set<RawFeedRow> {
    const repeats = new Set(rows.filter((row) => this.#deliveredKeys.has(keyOf(row))));
    const earlyRows = rows.slice(0, this.#rowsBehind);
    for (const row of earlyRows) {
      row.seq = null;
      this.#deliveredKeys.add(keyOf(row));
    }
    this.#rowsBehind -= earlyRows.length;
    return repeats;
  }

  /** Call this when the second response has ended. Later ones continue at the reader's position. */
  endResponse(): void {
    this.#rowsBehind = 0;
  }
}

function keyOf({ id, changes }: RawFeedRow): string {
  return JSON.stringify([id, changes]);
}

/**
 * Waits for further changes with long polls, once a feed has caught up.
 *
 * A long poll can die without being closed, for example if a phone changes networks. It therefore
 * asks for heartbeats. If they stop, or a long poll fails in any other way, a normal request
 * follows, which the server responds to at once. The feed only fails if that fails too.
 */
class LiveReader {
  readonly #options: ReaderParts;
  /** Set while a long poll is in flight. */
  #longPoll: AbortController | undefined;
  /**
   * How far the server has searched without finding a change that matches the filter. No checkpoint
   * covers it, so it is dropped after an interruption: a restored server would reuse those
   * sequences.
   */
  #scannedSeq: Seq | undefined;

  constructor(options: ReaderParts) {
    this.#options = options;
    onAbort(options.signal, () => stopPolling(this));
  }

  /** Returns once at least one row was added to the buffer. */
  async read(): Promise<void> {
    const { client, buffer, sizer, pollRequested, onReconnect, signal } = this.#options;
    const countBefore = buffer.totalCount;
    while (buffer.totalCount === countBefore) {
      throwIfAborted(signal);
      const interruption = client.takeInterruption();
      if (interruption) onReconnect?.(interruption);

      const startedAt = performance.now();
      const response = (await this.#tryLongPoll()) ?? (await this.#poll());
      const { results, lastSeq, pending } = response;
      this.#addRows(results);
      buffer.setPendingOnServer(pending);
      const rowCount = buffer.totalCount - countBefore;
      const elapsedMs = performance.now() - startedAt;
      sizer.grow(rowCount, elapsedMs);
      if (rowCount === 0) this.#scannedSeq = lastSeq;
      if (rowCount === 0 && elapsedMs < MIN_LONG_POLL_INTERVAL_MS)
        await pollRequested.wait(signal, MIN_LONG_POLL_INTERVAL_MS);
    }
  }

  /**
   * Ends the current delay, and replaces a long poll with a normal request. With a filter, the server
   * would have to repeat its search, so a long poll that may still work is left to its heartbeats.
   */
  pollNow(isNewNetwork: boolean): void {
    const { isFiltered, pollRequested } = this.#options;
    pollRequested.notifyAll();
    if (isNewNetwork || !isFiltered) this.#longPoll?.abort();
  }

  /** Returns `undefined` if a normal request has to follow. */
  async #tryLongPoll(): Promise<ChangesResponse | undefined> {
    const { source, client, pollRequested, signal } = this.#options;
    const slot = await tryAcquireSlot(this, source.liveness.origin);
    if (!slot) {
      await pollRequested.wait(signal, nextPollDelayMs());
      return undefined;
    }
    const longPoll = new AbortController();
    this.#longPoll = longPoll;
    const unlink = onAbort(slot.signal, () => longPoll.abort());
    try {
      // A proxy may end a long poll with a response of its own, which parses to `undefined`.
      return parseChangesResponse(await this.#send({ isLongPoll: true, signal: longPoll.signal }));
    } catch (error) {
      if (!longPoll.signal.aborted) client.prepareReplacement(error);
      return undefined;
    } finally {
      this.#longPoll = undefined;
      unlink();
      slot.abort();
    }
  }

  /** Requests the changes that exist now, without waiting for any. */
  async #poll(): Promise<ChangesResponse> {
    const { client } = this.#options;
    const poll = async () => client.parse(await this.#send());
    return (await client.withRepeats('poll', poll)) ?? this.#poll();
  }

  async #send(longPoll?: Pick<FeedRequest, 'isLongPoll' | 'signal'>): Promise<unknown> {
    const { client, buffer, sizer } = this.#options;
    try {
      return await client.send({
        ...longPoll,
        since: this.#scannedSeq ?? buffer.lastSeq,
        limit: sizer.rows,
        onRows: (rows) => this.#addRows(rows),
      });
    } catch (error) {
      this.#scannedSeq = undefined;
      throw error;
    }
  }

  #addRows(rows: RawFeedRow[]): void {
    this.#options.buffer.add(rows);
    if (rows.length > 0) this.#scannedSeq = undefined;
  }
}
