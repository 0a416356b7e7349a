// Detects a target that fails for one document after the other. The planner does that for failed
// requests (src/link/failed_items.rs), but it sees neither error rows nor local writes.
import type { BulkDocsResult } from '../protocol/types.js';

/**
 * If more documents than this fail in a row, the cause is probably not in the documents. It equals
 * the planner's `MAX_FAILED_ITEMS`, so that the retry queue recognizes its runs too.
 */
export const MAX_FAILED_DOCS = 10;

/** Belongs to one attempt. */
export class FailureRun {
  readonly #ids = new Set<string>();

  /** Adds the failures of a write in which nothing has succeeded. Returns one if they are too many. */
  add(failures: BulkDocsResult[]): BulkDocsResult | undefined {
    for (const { id } of failures) this.#ids.add(id);
    return this.#ids.size > MAX_FAILED_DOCS ? failures[0] : undefined;
  }

  end(): void {
    this.#ids.clear();
  }
}
