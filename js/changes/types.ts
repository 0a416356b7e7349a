// The interface of the two readers of a changes feed.
import type { Change, Seq } from '../protocol/types.js';

export interface ChangesPage {
  changes: Change[];
  /** It is safe to checkpoint this once the page and all earlier ones are written. */
  lastSeq: Seq;
  /** The number of changes after this page, or `null` if the source does not report it. */
  pending: number | null;
  /** The feed has no more changes at the moment. Such a page is empty, and is returned once. */
  isEnd: boolean;
  /** Only with `isEnd`: there are more changes, but the reader's `maxTailReads` was reached. */
  isTruncated?: boolean;
}

export interface ChangesReader {
  /**
   * Returns the next page. After the page with `isEnd`, it waits for further changes.
   *
   * @throws if the feed has failed, or the reader's signal aborts.
   */
  next(): Promise<ChangesPage>;
  /** Checks for changes at once, instead of waiting for a request or a backoff. */
  pollNow(): void;
}
