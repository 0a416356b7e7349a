// Reads the changes feed of a server: page by page until it has caught up, and then with long
// polls.
//
// The first page is small. It delivers the first rows early, and shows how many follow and whether
// responses can be cut off. From CouchDB, a backlog is then read in pages that are as large as the
// memory limit allows. If such a large page fails, ordinary ones take over.
//
// A long poll can die without being closed, for example if a phone changes networks. The reader
// therefore asks for heartbeats. If they stop, or a long poll fails in any other way, it sends a
// normal request, which the server responds to at once. The feed only fails if that fails too.
import type { Server } from '../server/server.js';
import { badShapeError, hasStatus, type RequestContext } from '../../../core/errors.js';
import { ReadSizer } from '../../common/read-sizer.js';
import { CutoffError, parseJsonResponse, streamText } from '../../../http/body.js';
import { Deadline } from '../../../http/deadline.js';
import { nextPollDelayMs, stopPolling, tryAcquireSlot } from '../../../http/longpoll-slots.js';
import type { EarlyResults } from '../../../http/results-parser.js';
import {
  isNetworkError,
  isPermanent,
  isThrottled,
  isTimeout,
  MAX_TRIES,
  mayBeOutage,
} from '../../../http/error-classes.js';
import { MAX_RETRY_DELAY_MS, retryDelay } from '../../../http/retry-delays.js';
import { mayBeRateLimited, retry, type FailedTry } from '../../../http/retry.js';
import { ACCEPT_JSON, JSON_HEADERS } from '../../../http/types.js';
import { BUILTIN_BATCH_SIZE, builtinReadSize } from '../../../core/options.js';
import {
  buildChangesPath,
  buildChangesRequest,
  includesDocs,
  isRawFeedRow,
  parseChangesResponse,
  type ChangesRequest,
  type ChangesResponse,
  type PageParams,
} from '../../../protocol/changes.js';
import { formatSeq, isSeq } from '../../../protocol/sequences.js';
import type { RawFeedRow, Seq } from '../../../protocol/types.js';
import { Notifier, onAbort, throwIfAborted } from '../../../util/async.js';
import { getProperty } from '../../../util/guards.js';
import { totalJsonLength } from '../../../util/json.js';
import { originOf } from '../../../util/url.js';
import { ChangeBuffer } from './change-buffer.js';
import { PageSizer } from './page-sizer.js';
import { RepeatedStart } from './repeated-start.js';
import type {
  FeedPage,
  ChangesReader,
  FeedOptions,
  Interruption,
} from '../../common/changes-reader.js';

/** Tries of a page before the feed fails. The last ones use PouchDB's request. */
const MAX_PAGE_TRIES = 4;

/**
 * Tries of a page before the fallback to PouchDB's request. One failure may be a closed connection.
 */
const TRIES_BEFORE_FALLBACK = 2;

/** The same for a server that throttles. It gets more, because small pages mean more requests. */
const THROTTLED_TRIES_BEFORE_FALLBACK = 5;

/**
 * Tries that end in a network error before PouchDB's page size is halved. The error may be a 429
 * without CORS headers, which smaller pages would make worse, so a delayed retry comes first.
 */
const TRIES_BEFORE_HALVING = 3;

/**
 * Limit on the extension of a page's timeout: about five minutes with the default `stallTimeout`.
 */
const MAX_TIMEOUT_FACTOR = 16;

/** Multiplies the timeout of a filtered feed, which sends nothing while no document matches. */
const FILTERED_FEED_TIMEOUT_FACTOR = 15;

/** The default heartbeat interval of PouchDB's live feeds. */
const DEFAULT_HEARTBEAT_MS = 10_000;

/** A long poll times out after this many heartbeat intervals, so one heartbeat may be lost. */
const HEARTBEATS_PER_TIMEOUT = 2.5;

/** The shortest timeout of a long poll, in case the app has chosen very frequent heartbeats. */
const MIN_LONG_POLL_TIMEOUT_MS = 10_000;

/** CouchDB ends a long poll without heartbeats after this time, unless `timeout` is set. */
const COUCHDB_LONG_POLL_MS = 60_000;

