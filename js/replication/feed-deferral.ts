// Lets the push of a new device open its live feed after the pull of the same `sync` has caught up.
//
// A live feed reads every pulled document back, and the next write waits for that. It makes a first
// visit with 5,000 notes on cable 16 % slower, and the push writes checkpoints without any upload.
// No change is skipped: the push reads all of them at the end, and whenever the app writes anything.
import type { StatsCollector } from '../core/stats.ts';
import type { LocalDatabase } from '../databases/local/local-database.ts';
import { seqNumber } from '../protocol/sequences.ts';
import type { Seq } from '../protocol/types.ts';
import { Notifier, whenSettled } from '../util/async.ts';

/** How often the database is checked for changes that the pull has not written. */
const POLL_INTERVAL_MS = 200;

/** An edit has to wait until the deferred changes are read, which takes a fraction of this time. */
const MAX_DEFERRAL_MS = 10_000;

/** If the app is closed meanwhile, the next push has to compare this many changes before an edit. */
const MAX_DEFERRED_CHANGES = 10_000;

export class FeedDeferral {
  readonly #local: LocalDatabase;
  readonly #pullStats: StatsCollector;
  readonly #ended = new Notifier();
  #hasEnded = false;
  /** Resolves when the latest call of {@link defer} has settled. */
  #finished: Promise<void> | undefined;

  constructor(local: LocalDatabase, pullStats: StatsCollector) {
    this.#local = local;
    this.#pullStats = pullStats;
  }

  /**
   * For a first push that has read all changes up to `since`. Resolves when it should open its feed.
   *
   * @param readChanges - Reads the changes so far, in queries of a limited size.
   * @throws if the database fails.
   */
  async defer(since: Seq, readChanges: () => Promise<void>, signal: AbortSignal): Promise<void> {
    // The feed of a wrapper may take any time, or have changes that the sequence does not show.
    if (this.#hasEnded || !this.#local.hasPlainFeed) return;
    const read = () => this.#local.writeGate.pauseDuring(readChanges());
    const reading = this.#readEditsUntilEnd(seqNumber(since), read, signal).then(read);
    this.#finished = whenSettled(reading);
    await reading;
  }

  /** Call this if the pull has a checkpoint or has caught up, or something waits for the push. */
  end(): void {
    this.#hasEnded = true;
    this.#ended.notifyAll();
  }

  /** After {@link end}, resolves when the push has read the deferred changes. Never rejects. */
  async waitForPush(): Promise<void> {
    await this.#finished;
  }

  async #readEditsUntilEnd(
    since: number,
    read: () => Promise<void>,
    signal: AbortSignal,
  ): Promise<void> {
    const deadline = performance.now() + MAX_DEFERRAL_MS;
    let readEditCount = Math.max(0, since - this.#pullStats.docsWritten);
    while (!this.#hasEnded && !signal.aborted) {
      const changeCount = await this.#local.updateSeq();
      // This is too high while a write of the pull is being reported, so it may also go down.
      const editCount = changeCount - this.#pullStats.docsWritten;
      if (changeCount >= MAX_DEFERRED_CHANGES || performance.now() >= deadline) this.end();
      else if (editCount !== readEditCount) await read();
      readEditCount = editCount;
      if (!this.#hasEnded) await this.#ended.wait(signal, POLL_INTERVAL_MS);
    }
  }
}
