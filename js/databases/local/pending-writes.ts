// Tracks the writes of one replication to a local database, so that none outlasts the replication.
//
// An app may delete the database as soon as a replication has ended, also from another tab. If the
// `indexeddb` adapter is writing at that moment, it opens the deleted database again and then
// deletes it a second time, by when the name may belong to a new database.
import { cancelledError, sleep, whenSettled } from '../../util/async.ts';

/**
 * How long the end of a replication waits. It bounds the delay of `cancel()` if the final checkpoint
 * gets no response from the server. Without that checkpoint, some changes are compared again.
 */
const MAX_WAIT_MS = 1_000;

export class PendingWrites {
  readonly #writes = new Set<Promise<void>>();
  #isClosed = false;

  /** Makes {@link close} wait for a write, or for a task that leads to one. Returns `write`. */
  add<T>(write: Promise<T>): Promise<T> {
    const settled = whenSettled(write).then(() => void this.#writes.delete(settled));
    this.#writes.add(settled);
    return write;
  }

  /** @throws if no write may start any more. */
  assertOpen(): void {
    if (this.#isClosed) throw cancelledError();
  }

  /**
   * Lets the pending writes finish, for a limited time, and then refuses further ones.
   *
   * @returns `undefined` if there is nothing to wait for. Otherwise a promise that never rejects.
   */
  close(): Promise<void> | undefined {
    if (this.#writes.size > 0) return this.#closeAfterWrites();
    this.#isClosed = true;
    return undefined;
  }

  async #closeAfterWrites(): Promise<void> {
    const timer = new AbortController();
    const timeout = sleep(MAX_WAIT_MS, timer.signal).then(() => {
      this.#isClosed = true;
    });
    while (this.#writes.size > 0 && !this.#isClosed) {
      // In older Hermes, `Promise.all` takes a set for an empty list.
      const writes = Array.from(this.#writes);
      await Promise.race([Promise.all(writes), timeout]);
    }
    this.#isClosed = true;
    timer.abort();
  }
}
