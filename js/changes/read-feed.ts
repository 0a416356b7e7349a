// Takes the rows of a `db.changes()` call from its `change` events, as PouchDB's replicator does. A
// wrapper may hide or transform rows there, and leave the call's result as it is.
import { WithheldEventsError } from '../errors.js';
import type { ChangesFeed, ChangesResult } from '../pouchdb/internals.js';
import type { RawChange } from '../protocol/types.js';
import { Notifier, throwIfAborted } from '../util/async.js';

/** How long an asynchronous wrapper may take for the next event, if the result has more rows. */
const LATE_EVENT_MS = 1_000;

/**
 * Both should remove `doc` from the row, as PouchDB's replicator does. Otherwise, transform-pouch
 * transforms it again for the result.
 */
export interface RowListeners {
  onRow: (row: RawChange, pending?: number) => void;
  /** Receives further events after {@link readFeed} has resolved. The result lacks their rows. */
  onLateRow: (row: RawChange) => void;
}

/**
 * Resolves with the result of the feed, after its events.
 *
 * @throws {WithheldEventsError} if there are fewer events than rows.
 */
export async function readFeed(
  feed: ChangesFeed,
  { onRow, onLateRow }: RowListeners,
  signal: AbortSignal,
): Promise<ChangesResult> {
  const received = new Notifier();
  let rowCount = 0;
  let isWaiting = true;
  const receive = (row: RawChange, pending?: number) => {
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
    await received.wait(signal, LATE_EVENT_MS);
  }
  throwIfAborted(signal);
  if (rowCount < result.results.length) throw new WithheldEventsError();
  isWaiting = false;
  return result;
}
