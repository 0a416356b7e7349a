// Tells the status of a replication that its local database has changed.
//
// PouchDB's adapters warn about more than ten live feeds (`Changes` in pouchdb-utils), so all
// statuses of an instance share one. If the adapter cannot close it, it stays open for the next use.
import type { LocalDatabase } from '../../databases/local/local-database.ts';
import { LISTENERS_PER_FEED, reserveListeners } from '../../pouchdb-internals/listener-limit.ts';
import type { PouchInstance } from '../../pouchdb-internals/members.ts';
import { createAbortController, onAbort } from '../../util/async.ts';

const sharedFeeds = new WeakMap<PouchInstance, SharedFeed>();

/** Calls `listener` after each change of a local database, until `signal` aborts or it fails. */
export function watchLocalChanges(
  local: LocalDatabase,
  listener: () => void,
  signal: AbortSignal,
): void {
  const existing = sharedFeeds.get(local.pouch);
  const feed = existing?.isOpen ? existing : new SharedFeed(local);
  sharedFeeds.set(local.pouch, feed);
  feed.add(listener, signal);
}

class SharedFeed {
  readonly #local: LocalDatabase;
  readonly #listeners = new Set<() => void>();
  readonly #controller = createAbortController();
  /** Is set while the feed has listeners. */
  #endReservation: (() => void) | undefined;

  constructor(local: LocalDatabase) {
    this.#local = local;
    this.#open().catch((error: unknown) => this.#fail(error));
  }

  get isOpen(): boolean {
    return !this.#controller.signal.aborted;
  }

  add(listener: () => void, signal: AbortSignal): void {
    this.#endReservation ??= reserveListeners(this.#local.pouch, LISTENERS_PER_FEED);
    this.#listeners.add(listener);
    onAbort(signal, () => this.#remove(listener));
  }

  #remove(listener: () => void): void {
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
      for (const listener of Array.from(this.#listeners)) listener();
    });
    const fail = (error: unknown) => this.#fail(error);
    void feed.then(() => fail(new Error('the feed was closed')), fail);
  }

  #fail(error: unknown): void {
    if (this.isOpen) this.#local.log.debug('Watching local edits failed', error);
    this.#controller.abort();
  }
}
