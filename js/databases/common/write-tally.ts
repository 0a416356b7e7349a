// Tracks which documents of one write the target has responded for.
import { isDenial } from '../../core/errors.js';
import { toErrorResult } from '../../protocol/bulk-docs.js';
import { withWinnersFirst } from '../../protocol/leaves.js';
import { revisionOf } from '../../protocol/revisions.js';
import type { BulkDocsResult, Doc, RevisionRef } from '../../protocol/types.js';

/** A revision that a server is known to have had. Checkpoints use samples to detect a restore. */
export interface Sample extends RevisionRef {
  /** The server's `failureCount` before it was uploaded. Absent if it needed no upload. */
  failuresBeforeUpload?: number;
}

export class WriteTally {
  readonly #unresolved: Set<Doc>;
  readonly #results: BulkDocsResult[] = [];
  readonly #samples: Sample[] = [];
  readonly #onResponse: (writtenDocs: Doc[]) => void;
  #onFirstFailure: ((failure: BulkDocsResult) => void) | undefined;

  /**
   * @param onResponse - Receives the documents that each response has confirmed.
   * @param onFirstFailure - Is not called for a denial, or if no document is left to write.
   */
  constructor(
    docs: Doc[],
    onResponse: (writtenDocs: Doc[]) => void,
    onFirstFailure?: (failure: BulkDocsResult) => void,
  ) {
    this.#unresolved = new Set(withWinnersFirst(docs));
    this.#onResponse = onResponse;
    this.#onFirstFailure = onFirstFailure;
  }

  /** The documents that are neither written nor rejected yet, in the order of writing. */
  get unresolvedDocs(): Doc[] {
    return Array.from(this.#unresolved);
  }

  get isComplete(): boolean {
    return this.#unresolved.size === 0;
  }

  /** The results in the format of `bulkDocs`. */
  get results(): BulkDocsResult[] {
    return [...this.#results];
  }

  /** One accepted revision for each upload. */
  get samples(): Sample[] {
    return [...this.#samples];
  }

  isUnresolved(doc: Doc): boolean {
    return this.#unresolved.has(doc);
  }

  /** Records the result of a `bulkDocs` call, which lists the documents that were rejected. */
  recordResponse(docs: Doc[], results: BulkDocsResult[]): void {
    for (const doc of docs) this.#unresolved.delete(doc);
    this.#results.push(...results);
    this.#handleFailures(results);
    const rejectedIds = new Set(results.filter(({ error }) => error).map(({ id }) => id));
    this.#onResponse(docs.filter(({ _id }) => !rejectedIds.has(_id)));
  }

  /**
   * Like {@link recordResponse}, for a server. It also takes a sample.
   *
   * @param failuresBeforeUpload - The server's `failureCount` when the request was sent.
   */
  recordUpload(docs: Doc[], rejections: BulkDocsResult[], failuresBeforeUpload: number): void {
    const accepted = docs.find(({ _id }) => !rejections.some(({ id }) => id === _id));
    if (accepted) this.#samples.push({ ...revisionOf(accepted), failuresBeforeUpload });
    this.recordResponse(docs, rejections);
  }

  /** Records that the request for this single document keeps failing. */
  recordFailure(doc: Doc, error: unknown): void {
    const result = toErrorResult(revisionOf(doc), error);
    this.#unresolved.delete(doc);
    this.#results.push(result);
    this.#handleFailures([result]);
  }

  #handleFailures(results: BulkDocsResult[]): void {
    const failures = results.filter((row) => row.error && !isDenial(row));
    const [first] = failures;
    if (!first) return;
    this.#failOtherLeaves(failures);
    if (this.#unresolved.size > 0) this.#onFirstFailure?.(first);
    this.#onFirstFailure = undefined;
  }

  /** The unsent leaves of a document fail with an earlier one, because they must not pass it. */
  #failOtherLeaves(failures: BulkDocsResult[]): void {
    const failuresById = new Map(failures.map((failure) => [failure.id, failure]));
    for (const doc of this.#unresolved) {
      const failure = failuresById.get(doc._id);
      if (!failure) continue;
      this.#unresolved.delete(doc);
      this.#results.push(toErrorResult(revisionOf(doc), failure));
    }
  }
}
