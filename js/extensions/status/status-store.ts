// Holds the value of `fastSync.status`. It exists before the replication starts, so that an app can
// read the status at once.
import type { Status } from '../../public-types.ts';
import { UNKNOWN_PROGRESS } from './status-progress.ts';

export class StatusStore {
  #current: Status = {
    state: 'connecting',
    ...UNKNOWN_PROGRESS,
    lastSync: null,
    pendingUploads: null,
    error: null,
  };
  #isObserved = false;
  #onObserved: (() => void) | undefined;

  get current(): Status {
    return this.#current;
  }

  /**
   * Whether the status is in use. Until then, pending uploads are not counted, which saves reads.
   */
  get isObserved(): boolean {
    return this.#isObserved;
  }

  set(status: Status): void {
    this.#current = status;
  }

  markObserved(): void {
    if (this.#isObserved) return;
    this.#isObserved = true;
    this.#onObserved?.();
  }

  /** Calls `callback` when the status is first observed, or immediately if it already is. */
  whenObserved(callback: () => void): void {
    if (this.#isObserved) callback();
    else this.#onObserved = callback;
  }
}
