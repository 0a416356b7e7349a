// Opens live feeds with `db.changes()`, and limits their number for a local database.
//
// Each one adds a listener to an emitter that PouchDB's adapters keep private (`Changes` in
// pouchdb-utils), and that warns about more than ten. So only a few replications get a feed of
// their own. The others, and the status, share one that only signals that something has changed.
// If the adapter cannot close a live feed, the shared one stays open for the next use.
import { isLocal, type Database } from '../database/database.js';
import type { PouchDatabase } from '../database/pouch-database.js';
import { globals, unrefTimer } from '../platform/environment.js';
import { startInterval } from '../platform/timers.js';
import { getIndexedDbName } from '../pouchdb/indexed-db.js';
import type { ChangesFeed, ChangesQuery, PouchInstance } from '../pouchdb/internals.js';
import { reserveListeners } from '../pouchdb/listener-limit.js';
import {
  changesWithAdapter,
  toRepeatedQuery,
  type LiveAdapterOptions,
} from '../pouchdb/live-changes.js';
import { OWN_WRITES_INTERVAL_MS } from '../pouchdb/multi-tab.js';
import { isWrapped, withWrappers } from '../pouchdb/wrappers.js';
import { seqNumber } from '../protocol/sequences.js';
import { createAbortController, Notifier, onAbort } from '../util/async.js';

/** Together with the shared feed, this leaves six for the app. */
const MAX_OWN_FEEDS = 3;

/** A live feed listens for `destroyed`, and so does the query that it runs after each write. */
export const LISTENERS_PER_FEED = 2;

/** By database name, because all instances of one database use the same emitter. */
const ownFeedCounts = new Map<string, number>();

const sharedFeeds = new WeakMap<PouchInstance, SharedFeed>();

export interface LocalChangeListener {
  onChange(): void;
  /** No further change is reported after this. */
  onError(error: unknown): void;
}

/**
 * Like `source.pouch.changes(query)`, for a query with `live`.
 *
 * @param signal - Must abort when the feed is cancelled.
 */
export function openLiveFeed(
  source: Database,
  query: ChangesQuery,
  signal: AbortSignal,
): ChangesFeed {
  const { pouch } = source;
  if (!isLocal(source) || !source.canShareLiveFeeds) return pouch.changes(query);
  const { name } = pouch;
  const countOwnFeeds = () => ownFeedCounts.get(name) ?? 0;
  if (countOwnFeeds() >= MAX_OWN_FEEDS) return followSharedFeed(source, query, signal);
  ownFeedCounts.set(name, countOwnFeeds() + 1);
  onAbort(signal, () => {
    if (countOwnFeeds() > 1) ownFeedCounts.set(name, countOwnFeeds() - 1);
    else ownFeedCounts.delete(name);
  });
  return pouch.changes(query);
}

/**
 * Calls `listener` after each change of a local database, until `signal` aborts.
 *
 * @returns A promise that resolves once no change can be missed any more. It never rejects.
 */
export function watchLocalChanges(
  local: PouchDatabase,
  listener: LocalChangeListener,
  signal: AbortSignal,
): Promise<void> {
  const existing = sharedFeeds.get(local.pouch);
  const feed = existing?.isOpen ? existing : new SharedFeed(local);
  sharedFeeds.set(local.pouch, feed);
  return feed.add(listener, signal);
}

class SharedFeed {
  readonly #local: PouchDatabase;
  readonly #listeners = new Set<LocalChangeListener>();
  readonly #controller = createAbortController();
  readonly #opened: Promise<void>;
  /** Is set while the feed has listeners. */
  #endReservation: (() => void) | undefined;

  constructor(local: PouchDatabase) {
    this.#local = local;
    this.#opened = this.#open().catch((error: unknown) => this.#fail(error));
  }

  get isOpen(): boolean {
    return !this.#controller.signal.aborted;
  }

