// Holds the rows that were read from a server's changes feed until they are taken as pages. If the
// rows include documents, it also keeps the pages within the memory limit.
import { badShapeError, type RequestContext } from '../../../core/errors.ts';
import { BUILTIN_BATCH_SIZE, builtinReadSize } from '../../../core/options.ts';
import { includesDocs } from '../../../protocol/changes.ts';
import type { FeedRow, RawFeedRow, Seq } from '../../../protocol/types.ts';
import type { Notifier } from '../../../util/async.ts';
import { totalJsonLength } from '../../../util/json.ts';
import { type FeedOptions, type FeedPage, FIRST_PAGE_ROWS } from '../../common/changes-reader.ts';
import { ReadSizer } from '../../common/read-sizer.ts';
import type { Server } from '../server/server.ts';
import type { PageSizer } from './page-sizer.ts';

/**
 * The first documents are requested once this many rows have arrived. A feed that PouchDB would
 * replicate in one batch is not divided.
 */
const FIRST_DELIVERY_ROWS = BUILTIN_BATCH_SIZE + 1;

export interface CouchReaderOptions extends FeedOptions {
  source: Server;
}

export function feedContextOf({ baseUrl }: { baseUrl: string }): RequestContext {
  return { operation: 'Reading the changes', url: baseUrl };
}

export class ChangeBuffer {
  readonly #options: CouchReaderOptions;
  readonly #pageSizer: PageSizer;
  readonly #added: Notifier;
  /** `undefined` unless the rows include documents. */
  readonly #bodySizer: ReadSizer | undefined;
  /** How many rows fit into a page, judging by the latest ones. */
  #fittingRows = Infinity;
  readonly #changes: FeedRow[] = [];
  #lastSeq: Seq;
  #totalCount = 0;
  #repeatCount = 0;
  #pendingOnServer: number | null = null;
  #hasReachedEnd = false;
  /** The empty page that reports the end of the feed, until it is taken. */
  #endPage: FeedPage | undefined;

  /** @param added - Is notified after each {@link add}. */
  constructor(options: CouchReaderOptions, pageSizer: PageSizer, added: Notifier) {
    const { changesOptions, since, targetPageBytes, batchSize } = options;
    this.#options = options;
    this.#pageSizer = pageSizer;
    this.#added = added;
    this.#lastSeq = since;
    if (includesDocs(changesOptions)) {
      this.#bodySizer = new ReadSizer(targetPageBytes, builtinReadSize(batchSize));
      pageSizer.setMaxRows(this.#bodySizer.fittingCount);
    }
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

  /** The size at which a response is cut off, if any. */
  get maxResponseBytes(): number | undefined {
    return this.#bodySizer?.maxBytes;
  }

  /**
   * How many rows are needed before their response is complete, if any. Apps compute their progress
   * from `pending`, so rows are not hurried without that number.
   */
  get awaitedRows(): number | undefined {
    const { hurriesFirstRows } = this.#options;
    const isHurried = hurriesFirstRows && this.#totalCount === 0 && this.#pendingOnServer;
    return isHurried ? FIRST_DELIVERY_ROWS : undefined;
  }

  /**
   * Adds rows. A row without a sequence gets the last one before it,
   * so that a checkpoint is never ahead of the documents.
   *
   * @param seqOfLastRow - The `last_seq` of the response, if that is known to be the sequence of
   *   the last row.
   * @param repeats - Those of `rows` that were added before. They only advance the sequence.
   * @throws {FastSyncError} without adding anything, if the rows do not advance the sequence
   *   although the response has one. The same page would otherwise be read forever.
   */
  add(rows: RawFeedRow[], seqOfLastRow?: Seq, repeats?: Set<RawFeedRow>): void {
    const { source, login } = this.#options;
    let seq = this.#lastSeq;
    const changes = rows.map((row, index) => {
      const isLastRow = index === rows.length - 1;
      seq = row.seq ?? (isLastRow ? seqOfLastRow : undefined) ?? seq;
      return Object.assign(row, { seq });
    });
    if (rows.length > 0 && seqOfLastRow !== undefined && seq === this.#lastSeq)
      throw badShapeError(feedContextOf(source), 'the page does not advance the sequence');
    const newChanges = repeats ? changes.filter((change) => !repeats.has(change)) : changes;
    for (const change of newChanges) this.#changes.push(change);
    this.#lastSeq = seq;
    this.#totalCount += rows.length;
    this.#repeatCount += changes.length - newChanges.length;
    // A response only reports `pending` at its end, so the number of the previous one counts down.
    if (this.#pendingOnServer !== null) {
      this.#pendingOnServer = Math.max(0, this.#pendingOnServer - newChanges.length);
    }
    if (login) source.identity.recordFeedSeq(seq);
    this.#adaptToBodies(rows);
    this.#added.notifyAll();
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
   * Returns `undefined` if more rows have to be read first. If the app has set `batch_size`, pages
   * have that size, as PouchDB's batches do, unless such a batch does not fit into memory.
   *
   * @param state.isReceiving - A response is still arriving. Each page costs requests, so the pages
   *   that are taken meanwhile double in size, up to that of PouchDB.
   * @param state.hasFailed - The feed has failed, so no further row can complete a batch.
   */
  takePage(state: { isReceiving: boolean; hasFailed: boolean }): FeedPage | undefined {
    const { isReceiving, hasFailed } = state;
    const { batchSize } = this.#options;
    const takenCount = this.distinctCount - this.#changes.length;
    const awaitedCount = batchSize ?? (isReceiving ? Math.min(takenCount, BUILTIN_BATCH_SIZE) : 1);
    const isComplete = this.#hasReachedEnd && (!isReceiving || this.#endPage !== undefined);
    const minCount = isComplete ? 1 : Math.min(awaitedCount, hasFailed ? 1 : this.#fittingRows);
    const isReady = this.#changes.length >= minCount;
    const changes = isReady ? this.#changes.splice(0, batchSize ?? this.#nextPageRows) : [];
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

  /** The size of the next batch. Dividing a feed that fits into one response would cost a round trip. */
  get #nextPageRows(): number {
    const { startsSmall, hurriesFirstRows } = this.#options;
    const isFirstOfBacklog = this.#changes.length === this.distinctCount && this.#pendingOnServer;
    return startsSmall && hurriesFirstRows && isFirstOfBacklog
      ? BUILTIN_BATCH_SIZE
      : FIRST_PAGE_ROWS;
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
    this.#pageSizer.setMaxRows(Math.min(this.#fittingRows, batchSize ?? ownLimit));
  }
}
