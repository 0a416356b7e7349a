// Reads a changes feed page by page, until it has caught up.
//
// The first page is small. It delivers the first rows early, and shows how many follow and whether
// responses can be cut off. From CouchDB, a backlog is then read in pages that are as large as the
// memory limit allows. If such a large page fails, ordinary ones take over.
import type { ChangesResponse } from '../../../protocol/changes.js';
import type { RawFeedRow, Seq } from '../../../protocol/types.js';
import type { FeedClient, FeedParts, FeedRequest } from './feed-client.js';
import { RepeatedStart } from './repeated-start.js';

/** A large page may be this many times larger than the target for a page with documents. */
const LARGE_PAGE_FACTOR = 2;

type PageRequest = Omit<FeedRequest, 'onRows'>;

interface BacklogReaderOptions extends FeedParts {
  client: FeedClient;
  /** Whether this is a feed of CouchDB without a filter and documents. */
  hasCheapRows: Promise<boolean>;
  /** The feed is read from sequence 0, without a filter and bodies. */
  listsAllDocs: boolean;
}

export class BacklogReader {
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
    await (largePage ? this.#tryLargePage(largePage) : this.#readPageWithRetries());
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
      source.capabilities.disable('largePages');
    } finally {
      this.#repeatedStart?.endResponse();
    }
  }

  /** The rows of a truncated response are kept, and the next try continues after them. */
  #readPageWithRetries(): Promise<void> {
    const { buffer, client } = this.#options;
    const countBefore = buffer.totalCount;
    return client.withRetries('page', () => {
      // A large page would be truncated too.
      if (buffer.totalCount > countBefore) this.#firstPage = undefined;
      return this.#readPage();
    });
  }

  async #readPage(): Promise<void> {
    const { buffer, sizer, isFiltered, onPosition } = this.#options;
    const countBefore = buffer.totalCount;
    const startedAt = performance.now();
    const { results, lastSeq, pending } = await this.#fetch({
      ...sizer.nextPage(buffer.distinctCount),
      since: buffer.lastSeq,
      hasBuiltinQuery: sizer.hasFallenBack,
    });

    // The `last_seq` of a filtered page may lie after matching rows that the server has not sent.
    const seqOfLastRow = isFiltered ? undefined : lastSeq;
    this.#addRows(results, seqOfLastRow);
    buffer.setPendingOnServer(pending);
    const rowCount = buffer.totalCount - countBefore;
    sizer.grow(rowCount, performance.now() - startedAt);
    if (rowCount === 0) buffer.markEnd(lastSeq);
    else if (seqOfLastRow !== undefined && pending === 0) buffer.markEnd();
    onPosition?.(buffer.lastSeq);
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
    this.#options.receiver.add(rows, lastSeq, repeats);
    this.#firstPage = this.#firstPage?.concat(rows);
  }
}
