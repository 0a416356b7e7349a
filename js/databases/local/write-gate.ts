// Lets the other local work of a replication go between the writes of its pull.
//
// In IndexedDB, a write blocks all reads, and a backlog's writes follow each other without a gap.
// The upload of an edit takes about ten consecutive calls, each of which would wait for one write.
import { yieldToEventLoop } from '../../platform/environment.ts';
import { Notifier, whenSettled } from '../../util/async.ts';

/**
 * A push with a backlog or a slow filter may read for any time, and must not stop the pull. The
 * built-in replicator's gaps on 4G are as long.
 */
const MAX_GAP_MS = 300;

export class WriteGate {
  readonly #settled = new Notifier();
  #pendingCount = 0;
  /** When the gap after the latest write ends, as a time of `performance.now()`. */
  #gapEndsAt = 0;
  #pause = Promise.resolve();

  /** Keeps writes from starting until `task` has settled, however long that takes, and returns it. */
  pauseDuring(task: Promise<void>): Promise<void> {
    this.#pause = whenSettled(task);
    return task;
  }

  /** Makes the next write wait for `task`, at most until the gap ends, and returns it. */
  add<T>(task: Promise<T>): Promise<T> {
    this.#pendingCount += 1;
    void whenSettled(task).then(() => {
      this.#pendingCount -= 1;
      this.#settled.notifyAll();
    });
    return task;
  }

  /** Calls `write` after any pause, when no task is pending, the gap has ended, or `signal` aborts. */
  async run(write: () => Promise<void>, signal: AbortSignal): Promise<void> {
    await this.#pause;
    while (this.#pendingCount > 0 && performance.now() < this.#gapEndsAt && !signal.aborted) {
      await this.#settled.wait(signal, this.#gapEndsAt - performance.now());
      // The caller of that task may start its next one.
      await yieldToEventLoop();
    }
    await write();
    this.#gapEndsAt = performance.now() + MAX_GAP_MS;
  }
}
