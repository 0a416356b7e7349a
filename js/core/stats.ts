// Collects the statistics of one direction of a replication, for `fastSync.stats`.
import type { Stats } from '../public-types.ts';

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

  get docsWritten(): number {
    return this.#docsWritten;
  }

  get bytesReceived(): number {
    return this.#bytesReceived;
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
  }

  recordSkippedRevision(id: string, rev: string): void {
    this.#skippedRevisions.add(`${id}@${rev}`);
  }

  recordEngineFallback(reason: string): void {
    this.#engineFallbackReason = reason;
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
