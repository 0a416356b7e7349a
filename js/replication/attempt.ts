// One run of a replication over its changes feed, from a checkpoint until it ends.
//
// Ending an attempt aborts its signal, and nothing that it does afterwards has any effect. That
// cannot lose a document: whatever it has read but not written is read again from the checkpoint. A
// write is the exception. Its documents are in the target, so an interruption waits for their events.
import type { Log } from '../core/log.ts';
import { type RestartReason, RestartRequiredError } from '../core/restarts.ts';
import { createAbortController, createDeferred, throwIfAborted } from '../util/async.ts';

export type Step =
  'starting' | 'reading' | 'diffing' | 'fetching' | 'writing' | 'checkpointing' | 'completing';

export type AttemptEnd =
  | { type: 'complete' | 'cancelled' }
  | { type: 'restart'; cause: RestartRequiredError }
  | { type: 'failed'; error: unknown }
  /** A second pass has failed, and its backoff has ended. */
  | { type: 'retry' }
  /** The built-in replicator continues. See builtin-fallback.ts. */
  | { type: 'eventsWithheld' };

export interface AttemptOptions {
  /** An earlier attempt of this replication has failed or was restarted. */
  isRetry: boolean;
  /** Decides how an error ends the attempt. It is also called after the end, and never rejects. */
  classifyError: (error: unknown) => Promise<AttemptEnd>;
  log: Log;
}

export class Attempt {
  readonly isRetry: boolean;
  readonly #options: AttemptOptions;
  readonly #controller = createAbortController();
  readonly #ended = createDeferred<AttemptEnd>();
  #step: Step = 'starting';
  #protectedCount = 0;
  #postponedEnd: AttemptEnd | undefined;
  #wasCancelled = false;

  constructor(options: AttemptOptions) {
    this.#options = options;
    this.isRetry = options.isRetry;
  }

  /** Aborts when the attempt ends. Only the checkpoint of what it has transferred is still written. */
  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  /** Does not wait for the attempt's work, which may be stuck in a call that cannot be aborted. */
  get ended(): Promise<AttemptEnd> {
    return this.#ended.promise;
  }

  /** The current step, or the last one. */
  get step(): Step {
    return this.#step;
  }

  /** Whether the attempt will end when {@link withoutInterruption} returns. */
  get isEnding(): boolean {
    return this.#postponedEnd !== undefined;
  }

  get wasCancelled(): boolean {
    return this.#wasCancelled;
  }

  /** @throws if the attempt has ended. */
  enter(step: Step): void {
    throwIfAborted(this.signal);
    if (step !== this.#step) this.#options.log.debug(`${this.#step} -> ${step}`);
    this.#step = step;
  }

  /** Runs a task during which only a cancellation ends the attempt. Any other end follows it. */
  async withoutInterruption(task: () => Promise<void>): Promise<void> {
    // The tasks of two passes could otherwise keep overlapping.
    if (this.isEnding) await this.ended;
    throwIfAborted(this.signal);
    this.#protectedCount += 1;
    try {
      await task();
    } finally {
      this.#protectedCount -= 1;
      if (this.#postponedEnd) this.end(this.#postponedEnd);
    }
  }

  /** Does nothing if the attempt has ended. */
  end(end: AttemptEnd): void {
    if (this.#protectedCount > 0 && end.type !== 'cancelled') {
      if (this.#postponedEnd?.type !== 'failed') this.#postponedEnd = end;
      return;
    }
    this.#wasCancelled ||= end.type === 'cancelled';
    this.#ended.resolve(end);
    this.#controller.abort();
  }

  /** @param detail - Is logged with the reason. */
  restart(reason: RestartReason, detail?: string): void {
    this.end({ type: 'restart', cause: new RestartRequiredError(reason, detail) });
  }

  /** Ends the attempt as the error demands, with a restart or as failed. Never rejects. */
  async fail(error: unknown): Promise<void> {
    this.end(await this.#options.classifyError(error));
  }
}
