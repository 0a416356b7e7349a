// Adds the rows of each response to the buffer, and reports the new position. If the rows include
// documents, it also keeps the pages within the memory limit.
import { badShapeError, type RequestContext } from '../../../core/errors.js';
import { BUILTIN_BATCH_SIZE, builtinReadSize } from '../../../core/options.js';
import { includesDocs } from '../../../protocol/changes.js';
import type { RawFeedRow, Seq } from '../../../protocol/types.js';
import { totalJsonLength } from '../../../util/json.js';
import type { FeedOptions } from '../../common/changes-reader.js';
import { ReadSizer } from '../../common/read-sizer.js';
import type { Server } from '../server/server.js';
import type { ChangeBuffer } from './change-buffer.js';
import type { PageSizer } from './page-sizer.js';

/**
 * The first documents are requested once this many rows have arrived. A feed that PouchDB would
 * replicate in one batch is not divided.
 */
const FIRST_DELIVERY_ROWS = BUILTIN_BATCH_SIZE + 1;

interface RowReceiverOptions extends FeedOptions {
  source: Server;
  buffer: ChangeBuffer;
  sizer: PageSizer;
  /** Is called after each {@link RowReceiver.add}. */
  onAdded: () => void;
}

export function feedContextOf({ baseUrl }: { baseUrl: string }): RequestContext {
  return { operation: 'Reading the changes', url: baseUrl };
}

export class RowReceiver {
  readonly #options: RowReceiverOptions;
  /** `undefined` unless the rows include documents. */
  readonly #bodySizer: ReadSizer | undefined;
  #fittingRows = Infinity;

  constructor(options: RowReceiverOptions) {
    const { changesOptions, targetPageBytes, batchSize, sizer } = options;
    this.#options = options;
    if (includesDocs(changesOptions)) {
      this.#bodySizer = new ReadSizer(targetPageBytes, builtinReadSize(batchSize));
      sizer.setMaxRows(this.#bodySizer.fittingCount);
    }
  }

  /** How many rows fit into a page, judging by the latest ones. */
  get fittingRows(): number {
    return this.#fittingRows;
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
    const { hurriesFirstRows, buffer } = this.#options;
    const isHurried = hurriesFirstRows && buffer.totalCount === 0 && buffer.pendingOnServer;
    return isHurried ? FIRST_DELIVERY_ROWS : undefined;
  }

  /**
   * See {@link ChangeBuffer.add} for the parameters.
   *
   * @throws {FastSyncError} if the rows do not advance the sequence.
   */
  add(rows: RawFeedRow[], seqOfLastRow?: Seq, repeats?: Set<RawFeedRow>): void {
    const { source, buffer, login, onPosition, onAdded } = this.#options;
    const hasAdvanced = buffer.add(rows, seqOfLastRow, repeats);
    if (!hasAdvanced)
      throw badShapeError(feedContextOf(source), 'the page does not advance the sequence');
    onPosition?.(buffer.lastSeq);
    if (login) source.identity.recordFeedSeq(buffer.lastSeq);
    this.#adaptToBodies(rows);
    onAdded();
  }

  #adaptToBodies(rows: RawFeedRow[]): void {
    if (!this.#bodySizer || rows.length === 0) return;
    const { source, batchSize, sizer } = this.#options;
    this.#bodySizer.record(rows.length, totalJsonLength(rows));
    this.#fittingRows = this.#bodySizer.fittingCount;
    // A page that cannot be cut off is no larger than one of PouchDB. The app's `fetch` may ignore
    // the signal, and would then download the rest of the page in vain.
    const { streamsResponses, mayTransformBodies } = source.transport;
    const ownLimit =
      streamsResponses && !mayTransformBodies ? Infinity : builtinReadSize(batchSize);
    sizer.setMaxRows(Math.min(this.#fittingRows, batchSize ?? ownLimit));
  }
}