/** Without heartbeats, the server is asked to respond after this share of the client's timeout. */
const SERVER_TIMEOUT_SHARE = 0.8;

/** The minimum time between two long polls, in case the server ends each one immediately. */
const MIN_LONG_POLL_INTERVAL_MS = 1_000;

/**
 * If a response takes longer than this from its first to its last byte, it is not being buffered.
 */
const MIN_STREAMING_MS = 1_000;

/**
 * Origins behind a proxy that buffers responses, including their heartbeats. There, the server has
 * to end a long poll before the client's timeout.
 */
const bufferingOrigins = new Set<string>();

/**
 * The factor by which the timeout of a page is extended for each source. It outlives the attempt. A
 * `fetch` or proxy that buffers responses shows no progress until a page is complete.
 */
const timeoutFactors = new WeakMap<Server, number>();

/** A large page may be this many times larger than the target for a page with documents. */
const LARGE_PAGE_FACTOR = 2;

/**
 * The first documents are requested once this many rows have arrived. A feed that PouchDB would
 * replicate in one batch is not divided.
 */
const FIRST_DELIVERY_ROWS = BUILTIN_BATCH_SIZE + 1;

/** The parameters of one request, and how its response is read. */
interface PageRequest extends Omit<PageParams, 'since'> {
  /** The size at which the response is cut off, if the rows have no documents. */
  maxBytes?: number;
  /** The page starts at sequence 0 instead of at the reader's position. */
  repeatsStart?: boolean;
}

export interface CouchReaderOptions extends Omit<FeedOptions, 'filter' | 'onLateRow'> {
  source: Server;
}

