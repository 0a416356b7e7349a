// The interface of the readers of a changes feed.
import type { ChangesOptions } from '../../protocol/changes.js';
import type { Change, FeedRow, RawFeedRow, Seq } from '../../protocol/types.js';

export interface ReaderOptions {
  changesOptions: ChangesOptions;
  since: Seq;
  /** The app's `batch_size`, if it has set one. */
  batchSize: number | undefined;
  /** From `createChangeFilter`. It runs right after the app's wrappers, and releases the bodies. */
  filter: (change: FeedRow) => boolean;
  /** See `RowListeners`. The row has not been filtered. */
  onLateRow: (row: RawFeedRow) => void;
  /** Is called as soon as the source has named a position, even if its page has to wait. */
  onPosition?: (seq: Seq) => void;
  signal: AbortSignal;
}

export interface FeedPage {
  changes: FeedRow[];
  /** It is safe to checkpoint this once the page and all earlier ones are written. */
  lastSeq: Seq;
  /** The number of changes after this page, or `null` if the source does not report it. */
  pending: number | null;
  /** The feed has no more changes at the moment. Such a page is empty, and is returned once. */
  isEnd: boolean;
  /** Only with `isEnd`: there are more changes, but the reader's `maxTailReads` was reached. */
  isTruncated?: boolean;
}

/** A page as the pipeline passes it on. */
export interface ChangesPage extends Omit<FeedPage, 'changes'> {
  changes: Change[];
}

export interface ChangesReader {
  /**
   * Returns the next page. After the page with `isEnd`, it waits for further changes.
   *
   * @throws if the feed has failed, or the reader's signal aborts.
   */
  next(): Promise<FeedPage>;
  /** Checks for changes at once, instead of waiting for a request or a backoff. */
  pollNow(): void;
}