  add(listener: LocalChangeListener, signal: AbortSignal): Promise<void> {
    this.#endReservation ??= reserveListeners(this.#local.pouch, LISTENERS_PER_FEED);
    this.#listeners.add(listener);
    onAbort(signal, () => this.#remove(listener));
    return this.#opened;
  }

  #remove(listener: LocalChangeListener): void {
    this.#listeners.delete(listener);
    if (this.#listeners.size > 0) return;
    if (this.#local.canCloseLiveFeeds) this.#controller.abort();
    this.#endReservation?.();
    this.#endReservation = undefined;
  }

  async #open(): Promise<void> {
    const since = await this.#local.updateSeq();
    if (!this.isOpen) return;
    const feed = this.#local.pouch.changes({ since, live: true, return_docs: false });
    onAbort(this.#controller.signal, () => feed.cancel?.());
    feed.on?.('change', () => {
      for (const listener of Array.from(this.#listeners)) listener.onChange();
    });
    const fail = (error: unknown) => this.#fail(error);
    void feed.then(() => fail(new Error('the feed was closed')), fail);
  }

  #fail(error: unknown): void {
    this.#controller.abort();
    for (const listener of Array.from(this.#listeners)) listener.onError(error);
  }
}

/**
 * Returns a live feed that does not subscribe to the adapter. Everything above the adapter runs as
 * for any other feed: the app's wrappers, and pouchdb-core, which compiles the filter once.
 */
function followSharedFeed(
  local: PouchDatabase,
  query: ChangesQuery,
  signal: AbortSignal,
): ChangesFeed {
  const { pouch } = local;
  const follow = (options: LiveAdapterOptions) => void queryAfterEachChange(local, options, signal);
  const openFeed = (passed: ChangesQuery) => changesWithAdapter(pouch, passed, follow);
  const isLiveQuery = ({ continuous }: ChangesQuery) => continuous === true;
  return withWrappers(pouch, 'changes', openFeed, isLiveQuery)(query);
}

/**
 * Runs the query without `live` after each change, until `signal` aborts. As in PouchDB, a query
 * that fails is repeated after the next change. Never rejects.
 *
 * @see `addListener` of `Changes` in pouchdb-utils.
 */
async function queryAfterEachChange(
  local: PouchDatabase,
  options: LiveAdapterOptions,
  signal: AbortSignal,
): Promise<void> {
  const changed = new Notifier();
  let hasChanged = true;
  let { since } = options;

  function onChange(): void {
    hasChanged = true;
    changed.notifyAll();
  }

  function readNewRows(): ChangesFeed {
    const feed = local.pouch.changes({ ...toRepeatedQuery(options), since });
    feed.on?.('change', (row) => {
      const seq = seqNumber(row.seq ?? since);
      if (seq <= since) return;
      since = seq;
      options.onChange(row);
    });
    return feed;
  }

  await watchLocalChanges(local, { onChange, onError: options.complete }, signal);
  // The shared feed omits a write at a sequence that it has passed, or one that a wrapper hides.
  const mayOmitWrites = local.hasPerTabSequences || isWrapped(local.pouch, 'changes');
  if (mayOmitWrites) watchWritesOfAllTabs(local, onChange, signal);
  while (!signal.aborted) {
    if (hasChanged) {
      hasChanged = false;
      await local
        .call(readNewRows, Infinity)
        .catch(local.log.ignoreFailureOf('Reading new changes'));
    } else {
      await changed.wait(signal);
    }
  }
}

/**
 * Calls `onWrite` when another tab or this one has written, at whatever sequence. Other tabs announce
 * that in `localStorage` (`notifyLocalWindows` in pouchdb-utils).
 */
function watchWritesOfAllTabs(
  local: PouchDatabase,
  onWrite: () => void,
  signal: AbortSignal,
): void {
  const onStorage = ({ key }: StorageEvent) => {
    if (key === getIndexedDbName(local.pouch)) onWrite();
  };
  let tabSeq: number | undefined;
  const checkTabSeq = async () => {
    const previousSeq = tabSeq;
    tabSeq = await local.updateSeq();
    if (tabSeq !== previousSeq) onWrite();
  };
  const onError = local.log.ignoreFailureOf('Checking for writes');
  const timer = startInterval(() => void checkTabSeq().catch(onError), OWN_WRITES_INTERVAL_MS);
  unrefTimer(timer);
  globals.addEventListener?.('storage', onStorage);
  onAbort(signal, () => {
    clearInterval(timer);
    globals.removeEventListener?.('storage', onStorage);
  });
}
