// Reads the changes feed of a server: page by page until it has caught up, and then with long
// polls. This class connects the parts, and starts a read whenever the buffer has no page.
import { buildChangesRequest, includesDocs } from '../../../protocol/changes.js';
import { formatSeq } from '../../../protocol/sequences.js';
import { Notifier, throwIfAborted } from '../../../util/async.js';
import type { ChangesReader, FeedOptions, FeedPage } from '../../common/changes-reader.js';
import type { Server } from '../server/server.js';
import { BacklogReader } from './backlog-reader.js';
import { ChangeBuffer } from './change-buffer.js';
import { FeedClient } from './feed-client.js';
import { LiveReader } from './live-reader.js';
import { PageSizer } from './page-sizer.js';
import { RowReceiver } from './row-receiver.js';

export interface CouchReaderOptions extends FeedOptions {
  source: Server;
}

export class CouchChangesReader implements ChangesReader {
  readonly #options: CouchReaderOptions;
  readonly #buffer: ChangeBuffer;
  readonly #receiver: RowReceiver;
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
    const buffer = new ChangeBuffer(since, batchSize);
    const sizer = new PageSizer(batchSize, isFiltered);
    const onAdded = () => this.#updated.notifyAll();
    const receiver = new RowReceiver({ ...options, buffer, sizer, onAdded });
    this.#options = options;
    this.#buffer = buffer;
    this.#receiver = receiver;

    const startsAtZero = formatSeq(since) === '0';
    // A page with documents may be cut off after any row, so each row needs a sequence.
    const mayHaveCheapRows = !isFiltered && !includesDocs(changesOptions);
    const hasCheapRows = mayHaveCheapRows
      ? this.#detectCouchDB(sizer, startsAtZero)
      : Promise.resolve(false);
    const listsAllDocs = mayHaveCheapRows && startsAtZero;
    if (listsAllDocs) void this.#estimatePending(hasCheapRows);

    const pollRequested = new Notifier();
    const parts = { ...options, isFiltered, receiver, buffer, sizer, pollRequested };
    const client = new FeedClient(parts);
    this.#backlogReader = new BacklogReader({ ...parts, client, hasCheapRows, listsAllDocs });
    this.#liveReader = new LiveReader({ ...parts, client });
  }

  async next(): Promise<FeedPage> {
    while (true) {
      throwIfAborted(this.#options.signal);
      // After a failure, no further row can complete a batch.
      const maxAwaitedRows = this.#failure ? 1 : this.#receiver.fittingRows;
      const page = this.#awaitsPending
        ? undefined
        : this.#buffer.takePage(maxAwaitedRows, this.#isReading);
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
