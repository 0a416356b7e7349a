// Computes the argument of the `progress` event, which the plugin emits in addition to the built-in
// events.
import type { Progress } from '../public-types.js';
import type { StatsCollector } from '../stats.js';

export class ProgressMeter {
  readonly #stats: StatsCollector;
  /** The state after the first changes were processed. The time before that was only waiting. */
  #baseline: { time: number; pendingChanges: number } | undefined;

  constructor(stats: StatsCollector) {
    this.#stats = stats;
  }

  measure(phase: Progress['phase']): Progress {
    const stats = this.#stats;
    const remainingSeconds = this.#estimateRemainingSeconds();
    return {
      phase,
      docs_written: stats.docsWritten,
      total: stats.totalChanges,
      pending: stats.pendingChanges,
      remaining: phase === 'complete' ? 0 : remainingSeconds,
    };
  }

  #estimateRemainingSeconds(): number | null {
    const { pendingChanges, totalChanges } = this.#stats;
    if (pendingChanges === null || pendingChanges === 0) {
      this.#baseline = undefined;
      return pendingChanges;
    }
    const now = performance.now();
    if (pendingChanges < (totalChanges ?? 0)) this.#baseline ??= { time: now, pendingChanges };
    if (!this.#baseline) return null;
    const changesPerMs =
      (this.#baseline.pendingChanges - pendingChanges) / (now - this.#baseline.time);
    return changesPerMs > 0 ? pendingChanges / changesPerMs / 1000 : null;
  }
}
