// Waits for the indexes of `db.query` and pouchdb-find.
//
// A query first updates its index, and reads the changes feed until a page is not full. While writes
// follow each other without a gap, it never gets there. See `updateViewInQueue` in
// pouchdb-abstract-mapreduce. `activeTasks` is of no use here: it does not name the database, and
// version 7 lacks it.
import type { Doc } from '../protocol/types.ts';
import { createChildController, onAbort, sleep, whenSettled } from '../util/async.ts';
import { getString } from '../util/guards.ts';
import { reserveListeners } from './listener-limit.ts';
import type { PouchInstance } from './members.ts';

/** The time for an app to react to a write. The built-in replicator's gaps on 4G are as long. */
const MAX_QUERY_DELAY_MS = 300;

/** An app may delay its query, so a pause without one is repeated after the next write. */
const MAX_PAUSES = 3;

/** A write of fewer documents is an edit, or has little for a list to show. */
const MIN_LISTED_DOCS = 10;

/** The time after an update for the query to read its rows, and for the app to query another index. */
const QUERY_MS = 100;

/** Enough for an index to read a few hundred documents on a phone. */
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
    const listedCount = docs.filter(({ _deleted }) => !_deleted).length;
    if (this.#remainingPauses > 0 && listedCount >= MIN_LISTED_DOCS) this.#startPause(signal);
  }

  /** Pauses for all that is stored now, even if a query has already returned with a part of it. */
  restart(signal: AbortSignal): void {
    this.#remainingPauses = MAX_PAUSES;
    this.#startPause(signal);
  }

  /** Resolves when the current pause has ended, if there is one. Never rejects. */
  async wait(): Promise<void> {
    await this.#pause;
  }

  /**
   * Like {@link wait}. With the `indexeddb` adapter, pouchdb-find uses IndexedDB's own indexes, which
   * need no update and give no sign of a query. So there, a query only gets the time to read its rows.
   */
  async waitForFirstQuery(signal: AbortSignal): Promise<void> {
    if (this.#pause) await this.#pause;
    else if (this.#pouch.adapter === 'indexeddb') await sleep(QUERY_MS, signal);
  }

  #startPause(signal: AbortSignal): void {
    if (!hasOpenIndex(this.#pouch)) return;
    this.#remainingPauses -= 1;
    const controller = createChildController(signal);
    const timeout = sleep(MAX_WAIT_MS, controller.signal);
    const pause = Promise.race([this.#waitForQueriedIndexes(controller.signal), timeout]);
    this.#pause = whenSettled(pause).then(() => controller.abort());
  }

  /** An index that is never queried stays behind, so it only gets the time to start an update. */
  async #waitForQueriedIndexes(signal: AbortSignal): Promise<void> {
    const queriedNames = watchIndexing(this.#pouch, signal);
    let deadline = performance.now() + MAX_QUERY_DELAY_MS;
    const updateSeq = await this.#readUpdateSeq();
    const views = await Promise.all(Object.values(this.#pouch._cachedViews ?? {}));
    const isBehind = ({ seq }: { seq: number }) => seq < updateSeq;
    if (!views.some(isBehind)) return;
    let queriedCount = 0;
    while (!signal.aborted && performance.now() < deadline) {
      await sleep(POLL_INTERVAL_MS, signal);
      const queried = views.filter(({ name }) => queriedNames.has(name));
      const hasNewQuery = queried.length > queriedCount;
      queriedCount = queried.length;
      if (hasNewQuery) this.#remainingPauses = 0;
      if (hasNewQuery || queried.some(isBehind)) deadline = performance.now() + QUERY_MS;
    }
  }
}

/** Collects the names of the indexes that report progress, until the signal aborts. */
function watchIndexing(pouch: PouchInstance, signal: AbortSignal): Set<string | undefined> {
  const names = new Set<string | undefined>();
  const onIndexing = (progress: unknown) => names.add(getString(progress, 'view'));
  const endReservation = reserveListeners(pouch, 1);
  pouch.on('indexing', onIndexing);
  onAbort(signal, () => {
    pouch.removeListener('indexing', onIndexing);
    endReservation();
  });
  return names;
}
