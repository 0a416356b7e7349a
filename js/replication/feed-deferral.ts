// Lets the push of a new device open its live feed after the pull of the same `sync` has caught up.
//
// A live feed reads every pulled document back, and the next write waits for that. It makes a first
// visit with 5,000 notes on cable 16 % slower, and the push writes checkpoints without any upload.
// No change is skipped: the push reads all of them at the end, and whenever the app writes anything.
import type { StatsCollector } from '../core/stats.js';
import type { LocalDatabase } from '../databases/local/local-database.js';
import { seqNumber } from '../protocol/sequences.js';
import type { Seq } from '../protocol/types.js';
import { Notifier, whenSettled } from '../util/async.js';

/** How often the database is checked for changes that the pull has not written. */
const POLL_INTERVAL_MS = 500;

/** An edit has to wait until the deferred changes are read, which takes a fraction of this time. */
const MAX_DEFERRAL_MS = 10_000;

/** If the app is closed meanwhile, the next push has to compare this many changes before an edit. */
const MAX_DEFERRED_CHANGES = 10_000;

export class FeedDeferral {
  readonly #local: LocalDatabase;
  readonly #pullStats: StatsCollector;
  readonly #ended = new Notifier();
  #hasEnded = false;
  #deadline: number | undefined;
  /** The changes that the pull has not written, as of the latest check. */
  #otherChangeCount: number | undefined;
  /** Resolves when the latest call of {@link defer} has settled. */
  #finished: Promise<void> | undefined;

  constructor(local: LocalDatabase, pullStats: StatsCollector) {
    this.#local = local;
    this.#pullStats = pullStats;
  }

  /**
   * For a first push that has read all changes up to `since`. Waits while only the pull writes.
   *
   * @param readChanges - Then reads the changes so far, in queries of a limited size.
   * @returns False at once if the live feed should be opened instead.
   * @throws if the database fails.
   */
  async defer(since: Seq, readChanges: () => Promise<void>, signal: AbortSignal): Promise<boolean> {
    // The feed of a wrapper may take any time, or have changes that the sequence does not show.
    if (this.#hasEnded || !this.#local.hasPlainFeed) return false;
    this.#otherChangeCount ??= Math.max(0, seqNumber(since) - this.#pullStats.docsWritten);
    this.#deadline ??= performance.now() + MAX_DEFERRAL_MS;
    const reading = this.#waitForChangesToRead(this.#deadline, signal).then(readChanges);
    this.#finished = whenSettled(reading);
    await reading;
    return true;
  }

  /** Call this when the pull has caught up or has a checkpoint, or when something else waits for the push. */
  end(): void {
    this.#hasEnded = true;
    this.#ended.notifyAll();
  }

  /** Makes the pull wait for the last deferred read, which its writes would slow down. Never rejects. */
  async yieldToPush(): Promise<void> {
    if (this.#hasEnded) await this.#finished;
  }

  async #waitForChangesToRead(deadline: number, signal: AbortSignal): Promise<void> {
    while (!this.#hasEnded && !signal.aborted) {
      const changeCount = await this.#local.updateSeq();
      const previousCount = this.#otherChangeCount;
      this.#otherChangeCount = changeCount - this.#pullStats.docsWritten;
      if (changeCount >= MAX_DEFERRED_CHANGES || performance.now() >= deadline) this.end();
      // The count is off while a write of the pull is being reported, so it may also go down.
      if (this.#hasEnded || this.#otherChangeCount !== previousCount) return;
      await this.#ended.wait(signal, POLL_INTERVAL_MS);
    }
  }
}