export class CouchChangesReader implements ChangesReader {
  readonly #options: CouchReaderOptions;
  readonly #context: RequestContext;
  readonly #origin: string;
  readonly #buffer: ChangeBuffer;
  readonly #sizer: PageSizer;
  /** `undefined` unless the rows include documents. */
  readonly #bodySizer: ReadSizer | undefined;
  /** How many rows fit into a page, judging by the latest ones. */
  #fittingRows = Infinity;
  /** Whether this is a feed of CouchDB without a filter and documents, whose rows are cheap. */
  readonly #hasCheapRows: Promise<boolean>;
  /** The rows of the first page, for as long as the second one could start at sequence 0 too. */
  #firstPage: RawFeedRow[] | undefined;
  /** Set from such a second page until the end of the feed. */
  #repeatedStart: RepeatedStart | undefined;
  readonly #longPollTimeoutMs: number;
  readonly #requests: {
    withHeartbeat: ChangesRequest;
    /** For proxies that do not pass heartbeats on. */
    withServerTimeout: ChangesRequest;
    /** Exactly what PouchDB sends. */
    builtin: ChangesRequest;
  };

  /** Is notified when rows arrive, and when a read ends. */
  readonly #updated = new Notifier();
  readonly #pollRequested = new Notifier();
  #isReading = false;
  #isEstimatingPending = false;
  #failure: { error: unknown } | undefined;
  /** Set while a long poll is in flight. */
  #longPoll: { controller: AbortController; isReplaced: boolean } | undefined;
  /** Set if a request has failed or was aborted since `onReconnect` was last called. */
  #interruption: Interruption | undefined;
  /**
   * How far the server has searched without finding a change that matches the filter. No checkpoint
   * covers it, so it is dropped after an interruption: a restored server would reuse those
   * sequences.
   */
  #scannedSeq: Seq | undefined;

  constructor(options: CouchReaderOptions) {
    const { source, changesOptions, since, batchSize, signal } = options;
    const { heartbeat = DEFAULT_HEARTBEAT_MS } = changesOptions;
    this.#options = options;
    this.#context = { operation: 'Reading the changes', url: source.baseUrl };
    this.#origin = originOf(source.baseUrl);
    this.#buffer = new ChangeBuffer(since, batchSize);
    this.#sizer = new PageSizer(batchSize);
    this.#longPollTimeoutMs = longPollTimeoutMs(heartbeat, changesOptions.timeout);
    const timeout = this.#longPollTimeoutMs * SERVER_TIMEOUT_SHARE;
    this.#requests = {
      withHeartbeat: buildChangesRequest({ ...changesOptions, heartbeat }),
      withServerTimeout: buildChangesRequest({ ...changesOptions, heartbeat: false, timeout }),
      builtin: buildChangesRequest(changesOptions),
    };
    if (includesDocs(changesOptions)) {
      this.#bodySizer = new ReadSizer(options.targetPageBytes, builtinReadSize(batchSize));
      this.#sizer.setMaxRows(this.#bodySizer.fittingCount);
    }
    this.#hasCheapRows = this.#detectCheapRows();
    if (formatSeq(since) === '0' && !this.#bodySizer) this.#firstPage = [];
    if (this.#firstPage) void this.#estimatePending();
    onAbort(signal, () => stopPolling(this));
  }

  async next(): Promise<FeedPage> {
    while (true) {
      throwIfAborted(this.#options.signal);
      const page = this.#awaitsPending ? undefined : this.#buffer.takePage(this.#fittingRows);
      if (page) return page;
      if (this.#failure) throw this.#failure.error;
      // The read continues in the background, so that its first rows can be returned early.
      if (!this.#isReading) void this.#read();
      await this.#updated.wait(this.#options.signal);
    }
  }

  pollNow(): void {
    this.#pollRequested.notifyAll();
    if (!this.#longPoll) return;
    this.#longPoll.isReplaced = true;
    this.#longPoll.controller.abort();
  }

  get #isFiltered(): boolean {
    return this.#requests.builtin.isFiltered;
  }

  get #timeoutFactor(): number {
    return timeoutFactors.get(this.#options.source) ?? 1;
  }

  /** Apps compute their progress from `pending`, so rows are not hurried without that number. */
  get #awaitsFirstRows(): boolean {
    if (!this.#options.hurriesFirstRows) return false;
    return this.#buffer.totalCount === 0 && Boolean(this.#buffer.pendingOnServer);
  }

  /** On a slow link, the first rows arrive before either the estimate or the end of their page. */
  get #awaitsPending(): boolean {
    return this.#isEstimatingPending && this.#isReading && this.#buffer.pendingOnServer === null;
  }

  /**
   * A response only reports `pending` at its end. But from sequence 0, CouchDB's feed has one row
   * for each document. Never rejects.
   */
  async #estimatePending(): Promise<void> {
    this.#isEstimatingPending = true;
    const info = (await this.#hasCheapRows) ? await this.#options.source.info.cached() : undefined;
    if (info?.doc_count !== undefined)
      this.#buffer.estimatePending(info.doc_count + (info.doc_del_count ?? 0));
    this.#isEstimatingPending = false;
    this.#updated.notifyAll();
  }

  async #detectCheapRows(): Promise<boolean> {
    // A page with documents may be cut off after any row, so each row needs a sequence.
    if (this.#isFiltered || this.#bodySizer) return false;
    const { source, login } = this.#options;
    const loginFailure = login && (await login.outcome);
    if (loginFailure) return false;
    // A gateway may hide `GET /`. A first pull sends `GET /db` anyway, which shows CouchDB too.
    if (login && this.#firstPage) source.info.prefetch();
    const isCouchDB = await source.identity.isCouchDB();
    if (isCouchDB) this.#sizer.enableSeqInterval();
    return isCouchDB;
  }

  /** Never rejects. A failure is stored, and thrown by `next` after the buffered rows. */
  async #read(): Promise<void> {
    this.#isReading = true;
    try {
      await (this.#buffer.hasReachedEnd ? this.#waitForChanges() : this.#catchUp());
    } catch (error) {
      this.#failure = { error };
    }
    this.#isReading = false;
    this.#updated.notifyAll();
  }

  // Catching up

  async #catchUp(): Promise<void> {
    const largePage = this.#buffer.totalCount > 0 ? await this.#planLargePage() : undefined;
    await (largePage ? this.#tryLargePage(largePage) : this.#readPageWithRetries());
    if (!this.#buffer.hasReachedEnd) return;
    this.#firstPage = undefined;
    this.#repeatedStart = undefined;
  }

  /** Returns `undefined` if an ordinary page should be read. */
  async #planLargePage(): Promise<PageRequest | undefined> {
    const { source, targetPageBytes } = this.#options;
    const { pendingOnServer, distinctCount } = this.#buffer;
    const firstPage = this.#firstPage;
    this.#firstPage = undefined;
    if (!pendingOnServer || !(await this.#allowsLargePages())) return undefined;

    const hasOneReplica = (await source.info.cached())?.cluster?.n === 1;
    const repeatsStart = firstPage !== undefined && !hasOneReplica;
    const maxBytes = targetPageBytes * LARGE_PAGE_FACTOR;
    const size = this.#sizer.largePage(repeatsStart ? 0 : distinctCount, maxBytes);
    const isNeeded = repeatsStart || pendingOnServer > this.#sizer.rows;
    if (!size || !isNeeded) return undefined;
    if (repeatsStart) this.#repeatedStart = new RepeatedStart(firstPage);
    return { ...size, maxBytes, repeatsStart };
  }

  /** Without streaming, a large page would show no progress, and could not be cut off. */
  async #allowsLargePages(): Promise<boolean> {
    const { transport, capabilities } = this.#options.source;
    return (
      transport.streamsResponses && !capabilities.isDisabled('largePages') && this.#hasCheapRows
    );
  }

  /**
   * A large page never ends the feed. Writing its rows takes a while, and PouchDB would deliver the
   * changes that are made in that time.
   */
  async #tryLargePage(page: PageRequest): Promise<void> {
    const { source, stats, log, signal } = this.#options;
    const countBefore = this.#buffer.totalCount;
    try {
      const startedAt = performance.now();
      const body = await this.#send(this.#requests.withHeartbeat, page);
      stats.recordWait('feed', startedAt);
      const { results, lastSeq, pending } = this.#parse(body);
      this.#addRows(results, lastSeq);
      // A response that was cut off has no `pending`. After an empty one, an ordinary page follows.
      const isEmpty = this.#buffer.totalCount === countBefore;
      if (isEmpty) this.#buffer.setPendingOnServer(null);
      else if (pending !== null) this.#buffer.setPendingOnServer(pending);
    } catch (error) {
      if (signal.aborted || hasStatus(error, 401)) throw error;
      log.debug('A large page of changes failed; continuing with ordinary ones', error);
      source.capabilities.disable('largePages');
      if (isThrottled(error)) await this.#waitOutThrottling(error, 1);
    } finally {
      this.#repeatedStart?.endResponse();
    }
  }

  /** The rows of a truncated response are kept, and the next try continues after them. */
  #readPageWithRetries(): Promise<void> {
    let rowCount = this.#buffer.totalCount;
    let triesBeforeProgress = 0;
    const prepareRetry = (failedTry: FailedTry) => {
      if (this.#buffer.totalCount > rowCount) {
        rowCount = this.#buffer.totalCount;
        triesBeforeProgress = failedTry.tries - 1;
        // A large page would be truncated too.
        this.#firstPage = undefined;
      }
      return this.#prepareRetry({ ...failedTry, tries: failedTry.tries - triesBeforeProgress });
    };
    return retry(() => this.#readPage(), prepareRetry);
  }

  async #readPage(): Promise<void> {
    const countBefore = this.#buffer.totalCount;
    const request = this.#sizer.hasFallenBack
      ? this.#requests.builtin
      : this.#requests.withHeartbeat;
    const startedAt = performance.now();
    const body = await this.#send(request, this.#sizer.nextPage(this.#buffer.distinctCount));
    this.#options.stats.recordWait('feed', startedAt);
    const { results, lastSeq, pending } = this.#parse(body);

    // The `last_seq` of a filtered page may lie after matching rows that the server has not sent.
    const seqOfLastRow = this.#isFiltered ? undefined : lastSeq;
    this.#addRows(results, seqOfLastRow);
    this.#buffer.setPendingOnServer(pending);
    const rowCount = this.#buffer.totalCount - countBefore;
    this.#sizer.grow(rowCount);
    if (rowCount === 0) this.#buffer.markEnd(lastSeq);
    else if (seqOfLastRow !== undefined && pending === 0) this.#buffer.markEnd();
    this.#options.onPosition?.(this.#buffer.lastSeq);
  }

  /**
   * Makes the next request for a page smaller, and waits until it may be sent.
   *
   * @throws The error, if the page should not be retried.
   */
  async #prepareRetry(failedTry: FailedTry): Promise<void> {
    const { error, tries } = failedTry;
    const { source, login, signal, log } = this.#options;
    if (login && !login.isAccepted) throw error;
    const wasBuiltinRequest = this.#sizer.hasFallenBack && !this.#sizer.isLargerThanBuiltin;
    // A gateway may reject a large `limit` or an unknown parameter with any status but 401.
    const isConclusive = hasStatus(error, 401) || (isPermanent(error) && wasBuiltinRequest);
    if (signal.aborted || isConclusive) throw error;
    if (isThrottled(error)) {
      if (tries >= THROTTLED_TRIES_BEFORE_FALLBACK) this.#fallBack(error);
      return this.#waitOutThrottling(error, tries);
    }
    if (isTimeout(error) && wasBuiltinRequest) {
      if (!(await source.health.isResponding())) throw error;
      timeoutFactors.set(source, Math.min(MAX_TIMEOUT_FACTOR, this.#timeoutFactor * 2));
    }
    // The first retry is immediate.
    const delayMs = retryDelay(error, tries - 1);
    const isLimited = mayBeRateLimited(failedTry, source.outages);
    const maxTries = isLimited ? MAX_TRIES.throttled : MAX_PAGE_TRIES;
    if ((tries >= maxTries && wasBuiltinRequest) || delayMs > MAX_RETRY_DELAY_MS) throw error;

    if (wasBuiltinRequest) {
      if (!isNetworkError(error) || tries >= TRIES_BEFORE_HALVING) this.#sizer.halve();
    } else if (isTimeout(error) || isPermanent(error) || tries >= TRIES_BEFORE_FALLBACK) {
      this.#fallBack(error);
    } else {
      this.#sizer.shrink();
    }
    log.debug(`Retrying a page of changes in ${delayMs} ms`, error);
    await this.#sleep(delayMs);
  }

  /** @throws `error`, if the server has throttled too often or asks for too long a delay. */
  async #waitOutThrottling(error: unknown, tries: number): Promise<void> {
    const delayMs = retryDelay(error, tries);
    if (tries >= MAX_TRIES.throttled || delayMs > MAX_RETRY_DELAY_MS) throw error;
    this.#options.log.debug(`Retrying a page of changes in ${delayMs} ms`, error);
    await this.#sleep(delayMs);
  }

  #fallBack(cause: unknown): void {
    if (!this.#sizer.hasFallenBack) {
      this.#options.log.warn("Falling back to PouchDB's requests for the changes feed", cause);
    }
    this.#sizer.fallBack();
  }

  // Waiting for changes

  /** Returns once at least one row was added to the buffer. */
  async #waitForChanges(): Promise<void> {
    const countBefore = this.#buffer.totalCount;
    while (this.#buffer.totalCount === countBefore) {
      throwIfAborted(this.#options.signal);
      if (this.#interruption) this.#options.onReconnect?.(this.#interruption);
      this.#interruption = undefined;

      const startedAt = performance.now();
      const { results, lastSeq, pending } = (await this.#tryLongPoll()) ?? (await this.#poll());
      this.#addRows(results);
      this.#buffer.setPendingOnServer(pending);
      const rowCount = this.#buffer.totalCount - countBefore;
      this.#sizer.grow(rowCount);
      if (rowCount === 0) this.#scannedSeq = lastSeq;
      const hasEndedEarly = performance.now() - startedAt < MIN_LONG_POLL_INTERVAL_MS;
      if (rowCount === 0 && hasEndedEarly) await this.#sleep(MIN_LONG_POLL_INTERVAL_MS);
    }
  }

  /** Returns `undefined` if a normal request has to follow. */
  async #tryLongPoll(): Promise<ChangesResponse | undefined> {
    const slot = await tryAcquireSlot(this, this.#origin);
    if (!slot) {
      await this.#sleep(nextPollDelayMs());
      return undefined;
    }
    const { withHeartbeat, withServerTimeout } = this.#requests;
    const request = bufferingOrigins.has(this.#origin) ? withServerTimeout : withHeartbeat;
    const longPoll = { controller: new AbortController(), isReplaced: false };
    this.#longPoll = longPoll;
    const unlink = onAbort(slot.signal, () => this.pollNow());
    try {
      const page = { limit: this.#sizer.rows, isLongPoll: true };
      // A proxy may end a long poll with a response of its own, which parses to `undefined`.
      return parseChangesResponse(await this.#send(request, page, longPoll.controller));
    } catch (error) {
      if (!longPoll.isReplaced) await this.#handleLongPollFailure(error);
      return undefined;
    } finally {
      this.#longPoll = undefined;
      unlink();
      slot.abort();
    }
  }

  async #handleLongPollFailure(error: unknown): Promise<void> {
    if (isTimeout(error)) bufferingOrigins.add(this.#origin);
    // A normal request would be rejected too, and would count as another failed login.
    if (this.#options.signal.aborted || hasStatus(error, 401)) throw error;
    if (isThrottled(error)) await this.#waitOutThrottling(error, 1);
    this.#fallBack(error);
  }

  /** Requests the changes that exist now, without waiting for any. */
  async #poll(): Promise<ChangesResponse> {
    const request = () => this.#send(this.#requests.withHeartbeat, { limit: this.#sizer.rows });
    const body = await retry(request, async ({ error, tries }) => {
      const mayBeTooLarge = this.#sizer.isLargerThanBuiltin && !hasStatus(error, 401);
      if (this.#options.signal.aborted) throw error;
      if (isThrottled(error)) await this.#waitOutThrottling(error, tries);
      else if (mayBeTooLarge) this.#fallBack(error);
      else throw error;
    });
    return this.#parse(body);
  }

  // Requests

  /** Returns the parsed body, without the rows that were added to the buffer while it arrived. */
  async #send(
    request: ChangesRequest,
    page: PageRequest,
    controller = new AbortController(),
  ): Promise<unknown> {
    const { signal } = this.#options;
    throwIfAborted(signal);
    const unlink = onAbort(signal, () => controller.abort());
    const timeoutMs = page.isLongPoll ? this.#longPollTimeoutMs : this.#pageTimeoutMs;
    const deadline = new Deadline({ context: this.#context, timeoutMs, signal: controller.signal });
    try {
      return await deadline.run(() => this.#fetchPage(request, page, deadline));
    } catch (error) {
      if (error instanceof CutoffError) {
        deadline.abort();
        return { results: [] };
      }
      const wasOutage = !this.#longPoll?.isReplaced && mayBeOutage(error);
      this.#interruption = { wasOutage: wasOutage || Boolean(this.#interruption?.wasOutage) };
      this.#scannedSeq = undefined;
      if (wasOutage) this.#options.source.outages.recordInterruption();
      throw error;
    } finally {
      deadline.end();
      unlink();
    }
  }

  /** An app sets `timeout` for a slow gateway, so a page may take at least that long. */
  get #pageTimeoutMs(): number {
    const { source, changesOptions } = this.#options;
    const filterFactor = this.#isFiltered ? FILTERED_FEED_TIMEOUT_FACTOR : 1;
    const ownTimeoutMs = source.stallTimeoutMs * filterFactor * this.#timeoutFactor;
    return Math.max(ownTimeoutMs, changesOptions.timeout || 0);
  }

  async #fetchPage(
    { query, body }: ChangesRequest,
    page: PageRequest,
    deadline: Deadline,
  ): Promise<unknown> {
    const { source, login, stats } = this.#options;
    const path = buildChangesPath(query, {
      ...page,
      since: page.repeatsStart ? 0 : (this.#scannedSeq ?? this.#buffer.lastSeq),
    });
    const settings = {
      operation: this.#context.operation,
      reportedUrl: source.baseUrl,
      headers: body === undefined ? ACCEPT_JSON : JSON_HEADERS,
      deadline,
      isCountedByCaller: true,
    };
    const startedAt = performance.now();
    const response = await source.fetch(path, { ...(body && { method: 'POST', body }), settings });
    if (response.ok) login?.accept();

    let firstByteAt: number | undefined;
    const onProgress = () => {
      firstByteAt ??= performance.now();
      deadline.recordData();
    };
    const earlyResults = this.#createEarlyResults(page, deadline.signal);
    const text = await streamText(response, onProgress, earlyResults);
    stats.recordBytesReceived(text.length);

    const endedAt = performance.now();
    if (endedAt - startedAt < source.stallTimeoutMs / 2) timeoutFactors.delete(source);
    const wasStreamed = firstByteAt !== undefined && endedAt - firstByteAt > MIN_STREAMING_MS;
    if (page.isLongPoll && wasStreamed) bufferingOrigins.delete(this.#origin);
    return parseJsonResponse(response, text, this.#context);
  }

  #createEarlyResults({ maxBytes }: PageRequest, signal: AbortSignal): EarlyResults {
    return {
      // A retry continues after the last sequence, so rows after it would be read twice.
      canEndWith: (row) => isSeq(getProperty(row, 'seq')),
      getAwaitedCount: () => (this.#awaitsFirstRows ? FIRST_DELIVERY_ROWS : undefined),
      maxBytes: this.#bodySizer?.maxBytes ?? maxBytes,
      cutsOff: true,
      onResults: (rows, textLength) => {
        // A `fetch` that ignores the signal keeps delivering rows that have been requested again.
        if (signal.aborted) return;
        if (!rows.every(isRawFeedRow)) throw badShapeError(this.#context, 'a row has no `changes`');
        this.#addRows(rows);
        this.#options.stats.recordBytesReceived(textLength);
      },
    };
  }

  #parse(body: unknown): ChangesResponse {
    const response = parseChangesResponse(body);
    if (!response) throw badShapeError(this.#context, 'the response has no valid `results`');
    return response;
  }

  #addRows(rows: RawFeedRow[], seqOfLastRow?: Seq): void {
    const repeats = this.#repeatedStart?.findRepeats(rows);
    const lastSeq = this.#repeatedStart?.isBehind ? undefined : seqOfLastRow;
    const hasAdvanced = this.#buffer.add(rows, lastSeq, repeats);
    if (!hasAdvanced) throw badShapeError(this.#context, 'the page does not advance the sequence');
    if (rows.length > 0) this.#scannedSeq = undefined;
    this.#firstPage = this.#firstPage?.concat(rows);
    this.#options.onPosition?.(this.#buffer.lastSeq);
    if (this.#options.login) this.#options.source.identity.recordFeedSeq(this.#buffer.lastSeq);
    this.#adaptToBodies(rows);
    this.#updated.notifyAll();
  }

  #adaptToBodies(rows: RawFeedRow[]): void {
    if (!this.#bodySizer || rows.length === 0) return;
    const { source, batchSize } = this.#options;
    this.#bodySizer.record(rows.length, totalJsonLength(rows));
    this.#fittingRows = this.#bodySizer.fittingCount;
    // A page that cannot be cut off is no larger than one of PouchDB. The app's `fetch` may ignore
    // the signal, and would then download the rest of the page in vain.
    const { streamsResponses, mayTransformBodies } = source.transport;
    const ownLimit =
      streamsResponses && !mayTransformBodies ? Infinity : builtinReadSize(batchSize);
    this.#sizer.setMaxRows(Math.min(this.#fittingRows, batchSize ?? ownLimit));
  }

  /** Waits for `delayMs`, or until {@link pollNow} is called. */
  async #sleep(delayMs: number): Promise<void> {
    if (delayMs > 0) await this.#pollRequested.wait(this.#options.signal, delayMs);
  }
}

function longPollTimeoutMs(heartbeatMs: number | false, serverTimeoutMs?: number | false): number {
  if (heartbeatMs) return Math.max(MIN_LONG_POLL_TIMEOUT_MS, heartbeatMs * HEARTBEATS_PER_TIMEOUT);
  return (serverTimeoutMs || COUCHDB_LONG_POLL_MS) + MIN_LONG_POLL_TIMEOUT_MS;
}
