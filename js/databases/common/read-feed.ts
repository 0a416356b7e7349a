// Takes the rows of a `db.changes()` call from its `change` events, as PouchDB's replicator does. A
// wrapper may hide or transform rows there, and leave the call's result as it is.
import { WithheldEventsError } from '../../core/errors.js';
import { BUILTIN_BATCH_SIZE } from '../../core/options.js';
import type { ChangesFeed, ChangesResult } from '../../pouchdb-internals/members.js';
import type { RawFeedRow } from '../../protocol/types.js';
import { Notifier, throwIfAborted } from '../../util/async.js';

/** How long an asynchronous wrapper may take for the next event, if the result has more rows. */
const LATE_EVENT_MS = 1_000;

/** How far PouchDB's replicator reads ahead of its writes: the default of `batches_limit`. */
const BUILTIN_BATCHES_AHEAD = 10;

/** How long PouchDB's replicator takes for a batch on a slow link: six requests in a row. */
const BUILTIN_BATCH_MS = 2_000;

/**
 * Returns how long to wait for an event, in milliseconds. PouchDB's replicator would still accept it
 * while it writes the preceding batches. After a fallback to it, those are written already.
 *
 * @param earlierRows - The number of rows that the reader has returned so far.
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
 * Resolves with the result of the feed, after its events.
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
