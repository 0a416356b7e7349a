// Collects the statistics of one direction of a replication, for `fastSync.stats` and `progress`.
import type { Stats } from './public-types.js';

/** Error responses are much smaller than this, so retries do not count as activity. */
const BYTES_PER_ACTIVITY = 10_000;

export class StatsCollector {
  readonly #startedAt = performance.now();
  #endedAt: number | undefined;
  readonly #waitMs = { feed: 0, diff: 0, write: 0 };
  #bytesReceived = 0;
  #bytesSent = 0;
  #retries = 0;
  #docsWritten = 0;
  /** Revisions that the feed listed but the source no longer has, as `id@rev`. */
  readonly #skippedRevisions = new Set<string>();

  #engineFallbackReason: string | null = null;

  #changesBeforeBatch = 0;
  #changesInBatch = 0;
  /** `null` if the source does not report how many changes are left. */
  #changesAfterBatch: number | null = null;
  /** Documents of the current batch that were written or found on the target. */
  #docsDoneInBatch = 0;
  /** Set from the start of an attempt until its first batch, which may repeat earlier changes. */
  #isNewAttempt = false;

  get docsWritten(): number {
    return this.#docsWritten;
  }

  /** All changes of the replication, including future batches. `null` if unknown. */
  get totalChanges(): number | null {
    if (this.#changesAfterBatch === null) return null;
    return this.#changesBeforeBatch + this.#changesInBatch + this.#changesAfterBatch;
  }

  /** Changes that are not processed yet. `null` if unknown. */
  get pendingChanges(): number | null {
    return this.#changesAfterBatch === null ? null : this.knownPendingChanges;
  }

  /** Like {@link pendingChanges}, but without the changes that the source does not report. */
  get knownPendingChanges(): number {
    // A change with conflicts results in several documents.
    const changesDone = Math.min(this.#changesInBatch, this.#docsDoneInBatch);
    return this.#changesInBatch - changesDone + (this.#changesAfterBatch ?? 0);
  }

  /** A number without a unit that changes while data is transferred or changes are processed. */
  get activity(): number {
    const processedCount = this.#changesBeforeBatch + this.#docsDoneInBatch;
    return processedCount + Math.floor(this.#bytesReceived / BYTES_PER_ACTIVITY);
  }

  recordBytesReceived(byteCount: number): void {
    this.#bytesReceived += byteCount;
  }

  recordBytesSent(byteCount: number): void {
    this.#bytesSent += byteCount;
  }

  recordRetry(): void {
    this.#retries += 1;
  }

  /** Adds the time since `startedAt`, a value of `performance.now()`, to a stage's total. */
  recordWait(stage: 'feed' | 'diff' | 'write', startedAt: number): void {
    this.#waitMs[stage] += performance.now() - startedAt;
  }

  recordDocsWritten(count: number): void {
    this.#docsWritten += count;
    this.#docsDoneInBatch += count;
  }

  /** Counts documents that the target already had. */
  recordDocsPresent(count: number): void {
    this.#docsDoneInBatch += count;
  }

  recordSkippedRevision(id: string, rev: string): void {
    this.#skippedRevisions.add(`${id}@${rev}`);
  }

  recordEngineFallback(reason: string): void {
    this.#engineFallbackReason = reason;
  }

  startAttempt(): void {
    this.#isNewAttempt = true;
  }

  /** @param changesAfterBatch - `null` if the source does not report it. */
  startBatch(changeCount: number, changesAfterBatch: number | null): void {
    const { totalChanges } = this;
    if (!this.#isNewAttempt) {
      this.#changesBeforeBatch += this.#changesInBatch;
    } else if (totalChanges !== null && changesAfterBatch !== null) {
      // The attempt resumed at an earlier checkpoint. Keep the total, and move the position back.
      this.#changesBeforeBatch = Math.max(0, totalChanges - changeCount - changesAfterBatch);
    }
    this.#isNewAttempt = false;
    this.#changesInBatch = changeCount;
    this.#changesAfterBatch = changesAfterBatch;
    this.#docsDoneInBatch = 0;
  }

  /** Updates the number of remaining changes after a page that had nothing to replicate. */
  setChangesAfterBatch(count: number): void {
    this.#changesAfterBatch = count;
  }

  /** Stops the clock at the end of the replication. */
  end(): void {
    this.#endedAt = performance.now();
  }

  snapshot(): Stats {
    const totalMs = (this.#endedAt ?? performance.now()) - this.#startedAt;
    return {
      withoutEngine: this.#engineFallbackReason,
      bytes: this.#bytesReceived,
      bytesSent: this.#bytesSent,
      docsWritten: this.#docsWritten,
      retries: this.#retries,
      goneRevisions: Array.from(this.#skippedRevisions),
      ms: { total: totalMs, ...this.#waitMs },
    };
  }
}
