// Makes the plain route fall back to PouchDB's batch size, without reading ahead. It does so
// when it may be throttled, and after any failure in a backlog, because an error rarely shows that a
// limit has caused it.
import { isPlainRemote } from '../databases/open.ts';
import { isFetchFailure, isThrottled } from '../http/error-classes.ts';
import type { TransferContext } from '../transfer/types.ts';

/** How far an attempt had got when it failed. */
export interface AttemptProgress {
  /** It has started, and has not reached the end of the feed. */
  isCatchingUp: boolean;
  /** It has read at least one full batch of PouchDB, or has asked the feed for more. */
  hasBacklog: boolean;
}

/** Lives as long as the replication. It has no effect without a server on the plain route. */
export class BuiltinLimits {
  readonly #getContext: () => TransferContext;
  #isActive = false;

  constructor(getContext: () => TransferContext) {
    this.#getContext = getContext;
  }

  get isActive(): boolean {
    return this.#isActive;
  }

  /** Applies the limits to all further attempts if they may avoid the error, and returns whether. */
  activateAfter(error: unknown, { isCatchingUp, hasBacklog }: AttemptProgress): boolean {
    if (this.#remotes.length === 0 || this.#isActive) return false;
    // An error page, or a missing CORS header, makes a 429 look like a network error. Before the
    // first responses, and once a live replication has caught up, an outage is far more likely.
    const mayBeThrottled = isThrottled(error) || (isCatchingUp && isFetchFailure(error));
    if (!mayBeThrottled && !hasBacklog) return false;
    if (mayBeThrottled) for (const remote of this.#remotes) remote.slowDown();
    this.#getContext().log.warn('Falling back to small, sequential requests', error);
    this.#isActive = true;
    const { target, failures } = this.#getContext();
    failures?.record(target.isRemote ? 'upload' : 'download', error);
    return true;
  }

  /** The requests of the previous attempt still count toward a limit on parallel requests. */
  async waitForEarlierRequests(signal: AbortSignal): Promise<void> {
    for (const remote of this.#remotes) await remote.waitUntilIdle(signal);
  }

  /** Call this when a batch has been written. It ends the failure that has caused the fallback. */
  recordWrite(): void {
    const { target, failures } = this.#getContext();
    if (this.#isActive) failures?.recordSuccess(target.isRemote ? 'upload' : 'download');
  }

  get #remotes() {
    const { source, target } = this.#getContext();
    return [source, target].filter(isPlainRemote);
  }
}
