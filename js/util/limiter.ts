// A concurrency limiter whose capacity can change at any time. Unlike p-limit, it supports tasks of
// different weights, priority for retries, and aborting a task while it is queued.
import { cancelledError } from './async.js';

export interface AcquireOptions {
  /** Removes the task from the queue. */
  signal?: AbortSignal;
  /** Returns the share of the capacity that the task needs, when it is next in line. Default: 1. */
  getWeight?: () => number;
  /** Queue the task before all others. */
  hasPriority?: boolean;
}

/** Frees the capacity of a task. Further calls do nothing. */
export type Release = () => void;

interface QueuedTask {
  getWeight: () => number;
  start: (release: Release) => void;
}

export class Limiter {
  readonly #getCapacity: () => number;
  readonly #queue: QueuedTask[] = [];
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
  acquire({ signal, getWeight = () => 1, hasPriority }: AcquireOptions = {}): Promise<Release> {
    if (signal?.aborted) return Promise.reject(cancelledError());
    return new Promise((resolve, reject) => {
      const task: QueuedTask = {
        getWeight,
        start(release) {
          signal?.removeEventListener('abort', cancel);
          resolve(release);
        },
      };
      const cancel = () => {
        this.#queue.splice(this.#queue.indexOf(task), 1);
        reject(cancelledError());
      };
      signal?.addEventListener('abort', cancel, { once: true });
      if (hasPriority) this.#queue.unshift(task);
      else this.#queue.push(task);
      this.startQueuedTasks();
    });
  }

  /** Starts the tasks that fit. Call this if the capacity has grown. */
  startQueuedTasks(): void {
    while (true) {
      const [task] = this.#queue;
      if (!task) return;
      const weight = task.getWeight();
      if (this.#usedCapacity + weight > this.#getCapacity()) return;
      this.#queue.shift();
      this.#usedCapacity += weight;
      task.start(this.#createRelease(weight));
    }
  }

  #createRelease(weight: number): Release {
    let isReleased = false;
    return () => {
      if (isReleased) return;
      isReleased = true;
      this.#usedCapacity -= weight;
      this.startQueuedTasks();
    };
  }
}
