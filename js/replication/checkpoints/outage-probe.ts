// Requests the checkpoint of a server that the option `checkpoint` excludes. There is nothing to
// compare, but the request fails during an outage, which reading ahead would otherwise hide.
import { mayBeOutage } from '../../http/error-classes.ts';
import type { RequestFailures } from '../../http/request-failures.ts';
import type { CheckpointStore } from './checkpoint-store.ts';

/** Lives as long as the replication. */
export class OutageProbe {
  #hasResponded = false;
  #isBlocked = false;

  /**
   * Whether the request has never worked, and is no longer sent. PouchDB does not send it, so a
   * gateway may block it. The replication must then not read ahead.
   */
  get isBlocked(): boolean {
    return this.#isBlocked;
  }

  /** @throws if the server is down. */
  async send(store: CheckpointStore, failures: RequestFailures): Promise<void> {
    if (this.#isBlocked) return;
    try {
      await store.peek();
      this.#hasResponded = true;
    } catch (error) {
      if (!mayBeOutage(error)) this.#hasResponded = true;
      else if (this.#hasResponded) throw error;
      this.#isBlocked = !this.#hasResponded;
      if (this.#isBlocked) failures.recordOutage(error);
      failures.recordSuccess('checkpointRead');
    }
  }
}
