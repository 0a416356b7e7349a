// A concurrency limiter whose capacity can change at any time. Unlike p-limit, a task can be
// aborted while it is queued.
import { cancelledError } from './async.js';

/** Frees the capacity of a task. Further calls do nothing. */
type Release = () => void;

type StartTask = (release: Release) => void;

export class Limiter {
  readonly #getCapacity: () => number;
  readonly #queue: StartTask[] = [];
  #usedCapacity = 0;

  /** @param getCapacity - Is called whenever a task is queued or released. */
  constructor(getCapacity: () => number) {
    this.#getCapacity = getCapacity;
  }

  /**
   * Waits until the task fits into the capacity. Tasks start in the order in which they were
   * queued.
   *
   * @throws if `signal` aborts before the task has started.
   */
  acquire(signal: AbortSignal): Promise<Release> {
    if (signal.aborted) return Promise.reject(cancelledError());
    return new Promise((resolve, reject) => {
      const start: StartTask = (release) => {
        signal.removeEventListener('abort', cancel);
        resolve(release);
      };
      const cancel = () => {
        this.#queue.splice(this.#queue.indexOf(start), 1);
        reject(cancelledError());
      };
      signal.addEventListener('abort', cancel, { once: true });
      this.#queue.push(start);
      this.startQueuedTasks();
    });
  }

  /** Starts the tasks that fit. Call this if the capacity has grown. */
  startQueuedTasks(): void {
    while (this.#usedCapacity < this.#getCapacity()) {
      const start = this.#queue.shift();
      if (!start) return;
      this.#usedCapacity += 1;
      start(this.#createRelease());
    }
  }

  #createRelease(): Release {
    let isReleased = false;
    return () => {
      if (isReleased) return;
      isReleased = true;
      this.#usedCapacity -= 1;
      this.startQueuedTasks();
    };
  }
}
