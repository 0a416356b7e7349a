// Takes the rows of a `db.changes()` call from its `change` events, as PouchDB's replicator does. A
// wrapper may hide or transform rows there, and leave the call's result as it is.
import type { ChangesFeed, ChangesResult } from '../pouchdb/internals.js';
import type { RawChange } from '../protocol/types.js';
import { Notifier, throwIfAborted } from '../util/async.js';

/**
 * How long to wait for the next event if the result has more rows. An asynchronous wrapper may pass
 * it on later, or never. PouchDB does not wait, but accepts an event until the replication ends.
 */
const LATE_EVENT_MS = 1_000;

/**
 * Both should remove `doc` from the row, as PouchDB's replicator does. Otherwise, transform-pouch
 * transforms it again for the result.
 */
export interface RowListeners {
  onRow: (row: RawChange, pending?: number) => void;
  /** Receives the events that arrive after {@link readFeed} has stopped waiting for them. */
  onLateRow: (row: RawChange) => void;
}

/** Resolves with the result of the feed, after its events. */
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
  isWaiting = false;
  throwIfAborted(signal);
  return result;
}
