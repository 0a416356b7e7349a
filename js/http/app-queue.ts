// The app's `fetch` may hold requests back, for example to keep to a rate. That only matters for
// attachments, of which many are requested at once. PouchDB has no timeout, and sends nothing else
// meanwhile. So the time in such a queue must not fail them, nor the requests behind them.
import { createChildController, sleep, whenSettled } from '../util/async.js';
import type { RequestSettings } from './types.js';

export class AppQueue {
  readonly #maxWaitMs: number;
  /** Resolves when none of the attachment requests so far can be in the queue any more. */
  #drained: Promise<unknown> = Promise.resolve();

  /** @param maxWaitMs - How long an attachment request may be held before its timeout starts. */
  constructor(maxWaitMs: number) {
    this.#maxWaitMs = maxWaitMs;
  }

  /** Suspends the timeout of a request for as long as it may be in the queue. Never rejects. */
  async track(
    request: Promise<unknown>,
    { idleTimer, isAttachment }: RequestSettings,
    signal: AbortSignal,
  ): Promise<void> {
    const pending = createChildController(signal);
    void whenSettled(request).then(() => pending.abort());
    const turn = isAttachment ? sleep(this.#maxWaitMs, pending.signal) : this.#drained;
    this.#drained = this.#drained.then(() => turn);
    idleTimer?.pause();
    await turn;
    if (!pending.signal.aborted) idleTimer?.reset();
  }
}
