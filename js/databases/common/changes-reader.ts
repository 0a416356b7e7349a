// The interface with which the changes feed of a database is read.
import type { Log } from '../../core/log.js';
import type { StatsCollector } from '../../core/stats.js';
import type { ChangesOptions } from '../../protocol/changes.js';
import type { Change, FeedRow, RawFeedRow, Seq } from '../../protocol/types.js';
import type { FeedLogin } from './feed-login.js';

/** Rows of the first page from a server. It is small, because nothing else can start before it. */
export const FIRST_PAGE_ROWS = 1_000;

/** A local live feed lists a stored change well within this time, unless a filter excludes it. */
export const MAX_LISTING_DELAY_MS = 250;

/** Rows of later pages. They are large, because each one costs a round trip. */
export const MAX_PAGE_ROWS = 4_000;

export interface Interruption {
  /** A request got no response, or a 5xx status. */
  wasOutage: boolean;
}

/** How the owner of a feed takes part in reading it. A reader ignores what does not apply to it. */
export interface FeedControls {
  /** Is called as soon as the source has named a position, even if its page has to wait. */
  onPosition?: (seq: Seq) => void;
  /** Is called when a live feed resumes waiting for changes after a failed or aborted request. */
  onReconnect?: (interruption: Interruption) => void;
  /** Until this is accepted, the reader sends only one request, and does not retry it. */
  login?: FeedLogin;
  /** End after this many pages that were not full, even if the app keeps adding changes. */
  maxTailReads?: number;
  /** Decides when the live feed of an empty database opens. Only for the push of a `sync`. */
  deferral?: { defer(readChanges: () => Promise<void>, signal: AbortSignal): Promise<void> };
}

export interface FeedOptions extends FeedControls {
  changesOptions: ChangesOptions;
  since: Seq;
  /** The app's `batch_size`, if it has set one. */
  batchSize: number | undefined;
  /** The target size of a response whose rows include documents. It also limits large pages. */
  targetPageBytes: number;
  /** The most rows that one call of `db.changes()` may return if it holds their bodies. */
  maxQueryRows: number;
  /** Deliver the first rows of a backlog early, at the cost of an extra batch. */
  hurriesFirstRows: boolean;
  /** The first page has PouchDB's size, so that its documents are written as early as PouchDB's. */
  startsSmall: boolean;
  /** Limits the next page of a local backlog, unless the app has set `batch_size`. */
  maxBacklogRows: () => number;
  /** From `createChangeFilter`. It runs right after the app's wrappers, and releases the bodies. */
  filter: (change: FeedRow) => boolean;
  /** Is called once the live feed of `db.changes()` has rows. Until it resolves, more can join them. */
  beforeLivePage?: () => Promise<void>;
  /** See `RowListeners`. The row has not been filtered. */
  onLateRow: (row: RawFeedRow) => void;
  stats: StatsCollector;
  log: Log;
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
  /**
   * Checks for changes at once, instead of waiting for a request or a backoff.
   *
   * @param isNewNetwork - A request in flight is known to be dead.
   */
  pollNow(isNewNetwork: boolean): void;
}
