// Waits for the indexes of `db.query` and pouchdb-find.
//
// A query first updates its index, and reads the changes feed until a page is not full. While writes
// follow each other without a gap, it never gets there. See `updateViewInQueue` in
// pouchdb-abstract-mapreduce. `activeTasks` is of no use here: it does not name the database, and
// version 7 lacks it.
import { createChildController, Notifier, sleep } from '../util/async.js';
import { getString } from '../util/guards.js';
import type { PouchInstance } from './internals.js';
import { reserveListeners } from './listener-limit.js';

/** The time for an app to react to a write. The built-in replicator's gaps on 4G are as long. */
const MAX_QUERY_DELAY_MS = 300;

/** By then, an index has read a batch. Further writes do not keep it from storing that batch. */
const MAX_WAIT_MS = 1_000;

/** No event reports the end of an update. */
const POLL_INTERVAL_MS = 25;

/** Whether the app has created or queried an index through this instance. */
export function hasOpenIndex(pouch: PouchInstance): boolean {
  return Object.keys(pouch._cachedViews ?? {}).length > 0;
}

/**
 * If the app queries an index soon, waits until that index is up to date. It resolves after
 * {@link MAX_WAIT_MS} at the latest, or when the signal aborts.
 *
 * @throws if `readUpdateSeq` fails, or an index could not be opened.
 */
export async function waitForQueriedIndex(
  pouch: PouchInstance,
  readUpdateSeq: () => Promise<number>,
  signal: AbortSignal,
): Promise<void> {
  const controller = createChildController(signal);
  const waitForUpdate = async () => {
    const name = await nextUpdatedIndex(pouch, controller.signal);
    if (name === undefined) return;
    const updateSeq = await readUpdateSeq();
    const views = await Promise.all(Object.values(pouch._cachedViews ?? {}));
    const isBehind = () => views.some((view) => view.name === name && view.seq < updateSeq);
    while (isBehind() && !controller.signal.aborted)
      await sleep(POLL_INTERVAL_MS, controller.signal);
  };
  try {
    await Promise.race([waitForUpdate(), sleep(MAX_WAIT_MS, controller.signal)]);
  } finally {
    controller.abort();
  }
}

/** Returns the name of the next index that reports progress, or `undefined` if none does in time. */
async function nextUpdatedIndex(
  pouch: PouchInstance,
  signal: AbortSignal,
): Promise<string | undefined> {
  const reported = new Notifier();
  let name: string | undefined;
  const onIndexing = (progress: unknown) => {
    name = getString(progress, 'view');
    reported.notifyAll();
  };
  const endReservation = reserveListeners(pouch, 1);
  pouch.on('indexing', onIndexing);
  await reported.wait(signal, MAX_QUERY_DELAY_MS);
  pouch.removeListener('indexing', onIndexing);
  endReservation();
  return name;
}
