// What the feeds of a server and of PouchDB's own methods have in common.
import { WithheldEventsError } from '../../core/errors.ts';
import { BUILTIN_BATCH_SIZE } from '../../core/options.ts';
import type { ChangesFeed, ChangesResult } from '../../pouchdb-internals/members.ts';
import type { ChangesOptions } from '../../protocol/changes.ts';
import type { Change, FeedRow, RawFeedRow, Seq } from '../../protocol/types.ts';
import {
  cancelledError,
  createDeferred,
  Notifier,
  onAbort,
  throwIfAborted,
} from '../../util/async.ts';

/** How long an asynchronous wrapper may take for the next event, if the result has more rows. */
const LATE_EVENT_MS = 1_000;

/** How far PouchDB's replicator reads ahead of its writes: the default of `batches_limit`. */
const BUILTIN_BATCHES_AHEAD = 10;

/** How long PouchDB's replicator takes for a batch on a slow link: six requests in a row. */
const BUILTIN_BATCH_MS = 2_000;

export interface Interruption {
  /** Set if a request got no response, or a 5xx status. */
  outageError: unknown;
}

/** How the owner of a feed takes part in reading it. Each kind ignores what does not apply to it. */
export interface FeedControls {
  /** Until this is accepted, the feed sends only one request, and does not retry it. */
  login?: FeedLogin;
  /** End after this many pages that were not full, even if the app keeps adding changes. */
  maxTailReads?: number;
  /** Decides when the live feed of a new device opens. Only for the push of a `sync`. */
  deferral?: {
    defer(since: Seq, readChanges: () => Promise<void>, signal: AbortSignal): Promise<void>;
  };
}

export interface FeedOptions extends FeedControls {
  changesOptions: ChangesOptions;
  since: Seq;
  isLive: boolean;
  /** The app's `batch_size`, if it has set one. */
  batchSize: number | undefined;
  /** From `createChangeFilter`. It runs right after the app's wrappers, and releases the bodies. */
  filter: (change: FeedRow) => boolean;
  /** Receives what a wrapper emits after the page that lacks it. By default, the next page has it. */
  onLateRow?: ((change: Change) => void) | undefined;
  signal: AbortSignal;
}

export interface ChangesPage {
  changes: Change[];
  /** It is safe to checkpoint this once the page and all earlier ones are written. */
  lastSeq: Seq;
  /** The number of changes after this page, or `null` if the source does not report it. */
  pending: number | null;
  /** The feed has no more changes at the moment. Such a page is empty, and is returned once. */
  isEnd: boolean;
  /** Only with `isEnd`: there are more changes, but `maxTailReads` was reached. */
  isTruncated?: boolean;
  /** If the rows have included their documents, the size to expect for each. */
  rowBytes?: number;
}

/** Rows of a feed that have passed the wrappers and the filter. */
export interface Listing extends Pick<ChangesPage, 'changes' | 'lastSeq'> {
  /** The number of rows before that. */
  scannedCount: number;
  /** Their size, if they include documents. */
  byteCount?: number;
  /** No wrapper has reordered the rows, so a checkpoint may have the sequence of any of them. */
  isOrdered: boolean;
}

/**
 * Lets the first request for a feed show that a password is valid, in place of PouchDB's `GET /db`.
 * No other request may be sent until then, because each would count as a failed login.
 */
export class FeedLogin {
  readonly #outcome = createDeferred<{ error: unknown } | undefined>();
  #isAccepted = false;

  /** @param signal - Makes the login fail. */
  constructor(signal: AbortSignal) {
    onAbort(signal, () => this.fail(cancelledError()));
  }

  /** Resolves with the failure, or with `undefined` once the password is accepted. */
  get outcome(): Promise<{ error: unknown } | undefined> {
    return this.#outcome.promise;
  }

  get isAccepted(): boolean {
    return this.#isAccepted;
  }

  /** Call this when the headers of a successful response have arrived. */
  accept(): void {
    this.#isAccepted = true;
    this.#outcome.resolve(undefined);
  }

  /** Does nothing after {@link accept}. */
  fail(error: unknown): void {
    this.#outcome.resolve({ error });
  }
}

/**
 * Returns how long to wait for an event, in milliseconds. PouchDB's replicator would still accept it
 * while it writes the preceding batches. After a fallback to it, those are written already.
 *
 * @param earlierRows - The number of rows that the feed has returned so far.
 * @param batchSize - The app's `batch_size`, if it has set one.
 */
export function lateEventWaitMs(earlierRows: number, batchSize = BUILTIN_BATCH_SIZE): number {
  const batchCount = Math.min(Math.ceil(earlierRows / batchSize), BUILTIN_BATCHES_AHEAD);
  return LATE_EVENT_MS + batchCount * BUILTIN_BATCH_MS;
}

/**
 * Both should remove `doc` from the row, as PouchDB's replicator does. Otherwise, transform-pouch
 * transforms it again for the result.
 */
export interface RowListeners {
  onRow: (row: RawFeedRow, pending?: number) => void;
  /** Receives further events after {@link readFeed} has resolved. The result lacks their rows. */
  onLateRow: (row: RawFeedRow) => void;
}

/**
 * Takes the rows of a `db.changes()` call from its `change` events, as PouchDB's replicator does. A
 * wrapper may hide or transform rows there, and leave the call's result as it is. Resolves with that
 * result, after the events.
 *
 * @param waitMs - From {@link lateEventWaitMs}.
 * @throws {WithheldEventsError} if there are fewer events than rows.
 */
export async function readFeed(
  feed: ChangesFeed,
  { onRow, onLateRow }: RowListeners,
  waitMs: number,
  signal: AbortSignal,
): Promise<ChangesResult> {
  const received = new Notifier();
  let rowCount = 0;
  let isWaiting = true;
  const receive = (row: RawFeedRow, pending?: number) => {
    rowCount += 1;
    if (isWaiting) onRow(row, pending);
    else onLateRow(row);
    received.notifyAll();
  };
  feed.on?.('change', receive);
  const result = await feed;
  // A cancelled feed has no results.
  throwIfAborted(signal);
  if (!feed.on) result.results.forEach((row) => receive(row));

  let previousCount: number | undefined;
  while (rowCount < result.results.length && rowCount !== previousCount) {
    previousCount = rowCount;
    await received.wait(signal, waitMs);
  }
  throwIfAborted(signal);
  if (rowCount < result.results.length) throw new WithheldEventsError();
  isWaiting = false;
  return result;
}
