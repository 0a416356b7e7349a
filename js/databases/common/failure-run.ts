// Detects a database that fails for one document after the other. The planner does that for failed
// requests (src/link/failed_items.rs), but it sees neither error rows nor calls of PouchDB's methods.

/**
 * If more documents than this fail in a row, the cause is probably not in the documents. It equals
 * the planner's `MAX_FAILED_ITEMS`.
 */
const MAX_FAILED_DOCS = 10;

export class FailureRun {
  #count = 0;

  /** Adds documents that have failed without a success in between. Returns whether to give up. */
  add(count: number): boolean {
    this.#count += count;
    return this.#count > MAX_FAILED_DOCS;
  }

  end(): void {
    this.#count = 0;
  }
}
