// Opens live feeds with `db.changes()`, and limits their number for a local database.
//
// Each one adds a listener to an emitter that PouchDB's adapters keep private (`Changes` in
// pouchdb-utils), and that warns about more than ten. So only a few replications get a feed of
// their own. The others, and the status, share one that only signals that something has changed.
// If the adapter cannot close a live feed, the shared one stays open for the next use.
import type { Database } from '../database/database.js';
import type { PouchDatabase } from '../database/pouch-database.js';
import type {
  ChangeListener,
  ChangesFeed,
  ChangesQuery,
  ChangesResult,
  PouchInstance,
} from '../pouchdb/internals.js';
import { reserveListeners } from '../pouchdb/listener-limit.js';
import { seqNumber } from '../protocol/sequences.js';
import { createAbortController, Notifier, onAbort, throwIfAborted } from '../util/async.js';

/** Together with the shared feed, this leaves six for the app. */
const MAX_OWN_FEEDS = 3;

/** A live feed listens for `destroyed`, and so does the query that it runs after each write. */
export const LISTENERS_PER_FEED = 2;

/** By database name, because all instances of one database use the same emitter. */
const ownFeedCounts = new Map<string, number>();

const sharedFeeds = new WeakMap<PouchInstance, SharedFeed>();

export interface LiveFeed extends ChangesFeed {
  /** Looks for changes at sequences that the shared feed has already passed. */
  poll?(): void;
}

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
export function openLiveFeed(source: Database, query: ChangesQuery, signal: AbortSignal): LiveFeed {
  const { pouch } = source;
  if (source.isHttp || source.isRemote || !source.isUnmodified('changes'))
    return pouch.changes(query);
  const { name } = pouch;
  const countOwnFeeds = () => ownFeedCounts.get(name) ?? 0;
  const shouldShare = countOwnFeeds() >= MAX_OWN_FEEDS && canFollowSharedFeed(source, query);
  if (shouldShare) return followSharedFeed(source, query, signal);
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

/** Whether {@link followSharedFeed} yields the same rows as a live feed. */
function canFollowSharedFeed(local: PouchDatabase, query: ChangesQuery): boolean {
  // A live feed reads the design document once, and keeps its filter if that document changes.
  if (query.filter || query.view) return false;
  // Per-tab sequences need polling, and each poll would read the excluded rows again.
  const excludesRows = Boolean(query.doc_ids ?? query.selector);
  return !(local.hasPerTabSequences && excludesRows);
}

/** Runs the query without `live` after each change, as PouchDB does for a live feed. */
function followSharedFeed(
  local: PouchDatabase,
  query: ChangesQuery,
  signal: AbortSignal,
): LiveFeed {
  const changed = new Notifier();
  let hasChanged = true;
  let failure: { error: unknown } | undefined;
  let since = seqNumber(query.since);
  let onRow: ChangeListener | undefined;

  function poll(): void {
    hasChanged = true;
    changed.notifyAll();
  }

  function onError(error: unknown): void {
    failure = { error };
    changed.notifyAll();
  }

  function readNewRows(): ChangesFeed {
    const feed = local.pouch.changes({ ...query, since, live: false, continuous: false });
    feed.on?.('change', (row) => {
      since = Math.max(since, seqNumber(row.seq ?? since));
      onRow?.(row);
    });
    return feed;
  }

  async function run(): Promise<ChangesResult> {
    await watchLocalChanges(local, { onChange: poll, onError }, signal);
    while (true) {
      throwIfAborted(signal);
      if (failure) throw failure.error;
      const shouldRead = hasChanged;
      hasChanged = false;
      await (shouldRead ? local.call(readNewRows, Infinity) : changed.wait(signal));
    }
  }

  const ended = run();
  return {
    then: ended.then.bind(ended),
    catch: ended.catch.bind(ended),
    on(event, listener) {
      if (event === 'change') onRow = listener;
    },
    poll,
  };
}
