// Waits for the indexes of `db.query` and pouchdb-find.
//
// A query first updates its index, and reads the changes feed until a page is not full. While writes
// follow each other without a gap, it never gets there. See `updateViewInQueue` in
// pouchdb-abstract-mapreduce. `activeTasks` is of no use here: it does not name the database, and
// version 7 lacks it.
import type { Doc } from '../protocol/types.js';
import { createChildController, Notifier, sleep, whenSettled } from '../util/async.js';
import { getString } from '../util/guards.js';
import { reserveListeners } from './listener-limit.js';
import type { PouchInstance } from './members.js';

/** The time for an app to react to a write. The built-in replicator's gaps on 4G are as long. */
const MAX_QUERY_DELAY_MS = 300;

/** An app may delay its query, so a pause without one is repeated after the next write. */
const MAX_PAUSES = 3;

/** A write of fewer documents is an edit, or has little for a list to show. */
const MIN_LISTED_DOCS = 10;

/** Enough for an index to read the few writes before the pause. */
const MAX_WAIT_MS = 3_000;

/** No event reports the end of an update. */
const POLL_INTERVAL_MS = 25;

/** Whether the app has created or queried an index through this instance. */
export function hasOpenIndex(pouch: PouchInstance): boolean {
  return Object.keys(pouch._cachedViews ?? {}).length > 0;
}

/** Pauses the writes of a backlog, so that the app's first query with an index can return. */
export class IndexPause {
  readonly #pouch: PouchInstance;
  readonly #readUpdateSeq: () => Promise<number>;
  #remainingPauses = MAX_PAUSES;
  #pause: Promise<void> | undefined;

  constructor(pouch: PouchInstance, readUpdateSeq: () => Promise<number>) {
    this.#pouch = pouch;
    this.#readUpdateSeq = readUpdateSeq;
  }

  /** Only the next write waits, because the app may query in the `change` event of this one. */
  recordWrite(docs: Doc[], signal: AbortSignal): void {
    if (this.#remainingPauses === 0 || !hasOpenIndex(this.#pouch)) return;
    if (docs.filter(({ _deleted }) => !_deleted).length < MIN_LISTED_DOCS) return;
    this.#remainingPauses -= 1;
    const controller = createChildController(signal);
    const timeout = sleep(MAX_WAIT_MS, controller.signal);
    const pause = Promise.race([this.#waitForQueriedIndex(controller.signal), timeout]);
    this.#pause = whenSettled(pause).then(() => controller.abort());
  }

  /** Resolves when the current pause has ended, if there is one. Never rejects. */
  async wait(): Promise<void> {
    await this.#pause;
  }

  async #waitForQueriedIndex(signal: AbortSignal): Promise<void> {
    const name = await nextUpdatedIndex(this.#pouch, signal);
    if (name === undefined) return;
    this.#remainingPauses = 0;
    const updateSeq = await this.#readUpdateSeq();
    const views = await Promise.all(Object.values(this.#pouch._cachedViews ?? {}));
    const isBehind = () => views.some((view) => view.name === name && view.seq < updateSeq);
    while (isBehind() && !signal.aborted) await sleep(POLL_INTERVAL_MS, signal);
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
