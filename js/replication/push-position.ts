// Lets the pull of a live `sync` wait until the push has read the local changes so far.
//
// A `sync` emits `paused` once both directions have, and apps take that to mean that their edits are
// uploaded. But the push stays paused while it reads past pulled documents, and a fast pull can end
// before it has reached an edit behind them. PouchDB's push is active for pulled documents too.
import type { LocalDatabase } from '../databases/local/local-database.ts';
import { Notifier } from '../util/async.ts';

/** The wait ends if the push makes no progress for this long. A filter may hide the last changes. */
const MAX_STALL_MS = 500;

export class PushPosition {
  readonly #local: LocalDatabase;
  readonly #changed = new Notifier();
  /** The local sequence that the push has reached, or `undefined` unless it waits for changes. */
  #idleSeq: number | undefined;

  constructor(local: LocalDatabase) {
    this.#local = local;
  }

  /** Call this when the push waits for changes after `seq`. */
  markIdle(seq: number): void {
    this.#idleSeq = seq;
    this.#changed.notifyAll();
  }

  /** Call this after the push has emitted `active`. The `sync` then waits for it to pause. */
  markActive(): void {
    this.#idleSeq = undefined;
    this.#changed.notifyAll();
  }

  /**
   * Resolves when the push is active, or has read all changes so far.
   *
   * @throws if the database fails.
   */
  async waitUntilCurrent(signal: AbortSignal): Promise<void> {
    if (this.#idleSeq === undefined) return;
    const updateSeq = await this.#local.updateSeq();
    while (this.#idleSeq !== undefined && this.#idleSeq < updateSeq) {
      const previousSeq: number = this.#idleSeq;
      await this.#changed.wait(signal, MAX_STALL_MS);
      if (this.#idleSeq === previousSeq) return;
    }
  }
}
