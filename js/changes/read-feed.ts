// Takes the rows of a `db.changes()` call from its `change` events, as PouchDB's replicator does. A
// wrapper may hide or transform rows there, and leave the call's result as it is.
import type { ChangesFeed, ChangesResult } from '../pouchdb/internals.js';
import type { RawChange } from '../protocol/types.js';
import { Notifier, throwIfAborted } from '../util/async.js';

/**
 * How long to wait for the next event if the result has more rows. An asynchronous wrapper may pass
 * it on later. PouchDB only waits for the rest of the replication, which is usually shorter.
 */
const LATE_EVENT_MS = 1_000;

/**
 * Resolves with the result of the feed, after all events.
 *
 * @param onRow - Should remove `doc` from the row, as PouchDB's replicator does. Otherwise,
 *   transform-pouch transforms it again for the result.
 */
export async function readFeed(
  feed: ChangesFeed,
  onRow: (row: RawChange, pending?: number) => void,
  signal: AbortSignal,
): Promise<ChangesResult> {
  const received = new Notifier();
  let rowCount = 0;
  const receive = (row: RawChange, pending?: number) => {
    rowCount += 1;
    onRow(row, pending);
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
  return result;
}
