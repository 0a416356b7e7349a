// The backoff that the failing documents of a live replication share. They usually fail for one
// reason, such as a full disk, so retrying each of them would send all their data again and again.
//
// A round tries the oldest document, which keeps the order if the server has recovered. If that
// fails, it tries one other, so that a bad document cannot block the rest. All follow a success.
import { type Backoff, MIN_WORK_DELAY_MS } from '../http/backoff.js';

export class RetryRounds {
  readonly #backoff: Backoff;
  #nextSelection: 'oldest' | 'other' | 'all' = 'oldest';
  #dueAt = 0;
  /** The documents that were tried alone since the latest success. */
  readonly #triedIds = new Set<string>();

  constructor(backoff: Backoff) {
    this.#backoff = backoff;
  }

  /** The time of the next try, as a value of `performance.now()`. */
  get dueAt(): number {
    return this.#dueAt;
  }

  /** Call this when a document fails while no other one is failing. */
  restart(): void {
    this.#triedIds.clear();
    this.#nextSelection = 'oldest';
    this.#dueAt = performance.now() + MIN_WORK_DELAY_MS;
  }

  retryNow(): void {
    this.#dueAt = 0;
  }

  /**
   * Returns the documents to try now, and schedules the next try.
   *
   * @param ids - The failing documents, the oldest first. There is at least one.
   */
  take(ids: string[]): string[] {
    const selection = this.#nextSelection;
    if (selection === 'all') {
      this.restart();
      return ids;
    }
    if (ids.every((id) => this.#triedIds.has(id))) this.#triedIds.clear();
    // The newest document is the least likely to share the cause of the oldest one.
    const untried = ids.filter((id) => !this.#triedIds.has(id));
    const selected = selection === 'oldest' ? ids.slice(0, 1) : untried.slice(-1);
    for (const id of selected) this.#triedIds.add(id);
    if (selection === 'oldest' && ids.length > 1) this.#nextSelection = 'other';
    else this.#endRound();
    return selected;
  }

  /** The backoff counts from the end of a try, which may have taken longer than it. */
  recordFailure(id: string): void {
    if (this.#triedIds.has(id) && this.#nextSelection === 'oldest') this.#endRound();
  }

  recordSuccess(id: string): void {
    if (!this.#triedIds.has(id)) return;
    this.#nextSelection = 'all';
    this.retryNow();
  }

  /** The delay does not grow: PouchDB resets its backoff whenever it has read a change. */
  #endRound(): void {
    this.#nextSelection = 'oldest';
    this.#dueAt = performance.now() + Math.max(this.#backoff(0), MIN_WORK_DELAY_MS);
  }
}
